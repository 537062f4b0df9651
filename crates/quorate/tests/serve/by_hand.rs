//! Paths and files as people write them: with `~`, a byte order mark, other line ends, or in UTF-16.

use std::{fs, path::Path};

use harness::{Output, Running, output, quorate, wait_until};

use super::{free_port, serve};

/// Runs a command line in `directory`, whose folder `home` is the home directory. `<FILE` at its
/// end gives the input.
pub(super) fn run(directory: &Path, line: &str) -> Output {
    let mut command = quorate();
    command
        .current_dir(directory)
        .env("HOME", directory.join("home"));
    let (line, input) = line.split_once(" <").unwrap_or((line, ""));
    if !input.is_empty() {
        command.stdin(fs::File::open(directory.join(input)).expect(input));
    }
    output(command.args(line.split_whitespace()))
}

fn as_on_windows(text: &str) -> String {
    format!("\u{feff}{}", text.replace('\n', "\r\n"))
}

#[test]
fn a_tilde_is_the_home_directory_in_every_path() {
    let directory = tempfile::tempdir().expect("a directory");
    let (here, home) = (directory.path(), directory.path().join("home"));
    assert_eq!(run(here, "cert --dir=~/certs").code, 0);
    let write = |name: &str, text: &str| fs::write(home.join(name), text).expect("written");
    let paths = server::Config::rows().iter();
    let paths = paths.filter(|it| ["FILE", "DIR", "PATH"].contains(&it.value_name));
    let keys: Vec<&str> = paths.map(|setting| setting.key).collect();
    let mut settings = "max-clients-file = '~/count'\n".to_owned();
    for key in &keys {
        match *key {
            "certs-dir" => _ = run(here, "cert --dir=~/certs-dir"),
            _ => write(key, "user ann on\n"),
        }
        settings.push_str(&format!("{key} = '~/{key}'\n"));
    }
    write("count", "77\n");
    write("node.toml", &settings);
    let mut by_variable = quorate();
    by_variable.current_dir(here).env("HOME", &home);
    by_variable.env("QUORATE_CONFIG", "~/node.toml");
    for printed in [
        run(here, "serve --config=~/node.toml --print-config"),
        output(by_variable.args(["serve", "--print-config"])),
    ] {
        assert!(printed.stdout.contains("max-clients = 77"), "{printed:?}");
        for key in &keys {
            let line = format!("{key} = \"{}\"", home.join(key).display());
            assert!(printed.stdout.contains(&line), "{line}: {printed:?}");
        }
    }
    assert!(keys.contains(&"data-dir") && home.join("certs/ca.crt").exists());
    assert!(!here.join("~").exists());
    let refused = run(here, "serve --data-dir ~ann/q --check");
    assert!(
        refused.code == 2 && refused.stderr.contains("write the full path"),
        "{refused:?}"
    );
}

#[test]
fn data_that_an_older_release_put_under_a_tilde_stays_in_use() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    fs::create_dir_all(here.join("~/q")).expect("created");
    let mut command = serve(here, free_port(), &["--data-dir", "~/q"]);
    let mut node = Running::start(command.env("HOME", here.join("home")));
    node.wait_for("/~/q, because it exists");
    wait_until("the data is there", || here.join("~/q/IDENTITY").exists());
    assert!(!here.join("home").exists());
}

#[test]
fn files_from_windows_work_and_utf_16_is_named() {
    let directory = tempfile::tempdir().expect("a directory");
    let (here, port) = (directory.path(), free_port());
    let write = |name: &str, text: &str| fs::write(here.join(name), text).expect("written");
    let read = |name: &str| fs::read_to_string(here.join(name)).expect("read");
    for line in ["cert --dir other", "cert --dir ."] {
        assert_eq!(run(here, line).code, 0);
    }
    for name in ["ca.crt", "ca.key", "node.crt", "node.key", "other/ca.crt"] {
        write(name, &as_on_windows(&read(name)));
    }
    write("bundle", &(read("other/ca.crt") + &read("ca.crt")));
    write("password", &as_on_windows("secret\n"));
    write("script", &as_on_windows("local a = 7\nreturn a\n"));
    write("commands", &as_on_windows("incr n\n").repeat(2));
    write("requests", "\u{feff}*2\r\n$4\r\nincr\r\n$1\r\nn\r\n");
    let flags = "--requirepass secret --tls-cert node.crt --tls-key node.key --tls-ca bundle \
                 --tls-client-auth required";
    let _node = Running::start(&mut serve(here, port, &Vec::from_iter(flags.split(' '))));
    let cli = format!("cli -p {port} --cacert bundle --cert node.crt --key node.key");
    let login = format!("{cli} --pass-file password");
    wait_until("the node serves", || {
        run(here, &format!("{login} dbsize")).code == 0
    });
    for (line, reply) in [
        (format!("{login} <commands"), "1\n2\n"),
        (
            format!("{login} --pipe <commands"),
            "errors: 0, replies: 2\n",
        ),
        (
            format!("{login} --pipe <requests"),
            "errors: 0, replies: 1\n",
        ),
        (format!("{login} --eval script"), "7\n"),
        (format!("{cli} --askpass get n <password"), "5\n"),
    ] {
        let run = run(here, &line);
        assert_eq!((&run.stdout[..], &run.stderr[..]), (reply, ""), "{line}");
    }
    assert_eq!(run(here, "cert --dir . --cluster 2=127.0.0.1:1").code, 0);

    let wide = as_on_windows("incr n\n");
    let wide: Vec<u8> = wide.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(here.join("wide"), wide).expect("written");
    let check = format!("serve --check --bind 127.0.0.1:{}", free_port());
    for line in [
        format!("{login} <wide"),
        format!("{login} --pipe <wide"),
        format!("{login} --eval wide"),
        format!("{login} --cacert wide ping"),
        format!("{cli} --pass-file wide ping"),
        format!("{cli} --askpass ping <wide"),
        format!("{check} --requirepass-file wide"),
        format!("{check} --cluster-name-file wide"),
        format!("{check} --tls-cert node.crt --tls-key wide"),
    ] {
        let run = run(here, &line);
        assert!(
            run.code != 0 && run.stderr.contains("is in UTF-16"),
            "{line}: {run:?}"
        );
    }
}

