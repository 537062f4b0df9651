//! Tests precedence, each error message, and that a printed configuration reads back.

use std::{io::Write, path::PathBuf};

use super::error::judged;
use super::*;

/// Loads a configuration from a file's text, variables and flags.
fn load(
    file: Option<&str>,
    variables: &[(&str, &str)],
    flags: &[(&str, &str)],
) -> Result<Config, ConfigError> {
    let written = file.map(|text| {
        let mut file = tempfile::NamedTempFile::new().expect("a temporary file");
        file.write_all(text.as_bytes()).expect("written");
        file
    });
    let environment = |name: &str| {
        variables
            .iter()
            .find(|(key, _)| *key == name)
            .map(|(_, value)| (*value).to_owned())
    };
    let flags: Vec<_> = flags
        .iter()
        .map(|(key, value)| (*key, (*value).to_owned()))
        .collect();
    Config::load(
        written.as_ref().map(|file| file.path()),
        environment,
        &flags,
    )
}

fn with_flags(flags: &[(&str, &str)]) -> Result<Config, ConfigError> {
    load(None, &[], flags)
}

/// The line of a refusal, with the name of the temporary file taken out.
fn refusal(result: Result<Config, ConfigError>) -> String {
    let line = result.expect_err("refused").to_string();
    assert!(!line.contains('\n'), "one line: {line}");
    match line.find("/") {
        Some(start) if line[start..].contains(':') && line.contains("/.tmp") => {
            let end = line[start..].find(':').expect("a colon after the path") + start;
            format!("{}FILE{}", &line[..start], &line[end..])
        }
        _ => line,
    }
}

#[test]
fn names_are_stated_once() {
    let fields = format!("{:?}", Config::default());
    for key in Config::rows().iter().map(|it| it.key) {
        let field = format!(" {}: ", key.replace('-', "_"));
        assert!(fields.contains(&field), "{key}");
    }
    assert_eq!(
        Setting::by_key("election-timeout")
            .expect("a setting")
            .variable(),
        "QUORATE_ELECTION_TIMEOUT"
    );
}

#[test]
fn the_marks_name_settings_that_exist() {
    for setting in Config::rows() {
        for mark in setting.marks {
            match mark {
                Mark::Needs(other) => assert!(Setting::by_key(other).is_some(), "{other}"),
                Mark::Cluster(_) => assert!(kv::Setting::named(setting.key.as_bytes()).is_some()),
                _ => {}
            }
        }
    }
    let config = with_flags(&[("spill", "on"), ("lfu-log-factor", "3"), ("redis-mode", "")]);
    assert_eq!(config.expect("good").cluster_settings().len(), 2);
}

#[test]
fn the_defaults_are_a_good_configuration() {
    let config = with_flags(&[]).expect("defaults are good");
    assert_eq!(config, Config::default());
    assert_eq!(config.bind, [Address::new("127.0.0.1", 6379)]);
    assert_eq!(config.peer_address(), Address::new("127.0.0.1", 7379));
    assert!(!config.serves_peers());
}

#[test]
fn a_flag_wins_over_environment_over_file_over_default() {
    let file = "tick = \"11ms\"\nlog-level = \"debug\"\nmax-clients = 5\n";
    let variables = [("QUORATE_LOG_LEVEL", "warn"), ("QUORATE_MAX_CLIENTS", "6")];
    let config = load(Some(file), &variables, &[("max-clients", "7")]).expect("good");
    assert_eq!(config.tick, Duration::from_millis(11));
    assert_eq!(config.log_level, LogLevel::Warn);
    assert_eq!(config.max_clients, 7);
    assert!(matches!(
        config.origin("tick"),
        Origin::File { line: 1, .. }
    ));
    assert_eq!(config.origin("log-level").to_string(), "QUORATE_LOG_LEVEL");
    assert_eq!(config.origin("max-clients").to_string(), "--max-clients");
    assert_eq!(*config.origin("bind"), Origin::Default);
}

#[test]
fn an_empty_flag_takes_back_what_a_file_says() {
    let file = "admin-bind = \"127.0.0.1:9001\"\n";
    let config = load(Some(file), &[], &[("admin-bind", "")]).expect("good");
    assert_eq!(config.admin_bind, None);
}

