//! `quorate cert --renew` in a folder, without a cluster.

use std::{fs, path::Path};

use harness::{Output, output, quorate};
use server::Certificate;

fn run(dir: &Path, line: &str) -> Output {
    output(quorate().current_dir(dir).args(line.split(' ')))
}

fn hosts(path: &Path) -> String {
    let certificate = Certificate::read(path).expect("a certificate");
    certificate.names.hosts.join(" ")
}

#[test]
fn a_renewal_keeps_every_name_unless_it_is_dropped() {
    let folder = tempfile::tempdir().expect("a folder");
    let (here, cert) = (folder.path(), folder.path().join("certs/node-1.crt"));
    for (flags, code, names) in [
        ("--host lb,::1", 0, "::1 db1 lb"),
        ("--renew", 0, "::1 db1 lb"),
        ("--renew --host DB1,lb2", 0, "::1 db1 lb lb2"),
        ("--renew --drop-host LB,0::1", 0, "db1 lb2"),
        ("--renew --drop-host db1", 2, "db1 lb2"),
        ("--renew --drop-host localhost", 2, "db1 lb2"),
        ("--renew --drop-host lb2 --host lb2", 2, "db1 lb2"),
    ] {
        let done = run(here, &format!("cert --dir certs --cluster 1=db1:1 {flags}"));
        assert_eq!(done.code, code, "{flags}: {done:?}");
        assert_eq!(hosts(&cert), format!("127.0.0.1 {names} localhost"));
    }
    for line in ["cert --host lb", "cert --renew"] {
        assert_eq!(run(here, line).code, 0, "{line}");
        let shared = here.join("quorate-certs/node.crt");
        assert_eq!(hosts(&shared), "127.0.0.1 lb localhost");
    }
}

#[test]
fn a_renewal_in_a_setup_finds_the_first_certificates() {
    let folder = tempfile::tempdir().expect("a folder");
    assert_eq!(run(folder.path(), "init db1 --balancer lb").code, 0);
    let setup = folder.path().join("quorate-setup");
    let line = "cert --renew --certs-dir authority --cluster 1=db1:7379,2=db2:7379";
    let done = run(&setup, line);
    let names = hosts(&setup.join("authority/node-1.crt"));
    assert!(names.split(' ').any(|it| it == "lb"), "{names}");
    assert!(done.stderr.contains("no earlier node-2.crt"), "{done:?}");
}

#[test]
fn a_renewal_never_creates_an_authority() {
    let folder = tempfile::tempdir().expect("a folder");
    for flags in ["--dir .", "--cluster 1=db1:1", "--host lb --with-password"] {
        let done = run(folder.path(), &format!("cert --renew {flags}"));
        let is_refused = done.code == 2 && done.stderr.contains("nothing was renewed");
        assert!(is_refused, "{done:?}");
        assert_eq!(fs::read_dir(folder.path()).expect("a folder").count(), 0);
    }
}
