//! Imports keys from an archive or a backup into a running cluster, and selects keys with `--match`.

use std::fs;

use harness::{Cluster, Node, Output, Plan, Redis, encode, output, quorate, text};
use resp::Value;

use super::{Archived, assert_refused, damage, good, just_after, path};

/// Keys of every type, with expiries, a consumer group and a second database.
const KEYS: &str = "SET user:text v PXAT 4102444800000; RPUSH user:list a b; SADD user:set a; \
    HSET user:hash f 1 g 2; HPEXPIREAT user:hash 4102444800001 FIELDS 1 f; ZADD user:ranks 1.5 a; \
    XADD user:events 1 k v; XADD user:events 2 k v; XGROUP CREATE user:events readers 0; \
    XREADGROUP GROUP readers ann COUNT 1 STREAMS user:events >; SET cart:1 v; SET other v; \
    SELECT 5; SET user:far v; SELECT 6; SET other v";

/// Questions about the parts that DEBUG DIGEST leaves out.
const QUESTIONS: [&str; 4] = [
    "PEXPIRETIME user:text",
    "HPEXPIRETIME user:hash FIELDS 2 f g",
    "XINFO GROUPS user:events",
    "XPENDING user:events readers",
];

const LIBRARY: &str = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";

fn import(node: &Node, arguments: &[&str]) -> Output {
    let to = ["--cluster", &format!("127.0.0.1:{}", node.port)];
    output(quorate().arg("import").args(arguments).args(to))
}

fn answers(node: &Node) -> Vec<Value> {
    let questions = QUESTIONS.iter().chain(&["DEBUG DIGEST"]);
    let ask = |line: &&str| node.ask(&line.split(' ').collect::<Vec<_>>());
    questions.map(ask).collect()
}

/// Returns the sorted keys of a database.
fn keys(node: &Node, database: &str) -> Vec<String> {
    let mut connection = node.connect();
    connection.call(&["SELECT", database]);
    let keys = connection.call(&["KEYS", "*"]);
    let mut keys: Vec<String> = keys.as_slice().expect("keys").iter().map(text).collect();
    keys.sort();
    keys
}

fn has_libraries(node: &Node) -> bool {
    node.ask(&["FUNCTION", "LIST"]) != Value::Array(Vec::new())
}

#[test]
fn deleted_keys_return_from_the_archive_into_the_running_cluster() {
    let live = Archived::start();
    let (node, archive) = (live.node(), live.path("archive"));
    node.ask(&["FUNCTION", "LOAD", LIBRARY]);
    let (_, noon) = just_after(live.write(KEYS));
    let expected = answers(node);
    live.write("FLUSHALL; FUNCTION FLUSH; SET user:text newer");

    let source = [path(&archive), "--time", &noon];
    let selected = [&source[..], &["--match", "user:*", "--match", "cart:?"]].concat();
    assert_refused(&import(node, &selected), 2, &["database 0", "--replace"]);
    let said = good(import(node, &[&selected[..], &["--keep"]].concat()));
    assert!(said.stdout.contains("imported  7 keys"), "{}", said.stdout);
    assert_eq!(text(&node.ask(&["GET", "user:text"])), "newer");
    assert!(!keys(node, "0").contains(&"other".to_owned()));
    assert_eq!(keys(node, "5"), ["user:far"]);
    assert_eq!(keys(node, "6"), [""; 0]);
    assert!(!has_libraries(node));

    good(import(node, &[&source[..], &["--replace"]].concat()));
    assert_eq!(answers(node), expected);
    assert!(has_libraries(node));
}

#[test]
fn a_feed_shows_the_returning_keys_and_is_not_replaced() {
    let live = Archived::start();
    let (node, archive) = (live.node(), live.path("archive"));
    let (_, noon) = just_after(live.write("QUORATE FEED CREATE changes; SET k v"));
    live.write("FLUSHALL");
    let said = good(import(
        node,
        &[path(&archive), "--time", &noon, "--replace"],
    ));
    let skipped = "skipped   1 key: it is a change feed";
    assert!(said.stdout.contains(skipped), "{}", said.stdout);
    assert_eq!(text(&node.ask(&["GET", "k"])), "v");
    // The SET, the flush, and the import's RESTORE.
    assert_eq!(node.ask(&["XLEN", "changes"]), Value::Integer(3));
}