#[test]
fn a_file_may_use_toml_lists_and_tables() {
    let file = "bind = [\"127.0.0.1:7001\", \"[::1]:7001\"]\n[cluster]\n1 = \"127.0.0.1:8001\"\n2 = \"127.0.0.1:8002\"\n";
    let config = load(Some(file), &[], &[]).expect("good");
    assert_eq!(config.bind.len(), 2);
    assert_eq!(
        config.cluster.get(2),
        Some(&Address::new("127.0.0.1", 8002))
    );
    assert_eq!(config.peer_address(), Address::new("127.0.0.1", 8001));
}

#[test]
fn what_is_printed_reads_back() {
    let flags = [
        ("node-id", "2"),
        (
            "cluster",
            "1=127.0.0.1:8001,2=127.0.0.1:8002,3=localhost:8003",
        ),
        ("bind", "127.0.0.1:7002,[::1]:7002"),
        ("data-dir", "a \"b\"\\c"),
        ("request-timeout", "1500ms"),
        ("max-entry-size", "20000KiB"),
        ("test-vfs", "lossy"),
        ("protected-mode", "no"),
    ];
    let config = with_flags(&flags).expect("good");
    let printed = config.to_toml();
    assert!(printed.contains("# --request-timeout"), "{printed}");
    assert!(printed.contains("\"20000KiB\""), "{printed}");
    let mut again = load(Some(&printed), &[], &[]).expect("reads back");
    again.origins.clone_from(&config.origins);
    assert_eq!(again, config);
}

#[test]
fn a_password_is_never_printed() {
    let config = with_flags(&[("requirepass", "hunter2")]).expect("good");
    assert_eq!(
        config.requirepass.as_ref().map(Secret::expose),
        Some("hunter2")
    );
    assert!(!config.to_toml().contains("hunter2"));
    assert!(!format!("{config:?}").contains("hunter2"));
}

#[test]
fn the_sentinel_password_is_never_printed_and_a_change_of_it_is_noticed() {
    let config = with_flags(&[("sentinel-password", "hunter2")]).expect("good");
    let printed = config.to_toml();
    assert!(printed.contains("# sentinel-password is set, and not shown"));
    assert!(printed.contains("# requirepass is not set"));
    assert!(!format!("{printed}{config:?}").contains("hunter2"));
    let other = with_flags(&[("sentinel-password", "other")]).expect("good");
    assert_eq!(config.differences(&other), ["sentinel-password"]);
}

#[test]
fn bad_settings_of_the_sentinel_are_refused() {
    for (key, value, reason) in [
        ("sentinel-master-name", "my master", "write one word"),
        ("sentinel-master-name", "a,b", "write one word"),
        ("sentinel-bind", "127.0.0.1:6379", "sentinel-bind"),
    ] {
        let text = refusal(with_flags(&[(key, value)]));
        assert!(text.contains(reason), "{text}");
    }
}

#[test]
fn bad_settings_of_shards_are_refused() {
    let peer = ("peer-bind", "127.0.0.1:7379");
    for (flags, reason) in [
        (&[("shard-of", "db1:7379")][..], "needs direct-bind"),
        (&[("advertise-direct", "db1:9379")], "needs direct-bind"),
        (&[("direct-bind", "127.0.0.1:9379")], "needs peer-bind"),
        (&[peer, ("direct-bind", "127.0.0.1:6379")], "direct-bind"),
        (
            &[peer, ("direct-bind", "0.0.0.0:9379")],
            "direct-bind = 0.0.0.0:9379 (--direct-bind) can be reached",
        ),
    ] {
        let text = refusal(with_flags(flags));
        assert!(text.contains(reason), "{text}");
    }
}

#[test]
fn the_direct_address_takes_its_host_from_the_client_address() {
    let bound = ["0.0.0.0:9379".parse().expect("an address")];
    for (flag, address) in [
        (("direct-bind", "10.0.0.5:0"), "10.0.0.5:9379"),
        (("bind", "10.0.0.6:6379"), "10.0.0.6:9379"),
        (("bind", "0.0.0.0:6379"), "db1:9379"),
        (("bind", "127.0.0.1:6379"), "db1:9379"),
        (("advertise-client", "outside:16379"), "outside:9379"),
        (("advertise-direct", "outside:19379"), "outside:19379"),
    ] {
        let mut flags = vec![("protected-mode", "no"), ("peer-bind", "db1:7379"), flag];
        flags.extend((flag.0 != "direct-bind").then_some(("direct-bind", "0.0.0.0:9379")));
        let config = with_flags(&flags).expect("good");
        assert_eq!(config.direct_address(&bound), address, "{flag:?}");
    }
}

