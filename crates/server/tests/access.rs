//! The certificates, names and versions of TLS with which each port lets a connection in.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, SanType};
use rustls::pki_types::{CertificateDer, ServerName, pem::PemObject as _};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::common::{Node, PATIENCE, bulk, config, ok, options};
use crate::tls::{Pki, connect, text};

/// Makes an authority in a new directory, and a certificate with each common name and its URI.
/// A name with a dot is also the certificate's host. The other certificates are for localhost.
fn issue<const COUNT: usize>(dir: &Path, names: [&str; COUNT]) -> [Pki; COUNT] {
    fs::create_dir_all(dir).expect("a directory");
    let write = |name: String, text: String| {
        fs::write(dir.join(&name), text).expect("a file");
        dir.join(name)
    };
    let (mut params, key) = (
        CertificateParams::default(),
        KeyPair::generate().expect("a key"),
    );
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = write(
        "ca.crt".into(),
        params.self_signed(&key).expect("an authority").pem(),
    );
    let issuer = Issuer::new(params, key);
    names.map(|name| {
        let hosts = match name.contains('.') {
            true => vec![name.into()],
            false => vec!["localhost".into(), "127.0.0.1".into()],
        };
        let mut params = CertificateParams::new(hosts).expect("parameters");
        params.distinguished_name.push(DnType::CommonName, name);
        params.subject_alt_names.push(SanType::URI(
            format!("spiffe://test/{name}").try_into().expect("a URI"),
        ));
        let key = KeyPair::generate().expect("a key");
        Pki {
            ca: ca.clone(),
            cert: write(
                format!("{name}.crt"),
                params
                    .signed_by(&key, &issuer)
                    .expect("a certificate")
                    .pem(),
            ),
            key: write(format!("{name}.key"), key.serialize_pem()),
        }
    })
}

/// Starts a node with the files of a Kubernetes secret, which `issue` writes for the name `tls`.
fn start(dir: &Path, settings: &[(&str, &str)]) -> Node {
    let settings = [settings, &[("certs-dir", text(dir))]].concat();
    Node::start(&config(&dir.join("data"), &settings), options())
}

/// Sends bytes by TLS. Returns all that comes back, and the error that ends the connection.
fn exchange(address: SocketAddr, connector: Arc<ClientConfig>, request: &str) -> String {
    let socket = TcpStream::connect(address).expect("the port is open");
    socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let session = ClientConnection::new(
        connector,
        ServerName::try_from("localhost").expect("a name"),
    );
    let (mut stream, mut answer) = (
        StreamOwned::new(session.expect("a session"), socket),
        String::new(),
    );
    let ended = stream
        .write_all(request.as_bytes())
        .and_then(|()| stream.read_to_string(&mut answer));
    format!("{answer}{ended:?}")
}

#[test]
fn a_certificate_names_its_user_and_no_other() {
    for (field, user, io_threads) in [("CN", "shop", "1"), ("URI", "spiffe://test/shop", "2")] {
        let dir = tempfile::tempdir().expect("a directory");
        let [own, shop, unknown] = issue(dir.path(), ["tls", "shop", "unknown"]);
        let [forged] = issue(&dir.path().join("other"), ["shop"]);
        let node = start(
            dir.path(),
            &[
                ("requirepass", "secret"),
                ("tls-client-auth", "optional"),
                ("tls-auth-clients-user", field),
                ("io-threads", io_threads),
            ],
        );
        let mut admin = connect(&node, own.connector(Some(&unknown)));
        assert_eq!(admin.call(&["AUTH", "secret"]), ok());
        for name in ["shop", "spiffe://test/shop"] {
            assert_eq!(
                admin.call(&["ACL", "SETUSER", name, "on", "~*", "+@all"]),
                ok()
            );
        }
        let ask = |connector| {
            exchange(
                node.client_addr,
                connector,
                "SET k v\r\nACL WHOAMI\r\nQUIT\r\n",
            )
        };
        // The second connection resumes the session of the first.
        for connector in vec![own.connector(Some(&shop)); 2] {
            let answer = ask(connector);
            assert!(
                answer.starts_with(&format!("+OK\r\n${}\r\n{user}", user.len())),
                "{answer}"
            );
        }
        assert!(ask(own.connector(Some(&forged))).starts_with("Err"));
        assert_eq!(admin.call(&["ACL", "SETUSER", user, "off"]), ok());
        for shown in [None, Some(&unknown), Some(&shop)] {
            assert!(ask(own.connector(shown)).starts_with("-NOAUTH"));
        }
    }
}