#[test]
fn invisible_characters_stay_in_a_password_and_are_named() {
    let directory = tempfile::tempdir().expect("a directory");
    let (here, port) = (directory.path(), free_port());
    let write = |name: &str, text: &str| fs::write(here.join(name), text).expect("written");
    let login = || run(here, &format!("cli -p {port} --pass-file password dbsize"));
    write("password", "secret \n");
    let mut node = Running::start(&mut serve(here, port, &["--requirepass-file", "password"]));
    node.wait_for("requirepass-file: password: the password ends with white space");
    wait_until("the same file logs in", || login().code == 0);
    assert!(
        login()
            .stderr
            .contains("--pass-file: password: the password ends with white")
    );
    assert_eq!(
        run(here, &format!("cli -p {port} -a secret dbsize")).code,
        1
    );

    write("password", "\u{feff}second\n");
    node.wait_for("begins with a byte order mark");
    wait_until("the same file logs in", || login().code == 0);

    write("quorate-data/RESET-PASSWORD", "third\t\n");
    node.wait_for("RESET-PASSWORD: the password ends with white space");
    node.wait_for("password still has the old password");
}

#[test]
fn odd_files_work_or_are_refused_with_their_cause() {
    let directory = tempfile::tempdir().expect("a directory");
    let (here, port) = (directory.path(), free_port());
    let write = |name: &str, text: &str| fs::write(here.join(name), text).expect("written");
    let read = |name: &str| fs::read_to_string(here.join(name)).expect("read");
    for line in ["cert --dir other", "cert --dir ."] {
        assert_eq!(run(here, line).code, 0);
    }
    write("node.crt", &read("node.crt").replace('\n', "\r"));
    write("count", "77\r\nignored\r\n");
    write("users", "# Users\nuser ann on >a ~* +@all\nuser bob on");
    let settings = "# Node\nacl-file = 'users'\nmax-clients-file = 'count'\n\
                    tls-cert = 'node.crt'\ntls-key = 'node.key'\n";
    write("node.toml", settings);
    let _node = Running::start(&mut serve(here, port, &["--config", "node.toml"]));
    // The authority that counts comes second, where a parser would skip it unnoticed.
    let (other, own) = (read("other/ca.crt"), read("ca.crt"));
    write("glued", &format!("{}{own}", other.trim_end()));
    write(
        "indented",
        &format!("{other}  {}", own.replace('\n', "\n  ")),
    );
    let cli = format!("cli -p {port} --user ann -a a --cacert glued");
    wait_until("ann logs in", || {
        run(here, &format!("{cli} dbsize")).code == 0
    });

    write(
        "commands",
        "rpush l a\r\n\nrpush l \"b\\\"\r\"\nrpush l 'c\r'\r",
    );
    for (line, reply) in [
        ("<commands", "1\n2\n3\n"),
        ("--pipe <commands", "errors: 0, replies: 3\n"),
        ("lrange l 3 -1", "a\nb\"\r\nc\r\n"),
        (
            "--cacert indented config get maxclients",
            "maxclients\n77\n",
        ),
    ] {
        let run = run(here, &format!("{cli} {line}"));
        assert_eq!((&run.stdout[..], &run.stderr[..]), (reply, ""), "{line}");
    }

    // An editor has saved these requests in another encoding, so a length is wrong.
    write("recoded", "*3\r\n$3\r\nset\r\n$1\r\nk\r\n$1\r\né\r\n");
    write("unix", "*1\n$4\nping\n");
    write("appended", &format!("{own}a\0\n\0b\0"));
    write("returns", "del l\rdel m\r");
    write("mixed", "user ann on\n# Old\ruser bob on\n");
    let check = format!("serve --check --bind 127.0.0.1:{}", free_port());
    for (line, told) in [
        (format!("{cli} --pipe <recoded"), "announced length"),
        (format!("{cli} --pipe <unix"), "must end with CRLF"),
        (format!("{cli} --cacert appended ping"), "is in UTF-16"),
        (format!("{cli} <returns"), "has a carriage return"),
        (format!("{cli} --pipe <returns"), "has a carriage return"),
        (format!("{check} --config returns"), "line 1 has a carriage"),
        (format!("{check} --zone-file returns"), "has a carriage"),
        (format!("{check} --acl-file mixed"), "line 2 has a carriage"),
    ] {
        let run = run(here, &line);
        assert!(run.code != 0 && run.stderr.contains(told), "{run:?}");
    }
}
