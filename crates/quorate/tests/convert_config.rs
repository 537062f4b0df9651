//! Tests `quorate convert-config`, and the advice of `quorate serve` that points to it.

use std::{fs, os::unix::fs::PermissionsExt, path::Path};

use harness::{Connection, Output, Redis, Running, free_ports, output, quorate, text};

fn run(directory: &Path, line: &str) -> Output {
    output(quorate().current_dir(directory).args(line.split(' ')))
}

/// Creates a directory with these files.
fn directory_with(files: &[(&str, &str)]) -> tempfile::TempDir {
    let directory = tempfile::tempdir().expect("a temporary directory");
    for (name, contents) in files {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("created");
        fs::write(path, contents).expect("written");
    }
    directory
}

/// Converts a text, and returns the settings and the warnings.
#[track_caller]
fn converted(conf: &str) -> (toml::Table, String) {
    let directory = directory_with(&[("redis.conf", conf)]);
    let run = run(directory.path(), "convert-config redis.conf");
    assert_eq!(run.code, 0, "{run:?}");
    (run.stdout.parse().expect("TOML"), run.stderr)
}

#[test]
fn io_threads_keep_their_count() {
    for count in ["1", "4"] {
        let (settings, warnings) =
            converted(&format!("io-threads {count}\nio-threads-do-reads yes"));
        assert_eq!(settings["io-threads"].as_str(), Some(count));
        assert!(!warnings.contains("io-threads"), "{warnings}");
    }
}

#[test]
fn a_node_runs_with_the_converted_settings_and_users() {
    let port = free_ports(1)[0];
    let conf = format!(
        "\u{feff}# A comment with one ' quote\r\nBIND 127.0.0.1 -::1\r\nport {port}\r\n\
         maxmemory 1gb\ninclude conf.d/*.conf\nrequirepass \"p\\\"w \\x41\"\nsave 900 1\n\
         rename-command FLUSHALL \"\"\naclfile old.acl\nacl-pubsub-default allchannels\n\
         user app on '>two words' ~app:* +@all -json.set (~* +@all -@write)\nmasterauth hidden\n\
         client-output-buffer-limit pubsub 32mb 8mb 60\nnotify-keyspace-events Ex\n"
    );
    let directory = directory_with(&[
        ("redis.conf", &conf),
        ("conf.d/1.conf", "timeout 5\nmaxmemory 2g\n"),
        ("conf.d/2.conf", "timeout 300\nmaxmemory-policy allkeys-lru"),
        ("conf.d/3.old", "timeout 7"),
        ("old.acl", "user ops on >ops alldbs +@all -@search\n"),
    ]);
    let here = directory.path();
    let made = run(here, "convert-config redis.conf");
    assert_eq!(made.code, 0, "{made:?}");
    for note in ["redis.conf:4: maxmemory: A later", "redis.conf:7: save: "] {
        assert!(made.stdout.contains(note), "{}", made.stdout);
    }
    assert!(made.stderr.contains("the rule -flushall"), "{made:?}");
    let users = fs::read_to_string(here.join("users.acl")).expect("the users");
    let all = format!("{made:?}{users}");
    assert!(
        !all.contains("hidden") && !all.contains("two words"),
        "{all}"
    );
    let about = fs::metadata(here.join("users.acl")).expect("the users");
    assert_eq!(about.permissions().mode() & 0o077, 0);
    assert_eq!(run(here, "convert-config redis.conf").stdout, made.stdout);

    fs::write(here.join("quorate.toml"), &made.stdout).expect("written");
    let serve = ["serve", "--config", "quorate.toml"];
    assert_eq!(run(here, "serve --config quorate.toml --check").code, 0);
    let _node = Running::start(quorate().current_dir(here).args(serve));
    let mut client = harness::poll("the settings are in the log", || {
        let mut client = Connection::open(port).ok()?;
        client.ask(&["AUTH", "p\"w A"]).ok()?;
        let limit = client.ask(&["CONFIG", "GET", "maxmemory"]).ok()?;
        (text(limit.as_slice()?.get(1)?) == "2000000000").then_some(client)
    });
    let timeout = client.call(&["CONFIG", "GET", "timeout"]);
    assert_eq!(text(&timeout.as_slice().expect("a pair")[1]), "300");
    for (request, is_allowed) in [
        ("default FLUSHALL", false),
        ("ops FLUSHALL", false),
        ("ops PUBLISH news x", true),
        ("app SET app:1 x", true),
        ("app SET other x", false),
        ("app GET other", true),
    ] {
        let words = ["ACL", "DRYRUN"].into_iter().chain(request.split(' '));
        let reply = client.call(&Vec::from_iter(words));
        assert_eq!(reply.is_ok(), is_allowed, "{request}");
    }
    client.call(&["AUTH", "app", "two words"]);
}

