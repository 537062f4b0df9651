//! Checks the command table for consistency and against redis-server 8.8.0.

use std::collections::BTreeMap;
use std::path::Path;

use kv::{BeginSearch, CommandSpec, FindKeys, Handler, KeysError};

/// Commands and subcommands.
fn everything() -> impl Iterator<Item = &'static CommandSpec> {
    gateway::COMMANDS
        .all()
        .flat_map(|spec| std::iter::once(spec).chain(spec.subcommands))
}

#[test]
fn arity_flags_keys_and_categories_are_those_of_redis() {
    let fixture = include_str!("fixtures/redis-8.8.0-commands.txt");
    let theirs: BTreeMap<&str, &str> = fixture
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(|line| (line.split(" | ").next().unwrap_or_default(), line))
        .collect();
    let (mut compared, mut differing) = (0, Vec::new());
    // The differential tests list the commands that Redis lacks, and explain the changes below.
    for spec in everything() {
        let Some(line) = theirs.get(spec.full_name().as_ref()) else {
            continue;
        };
        let expected = match spec.name {
            "subscribe" | "psubscribe" | "ssubscribe" => line.replacen("denyoom,", "", 1),
            "wait" | "waitaof" => line.replace("@blocking,", "").replace("blocking", ""),
            "load" | "unpause" if matches!(spec.container, "acl" | "client") => {
                line.replacen("| 2 |", "| -2 |", 1)
            }
            _ => (*line).to_owned(),
        };
        if describe(spec) != expected {
            differing.push(format!("ours  {}\nRedis {expected}", describe(spec)));
        }
        compared += 1;
    }
    assert!(differing.is_empty(), "{}", differing.join("\n"));
    assert!(compared > 350, "only {compared} commands of Redis");
}

/// A line of the fixture, from our table.
fn describe(spec: &CommandSpec) -> String {
    let categories: Vec<String> = spec
        .acl
        .redis_names()
        .map(|name| format!("@{name}"))
        .collect();
    let flags: Vec<&str> = spec.flags.redis_names().collect();
    let key_specs: Vec<String> = spec
        .key_specs
        .iter()
        .map(|key_spec| {
            let flags: Vec<&str> = key_spec.flags.redis_names().collect();
            let begin = match key_spec.begin {
                BeginSearch::Index(index) => format!("index {index}"),
                BeginSearch::Keyword {
                    keyword,
                    start_from,
                } => {
                    format!("keyword {keyword} {start_from}")
                }
                BeginSearch::Unknown => "unknown".to_owned(),
            };
            let find = match key_spec.find {
                _ if key_spec.begin == BeginSearch::Unknown => "unknown".to_owned(),
                FindKeys::Range { last_key, key_step } => format!("range {last_key} {key_step} 0"),
                FindKeys::Half => "range -1 1 2".to_owned(),
                FindKeys::Count {
                    count_at,
                    first_key,
                    key_step,
                } => format!("keynum {count_at} {first_key} {key_step}"),
            };
            format!("{} {begin} {find}", flags.join(","))
        })
        .collect();
    let line = format!(
        "{} | {} | {} | {} {} {} | {} | {} | {}",
        spec.full_name(),
        spec.arity,
        flags.join(","),
        spec.first_key,
        spec.last_key,
        spec.key_step,
        categories.join(","),
        spec.tips.join(","),
        key_specs.join("; "),
    );
    line.trim_end().to_owned()
}

/// Command numbers are part of the log format, so never change or remove a line of
/// `fixtures/command-ids`. Add a new command to the file for its family and feature level. Its row
/// must require that level, because the previous release cannot apply it.
#[test]
fn the_numbers_on_disk_are_the_ones_that_were_given_and_new_commands_need_a_new_level() {
    let (mut pinned, mut levels) = (BTreeMap::new(), BTreeMap::new());
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/command-ids");
    for file in std::fs::read_dir(directory).expect("a directory") {
        let path = file.expect("a file").path();
        let name = path.file_stem().and_then(|name| name.to_str());
        let name = name.and_then(|name| name.strip_prefix("level-"));
        let level = name.and_then(|name| name.split('-').next()?.parse().ok());
        let level: u32 = level.unwrap_or_else(|| panic!("{} names no level", path.display()));
        let text = std::fs::read_to_string(&path).expect("a text");
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let (id, name) = line.split_once(' ').expect("a number and a name");
            let before = pinned.insert(name.to_owned(), id.parse::<u16>().expect("a number"));
            assert_eq!(before, None, "{name} is listed twice");
            levels.insert(name.to_owned(), level);
        }
    }
    let actual: BTreeMap<String, u16> = everything()
        .map(|spec| (spec.full_name().into_owned(), spec.id.0))
        .collect();
    assert_eq!(actual, pinned);
    assert_eq!(kv::MIGRATE_DELETE.id.0, 791);
    // Node-local commands may be available at a lower level.
    for spec in everything().filter(|spec| !matches!(spec.handler, Handler::Session)) {
        let name = spec.full_name();
        assert_eq!(spec.feature_level, levels[name.as_ref()], "{name}");
    }
}