#[test]
fn any_setting_can_come_from_a_file() {
    let mut file = tempfile::NamedTempFile::new().expect("a temporary file");
    writeln!(file, "\u{feff}orders\r\nignored").expect("written");
    let path = file.path().to_str().expect("a plain path");
    let variables = [("QUORATE_CLUSTER_NAME_FILE", path)];
    for config in [
        load(Some(&format!("cluster-name-file = {path:?}")), &[], &[]),
        load(Some("cluster-name = 'other'"), &variables, &[]),
        with_flags(&[("cluster-name-file", path)]),
    ] {
        assert_eq!(config.expect("good").cluster_name, "orders");
    }
    let tls = with_flags(&[("tls-cert-file", path), ("tls-key-file", path)]);
    assert_eq!(tls.expect("good").tls_key, Some(path.into()));
    assert_eq!(
        refusal(with_flags(&[
            ("cluster-name-file", path),
            ("cluster-name", "x")
        ])),
        r#"--cluster-name: cluster-name = "x": cluster-name-file is set too: keep one"#
    );
    assert_eq!(
        refusal(with_flags(&[("bind-file", "/dev/null")])),
        r#"--bind-file: bind-file = "/dev/null": its first line is empty"#
    );
}

#[test]
fn a_password_can_come_from_a_file() {
    let mut file = tempfile::NamedTempFile::new().expect("a temporary file");
    writeln!(file, "hunter2\nignored").expect("written");
    let path = file.path().to_str().expect("a plain path").to_owned();
    let config = with_flags(&[("requirepass-file", &path)]).expect("good");
    assert_eq!(
        config.requirepass.as_ref().map(Secret::expose),
        Some("hunter2")
    );
    let printed = config.to_toml();
    assert!(printed.contains("requirepass-file = "), "{printed}");
    assert!(
        load(Some(&printed), &[], &[])
            .expect("reads back")
            .requirepass
            .is_some()
    );

    let twice = refusal(with_flags(&[
        ("requirepass-file", &path),
        ("requirepass", "x"),
    ]));
    assert_eq!(
        twice,
        "the password is given by both requirepass (--requirepass) and requirepass-file \
         (--requirepass-file): keep one"
    );
    assert!(matches!(
        with_flags(&[("requirepass-file", "/nowhere/at/all")]), Err(error) if matches!(error.problem(), Problem::PasswordFile { .. })
    ));
}

#[test]
fn each_bad_value_is_one_line_with_its_place() {
    let cases = [
        (
            "node-id",
            "0",
            "not a node id: write a whole number from 1 up",
        ),
        (
            "node-id",
            "-3",
            "not a node id: write a whole number from 1 up",
        ),
        (
            "bind",
            "6379",
            "not an address: write HOST:PORT, such as 127.0.0.1:6379",
        ),
        (
            "bind",
            "127.0.0.1:70000",
            "not an address: write HOST:PORT, such as 127.0.0.1:6379",
        ),
        ("bind", "999.0.0.1:6379", "999.0.0.1 is not an IPv4 address"),
        (
            "bind",
            "::1:6379",
            "not an address: write an IPv6 address in brackets, such as [::1]:6379",
        ),
        (
            "election-timeout",
            "150",
            "not a duration without a unit: write 150ms or 150s",
        ),
        (
            "election-timeout",
            "fast",
            "not a duration: write a number and ms, s, m, h or d, such as 150ms or 1m30s",
        ),
        (
            "max-entry-size",
            "16m",
            "not a clear size, because the unit may count by 1000 or 1024: write 16MiB or 16000000B",
        ),
        (
            "max-entry-size",
            "99999999999GiB",
            "not a size: write a number and B, KiB, MiB, GiB or TiB, such as 16MiB",
        ),
        ("max-clients", "many", "not a count: write a whole number"),
        (
            "log-level",
            "loud",
            "none of error, warn, info, debug, trace",
        ),
        ("log-format", "xml", "none of text, json"),
        ("protected-mode", "maybe", "neither yes nor no"),
        (
            "cluster",
            "127.0.0.1:1",
            "\"127.0.0.1:1\" is not a member: write ID=HOST:PORT with the node's peer port, such as \
             1=127.0.0.1:8001; only tools such as `quorate status` take client addresses here",
        ),
        (
            "cluster",
            "1=h:1,1=h:2",
            "node 1 is named twice; give every node its own id",
        ),
        (
            "cluster",
            "1=h:1,2=h:1",
            "nodes 1 and 2 have the same address h:1",
        ),
        (
            "cluster",
            "1=0.0.0.0:1",
            "0.0.0.0:1 is not an address that other nodes can reach",
        ),
    ];
    for (key, value, expected) in cases {
        let line = format!("{key} = {value:?}{}", judged(expected));
        assert_eq!(
            refusal(with_flags(&[(key, value)])),
            format!("--{key}: {line}")
        );
        let variable = Setting::by_key(key).expect("a setting").variable();
        assert_eq!(
            refusal(load(None, &[(&variable, value)], &[])),
            format!("{variable}: {line}")
        );
        let file = format!("\n{key} = {value:?}\n");
        assert_eq!(
            refusal(load(Some(&file), &[], &[])),
            format!("FILE:2: {line}")
        );
    }
}

