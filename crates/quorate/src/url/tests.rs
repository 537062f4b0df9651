//! URLs as applications have them.

use super::*;

#[test]
fn every_part_but_the_host_may_be_missing() {
    let url: RedisUrl = "redis://10.0.0.1".parse().unwrap();
    assert_eq!(url.address, Address::new("10.0.0.1", 6379));
    assert_eq!((url.user, url.password, url.database), (None, None, None));

    let url: RedisUrl = "redis://ann:p%40ss:w@[::1]:7000/3".parse().unwrap();
    assert_eq!(url.address, Address::new("::1", 7000));
    assert_eq!(url.user.as_deref(), Some(b"ann".as_slice()));
    assert_eq!(url.password.as_deref(), Some(b"p@ss:w".as_slice()));
    assert_eq!(url.database, Some(3));
    assert_eq!(format!("{url:?}"), "redis://[::1]:7000");

    let url: RedisUrl = "rediss://:secret@host:6380".parse().unwrap();
    assert_eq!(format!("{url:?}"), "rediss://host:6380");

    let url: RedisUrl = "redis://:secret@host/".parse().unwrap();
    assert_eq!((url.user, url.database), (None, None));
    assert_eq!(url.password.as_deref(), Some(b"secret".as_slice()));
    let url: RedisUrl = "redis://secret@[::1]".parse().unwrap();
    assert_eq!(url.address, Address::new("::1", 6379));
    assert_eq!(url.password.as_deref(), Some(b"secret".as_slice()));
}

#[test]
fn others_are_refused() {
    for wrong in [
        "127.0.0.1:6379",
        "https://host:6380",
        "redis://host:1/x",
        "redis://host:port",
        "redis://:a%2@host",
        "redis://",
    ] {
        assert!(wrong.parse::<RedisUrl>().is_err(), "{wrong}");
    }
}

fn parsed(text: &str) -> RedisUrl {
    text.parse()
        .unwrap_or_else(|error| panic!("{text}: {error}"))
}

#[test]
fn other_spellings_give_the_same_url() {
    for (plain, spellings) in [
        (
            "redis://h",
            &["valkey://h:6379/", "REDIS://h?", "redis://h/?db=&ssl=false"][..],
        ),
        (
            "redis://h/2",
            &["redis://h/2/", "redis://h?db=2", "redis://h/2?database=2"],
        ),
        (
            "rediss://h",
            &[
                "valkeys://h",
                "redis+ssl://h",
                "redis://h?ssl=True",
                "rediss://h?verifyPeer=FULL&skip_verify=false&ssl_cert_reqs=CERT_REQUIRED",
            ],
        ),
        (
            "redis://ann:a%40%20b@h",
            &[
                "redis://ann@h?password=a%40+b",
                "redis://ann:a@ b@h?pass=a%40%20b",
            ],
        ),
        (
            "redis://h",
            &[
                "redis://h?timeout=10s&clientName=web&libraryName=x&libraryVersion=1",
                "redis://h?protocol=3&dial_timeout=3&pool_size=9&max_retries=2&conn_max_idle_time=1m",
                "redis://h?client_cache=0&client_name=web&min-retry-backoff=20ms&route_by_latency=1",
                "redis://h?socket_keepalive=1&health_check_interval=2&decode_responses=True&max_connections=5",
                "redis://h?family=0&maxRetriesPerRequest=3&enableReadyCheck=false&lazyConnect=true",
            ],
        ),
    ] {
        for spelling in spellings {
            assert_eq!(parsed(spelling), parsed(plain), "{spelling}");
        }
    }
}

#[test]
fn a_password_may_hold_the_marks_of_a_url() {
    for password in ["a?b=c", "a?db=1", "a#b", "a/1", "a+b", "a@b?c", "a&b"] {
        for user in ["", ":", "ann:"] {
            if (user, password) != ("", "a?db=1") {
                let url = parsed(&format!("redis://{user}{password}@h/1?timeout=1"));
                assert_eq!(url.password.as_deref(), Some(password.as_bytes()));
                assert_eq!((url.address.host.as_str(), url.database), ("h", Some(1)));
            }
        }
    }
}

#[test]
fn options_name_a_user_other_nodes_and_certificates() {
    let url = parsed(
        "rediss://a?username=ann&addr=b:1&addr=c%3A2&ssl_ca_certs=%2Fca.crt&ssl_certfile=both.pem",
    );
    assert_eq!(url.user.as_deref(), Some(b"ann".as_slice()));
    assert_eq!(url.password_or(None), Some(Vec::new()));
    assert_eq!(url.password_or(Some(vec![1])), Some(vec![1]));
    assert_eq!(
        url.other_addresses,
        [Address::new("b", 1), Address::new("c", 2)]
    );
    assert_eq!(url.tls_files.ca, Some("/ca.crt".into()));
    assert_eq!(
        url.tls_files.identity(),
        Some(("both.pem".into(), "both.pem".into()))
    );
}

#[test]
fn a_url_may_name_a_unix_socket() {
    for text in [
        "unix:///run/a@b.sock?db=2",
        "redis-socket://:p@/run/a%40b.sock?database=2",
    ] {
        let url = parsed(text);
        assert_eq!(
            (url.address, url.database),
            (Address::new("/run/a@b.sock", 0), Some(2))
        );
    }
}

#[test]
fn an_ignored_option_that_may_matter_gets_a_warning_without_the_password() {
    for (end, part) in [
        (
            "?ssl_cert_reqs=none",
            "ssl_cert_reqs, because the tools always verify",
        ),
        ("?verifyPeer=CA", "always verify"),
        ("?skip_verify", "always verify"),
        ("/#insecure", "always verify"),
        ("?keyPrefix=app:", "keyPrefix, which is unknown"),
        ("?password=a&hunter", "an option after the password"),
    ] {
        let url = parsed(&format!("rediss://h{end}"));
        let [warning] = &url.warnings[..] else {
            panic!("{end}: {:?}", url.warnings);
        };
        assert!(
            url.is_tls && warning.contains(part) && !warning.contains("hunter"),
            "{warning}"
        );
    }
}

#[test]
fn an_unclear_target_or_protection_is_refused_without_the_password() {
    for (text, part) in [
        ("redis://h/1?db=2", "db contradicts"),
        ("redis://h?db=hunter", "takes a number"),
        ("redis://:hunter@h?password=hunter2", "password contradicts"),
        ("rediss://h?ssl=false", "ssl contradicts"),
        ("redis://h?tls", "true or false"),
        ("redis://h?ssl_ca_certs=ca.crt", "write rediss://"),
        ("rediss://h?ssl_keyfile=key", "without its certificate"),
        ("rediss://h?ssl_password=hunter", "ssl_password concerns"),
        (
            "redis://h?password=a&hunterssl",
            "after the password concerns",
        ),
        ("redis://h?host=other", "host concerns"),
        ("redis://h?master_name=mymaster", "Sentinels"),
        ("redis-sentinel://:hunter@h#mymaster", "Sentinels"),
        ("redis://h?password=a@hunter", "%40"),
        ("redis://:hunter@h:1/0?client_name=app@web", "%40"),
        ("redis://h?password=a#hunter", "%23"),
        ("unix://relative", "absolute"),
    ] {
        let error = text.parse::<RedisUrl>().expect_err(text);
        assert!(
            error.contains(part) && !error.contains("hunter"),
            "{text}: {error}"
        );
    }
}
