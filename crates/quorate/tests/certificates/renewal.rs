//! `quorate cert --renew` at a member, and `quorate join` with its files.

use std::{fs, os::unix::fs::PermissionsExt as _, time::UNIX_EPOCH};

use harness::{output, wait_until};
use rcgen::{CertificateParams, Issuer, KeyPair};

use super::site::{BALANCER, PEERS, Site};

const RENEW: &str = "--renew --authority authority";

#[test]
fn all_shards_and_standbys_keep_their_names_while_an_application_writes() {
    let site = Site::of_shards_and_standby();
    let application = site.application(&[1, 2, 3]);
    let before = [1, 2, 3].map(|it| site.certificate(it));
    let mode = |name: &str| {
        fs::metadata(site.path(name))
            .expect(name)
            .permissions()
            .mode()
            & 0o777
    };
    let shared = fs::Permissions::from_mode(0o640);
    fs::set_permissions(site.path("1/node-10.key"), shared).expect("set");

    // The released flags do the same at any member, here in the second shard.
    let mut cert = site.command("cert --renew --certs-dir authority --json");
    let done = output(cert.env("QUORATE_CONFIG", "3/quorate.toml"));
    assert_eq!((done.code, &*done.stderr), (0, ""));
    let result = serde_json::from_str(&done.stdout).expect("JSON");
    assert_eq!(site.machines_in(&result), [1, 2, 3]);
    assert_eq!(mode(&site.file(1)), 0o600);
    site.join(&[1, 2, 3]);
    for (machine, old) in (1..).zip(&before) {
        let new = site.certificate(machine);
        assert!(new.id != old.id && new.names == old.names, "{new:?}");
        let info = site.must(&format!("cli --config {machine}/quorate.toml info status"));
        assert!(
            info.stdout
                .contains(&format!("node_client_certificate:id={}", new.id))
        );
    }
    assert_eq!(mode("1/node-10.key"), 0o640);
    let files = site.contents("1");
    site.join(&[1]);
    assert!(site.contents("1") == files);
    assert_eq!(site.machines_in(&site.cert(RENEW)), [1, 2, 3]);
    application.finish();
}

#[test]
fn mistakes_are_refused_before_they_change_a_file() {
    let site = Site::of_voters(2, "");
    site.must("cert --dir other");
    for (flags, words) in [
        ("--renew --authority absent", "absent/ca.crt"),
        ("--renew --authority 1", "1/ca.key"),
        ("--renew --authority other", "does not trust"),
        (
            &format!("{RENEW} --drop-host 127.0.0.1"),
            "must keep that name",
        ),
        (
            &format!("{RENEW} --drop-host {PEERS}"),
            "peer-tls-allowed-names",
        ),
    ] {
        site.assert_cert_refused(flags, 2, words);
    }
    let outside = site.run(&format!("cert {RENEW}"));
    assert!(
        outside.code == 2 && outside.stderr.contains("on a member"),
        "{outside:?}"
    );

    site.cert(RENEW);
    site.copy(&site.file(1), "earlier");
    site.assert_join_refused(&site.file(1), 2, "take this machine's file");
    site.cert(RENEW);
    // An interrupted run has replaced only the key.
    site.copy("other/node.key", "1/node-10.key");
    site.join(&[1]);
    site.assert_join_refused("earlier", 1, "newer certificate");

    // Another cluster has since been built on the second machine.
    site.copy("other/node.crt", "2/node-20.crt");
    site.assert_join_refused(&site.file(2), 2, "another cluster");
}

#[test]
fn a_node_warns_of_a_lost_name_unless_it_was_dropped_on_purpose() {
    let mut site = Site::of_voters(1, "");
    let status = |site: &Site| site.must("status --config 1/quorate.toml").stdout;
    site.cert(&format!("{RENEW} --host new.test --drop-host {BALANCER}"));
    site.join(&[1]);
    assert!(site.serves(1, "new.test") && !site.serves(1, BALANCER));
    assert!(!status(&site).contains("lacks"));

    site.must(&format!("cert --dir authority --host {PEERS}"));
    site.copy("authority/node.key", "1/node-10.key");
    site.copy("authority/node.crt", "1/node-10.crt");
    let line = site.node(1).wait_for("the new certificate lacks");
    assert!(
        line.contains("WARN") && line.contains("lacks new.test, which"),
        "{line}"
    );
    wait_until("the status warns", || {
        status(&site).contains("the new certificate of node 1 lacks new.test")
    });
    site.cert(&format!("{RENEW} --host new.test"));
    site.join(&[1]);
    assert!(!status(&site).contains("lacks"));
}

#[test]
fn a_machine_that_is_down_gets_a_file_which_loses_no_name() {
    let mut site = Site::of_voters(3, "");
    let before = site.certificate(3);
    // Only its time shows that a file is newer than an unknown certificate.
    let seconds = || UNIX_EPOCH.elapsed().expect("a clock").as_secs();
    let made = seconds();
    wait_until("the next second", || seconds() > made);
    site.kill(2);
    site.kill(3);
    let done = site.must(&format!("cert --config 1/quorate.toml {RENEW}"));
    assert_eq!(
        done.stderr.matches("does not answer").count(),
        2,
        "{done:?}"
    );
    site.assert_join_refused(&site.file(2), 2, "lacks db2.test");

    let done = site.must(&format!("join {} --config-dir 3", site.file(3)));
    assert!(done.stdout.contains("does not run"), "{done:?}");
    let after = site.certificate(3);
    assert!(after.id != before.id && after.names.hosts == before.names.hosts);
    site.start(3);
    wait_until("a write", || site.serves(3, BALANCER));

    site.kill(1);
    site.assert_cert_refused(RENEW, 1, "start this machine's node");
}

#[test]
fn the_same_two_commands_mend_a_cluster_whose_certificates_have_expired() {
    let mut site = Site::of_voters(2, "tls-client-auth = 'required'");
    let read = |name: &str| fs::read_to_string(site.path(name)).expect(name);
    let key = KeyPair::from_pem(&read("authority/ca.key")).expect("a key");
    let issuer = Issuer::from_ca_cert_pem(&read("authority/ca.crt"), key).expect("an authority");
    site.must("cli --config 1/quorate.toml set kept yes");
    for machine in [1, 2] {
        site.kill(machine);
        let hosts = site.certificate(machine).names.hosts;
        let mut params = CertificateParams::new(hosts).expect("names");
        params.not_after = rcgen::date_time_ymd(2001, 1, 1);
        let key = KeyPair::generate().expect("a key");
        let cert = params.signed_by(&key, &issuer).expect("a certificate");
        for (ending, pem) in [("crt", cert.pem()), ("key", key.serialize_pem())] {
            let path = site.path(&format!("{machine}/node-{machine}0.{ending}"));
            fs::write(path, pem).expect("written");
        }
    }
    for machine in [1, 2] {
        site.start(machine);
        site.node(machine).wait_for("started");
    }
    assert_eq!(site.run("status --config 1/quorate.toml").code, 1);

    assert_eq!(site.machines_in(&site.cert(RENEW)), [1, 2]);
    site.join(&[1, 2]);
    assert!(site.certificate(2).names.covers("db2.test"));
    site.await_status(2, "caught-up");
    assert_eq!(
        site.must("cli --config 2/quorate.toml get kept").stdout,
        "yes\n"
    );
}