#[test]
fn a_file_is_refused_with_its_line() {
    assert_eq!(
        refusal(load(Some("# x\nelection-timeuot = \"1s\"\n"), &[], &[])),
        "FILE:2: no setting is called \"election-timeuot\": did you mean \"election-timeout\"?"
    );
    assert_eq!(
        refusal(load(Some("colour = 1"), &[], &[])),
        "FILE:1: no setting is called \"colour\": see `quorate serve --help` for all of them"
    );
    let broken = refusal(load(Some("tick = \"10ms\"\nbind = \n"), &[], &[]));
    assert!(broken.starts_with("FILE:2: not TOML: "), "{broken}");
    let repeated = "tick = \"10ms\"\ntick = \"10ms\"\n";
    assert!(load(Some(repeated), &[], &[]).is_ok());
    let twice = refusal(load(Some(&format!("{repeated}tick = \"5ms\"")), &[], &[]));
    assert!(twice.starts_with("FILE:3: not TOML: "), "{twice}");
    assert_eq!(
        refusal(load(Some("tick = 1.5"), &[], &[])),
        "FILE:1: tick = \"\" is not a value: write tick = \"DURATION\""
    );
    let nowhere = PathBuf::from("/nowhere/at/all.toml");
    let missing = Config::load(Some(&nowhere), |_| None, &[]);
    assert!(matches!(missing, Err(error) if matches!(error.problem(), Problem::Unreadable { .. })));
}