#[test]
fn a_pattern_brings_the_entries_of_a_deleted_feed() {
    let live = Archived::start();
    let (node, archive) = (live.node(), live.path("archive"));
    let (_, noon) = just_after(live.write("QUORATE FEED CREATE changes; SET a 1; SET b 2"));
    let entries = node.ask(&["XRANGE", "changes", "-", "+"]);
    live.write("QUORATE FEED DELETE changes");
    for pattern in ["changes", "chan*"] {
        let flags = [
            path(&archive),
            "--time",
            &noon,
            "--keep",
            "--match",
            pattern,
        ];
        let said = good(import(node, &flags)).stdout;
        assert!(said.contains("an ordinary stream"), "{said}");
        assert_eq!(node.ask(&["XRANGE", "changes", "-", "+"]), entries);
        live.write("DEL changes");
    }
}

#[test]
fn a_pattern_for_an_application_leaves_room_for_its_feed() {
    let live = Archived::start();
    let (node, archive) = (live.node(), live.path("archive"));
    // The shop has a key, and the blog has only the entries of its feed.
    let feeds =
        "QUORATE FEED CREATE shop:changes; QUORATE FEED CREATE blog:changes MATCH blog:post:*";
    live.write(feeds);
    let (_, noon) = just_after(live.write("SET shop:1 v; SET blog:post:1 v; DEL blog:post:1"));
    let delete = "QUORATE FEED DELETE shop:changes; QUORATE FEED DELETE blog:changes; FLUSHALL";
    live.write(delete);
    let source = [path(&archive), "--time", &noon];
    let flags = [&source[..], &["--match=shop:*", "--match=blog:*"]].concat();
    good(import(node, &flags));
    assert_eq!(keys(node, "0"), ["shop:1"]);
    live.write(feeds);

    live.write(delete);
    let named = ["--match=shop:changes", "--match=blog:ch*"];
    good(import(node, &[&flags[..], &named].concat()));
    assert_eq!(keys(node, "0"), ["blog:changes", "shop:1", "shop:changes"]);
}

#[test]
fn a_refused_feed_or_group_fails_an_import_unless_skipping_is_allowed() {
    let live = Archived::start();
    let (node, archive) = (live.node(), live.path("archive"));
    let writes = "QUORATE FEED CREATE changes; XGROUP CREATE changes readers 0; SET k v";
    let (_, noon) = just_after(live.write(writes));
    live.write("QUORATE FEED DELETE changes; FLUSHALL");
    let url = format!("redis://loader:pw@127.0.0.1:{}", node.port);
    let source = ["import", path(&archive), "--time", &noon, "--replace"];
    for (rules, what) in [
        ("-@dangerous +restore +info", "the change feed"),
        ("-xgroup", "the group \"readers\""),
    ] {
        live.write(&format!("ACL SETUSER loader on >pw ~* +@all {rules}"));
        for (flags, code) in [(&[][..], 1), (&["--allow-skipped"], 0)] {
            let said = output(quorate().args(source).args(flags).args(["-u", &url]));
            let has_line = said.stdout.contains(&format!("skipped   {what}"));
            assert!(said.code == code && has_line, "{said:?}");
            assert_eq!(text(&node.ask(&["GET", "k"])), "v");
        }
    }
}

#[test]
fn an_import_fails_if_a_feed_and_other_data_need_the_same_name() {
    let live = Archived::start();
    let (node, archive) = (live.node(), live.path("archive"));
    let (_, noon) = just_after(live.write("QUORATE FEED CREATE changes; SET log v"));
    let check = |flags: &[&str], words: &str| {
        let source = [path(&archive), "--time", &noon];
        good(import(node, &[&source, flags, &["--keep"]].concat()));
        let said = import(node, &[&source, flags, &["--replace"]].concat());
        assert!(said.code == 1 && said.stdout.contains(words), "{said:?}");
    };
    live.write("DEL log; QUORATE FEED CREATE log");
    check(&["--match", "changes"], "so add --prefix");
    check(&[], "failed    1 key, such as \"log\"");
    live.write("QUORATE FEED DELETE log; QUORATE FEED DELETE changes; SET changes v");
    check(&[], "skipped   the change feed \"changes\": BUSYKEY");
}

