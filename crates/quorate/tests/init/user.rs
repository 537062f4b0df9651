//! The application's user of `init` reads no secret and changes nothing of the cluster. The tests
//! walk all settings and all commands, so they also cover those of later releases.

use std::collections::BTreeSet;

use harness::{Cluster, Connection, Node, PATIENCE, Plan, Shards, encode, text, wait_until};
use kv::{AclCategories, CommandFlags, CommandSpec, Group, users::Sha256};
use server::config::Config;
use tempfile::TempDir;

use super::{init, read, variable};

/// The value of every secret, and so the administrator's password.
const SECRET: &str = "hunter2";

/// The parameters that take any text, and whose text is no secret.
const PUBLIC_TEXTS: [&str; 1] = ["masteruser"];

/// The user's commands that are dangerous, or that concern the node or the cluster.
const REVIEWED: &str = include_str!("../fixtures/init-user-commands.txt");

/// With two shards, one of these keys is behind the relay.
const KEYS: [&str; 2] = ["a", "b"];

/// The users of a new setup, and nodes that have every secret except the administrator's password.
struct Setup {
    plan: Plan,
    password: String,
    _folder: TempDir,
}

impl Setup {
    fn new() -> Setup {
        let folder = tempfile::tempdir().expect("a folder");
        assert_eq!(init(folder.path(), "db1").code, 0);
        let setup = folder.path().join("quorate-setup");
        let settings = read(setup.join("machines/db1/quorate.toml"));
        let settings: toml::Table = settings.parse().expect("TOML");
        let users = setup.join("machines/db1/users.acl");
        let mut plan = Plan::of(1).set("acl-file", users.to_str().expect("a path"));
        for key in ["password-only-user", "notify-keyspace-events"] {
            plan = plan.set(key, settings[key].as_str().expect("a text"));
        }
        // The harness sends no password while it starts the nodes.
        let others = Config::rows().iter().filter(|it| it.key != "requirepass");
        for setting in others.filter(|it| it.is_secret()) {
            plan = plan.set(setting.key, SECRET);
        }
        Setup {
            plan,
            password: variable(&setup, "REDIS_PASSWORD"),
            _folder: folder,
        }
    }

    fn application(&self, node: &Node) -> Connection {
        log_in(node, "app", &self.password)
    }
}

fn log_in(node: &Node, user: &str, password: &str) -> Connection {
    let mut connection = node.connect();
    connection.call(&["AUTH", user, password]);
    connection
}

/// Returns a reply as words with spaces between them.
fn ask(connection: &mut Connection, request: &str) -> String {
    fn words(value: &resp::Value) -> String {
        match value.as_slice() {
            Some(items) => Vec::from_iter(items.iter().map(words)).join(" "),
            None => text(value),
        }
    }
    let reply = connection.ask(&Vec::from_iter(request.split(' ')));
    words(&reply.expect("a reply"))
}

/// Puts the secret into every parameter that takes any text. Returns an administrator's connection.
fn plant_secrets(node: &Node) -> Connection {
    let mut admin = node.connect();
    admin.call(&["CONFIG", "SET", "requirepass", SECRET]);
    let mut admin = log_in(node, "default", SECRET);
    let all = admin.call(&["CONFIG", "GET", "*"]);
    let names = all.as_slice().expect("pairs").iter().step_by(2).map(text);
    for name in names.filter(|it| !PUBLIC_TEXTS.contains(&it.as_str())) {
        ask(&mut admin, &format!("CONFIG SET {name} {SECRET}"));
    }
    admin
}

fn rows() -> impl Iterator<Item = &'static CommandSpec> {
    let rows = gateway::COMMANDS.all();
    let rows = rows.flat_map(|it| it.subcommands.iter().chain([it]));
    rows.filter(|it| it.subcommands.is_empty())
}

/// Returns a row's shortest request, and a longer one if it has one. Each argument is `word`.
fn requests_of(spec: &CommandSpec, word: &str) -> Vec<String> {
    let name = spec.full_name().replace('|', " ");
    let least = spec.arity.unsigned_abs() as usize - name.split(' ').count();
    let counts = least..=least + usize::from(spec.arity < 0);
    Vec::from_iter(counts.map(|count| name.clone() + &format!(" {word}").repeat(count)))
}