#[test]
fn each_contradiction_is_one_line_that_says_what_to_do() {
    let three = (
        "cluster",
        "1=127.0.0.1:8001,2=127.0.0.1:8002,3=127.0.0.1:8003",
    );
    let cases: &[(&[(&str, &str)], &str)] = &[
        (
            &[three, ("node-id", "4")],
            "node-id = 4 (--node-id) is not in cluster (--cluster), which has 1, 2, 3: use one of \
             these ids, or list this node",
        ),
        (
            &[three, ("peer-bind", "127.0.0.1:8009")],
            "peer-bind = 127.0.0.1:8009 (--peer-bind) differs from the address in cluster (--cluster) for node 1, \
             127.0.0.1:8001: make them equal, or set advertise-peer = 127.0.0.1:8001 if that address \
             leads here",
        ),
        (
            &[three, ("bind", "127.0.0.1:8001")],
            "bind = 127.0.0.1:8001 (--bind) and peer-bind (default) are the same address: give each \
             its own port",
        ),
        (
            &[("election-timeout", "50ms")],
            "election-timeout = 50ms (--election-timeout) is too small for heartbeat-interval = \
             50ms (default): make it at least 150ms",
        ),
        (
            &[("heartbeat-interval", "5ms")],
            "heartbeat-interval = 5ms (--heartbeat-interval) is too small for tick = 10ms \
             (default): make it at least 10ms",
        ),
        (
            &[("max-entry-size", "1GiB")],
            "--max-entry-size: max-entry-size = 1GiB is out of range: choose from 16KiB to 512MiB",
        ),
        (
            &[("max-entry-size", "512KiB")],
            "max-entry-size = 512KiB (--max-entry-size) is too small for max-batch-size = 1MiB \
             (default): make it at least 1MiB",
        ),
        (
            &[("bind", "0.0.0.0:6379")],
            "bind = 0.0.0.0:6379 (--bind) can be reached by other machines, and nothing protects it: \
             set requirepass or tls-client-auth = \"required\", or bind to 127.0.0.1 \
             (protected-mode = \"no\" turns this check off)",
        ),
        (
            &[("cluster", "1=10.0.0.1:8001,2=10.0.0.2:8001")],
            "peer-bind = 10.0.0.1:8001 (--cluster) can be reached by other machines, and nothing \
             protects it: set peer-tls-cert, peer-tls-key and peer-tls-ca, or use 127.0.0.1 \
             (protected-mode = \"no\" turns this check off)",
        ),
        (
            &[("tls-cert", "c.pem")],
            "tls-cert (--tls-cert) needs tls-key, which is not set: set it, or remove tls-cert",
        ),
        (
            &[
                ("tls-cert", "c.pem"),
                ("tls-key", "k.pem"),
                ("tls-client-auth", "required"),
            ],
            "tls-client-auth (--tls-client-auth) needs tls-ca, which is not set: set it, or remove \
             tls-client-auth",
        ),
        (
            &[("peer-tls-key", "k.pem")],
            "peer-tls-key (--peer-tls-key) needs peer-tls-cert, which is not set: set it, or remove \
             peer-tls-key",
        ),
    ];
    for (flags, expected) in cases {
        assert_eq!(refusal(with_flags(flags)), *expected);
    }
}

#[test]
fn what_guards_a_reachable_address_lets_it_pass() {
    let open = ("bind", "0.0.0.0:6379");
    with_flags(&[open, ("requirepass", "x")]).expect("a password guards it");
    with_flags(&[open, ("protected-mode", "no")]).expect("allowed as it is");
    let tls = [
        open,
        ("tls-cert", "c"),
        ("tls-key", "k"),
        ("tls-ca", "a"),
        ("tls-client-auth", "required"),
    ];
    with_flags(&tls).expect("certificates guard it");
}

#[test]
fn a_peer_address_may_lead_to_another() {
    let cluster = ("cluster", "1=node-one:8001,2=node-two:8001");
    let no = ("protected-mode", "no");
    with_flags(&[cluster, no, ("peer-bind", "0.0.0.0:8001")]).expect("every address of node-one");
    let proxied = [
        ("cluster", "1=127.0.0.1:9,2=127.0.0.1:10"),
        ("peer-bind", "127.0.0.1:8001"),
    ];
    with_flags(&proxied).expect_err("nobody would find it");
    with_flags(&[proxied[0], proxied[1], ("advertise-peer", "127.0.0.1:9")]).expect("said so");
}

#[test]
fn the_cluster_id_depends_on_name_and_members_and_never_changes() {
    let id = |flags: &[(&str, &str)]| with_flags(flags).expect("good").cluster_id();
    let two = ("cluster", "1=127.0.0.1:8001,2=127.0.0.1:8002");
    assert_eq!(id(&[two]), id(&[two, ("node-id", "2")]));
    assert_eq!(
        id(&[two]),
        id(&[("cluster", "2=127.0.0.1:8002,1=127.0.0.1:8001")])
    );
    assert_ne!(id(&[two]), id(&[two, ("cluster-name", "other")]));
    assert_ne!(
        id(&[two]),
        id(&[("cluster", "1=127.0.0.1:8001,2=127.0.0.1:8003")])
    );
    assert_eq!(id(&[]), id(&[("bind", "127.0.0.1:7000")]));
    assert_eq!(id(&[]), 6_329_981_114_873_804_350);
    assert_eq!(id(&[two]), 5_356_161_915_992_281_332);
}