#[test]
fn every_name_and_every_number_leads_back_to_its_row() {
    for spec in gateway::COMMANDS.all() {
        for name in [spec.name.to_owned(), spec.name.to_uppercase()] {
            let found = gateway::COMMANDS
                .lookup(name.as_bytes())
                .expect("a name of the table");
            assert_eq!(found.id, spec.id);
        }
        assert_eq!(spec.container, "");
        for subcommand in spec.subcommands {
            assert_eq!(subcommand.container, spec.name);
            let upper = subcommand.name.to_uppercase();
            let found = spec.subcommand(upper.as_bytes()).expect("a subcommand");
            assert_eq!(found.id, subcommand.id);
            let full_name = subcommand.full_name();
            let found = gateway::COMMANDS
                .lookup_full_name(full_name.as_bytes())
                .expect("a full name");
            assert_eq!(found.id, subcommand.id);
        }
    }
    for spec in everything() {
        let found = gateway::COMMANDS
            .by_id(spec.id)
            .expect("a number of the table");
        assert_eq!(found.full_name(), spec.full_name());
    }
    for unknown in [
        "",
        "g",
        "gett",
        "nope",
        "config|get",
        "get\0",
        "a-name-of-great-length-that-nobody-has",
    ] {
        assert!(
            gateway::COMMANDS.lookup(unknown.as_bytes()).is_none(),
            "{unknown:?}"
        );
    }
    assert!(gateway::COMMANDS.by_id(kv::CommandId(0)).is_none());
    assert!(gateway::COMMANDS.by_id(kv::CommandId(u16::MAX)).is_none());
}

#[test]
fn all_comes_in_the_order_of_names_and_each_once() {
    let names: Vec<&str> = gateway::COMMANDS.all().map(|spec| spec.name).collect();
    assert!(names.is_sorted_by(|left, right| left < right));
}

#[test]
fn every_row_is_complete() {
    for spec in everything() {
        let name = spec.full_name();
        assert_ne!(spec.arity, 0, "{name}");
        assert!(spec.summary.ends_with('.'), "{name}");
        assert!(!spec.complexity.is_empty(), "{name}");
        assert_eq!(spec.since.split('.').count(), 3, "{name}");
        assert_eq!(spec.name, spec.name.to_ascii_lowercase());
        let writes = spec.flags.contains(kv::CommandFlags::WRITE);
        let publishes = spec.name == "publish" || spec.name == "spublish";
        // Redis does not flag scripts as writes.
        let is_script = spec.is_write() && spec.acl.contains(kv::AclCategories::SCRIPTING);
        // REPLICAOF concerns one server in Redis, and the whole cluster here.
        let follows = matches!(spec.name, "replicaof" | "slaveof");
        // MIGRATE writes through a command without a name.
        if spec.refusal.is_none() && !is_script && !follows && spec.name != "migrate" {
            assert_eq!(spec.is_write(), writes || publishes, "{name}");
        }
    }
}

/// Any subcommand that a refusal recommends must exist.
#[test]
fn refusals_name_only_commands_of_the_program_that_exist() {
    const PROGRAM: [&str; 8] = [
        "serve",
        "dev",
        "cli",
        "status",
        "wal",
        "remove-node",
        "add-shard",
        "remove-shard",
    ];
    for spec in everything() {
        for named in spec.refusal.unwrap_or_default().split("\"quorate ").skip(1) {
            let subcommand = named.split([' ', '"']).next().unwrap_or_default();
            assert!(
                PROGRAM.contains(&subcommand),
                "{}: {named}",
                spec.full_name()
            );
        }
    }
}

#[test]
fn keys_are_found_where_redis_finds_them() {
    let keys = |line: &str| {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let spec = gateway::COMMANDS.lookup_request(&args).expect("a command");
        kv::command_keys(spec, &args)
    };
    assert_eq!(keys("get k"), Ok(vec![1]));
    assert_eq!(keys("mset a 1 b 2 c 3"), Ok(vec![1, 3, 5]));
    assert_eq!(keys("del a b c"), Ok(vec![1, 2, 3]));
    assert_eq!(keys("rename a b"), Ok(vec![1, 2]));
    assert_eq!(keys("lcs a b len"), Ok(vec![1, 2]));
    assert_eq!(keys("object encoding k"), Ok(vec![2]));
    assert_eq!(keys("memory usage k samples 5"), Ok(vec![2]));
    assert_eq!(keys("migrate h 1 k 0 10"), Ok(vec![3]));
    assert_eq!(keys("migrate h 1 k 0 10 copy keys a b"), Ok(vec![3, 8, 9]));
    assert_eq!(keys("msetex 2 a 1 b 2 nx"), Ok(vec![2, 4]));
    assert_eq!(keys("msetex 3 a 1 b 2"), Err(KeysError::BadArguments));
    assert_eq!(keys("msetex 0 a 1"), Err(KeysError::BadArguments));
    assert_eq!(
        keys("msetex 9223372036854775807 a 1"),
        Err(KeysError::BadArguments)
    );
    assert_eq!(keys("ping"), Err(KeysError::NoKeys));
    assert_eq!(keys("spublish c m"), Err(KeysError::NoKeys));
    assert_eq!(keys("get"), Err(KeysError::WrongArgumentCount));
    assert_eq!(keys("get a b"), Err(KeysError::WrongArgumentCount));
}

#[test]
fn set_says_what_it_does_to_its_key_only_after_its_options() {
    let flags = |line: &str| {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let spec = gateway::COMMANDS.lookup_request(&args).expect("a command");
        let keys = kv::command_keys_and_flags(spec, &args).expect("keys");
        keys[0].1.redis_names().collect::<Vec<_>>().join(" ")
    };
    assert_eq!(flags("set k v"), "OW update");
    assert_eq!(flags("set get v"), "OW update");
    assert_eq!(flags("set k v nx get"), "RW access update");
}