fn needs_review(spec: &CommandSpec) -> bool {
    let is_of_server = matches!(
        spec.group,
        Group::Server | Group::Cluster | Group::Connection
    );
    spec.acl.contains(AclCategories::DANGEROUS) || (is_of_server && spec.name != "help")
}

/// Sends a request in a script, in a transaction and alone. Returns all bytes of the replies.
fn send_in_every_way(mut connection: Connection, request: &str, may_block: bool) -> String {
    let mut lines = Vec::new();
    for key in KEYS {
        let script = format!("EVAL return(redis.pcall(unpack(ARGV))) 1 {key} {request}");
        let transaction = format!("MULTI;SET {key} 1;{request};EXEC");
        lines.push(format!("{script};{transaction}"));
    }
    lines.extend((!may_block).then(|| request.to_owned()));
    // RESET takes the login away, perhaps while the requests before it still run.
    let lines = lines.join(";") + ";RESET;QUIT";
    let encoded = lines
        .split(';')
        .flat_map(|it| encode(&Vec::from_iter(it.split(' '))));
    connection.send(&Vec::from_iter(encoded)).expect("sent");
    let (replies, is_closed) = connection.receive_rest(PATIENCE).expect("replies");
    assert!(is_closed, "{request} hangs");
    String::from_utf8_lossy(&replies).into_owned()
}

fn assert_user_is_confined(setup: &Setup, node: &Node) {
    let mut admin = plant_secrets(node);
    let control = send_in_every_way(log_in(node, "default", SECRET), "CONFIG GET *", false);
    assert_eq!(control.matches(SECRET).count(), KEYS.len() + 1);

    let mut state = || {
        let requests = [
            "CONFIG GET *",
            "ACL LIST",
            "CLUSTER SLOTS",
            "QUORATE FEED LIST",
        ];
        requests.map(|it| ask(&mut admin, it))
    };
    let (before, digest) = (state(), Sha256::of(SECRET.as_bytes()).to_string());
    for spec in rows() {
        let words: &[&str] = match needs_review(spec) {
            true => &["1", "*", "default", "everything", "RequirePass"],
            false => &["1"],
        };
        let requests = words.iter().flat_map(|it| requests_of(spec, it));
        for request in BTreeSet::from_iter(requests) {
            let may_block = spec.flags.contains(CommandFlags::BLOCKING);
            let replies = send_in_every_way(setup.application(node), &request, may_block);
            let reveals = replies.contains(SECRET) || replies.contains(&digest);
            assert!(!reveals, "{request}: {replies}");
        }
    }
    assert_eq!(state(), before);
}

#[test]
fn no_command_reveals_a_secret_or_changes_the_cluster() {
    let setup = Setup::new();
    assert_user_is_confined(&setup, Cluster::start(&setup.plan).node(1));
}

#[test]
fn no_command_does_so_through_the_relay() {
    let setup = Setup::new();
    let shards = Shards::of(2, &setup.plan);
    assert_user_is_confined(&setup, shards.node((1, 1)));
}

#[test]
fn every_setting_that_looks_like_a_secret_is_marked_as_one() {
    for setting in Config::rows() {
        let words = ["pass", "secret", "token", "credential"];
        let is_suspect =
            words.iter().any(|it| setting.key.contains(it)) || setting.value_name == "PASSWORD";
        let names_something = ["FILE", "DIR", "NAME"].contains(&setting.value_name);
        let key = setting.key;
        assert_eq!(setting.is_secret(), is_suspect && !names_something, "{key}");
    }
}

#[test]
fn the_user_has_only_reviewed_commands_beside_those_on_data() {
    let setup = Setup::new();
    let cluster = Cluster::start(&setup.plan);
    let mut admin = cluster.node(1).connect();
    let allowed = rows().filter(|spec| {
        let request = format!("ACL DRYRUN app {}", requests_of(spec, "1")[0]);
        needs_review(spec) && ask(&mut admin, &request) == "OK"
    });
    let allowed = BTreeSet::from_iter(allowed.map(|it| it.full_name().into_owned()));
    let lines = REVIEWED.lines().filter(|it| !it.starts_with('#'));
    let reviewed = BTreeSet::from_iter(lines.flat_map(str::split_whitespace).map(String::from));
    let differences = Vec::from_iter(allowed.symmetric_difference(&reviewed));
    assert!(differences.is_empty(), "review these: {differences:?}");
}