#[test]
fn addresses_are_no_more_open_than_those_of_redis() {
    let tls =
        "tls-port 6380\ntls-cert-file /c\ntls-key-file /k\ntls-ca-cert-file /a\nrequirepass x";
    let sentinel = "sentinel monitor jobs 127.0.0.1 6379 2\nbind 127.0.0.1\nrequirepass s";
    let protected = "sentinel monitor jobs 127.0.0.1 6379 2\nprotected-mode yes";
    for (conf, key, value, warning) in [
        ("port 7000", "bind", "127.0.0.1:7000", "protected mode"),
        ("requirepass x", "bind", "0.0.0.0:6379", ""),
        (
            "port 0\nprotected-mode no",
            "bind",
            "127.0.0.1:6379",
            "only this machine",
        ),
        (
            "bind * ::*\nrequirepass x",
            "bind",
            "0.0.0.0:6379,[::]:6379",
            "",
        ),
        ("protected-mode no", "protected-mode", "no", ""),
        (
            "requirepass x\nuser default on nopass",
            "bind",
            "127.0.0.1:6379",
            "override it",
        ),
        (tls, "bind", "0.0.0.0:6380", "plain port 6379"),
        (tls, "tls-client-auth", "required", "plain port"),
        (
            &format!("{tls}\ntls-protocols 'TLSv1.1 TLSv1.3'"),
            "tls-protocols",
            "TLSv1.3",
            "only TLS 1.2 and 1.3",
        ),
        (
            &format!("{tls}\ntls-auth-clients-user URI"),
            "tls-auth-clients-user",
            "URI",
            "plain port",
        ),
        (
            "bind 127.0.0.1\ntcp-keepalive 60",
            "parameters",
            "tcp-keepalive=60",
            "",
        ),
        ("bind ::1", "redis-mode", "plain", ""),
        ("bind ::1\ncluster-enabled yes", "redis-mode", "cluster", ""),
        (sentinel, "sentinel-master-name", "jobs", ""),
        (sentinel, "sentinel-bind", "127.0.0.1:26379", ""),
        (sentinel, "sentinel-password", "s", ""),
        (protected, "sentinel-bind", "127.0.0.1:26379", ""),
        ("bind ::1\nlfu-decay-time 5", "lfu-decay-time", "5", ""),
        (
            "bind ::1\nmaxmemory-policy volatile-lrm",
            "maxmemory-policy",
            "volatile-lrm",
            "",
        ),
        (
            "bind ::1\nshutdown-timeout 30",
            "shutdown-timeout",
            "30s",
            "",
        ),
        (
            "bind ::1\nrdbcompression no",
            "snapshot-compression",
            "no",
            "",
        ),
        ("bind 127.0.0.1 -::1", "bind", "127.0.0.1:6379", "optional"),
        (
            "bind ::1\ndaemonize yes\ndaemonize no",
            "bind",
            "[::1]:6379",
            "",
        ),
    ] {
        let (settings, warnings) = converted(conf);
        assert_eq!(settings[key].as_str(), Some(value), "{conf}");
        assert!(warnings.contains(warning), "{conf}: {warnings}");
        assert_eq!(warnings.is_empty(), warning.is_empty(), "{warnings}");
    }
}

#[test]
fn what_is_lost_gets_a_warning() {
    for line in [
        "databases 32",
        "loadmodule /x.so",
        "maxmemroy 1gb",
        "maxmemory-policy none",
        "timeout soon",
        "cluster-of-a-later-release yes",
        "lazyfree-lazy-evictoin yes",
        "sentinel-mode yes",
        "cluster-announce-hostname cache.example",
        "cluster-preferred-endpoint-type unknown-endpoint",
        "replica-announce-port 7000",
        "replica-priority 0",
        "tls-replication yes",
        "dir /var/lib/redis",
        "logfile /var/log/redis.log",
        "save ''",
        "log-format logfmt",
        "include /absent/*.conf",
    ] {
        let (settings, warnings) = converted(&format!("bind 127.0.0.1\n{line}"));
        assert_eq!(
            Vec::from_iter(settings.keys()),
            ["bind", "redis-mode"],
            "{line}"
        );
        assert!(
            warnings.starts_with("warning: redis.conf:2: "),
            "{warnings}"
        );
    }
}

#[test]
fn every_parameter_of_redis_and_valkey_is_known_and_most_defaults_are_quiet() {
    // The tests' own flags, and defaults that Quorate does not share.
    let expected = "dir save logfile proto-max-bulk-len enable-debug-command \
                    hide-user-data-from-log vset-force-single-threaded-execution";
    let servers = [Redis::start(&[]), Redis::reference(&[]), Redis::valkey(&[])];
    for server in servers.into_iter().flatten() {
        let pairs = server.connect().call(&["CONFIG", "GET", "*"]);
        let pairs = pairs.as_slice().expect("pairs").chunks(2);
        let lines = pairs.map(|pair| format!("{} {:?}\n", text(&pair[0]), text(&pair[1])));
        let (_, warnings) = converted(&String::from_iter(lines));
        for warning in warnings.lines() {
            let is_named = |name| warning.contains(&format!(": {name}: "));
            assert!(expected.split(' ').any(is_named), "{warnings}");
            assert!(!warning.contains("is unknown"), "{warnings}");
        }
    }
}