#[test]
fn an_undo_stays_within_its_database_and_prefix() {
    let live = Archived::start();
    let (node, archive) = (live.node(), live.path("archive"));
    let long = "for n = 1, 300 do redis.call('rpush', 'long', string.rep('x', 8000)) end";
    node.ask(&["EVAL", long, "0"]);
    let (_, noon) = just_after(live.write("SET k Ann; SELECT 1; SET k owes"));
    live.write("FLUSHDB; SELECT 1; SET k paid");
    let source = [path(&archive), "--time", &noon, "--replace"];
    let mut billing = node.connect();
    billing.call(&["SELECT", "1"]);

    good(import(
        node,
        &[&source[..], &["--db", "0", "--prefix", "old:"]].concat(),
    ));
    assert_eq!(keys(node, "0"), ["old:k", "old:long"]);
    let url = format!("redis://127.0.0.1:{}/0", node.port);
    good(output(
        quorate()
            .arg("import")
            .args(source)
            .args(["--match", "k", "-u", &url]),
    ));
    assert_eq!(text(&node.ask(&["GET", "k"])), "Ann");
    assert_eq!(keys(node, "1"), ["k"]);
    assert_eq!(text(&billing.call(&["GET", "k"])), "paid");

    let before = node.ask(&["DEBUG", "DIGEST"]);
    let said = good(import(node, &[&source[..], &["--dry-run"]].concat())).stdout;
    for line in [
        "create    \"long\" in database 0",
        "replace   \"k\" in database 1",
        "to import 3 keys",
    ] {
        assert!(said.contains(line), "{said}");
    }
    let said = good(import(
        node,
        &[&source[..3], &["--keep", "--dry-run"]].concat(),
    ))
    .stdout;
    assert!(
        said.contains("to import 1 key;") && !said.contains("replace"),
        "{said}"
    );
    assert_eq!(node.ask(&["DEBUG", "DIGEST"]), before);
}

#[test]
fn an_import_brings_feeds_and_indexes_back_or_names_them() {
    let (old, new) = (Archived::start(), harness::Shards::of(2, &Plan::of(1)));
    let (node, archive) = (new.node((2, 1)), old.path("archive"));
    let create = "QUORATE FEED CREATE changes MATCH user:* VALUES 1kb";
    old.node().ask(&["FUNCTION", "LOAD", LIBRARY]);
    old.write(&format!(
        "{create}; XGROUP CREATE changes mirror 0; FT.CREATE names SCHEMA name TEXT; HSET user:1 name Ann; \
         ACL SETUSER ann on nopass +@all ~* -select -move -copy -swapdb; CONFIG SET lfu-log-factor 7; \
         AUTH ann any; QUORATE FEED CREATE limited"
    ));
    let left_out = |flags: &[&str]| {
        let said = good(import(node, &[&[path(&archive), "--keep"], flags].concat())).stdout;
        let lines = said
            .lines()
            .filter_map(|it| it.strip_prefix("left out  the ")?.split(':').next());
        Vec::from_iter(lines.map(str::to_owned))
    };
    let named = [
        "function library \"#!lua name=lib\"",
        "search index \"names\"",
        "change feed \"changes\"",
        "change feed \"limited\"",
        "user ann",
        "setting lfu-log-factor \"7\"",
    ];
    assert_eq!(left_out(&["--dry-run"]), named[3..]);
    assert_eq!(left_out(&["--match", "*"]), named);
    assert_eq!(left_out(&[]), named[3..]);
    assert_eq!(left_out(&["--match", "*"]), named[3..]);

    let ask = |line: &str| node.ask(&Vec::from_iter(line.split(' ')));
    assert_eq!(text(&ask(create)), "OK");
    // A reader may have created the feed before the import.
    assert_eq!(ask("XGROUP DESTROY changes mirror"), Value::Integer(1));
    left_out(&[]);
    ask("DEL user:1");
    let read = ask("XREADGROUP GROUP mirror me BLOCK 0 STREAMS changes >");
    assert!(read.as_slice().is_some_and(|it| it.len() == 1), "{read:?}");
    assert_eq!(text(&ask("QUORATE FEED CREATE limited")), "OK");
}

