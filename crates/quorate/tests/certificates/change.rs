//! `quorate cert --new-authority`.

use std::fs;

use harness::wait_until;
use server::Certificate;

use super::site::{BALANCER, Site};

const CHANGE: &str = "--authority authority --new-authority new";

/// Runs the command, and asserts its step and the machines that get files.
#[track_caller]
fn assert_step(site: &Site, flags: &str, step: &str, machines: &[usize]) {
    let result = site.cert(flags);
    assert_eq!(result["step"], step);
    assert_eq!(site.machines_in(&result), machines);
}

fn authorities_in(site: &Site, name: &str) -> Vec<String> {
    let all = Certificate::read_all(&site.path(name)).expect(name);
    all.into_iter().map(|it| it.0.id).collect()
}

#[test]
fn each_step_reaches_all_shards_and_standbys_while_an_application_writes() {
    let mut site = Site::of_shards_and_standby();
    let application = site.application(&[1, 3]);
    let names = site.certificate(2).names;
    let ready = format!("{CHANGE} --applications-ready");
    for (flags, step) in [
        (CHANGE, "trust"),
        (&ready, "certificates"),
        (CHANGE, "distrust"),
    ] {
        assert_step(&site, flags, step, &[1, 2, 3]);
        site.copy(&site.file(2), step);
        site.join(&[2, 3]);
        // The standby makes new handshakes with a node that lacks the step.
        site.kill(2);
        site.start(2);
        wait_until("the standby reads through the leader", || {
            let count = site.run("cli --config 2/quorate.toml get writes").stdout;
            count.trim().parse::<u64>().is_ok()
        });
        assert_step(&site, CHANGE, step, &[1]);
        site.join(&[1]);
        if step == "trust" {
            assert_step(&site, CHANGE, "applications", &[]);
            site.copy("new/application/ca.crt", "application.crt");
        }
    }
    assert_step(&site, CHANGE, "done", &[]);
    site.copy("new/application/ca.crt", "application.crt");
    let new = authorities_in(&site, "new/ca.crt");
    for file in ["1/ca.crt", "2/ca.crt", "3/ca.crt", "application.crt"] {
        assert_eq!(authorities_in(&site, file), new, "{file}");
    }
    assert_eq!(site.certificate(2).names, names);

    // The files of earlier steps undo nothing.
    let files = site.contents("2");
    for step in ["trust", "certificates"] {
        site.must(&format!("join {step} --config-dir 2"));
    }
    assert!(site.contents("2") == files);
    application.finish();
    assert!(site.serves(2, BALANCER));
}

#[test]
fn a_mistake_is_refused_and_the_change_can_be_taken_back() {
    let mut site = Site::of_voters(2, "");
    site.must("cert --dir other");
    site.cert("--renew --authority authority");
    site.copy(&site.file(2), "renewal");
    for (flags, words) in [
        ("--authority absent --new-authority new", "absent/ca.crt"),
        ("--authority other --new-authority new", "neither authority"),
        (
            "--authority authority --new-authority authority",
            "the same authority",
        ),
    ] {
        site.assert_cert_refused(flags, 2, words);
    }
    site.kill(2);
    site.assert_cert_refused(CHANGE, 1, &format!("no answer from {}", site.peer(2)));
    site.start(2);
    site.await_status(1, "caught-up");

    assert_step(&site, CHANGE, "trust", &[1, 2]);
    site.join(&[1, 2]);
    site.assert_cert_refused(
        "--authority authority --new-authority mistyped",
        2,
        "a second one",
    );
    site.assert_cert_refused("--renew --authority new", 2, "does not trust");
    // Nobody can have given the applications a file that does not exist.
    let ready = format!("{CHANGE} --applications-ready");
    fs::remove_file(site.path("new/application/ca.crt")).expect("removed");
    assert_step(&site, &ready, "applications", &[]);
    assert_step(&site, &ready, "certificates", &[1, 2]);
    site.copy(&site.file(1), "unused");
    site.join(&[2]);
    site.assert_cert_refused("--renew --authority authority", 2, "finish the change");
    site.assert_join_refused("renewal", 2, "an authority that this node has left");

    let back = "--authority new --new-authority authority";
    assert_step(&site, back, "certificates", &[2]);
    site.join(&[2]);
    assert_step(&site, back, "distrust", &[1, 2]);
    site.join(&[1, 2]);
    assert_step(&site, back, "done", &[]);
    site.assert_join_refused("unused", 1, "has not taken the step before");
    assert!(site.serves(2, BALANCER));
}

#[test]
fn the_old_key_may_be_lost_and_the_authority_of_the_clients_stays() {
    let site = Site::of_voters(1, "");
    fs::remove_file(site.path("authority/ca.key")).expect("removed");
    site.must("cert --dir clients");
    site.must("cert --dir new");
    let read = |name: &str| fs::read_to_string(site.path(name)).expect(name);
    let both = format!("\u{feff}{}{}", read("clients/ca.crt"), read("1/ca.crt"));
    fs::write(site.path("both"), both.replace('\n', "\r\n")).expect("written");
    site.copy("both", "1/ca.crt");
    for step in ["trust", "certificates", "distrust"] {
        assert_step(&site, &format!("{CHANGE} --applications-ready"), step, &[1]);
        site.join(&[1]);
    }
    let expected = ["clients/ca.crt", "new/ca.crt"].map(|it| authorities_in(&site, it));
    assert_eq!(authorities_in(&site, "1/ca.crt"), expected.concat());
}