#[test]
fn the_address_told_to_clients_is_one_they_can_use() {
    let address = |flags: &[(&str, &str)]| {
        with_flags(flags)
            .expect("good")
            .client_address()
            .to_string()
    };
    let no = ("protected-mode", "no");
    assert_eq!(address(&[("bind", "127.0.0.1:7001")]), "127.0.0.1:7001");
    assert_eq!(address(&[no, ("bind", "0.0.0.0:7001")]), "127.0.0.1:7001");
    let cluster = ("cluster", "1=node-one:8001,2=node-two:8001");
    assert_eq!(
        address(&[no, cluster, ("bind", "0.0.0.0:7001")]),
        "node-one:7001"
    );
    assert_eq!(
        address(&[("advertise-client", "example.org:1")]),
        "example.org:1"
    );
}

#[test]
fn sizes_and_durations_print_in_their_largest_exact_unit() {
    use super::value::{Value, duration_text};
    for text in ["1B", "1023B", "1KiB", "16MiB", "1GiB", "1025KiB"] {
        assert_eq!(ByteSize::parse(text).expect("a size").to_string(), text);
    }
    assert_eq!(ByteSize::parse("4096").expect("a size").to_string(), "4KiB");
    for text in ["1ms", "150ms", "5s", "1m", "90s", "2h"] {
        assert_eq!(
            duration_text(Duration::parse(text).expect("a duration")),
            text
        );
    }
}

#[test]
fn sizes_durations_and_words_are_read_as_people_type_them() {
    use super::value::{LogLevel, Value};
    let size = |text: &str| ByteSize::parse(text).map(|size| size.0);
    for text in [
        "64MiB",
        "64mib",
        "64Mi",
        "64MB",
        "64mb",
        " 64 MB ",
        "0.0625GiB",
    ] {
        assert_eq!(size(text), Ok(64 << 20), "{text}");
    }
    assert_eq!(size("2TiB"), Ok(2 << 40));
    assert_eq!(size("12b"), Ok(12));
    let refusal = size("64m").expect_err("two meanings");
    assert!(refusal.ends_with("write 64MiB or 64000000B"), "{refusal}");
    for text in [
        "",
        "MiB",
        "1.MiB",
        ".5MiB",
        "1e6",
        "8.388608e+06",
        "-1B",
        "1i",
        "99999999999TiB",
    ] {
        assert!(size(text).is_err(), "{text}");
    }

    let millis = |text: &str| Duration::parse(text).map(|duration| duration.as_millis());
    for (text, expected) in [
        ("0.5s", 500),
        ("1m30s", 90_000),
        ("1m 30s", 90_000),
        ("2d", 172_800_000),
    ] {
        assert_eq!(millis(text), Ok(expected), "{text}");
    }
    let refusal = millis("5000").expect_err("no unit");
    assert!(refusal.ends_with("write 5000ms or 5000s"), "{refusal}");
    for text in ["", "s", "5 seconds", "1m30", "-1s", "5S"] {
        assert!(millis(text).is_err(), "{text}");
    }

    assert_eq!(LogLevel::parse("INFO"), Ok(LogLevel::Info));
    assert_eq!(bool::parse("1"), Ok(true));
}

#[test]
fn files_are_read_as_editors_save_them() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("quorate.toml");
    let load = |bytes: &[u8]| {
        std::fs::write(&path, bytes).expect("written");
        Config::load(Some(&path), |_| None, &[]).map_err(|error| error.to_string())
    };
    let marked = load(b"\xef\xbb\xbfmax-clients = 5\r\n").expect("a mark of UTF-8 is no text");
    assert_eq!(marked.max_clients, 5);
    let wide: Vec<u8> = "\u{feff}max-clients = 5"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let refusal = load(&wide).expect_err("UTF-16");
    assert!(
        refusal.contains("the file is in UTF-16 or another encoding: save it as UTF-8"),
        "{refusal}"
    );
}

#[test]
fn an_empty_variable_is_one_that_is_not_set() {
    let environment = |name: &str| (name == "QUORATE_MAX_CLIENTS").then(String::new);
    let config = Config::load(None, environment, &[]).expect("good");
    assert_eq!(config.max_clients, Config::default().max_clients);
}

#[test]
fn the_default_limit_on_a_write_changes_no_timeout_and_needs_no_larger_segment() {
    let config = with_flags(&[]).expect("good");
    assert_eq!(config.election_timeout, Config::default().election_timeout);
    assert_eq!(config.wal_segment_size, ByteSize(64 << 20));
    assert!(config.to_toml().contains("\n# max-entry-size = \"160MiB\""));
    with_flags(&[("wal-segment-size", "17MiB")]).expect("it started before");
}