#[test]
fn clients_get_the_address_that_redis_announced() {
    let cluster = "cluster-enabled yes\ncluster-announce-ip 10.0.0.1";
    let name = "cluster-announce-hostname a.example\ncluster-preferred-endpoint-type hostname";
    let client = "cluster-announce-client-ipv4 10.9.9.9\ncluster-announce-client-port 7";
    let replica = "replica-announce-ip 10.0.0.2";
    for (lines, address, left_out) in [
        ([cluster, ""], "10.0.0.1:6379", ""),
        (["cluster-enabled yes", name], "a.example:6379", ""),
        ([cluster, name], "a.example:6379", "cluster-announce-ip"),
        ([cluster, client], "10.9.9.9:7", "cluster-announce-ip"),
        ([cluster, replica], "10.0.0.1:6379", "replica-announce-ip"),
        ([replica, "cluster-announce-ip ''"], "10.0.0.2:6379", ""),
    ] {
        let (settings, warnings) = converted(&format!("requirepass x\n{}", lines.join("\n")));
        assert_eq!(settings["advertise-client"].as_str(), Some(address));
        assert!(warnings.contains(left_out), "{warnings}");
        assert_eq!(warnings.is_empty(), left_out.is_empty(), "{warnings}");
    }
}

#[test]
fn an_aclfile_on_another_machine_is_replaced_by_a_copy() {
    let directory = directory_with(&[
        ("redis.conf", "# Old\nbind ::1\naclfile /absent/users.acl\n"),
        ("copy", "user ann on nopass\r\nuser bob off\r\n"),
    ]);
    let here = directory.path();
    for (flag, code, told) in [
        ("", 2, "add --aclfile FILE with a copy"),
        (" --aclfile /dev/null", 0, "redis.conf:3: aclfile: No user"),
        (" --aclfile copy", 0, "the users are in"),
    ] {
        let run = run(here, &format!("convert-config redis.conf{flag}"));
        assert!(run.code == code && run.stderr.contains(told), "{run:?}");
    }
    let users = fs::read_to_string(here.join("users.acl")).expect("the users");
    assert_eq!(users, "user ann on nopass\nuser bob off\n");
}

#[test]
fn a_mistake_names_its_line_and_writes_nothing() {
    for (conf, told) in [
        (
            "port 1\nrequirepass \"x",
            "redis.conf:2: a quote has no end",
        ),
        ("port many", "redis.conf:1: port: write a port"),
        ("maxmemory 1.5gb", "redis.conf:1: maxmemory: "),
        ("include redis.conf", "the includes have no end"),
        ("include missing.conf", "missing.conf: No such file"),
        ("\nuser a on +gte", "redis.conf:2: user: rule 2 `+gte`"),
        ("user a on \"~a +@all\"", "white space"),
        ("bind = \"127.0.0.1:1\"", "this is TOML"),
        ("user a on", "users.acl exists"),
        ("port 1\n# Old\rport 2", "line 2 has a carriage return"),
        (
            "requirepass\u{a0}x",
            "redis.conf:1: a directive is one word",
        ),
    ] {
        let directory = directory_with(&[("redis.conf", conf), ("users.acl", "mine")]);
        let run = run(directory.path(), "convert-config redis.conf");
        assert_eq!((run.code, run.stdout.as_str()), (2, ""), "{conf}");
        assert!(run.stderr.contains(told), "{run:?}");
        let users = fs::read(directory.path().join("users.acl"));
        assert_eq!(users.expect("kept"), b"mine");
    }
}

#[test]
fn serve_points_to_the_conversion() {
    let directory = directory_with(&[("redis.conf", "# Redis\n\nappendonly yes\n")]);
    for line in [
        "serve --config redis.conf",
        "serve --config redis.conf --check",
        "serve redis.conf",
        "redis.conf",
        "serve --appendonly yes",
        "--save 60 1",
    ] {
        let run = run(directory.path(), line);
        assert_eq!((run.code, run.stderr.lines().count()), (2, 1), "{run:?}");
        assert!(run.stderr.contains("quorate convert-config"), "{run:?}");
    }
    let line = "convert-config --json -- --appendonly yes --save 60 1 --maxmemory 64mb";
    let json = run(directory.path(), line).stdout;
    let json: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    assert_eq!(json["settings"]["maxmemory"], "64MiB");
    assert_eq!(json["not_needed"].as_array().map(Vec::len), Some(2));
}