#[test]
fn only_a_user_who_may_replace_the_password_reads_it() {
    let cluster = Cluster::start(&Plan::of(1));
    let mut admin = plant_secrets(cluster.node(1));
    for (rules, shown) in [
        ("+@all", SECRET),
        ("+config", SECRET),
        ("+config|get +acl|setuser", SECRET),
        ("+config|get (+config|set)", SECRET),
        ("+config|get", ""),
        ("+@all -config|set -acl|setuser", ""),
    ] {
        let change = format!("ACL SETUSER ann reset on >own {rules}");
        assert_eq!(ask(&mut admin, &change), "OK");
        let mut ann = log_in(cluster.node(1), "ann", "own");
        let reply = ask(&mut ann, "CONFIG GET require* databases");
        assert_eq!(
            reply,
            format!("databases 16 requirepass {shown}"),
            "{rules}"
        );
    }
}

#[test]
fn a_password_alone_logs_in_its_own_user() {
    let setup = Setup::new();
    let shards = Shards::of(2, &setup.plan);
    let (node, own) = (shards.node((1, 1)), &setup.password);
    let mut admin = plant_secrets(node);
    admin.call(&["ACL", "SETUSER", "ann", "on", ">hers", "+@all"]);
    let user_after = |login: &str| {
        let mut connection = node.connect();
        ask(&mut connection, login);
        ask(&mut connection, "ACL WHOAMI")
    };
    let nobody = "NOAUTH Authentication required.";
    for (login, user) in [
        (format!("AUTH {own}"), "app"),
        (format!("AUTH default {own}"), "app"),
        (format!("HELLO 3 AUTH default {own}"), "app"),
        (format!("AUTH {SECRET}"), "default"),
        (format!("AUTH ann {own}"), nobody),
        ("AUTH hers".to_owned(), nobody),
    ] {
        assert_eq!(user_after(&login), user, "{login}");
    }

    // These writes carry the provisional login to both shards.
    for key in KEYS {
        let mut connection = node.connect();
        let requests = [encode(&["AUTH", own]), encode(&["SET", key, "1"])];
        connection.send(&requests.concat()).expect("sent");
        let replies = [(); 2].map(|()| text(&connection.receive().expect("a reply")));
        assert_eq!(replies, ["OK", "OK"]);
        assert!(ask(&mut connection, "FLUSHALL").starts_with("NOPERM User app "));
    }

    for rules in ["off", "on nopass"] {
        assert_eq!(ask(&mut admin, &format!("ACL SETUSER app {rules}")), "OK");
        assert_eq!(user_after(&format!("AUTH {own}")), nobody, "{rules}");
    }
}

/// A node builds no event unless a subscription could match it.
#[test]
fn each_kind_of_subscription_gets_the_events_of_sessions() {
    let setup = Setup::new();
    let cluster = Cluster::start(&setup.plan);
    let node = cluster.node(1);
    let mut writer = setup.application(node);
    wait_until("the setting", || {
        ask(&mut writer, "CONFIG GET notify-keyspace-events").ends_with(" gxE")
    });
    let patterns = [
        "*",
        "_*",
        "__key*",
        "__keyevent@*:del",
        "?_k*",
        "[_]*",
        "\\__*",
    ];
    let patterns = patterns.map(|it| ("P", it));
    for (kind, name) in patterns.into_iter().chain([("", "__keyevent@0__:del")]) {
        let mut both = [(); 2].map(|()| setup.application(node));
        for subscriber in &mut both {
            ask(subscriber, &format!("{kind}SUBSCRIBE {name}"));
        }
        for subscriber in &mut both {
            writer.call(&["SET", "session", "1"]);
            writer.call(&["DEL", "session"]);
            let event = subscriber.receive().expect(name);
            let key = event.as_slice().and_then(<[_]>::last).map(text);
            assert_eq!(key.as_deref(), Some("session"), "{name}");
            ask(subscriber, &format!("{kind}UNSUBSCRIBE"));
        }
    }
}
