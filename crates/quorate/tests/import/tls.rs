//! `quorate import --from rediss://`, against a real Redis with TLS.

use std::process::Command;

use harness::{Cluster, Connection, Plan, Redis, Running, text, wait_until};
use tempfile::TempDir;

/// Two authorities, `good` and `other`. Each has signed a `node.crt` for localhost and 127.0.0.1.
struct Certificates(TempDir);

impl Certificates {
    fn new() -> Certificates {
        let certificates = Certificates(tempfile::tempdir().expect("a temporary directory"));
        certificates.says("cert --dir good", 0, "");
        certificates.says("cert --dir other", 0, "");
        certificates
    }

    /// Replaces `good/node.crt` with a certificate that names only localhost, and is its own authority.
    fn drop_ip_address(&self) {
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("made");
        for (name, pem) in [
            ("good/ca.crt", made.cert.pem()),
            ("good/node.crt", made.cert.pem()),
            ("good/node.key", made.signing_key.serialize_pem()),
        ] {
            std::fs::write(self.path(name), pem).expect("written");
        }
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    /// Starts a Redis with `good/node.crt`, and returns it with its TLS port.
    fn redis(&self, settings: &str) -> Option<(Redis, u16)> {
        let port = harness::free_ports(1)[0];
        let port_text = port.to_string();
        let [ca, cert, key] =
            ["good/ca.crt", "good/node.crt", "good/node.key"].map(|it| self.path(it));
        let mut all = vec!["--tls-port", &port_text, "--tls-ca-cert-file", &ca];
        all.extend(["--tls-cert-file", &cert, "--tls-key-file", &key]);
        all.extend(["--repl-diskless-sync-delay", "0"]);
        all.extend(settings.split_whitespace());
        // Only a Redis that was built with TLS has the setting.
        let probe = Redis::start(&[])?
            .connect()
            .call(&["CONFIG", "GET", "tls-port"]);
        if probe.as_slice().is_none_or(<[_]>::is_empty) {
            harness::skip("redis-server was built without TLS");
            return None;
        }
        Some((Redis::start(&all)?, port))
    }

    /// Returns a command on a system that trusts only `system`.
    fn command(&self, line: &str, system: &str) -> Command {
        let mut command = harness::quorate();
        command
            .current_dir(self.0.path())
            .args(line.split_whitespace());
        command
            .env("SSL_CERT_FILE", system)
            .env_remove("SSL_CERT_DIR");
        command
    }

    #[track_caller]
    fn says(&self, line: &str, code: i32, part: &str) {
        assert_says(self.command(line, "other/ca.crt"), code, part);
    }

    /// Returns the plan of a node on a system that trusts only `system`.
    fn plan(&self, system: &str) -> Plan {
        let mut plan = Plan::of(1);
        plan.variables = vec![
            ("SSL_CERT_FILE".to_owned(), self.path(system)),
            ("SSL_CERT_DIR".to_owned(), self.path("absent")),
        ];
        plan
    }
}

/// Checks the exit code and the output. A failure must end with one line that has `part`.
#[track_caller]
fn assert_says(mut command: Command, code: i32, part: &str) {
    let output = harness::output(&mut command);
    let shown = match code {
        0 => &output.stdout,
        _ => output.stderr.lines().last().unwrap_or_default(),
    };
    assert!(output.code == code && shown.contains(part), "{output:?}");
}

fn import(cluster: &Cluster, from: &str) -> String {
    let port = cluster.node(1).port;
    format!("import --cluster 127.0.0.1:{port} --replace --from {from}")
}

#[test]
fn the_certificate_of_the_source_is_verified() {
    let files = Certificates::new();
    let Some((redis, port)) = files.redis("--tls-auth-clients no") else {
        return;
    };
    let large = "x".repeat(1 << 20);
    redis
        .connect()
        .call(&["MSET", "small", "1", "large", &large]);
    let cluster = Cluster::start(&Plan::of(1));
    let line = import(&cluster, &format!("rediss://localhost:{port}"));
    let unknown = "unknown authority: trust that authority with --from-cacert FILE";
    for (flags, code, part) in [
        ("", 2, unknown),
        ("--from-cacert other/ca.crt", 2, unknown),
        ("--from-cacert absent", 2, "--from-cacert: absent: "),
        (
            "--from-cacert good/ca.crt --from-sni db",
            2,
            "localhost, not for db",
        ),
        ("--from-sni localhost --follow", 2, "name into --from"),
    ] {
        files.says(&format!("{line} {flags}"), code, part);
    }
    assert_says(files.command(&line, "absent"), 2, "add --from-cacert FILE");
    let plain = import(&cluster, &format!("redis://localhost:{port}"));
    files.says(&plain, 2, "write rediss://");
    files.says(
        &format!("{plain} --from-cacert good/ca.crt"),
        2,
        "need --from rediss://",
    );
    assert_eq!(cluster.node(1).ask(&["DBSIZE"]).as_integer(), Some(0));

    files.says(&format!("{line} --from-cacert good/ca.crt"), 0, "2 keys");
    assert_says(files.command(&line, "good/ca.crt"), 0, "2 keys");
    assert!(text(&cluster.node(1).ask(&["GET", "large"])) == large);
}

#[test]
fn a_source_gets_the_client_certificate_and_the_password() {
    let files = Certificates::new();
    let Some((redis, port)) = files.redis("") else {
        return;
    };
    let mut source = redis.connect();
    source.call(&["SET", "key", "1"]);
    source.call(&["CONFIG", "SET", "requirepass", "secret"]);
    let cluster = Cluster::start(&Plan::of(1));
    let line = |password: &str, name: &str| {
        let line = import(&cluster, &format!("rediss://{password}127.0.0.1:{port}"));
        match name {
            "" => format!("{line} --from-cacert good/ca.crt"),
            _ => format!(
                "{line} --from-cacert good/ca.crt --from-cert {name}/node.crt --from-key {name}/node.key"
            ),
        }
    };
    files.says(&line(":secret@", ""), 2, "--from-cert and --from-key");
    files.says(&line(":secret@", "other"), 2, "--from-cert and --from-key");
    files.says(&line("", "good"), 2, "write --from rediss://:PASSWORD@");
    files.says(&line(":secret@", "good"), 0, "1 key");
}

#[test]
fn a_port_without_tls_is_named_as_the_cause() {
    let files = Certificates::new();
    let cluster = Cluster::start(&Plan::of(1));
    let plain = format!("rediss://127.0.0.1:{}", cluster.node(1).port);
    let output = harness::output(&mut files.command(&import(&cluster, &plain), "good/ca.crt"));
    assert!(
        output.code == 2 && output.stderr.contains("write redis://"),
        "{output:?}"
    );
    assert_eq!(output.stderr.lines().count(), 1);
}

#[test]
fn the_leader_follows_a_source_that_its_system_trusts() {
    let files = Certificates::new();
    let Some((redis, port)) = files.redis("--tls-auth-clients no") else {
        return;
    };
    redis
        .connect()
        .call(&["SET", "copied", &"x".repeat(1 << 20)]);
    let from = format!("rediss://localhost:{port} --from-cacert good/ca.crt --follow");
    let distrustful = Cluster::start(&files.plan("other/ca.crt"));
    let advice = "with tls-ca FILE (in the settings of every node";
    files.says(
        &format!("{} --patience 1", import(&distrustful, &from)),
        2,
        advice,
    );
    // A later import without TLS does not inherit it.
    let plain = format!("redis://127.0.0.1:{} --follow", redis.port);
    files.says(&import(&distrustful, &plain), 0, "equal     1 key");

    let cluster = Cluster::start(&files.plan("good/ca.crt"));
    files.says(&import(&cluster, &from), 0, "equal     1 key");
    redis.connect().call(&["SET", "streamed", "1"]);
    files.says(
        &format!("{} --cutover", import(&cluster, &from)),
        0,
        "equal     2 keys",
    );
    cluster.node(1).connect().call(&["SET", "own", "1"]);
}

#[test]
fn the_leader_trusts_its_tls_ca_and_shows_its_tls_cert() {
    let files = Certificates::new();
    let Some((redis, port)) = files.redis("") else {
        return;
    };
    redis.connect().call(&["SET", "key", "1"]);
    let node = format!("127.0.0.1:{}", harness::free_ports(1)[0]);
    let serve = format!(
        "serve --bind {node} --tls-ca good/ca.crt --tls-cert good/node.crt --tls-key good/node.key"
    );
    let mut running = Running::start(&mut files.command(&serve, "other/ca.crt"));
    running.wait_for("started");
    let line = format!(
        "import --cluster {node} --cacert good/ca.crt --follow --from rediss://localhost:{port} \
         --from-cacert good/ca.crt --from-cert good/node.crt --from-key good/node.key"
    );
    files.says(&line, 0, "equal     1 key");
}

/// Starts a Redis Cluster of two masters that hold 100 keys. Returns the TLS port of the first too.
fn redis_cluster(files: &Certificates) -> Option<([Redis; 2], u16)> {
    let bus = harness::free_ports(2);
    let start = |bus: u16| {
        files.redis(&format!(
            "--tls-auth-clients no --tls-cluster yes --cluster-enabled yes --cluster-port {bus}"
        ))
    };
    let ((first, port), (second, second_port)) = (start(bus[0])?, start(bus[1])?);
    let mut masters = [first.connect(), second.connect()];
    masters[0].call(&["CLUSTER", "ADDSLOTSRANGE", "0", "8191"]);
    masters[1].call(&["CLUSTER", "ADDSLOTSRANGE", "8192", "16383"]);
    let (other, other_bus) = (second_port.to_string(), bus[1].to_string());
    masters[0].call(&["CLUSTER", "MEET", "127.0.0.1", &other, &other_bus]);
    for master in &mut masters {
        await_answer(master, "INFO", "cluster_state:ok");
    }
    for key in (0..100).map(|number| format!("key:{number}")) {
        masters[usize::from(kv::key_slot(key.as_bytes()) >= 8192)].call(&["INCR", &key]);
    }
    Some(([first, second], port))
}

fn await_answer(master: &mut Connection, question: &str, part: &str) {
    wait_until(part, || {
        text(&master.call(&["CLUSTER", question])).contains(part)
    });
}

#[test]
fn the_masters_of_a_cluster_may_share_a_name_or_announce_theirs() {
    let files = Certificates::new();
    files.drop_ip_address();
    let Some((masters, port)) = redis_cluster(&files) else {
        return;
    };
    let cluster = Cluster::start(&files.plan("good/ca.crt"));
    let line = |host: &str, flags: &str| {
        import(
            &cluster,
            &format!("rediss://{host}:{port} --from-cacert good/ca.crt {flags}"),
        )
    };
    files.says(
        &line("127.0.0.1", ""),
        2,
        "is for localhost, not for 127.0.0.1",
    );
    files.says(&line("127.0.0.1", "--from-sni localhost"), 0, "100 keys");
    files.says(&line("localhost", ""), 0, "100 keys");

    let announce = ["CONFIG", "SET", "cluster-announce-hostname", "localhost"];
    masters[1].connect().call(&announce);
    await_answer(&mut masters[0].connect(), "NODES", ",localhost");
    files.says(&line("localhost", "--follow"), 0, "equal     100 keys");
}