#[test]
fn the_largest_entries_need_no_other_setting() {
    let config = with_flags(&[("max-entry-size", "512MiB")]).expect("enough");
    assert_eq!(config.election_timeout, Duration::from_secs(8));
    let config = with_flags(&[("max-entry-size", "512MiB"), ("election-timeout", "1s")]);
    assert_eq!(
        config.expect("enough").election_timeout,
        Duration::from_secs(1)
    );
}

#[test]
fn a_node_id_follows_the_ordinal_of_the_host_name() {
    assert_eq!(derive::node_id_of("quorate-0"), Ok(1));
    assert_eq!(derive::node_id_of("db-2-quorate-11.peers-3.svc"), Ok(12));
    for host in ["", "quorate", "quorate-", "3f2a91c04417"] {
        derive::node_id_of(host).expect_err(host);
    }
    let config = with_flags(&[("node-id", "hostname")]);
    assert_eq!(
        config.ok().map(|it| it.node_id),
        derive::node_id_of_host().ok()
    );
}

#[test]
fn a_zone_has_two_names_and_one_value() {
    for flags in [
        &[("zone", "eu-1a")][..],
        &[("availability-zone", "eu-1a")],
        &[("zone", "eu-1a"), ("availability-zone", "eu-1a")],
        &[("zone", ""), ("availability-zone", "eu-1a")],
    ] {
        assert_eq!(with_flags(flags).expect("valid").placement().zone, "eu-1a");
    }
    let line = refusal(with_flags(&[("zone", "a"), ("availability-zone", "b")]));
    assert!(line.contains("set only one"), "{line}");
    let line = refusal(with_flags(&[("zone", "a,b")]));
    assert!(line.contains("letters, digits"), "{line}");
}

#[test]
fn io_threads_follow_the_cores_unless_they_are_set() {
    let counts = [1, 2, 3, 4, 6, 8, 11, 256].map(derive::io_threads_for);
    assert_eq!(counts, [1, 1, 1, 3, 4, 6, 8, 8]);
    let config = with_flags(&[("io-threads", "128")]).expect("Redis's maximum");
    assert_eq!(config.io_thread_count(), 128);
    for count in ["0", "129"] {
        let line = refusal(with_flags(&[("io-threads", count)]));
        assert!(
            line.contains("io-threads") && line.contains("128"),
            "{line}"
        );
    }
}

#[test]
fn a_number_that_helm_has_rewritten_is_explained() {
    for key in ["max-entry-size", "max-clients"] {
        let line = refusal(with_flags(&[(key, "8.388608e+06")]));
        assert!(line.ends_with("put it in quotes there"), "{line}");
    }
}

#[test]
fn a_node_on_all_addresses_tells_clients_the_host_that_its_peers_use() {
    let open = [("bind", "0.0.0.0:7001"), ("protected-mode", "no")];
    assert!(with_flags(&open).expect("good").lacks_client_host());
    for key in ["peer-bind", "advertise-peer"] {
        let config = with_flags(&[open[0], open[1], (key, "db4:8001")]).expect("good");
        assert_eq!(config.client_address().to_string(), "db4:7001");
        assert!(!config.lacks_client_host());
    }
}

#[test]
fn the_page_of_settings_is_current() {
    const MARK: &str = "<!-- generated: QUORATE_REWRITE=1 cargo test -p quorate-management --lib the_page_of_settings -->\n";
    let mut table = String::from("\n| setting | value | default | meaning |\n|---|---|---|---|\n");
    for setting in Config::rows().iter().filter(|it| !it.has(Mark::Hidden)) {
        let key = format!("`{}`", setting.key);
        let value = format!("`{}`", setting.value_name);
        let cells = [&key, &value, setting.default, &setting.help()];
        table += &format!(
            "| {} |\n",
            cells.map(|cell| cell.replace('|', "\\|")).join(" | ")
        );
    }
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/reference/settings.md"
    );
    let page = std::fs::read_to_string(path).expect("the page");
    let (prose, written) = page.split_once(MARK).expect("the mark");
    match std::env::var_os("QUORATE_REWRITE") {
        Some(_) => std::fs::write(path, [prose, MARK, &table].concat()).expect("written"),
        None => assert_eq!(written, table, "QUORATE_REWRITE=1 writes it anew"),
    }
}