#[test]
fn a_backup_is_imported_unless_it_is_damaged() {
    let (old, new) = (Archived::start(), Cluster::start(&Plan::of(1)));
    let (node, backups) = (new.node(1), old.path("backups"));
    // This list is uploaded in pieces, and fills more than a pipe.
    let long = "for n = 1, 300 do redis.call('rpush', 'long', n .. string.rep('x', 8000)) end";
    old.node().ask(&["EVAL", long, "0"]);
    old.write(KEYS);
    fs::create_dir(&backups).expect("a directory");
    old.backup(&backups);
    let mut files = fs::read_dir(&backups).expect("a directory").flatten();
    let file = files.next().expect("a backup").path();

    let said = good(import(node, &[path(&file), "--match", "absent:*"]));
    assert!(said.stderr.contains("no key of the source matches"));
    let refused = import(node, &[path(&file), "--before", "5"]);
    assert_refused(&refused, 2, &["only one moment", "nothing was imported"]);
    // Only a database with selected keys must be empty.
    node.ask(&["SET", "other", "v"]);
    good(import(node, &[path(&file), "--match", "*:far"]));
    assert_eq!(keys(node, "5"), ["user:far"]);
    good(import(node, &[path(&backups), "--replace"]));
    assert_eq!(answers(node), answers(old.node()));

    node.ask(&["FLUSHALL"]);
    let bytes = fs::read(&file).expect("a backup");
    damage(&file);
    assert_refused(&import(node, &[path(&file)]), 2, &["nothing was imported"]);
    fs::write(&file, &bytes[..bytes.len() - 1]).expect("written");
    assert_refused(&import(node, &[path(&file)]), 2, &["nothing was imported"]);
    assert_eq!(keys(node, "0"), [""; 0]);
}

#[test]
fn a_stream_from_a_backup_keeps_its_producers_and_released_entries() {
    let (old, new) = (Archived::start(), Cluster::start(&Plan::of(1)));
    old.write(
        "XADD s 1 f v; XADD s 2 f v; XADD s IDMP ann 1 * f v; XADD s IDMP ann 2 * f v; \
        XADD s IDMP bob 1 * f v; XGROUP CREATE s g 0; XREADGROUP GROUP g c STREAMS s >; \
        XNACK s g FAIL IDS 2 2-0 1-0",
    );
    let backups = old.path("backups");
    fs::create_dir(&backups).expect("a directory");
    old.backup(&backups);
    good(import(new.node(1), &[path(&backups)]));
    for request in ["DUMP s", "XADD s IDMP ann 2 * f v"] {
        let words = Vec::from_iter(request.split(' '));
        assert_eq!(new.node(1).ask(&words), old.node().ask(&words));
    }
}

#[test]
fn match_selects_from_the_files_of_redis() {
    let cluster = Cluster::start(&Plan::of(1));
    let (node, file) = (cluster.node(1), cluster.directory().join("appendonly.aof"));
    node.ask(&["MSET", "user:base", "v", "base", "v", "moved", "v"]);
    node.ask(&["FUNCTION", "LOAD", LIBRARY]);
    let from = format!("127.0.0.1:{}", node.port);
    good(output(quorate().args([
        "export",
        path(&file),
        "--cluster",
        &from,
    ])));
    node.ask(&["FLUSHALL"]);
    node.ask(&["FUNCTION", "FLUSH"]);
    let mut bytes = fs::read(&file).expect("an RDB file");
    bytes.extend(encode(&["RENAME", "moved", "user:moved"]));
    bytes.extend(encode(&["MSET", "user:logged", "v", "logged", "v"]));
    fs::write(&file, bytes).expect("written");

    let refused = import(node, &[path(&file), "--time", "1 hour ago"]);
    assert_refused(&refused, 2, &["need an archive of Quorate"]);
    good(import(node, &[path(&file), "--match", "user:*"]));
    assert_eq!(keys(node, "0"), ["user:base", "user:logged", "user:moved"]);
    assert!(!has_libraries(node));
}

#[test]
fn match_selects_from_a_running_redis_unless_the_cluster_follows_it() {
    let Some(redis) = Redis::start(&[]) else {
        return;
    };
    let cluster = Cluster::start(&Plan::of(1));
    let (node, mut source) = (cluster.node(1), redis.connect());
    source.call(&["MSET", "user:1", "v", "other", "v"]);
    source.call(&["RPUSH", "user:list", "a"]);
    source.call(&["FUNCTION", "LOAD", LIBRARY]);
    let url = format!("redis://127.0.0.1:{}", redis.port);
    let selected = ["--from", &url, "--match", "user:*"];
    for (flag, reason) in [("--follow", "takes all writes"), ("--users", "only keys")] {
        assert_refused(
            &import(node, &[&selected[..], &[flag]].concat()),
            2,
            &[reason],
        );
    }
    good(import(node, &selected));
    assert_eq!(keys(node, "0"), ["user:1", "user:list"]);
    assert!(!has_libraries(node));
}