#[test]
fn the_peer_port_takes_only_the_allowed_names() {
    let dir = tempfile::tempdir().expect("a directory");
    let [own, web] = issue(dir.path(), ["tls", "web"]);
    let audit_log = dir.path().join("audit.log");
    let address = format!("127.0.0.1:{}", harness::free_ports(1)[0]);
    let _node = start(
        dir.path(),
        &[
            ("peer-bind", &address),
            ("peer-tls-allowed-names", "spiffe://test/t*"),
            ("audit-log", crate::tls::text(&audit_log)),
        ],
    );
    let is_refused = |shown| {
        exchange(
            address.parse().expect("an address"),
            own.connector(Some(shown)),
            "this is no greeting of a peer",
        )
        .contains("AccessDenied")
    };
    assert_eq!([is_refused(&own), is_refused(&web)], [false, true]);
    harness::poll("the refusal's line", || {
        std::fs::read_to_string(&audit_log)
            .ok()
            .filter(|it| it.contains(r#""command":"peer""#))
    });
}

#[test]
fn by_default_the_peer_port_refuses_other_certificates_of_the_authority() {
    let dir = tempfile::tempdir().expect("a directory");
    let [own, web] = issue(dir.path(), ["tls", "web.test"]);
    let address = SocketAddr::from(([127, 0, 0, 1], harness::free_ports(1)[0]));
    let _node = start(dir.path(), &[("peer-bind", &address.to_string())]);
    let is_refused = |shown| {
        exchange(
            address,
            own.connector(Some(shown)),
            "this is no greeting of a peer",
        )
        .contains("AccessDenied")
    };
    assert_eq!([is_refused(&own), is_refused(&web)], [false, true]);
}

#[test]
fn a_new_shard_learns_the_hosts_of_the_first_from_one_of_its_nodes() {
    let dir = tempfile::tempdir().expect("a directory");
    let hosts = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];
    let (pkis, ports) = (issue(dir.path(), hosts), harness::free_ports(3));
    let addresses = [0, 1, 2].map(|it| format!("{}:{}", hosts[it], ports[it]));
    let start = |index: usize, more: &[(&str, &str)]| {
        let own = [
            ("peer-bind", addresses[index].as_str()),
            ("direct-bind", "127.0.0.1:0"),
            ("peer-tls-cert", text(&pkis[index].cert)),
            ("peer-tls-key", text(&pkis[index].key)),
            ("peer-tls-ca", text(&pkis[index].ca)),
        ];
        let data_dir = dir.path().join(index.to_string());
        Node::start(&config(&data_dir, &[&own, more].concat()), options())
    };
    let members = format!("1={},2={}", addresses[0], addresses[1]);
    let first = [(0, "1"), (1, "2")]
        .map(|(index, id)| start(index, &[("cluster", &members), ("node-id", id)]));
    let mut client = first[0].client();
    client.call_until(&["SET", "k", "v"], |it| *it == ok());
    // The new shard knows node 2, and node 1 adds it.
    let second = start(2, &[("shard-of", &addresses[1])]);
    client.call_until(&["QUORATE", "SHARD", "ADD", &addresses[2]], |it| {
        !matches!(it, resp::Value::Error(_))
    });
    second
        .client()
        .call_until(&["GET", "k"], |it| *it == bulk("v"));
}

#[test]
fn a_client_port_takes_plain_clients_only_while_it_allows_them() {
    for (mode, io_threads) in [("allow", "1"), ("allow", "2"), ("require", "1")] {
        let dir = tempfile::tempdir().expect("a directory");
        let [own] = issue(dir.path(), ["tls"]);
        let node = start(
            dir.path(),
            &[("tls-mode", mode), ("io-threads", io_threads)],
        );
        let value = "x".repeat(700_000);
        assert_eq!(
            connect(&node, own.connector(None)).call(&["SET", "k", &value]),
            ok()
        );
        let mut plain = node.client();
        plain.send(&["GET", "k"]);
        let mut answer = Vec::new();
        match mode {
            "allow" => assert_eq!(plain.receive(), bulk(&value)),
            _ => {
                _ = plain.stream.read_to_end(&mut answer);
                assert!(!answer.contains(&b'x'));
            }
        }
    }
}

#[test]
fn the_admin_port_has_tls_and_all_ports_can_refuse_version_1_2() {
    for (protocols, takes_old) in [("", true), ("TLSv1.3", false)] {
        let dir = tempfile::tempdir().expect("a directory");
        let [own] = issue(dir.path(), ["tls"]);
        let node = start(
            dir.path(),
            &[
                ("tls-protocols", protocols),
                ("admin-bind", "127.0.0.1:0"),
                ("admin-tls", "yes"),
            ],
        );
        let mut roots = RootCertStore::empty();
        roots
            .add(CertificateDer::from_pem_file(&own.ca).expect("a file"))
            .expect("an authority");
        let old = ClientConfig::builder_with_provider(server::crypto_provider())
            .with_protocol_versions(&[&rustls::version::TLS12]);
        let old = Arc::new(
            old.expect("a version")
                .with_root_certificates(roots)
                .with_no_client_auth(),
        );
        for (address, request) in [
            (node.client_addr, "QUIT\r\n"),
            (
                node.admin_addr.expect("a port"),
                "GET /healthz HTTP/1.0\r\n\r\n",
            ),
        ] {
            assert!(exchange(address, own.connector(None), request).contains("OK\r\n"));
            assert_eq!(
                exchange(address, Arc::clone(&old), request).contains("OK\r\n"),
                takes_old
            );
        }
    }
}

#[test]
fn a_probe_passes_while_the_node_still_shows_its_old_certificate() {
    let [old, new] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    for dir in [&old, &new] {
        issue(dir.path(), ["tls"]);
    }
    let node = start(
        old.path(),
        &[("admin-bind", "127.0.0.1:0"), ("admin-tls", "yes")],
    );
    let probe = server::probe_client(&new.path().join("tls.crt")).expect("a certificate");
    let answer = exchange(
        node.admin_addr.expect("a port"),
        probe,
        "GET /healthz HTTP/1.0\r\n\r\n",
    );
    assert!(answer.contains("OK\r\n"), "{answer}");
}

#[test]
#[cfg(target_os = "linux")]
fn tcp_keepalive_sets_the_timer_of_new_connections() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = Node::start(
        &config(dir.path(), &[("parameters", "tcp-keepalive=1000")]),
        options(),
    );
    for (seconds, next) in [(500..=1_000, "0"), (0..=0, "300")] {
        let mut client = node.client();
        assert_eq!(client.call(&["CONFIG", "SET", "tcp-keepalive", next]), ok());
        let ends = format!(
            ":{:04X} 0100007F:{:04X} ",
            node.client_addr.port(),
            client.stream.local_addr().expect("an address").port()
        );
        let hundredths = harness::poll("the reply is acknowledged", || {
            let table = fs::read_to_string("/proc/net/tcp").ok()?;
            let (kind, left) = table
                .split_once(&ends)?
                .1
                .split(' ')
                .nth(2)?
                .split_once(':')?;
            u64::from_str_radix(left, 16)
                .ok()
                .filter(|_| matches!(kind, "00" | "02"))
        });
        assert!(seconds.contains(&(hundredths / 100)), "{hundredths}");
    }
}
