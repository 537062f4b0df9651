//! Searches on their way through a node: the order with writes, holes in replies, builds and memory.

use group::MemorySample;

use crate::common::{Client, World, show};
use crate::snapshots::{go_on_without, rejoin, when_asked};

const CREATE: &str = "FT.CREATE i PREFIX 1 doc: SCHEMA kind TAG n NUMERIC SORTABLE";
const FIND: &str = "FT.SEARCH i @kind:{a} NOCONTENT SORTBY n";

fn send(world: &mut World, client: Client, text: &str) -> usize {
    let requests = Vec::from_iter(text.split(';').map(|it| Vec::from_iter(it.split(' '))));
    world.send(client, &Vec::from_iter(requests.iter().map(Vec::as_slice)));
    requests.len()
}

fn replies(world: &mut World, client: Client, count: usize) -> String {
    let replies = world.pipeline_rest(client, count);
    Vec::from_iter(replies.iter().map(show)).join(";")
}

/// Sends a pipeline with semicolons between its requests, and returns its replies in the same form.
fn ask(world: &mut World, client: Client, text: &str) -> String {
    let count = send(world, client, text);
    replies(world, client, count)
}

/// Returns a cluster with an index and one document, and a client of a follower.
fn indexed() -> (World, Client) {
    let mut world = World::ready_with(3, when_asked);
    let follower = world.follower();
    let client = world.client(follower);
    let text = format!("HSET doc:1 kind a n 1;{CREATE};{FIND}");
    assert_eq!(ask(&mut world, client, &text), "2;OK;[1 doc:1]");
    (world, client)
}

/// Adds documents with long tags, of about 1 KiB each.
fn fill(world: &mut World, client: Client, count: usize) {
    let script = "for i = 1, ARGV[1] do \
        redis.call('hset', 'doc:x' .. i, 'kind', string.rep('t', 1000) .. i) end";
    let reply = world.show(client, &["EVAL", script, "0", &count.to_string()]);
    assert_eq!(reply, "nil");
}

#[test]
fn a_query_sees_the_writes_before_it_and_none_behind_it() {
    let (mut world, client) = indexed();
    let text = format!(
        "HSET doc:2 kind a n 2;{FIND};RENAME doc:1 doc:3;{FIND};SET doc:2 text;{FIND};HSET doc:3 kind b;{FIND};PING"
    );
    assert_eq!(
        ask(&mut world, client, &text),
        "2;[2 doc:1 doc:2];OK;[2 doc:3 doc:2];OK;[1 doc:3];0;[0];PONG"
    );
}

#[test]
fn a_waiting_query_delays_no_write_and_keeps_its_place() {
    let (mut world, client) = indexed();
    world.node(client.node).search_jobs_left = 0;
    send(&mut world, client, &format!("{FIND};{FIND}"));
    world.settle();
    let writer = world.client(client.node);
    assert_eq!(ask(&mut world, writer, "DEL doc:1"), "1");
    assert!(world.replies(client).is_empty());
    world.node(client.node).search_jobs_left = usize::MAX;
    assert_eq!(replies(&mut world, client, 2), "[1 doc:1];[0]");
}

#[test]
fn a_transaction_has_its_queries_in_their_places() {
    let (mut world, client) = indexed();
    let text =
        format!("MULTI;{FIND};DEL doc:1;FT.SEARCH none *;{FIND};FT.DROPINDEX i;PING;EXEC;{FIND}");
    let replies = ask(&mut world, client, &text).replace("QUEUED;", "");
    assert_eq!(
        replies,
        "OK;[[1 doc:1] 1 -none: no such index [0] OK PONG];-i: no such index"
    );
}

#[test]
fn an_undone_transaction_leaves_nothing_in_an_index() {
    let (mut world, client) = indexed();
    ask(&mut world, client, "CONFIG SET command-steps-max 1000000");
    let endless = "EVAL while(1)do(type)(1)end 0";
    for change in [
        "HSET doc:2 kind a n 2",
        "FLUSHDB",
        "SWAPDB 0 1",
        "FT.DROPINDEX i DD",
    ] {
        let text = format!("MULTI;{change};{FIND};{endless};EXEC;{FIND}");
        let replies = ask(&mut world, client, &text);
        assert!(replies.contains(";-EXECABORT"), "{replies}");
        assert!(replies.ends_with(";[1 doc:1]"), "{change}: {replies}");
    }
}

#[test]
fn no_expired_key_or_field_is_found() {
    let (mut world, client) = indexed();
    let text =
        format!("HSET doc:2 kind a n 2;PEXPIRE doc:1 500;HPEXPIRE doc:2 900 FIELDS 1 kind;{FIND}");
    assert_eq!(ask(&mut world, client, &text), "2;1;[1];[2 doc:1 doc:2]");
    for expected in ["[1 doc:2]", "[0]"] {
        world.run_ms(500);
        assert_eq!(ask(&mut world, client, FIND), expected);
    }
}

#[test]
fn a_path_needs_no_dot_behind_its_root() {
    let (mut world, client) = indexed();
    ask(
        &mut world,
        client,
        "FT.CREATE j ON JSON SCHEMA $t[*] AS t TAG",
    );
    ask(&mut world, client, r#"JSON.SET k $ {"t":["a"],"$t":["b"]}"#);
    for (tag, total) in [("a", "[1]"), ("b", "[0]")] {
        let reply = ask(
            &mut world,
            client,
            &format!("FT.SEARCH j @t:{{{tag}}} LIMIT 0 0"),
        );
        assert_eq!(reply, total, "{tag}");
    }
}

#[test]
fn stop_words_beyond_ascii_match_in_any_case() {
    let mut world = World::ready(1);
    let client = world.client(1);
    let text = "FT.CREATE i STOPWORDS 1 НЕ SCHEMA t TEXT;HSET k t не;FT.SEARCH i Не LIMIT 0 0";
    assert_eq!(ask(&mut world, client, text), "OK;1;[0]");
}

#[test]
fn an_index_belongs_to_its_database_and_goes_with_a_flush() {
    let (mut world, client) = indexed();
    let text =
        format!("FT.ALIASADD j i;SWAPDB 0 1;{FIND};SELECT 1;FT._LIST;MOVE doc:1 0;SELECT 0;{FIND}");
    assert_eq!(
        ask(&mut world, client, &text),
        "OK;OK;[0];OK;[];1;OK;[1 doc:1]"
    );
    let text = "FT.SEARCH j * NOCONTENT;FLUSHDB;FT._LIST;FT.ALIASDEL j";
    assert_eq!(
        ask(&mut world, client, text),
        "[1 doc:1];OK;[];-Alias does not exist"
    );
}

#[test]
fn dropping_with_documents_deletes_only_the_covered_keys() {
    let (mut world, client) = indexed();
    fill(&mut world, client, 2_000);
    let text =
        "HSET doc:bad n x;SET doc:text 1;HSET other kind a;FT.DROPINDEX i DD;DBSIZE;FT.DROPINDEX i";
    assert_eq!(
        ask(&mut world, client, text),
        "1;OK;1;OK;2;-Unknown index name"
    );
}

#[test]
fn a_restart_and_an_installed_snapshot_build_the_index_again() {
    let (mut world, client) = indexed();
    let id = client.node;
    world.node(id).search_jobs_left = 0;
    send(&mut world, client, FIND);
    world.settle();
    world.isolate(id);
    go_on_without(&mut world, id, &[&["HSET", "doc:2", "kind", "a", "n", "2"]]);
    rejoin(&mut world, id);
    world.node(id).search_jobs_left = usize::MAX;
    assert_eq!(replies(&mut world, client, 1), "[1 doc:1]");
    assert_eq!(ask(&mut world, client, FIND), "[2 doc:1 doc:2]");
    world.crash(id);
    world.start(id);
    let client = world.client(id);
    assert_eq!(ask(&mut world, client, FIND), "[2 doc:1 doc:2]");
}

#[test]
fn a_long_build_shows_its_progress_and_keeps_the_writes_meanwhile() {
    let (mut world, client) = indexed();
    fill(&mut world, client, 4_000);
    world.settle();
    world.node(client.node).search_jobs_left = 2;
    ask(&mut world, client, "FT.ALTER i SCHEMA ADD more TAG");
    let info = ask(&mut world, client, "FT.INFO i");
    assert!(info.contains("indexing 1 percent_indexed 0."), "{info}");
    assert_eq!(
        world.replica(client.node).metrics().search_indexes_building,
        1
    );
    let reply = ask(
        &mut world,
        client,
        "DEL doc:1;HSET doc:2 kind a;FT.SEARCH i @more:{a}",
    );
    assert!(
        reply.starts_with("1;1;-LOADING this node is building"),
        "{reply}"
    );
    world.node(client.node).search_jobs_left = usize::MAX;
    assert_eq!(ask(&mut world, client, FIND), "[1 doc:2]");
}

#[test]
fn a_full_node_unloads_a_growing_index_until_it_fits() {
    let (mut world, client) = indexed();
    let sample = |world: &mut World, free_bytes| {
        world.run_ms(1_000);
        let now = world.local_now(client.node);
        world
            .replica(client.node)
            .sample_memory(now, || MemorySample {
                total_bytes: 1 << 30,
                free_bytes,
                resident_bytes: 0,
                reserve_bytes: Some(1 << 20),
            });
        world.settle();
    };
    let interrupt_build = |world: &mut World| {
        while world.replica(client.node).metrics().search_index_bytes < 2 << 20 {
            world.node(client.node).search_jobs_left = 1;
            world.settle();
        }
        let metrics = world.replica(client.node).metrics();
        assert_eq!(metrics.search_indexes_building, 1);
        send(world, client, FIND);
        sample(world, 0);
        world.node(client.node).search_jobs_left = usize::MAX;
        let reply = replies(world, client, 1);
        assert!(reply.starts_with("-OOM this node lacks"), "{reply}");
    };
    fill(&mut world, client, 8_000);
    // A finished index stays.
    (0..2).for_each(|_| sample(&mut world, 0));
    assert_eq!(ask(&mut world, client, FIND), "[1 doc:1]");
    let index_bytes = world.replica(client.node).metrics().search_index_bytes;
    // The cluster takes new data again once its log has the node's room.
    (0..2).for_each(|_| sample(&mut world, 1 << 29));
    assert_eq!(ask(&mut world, client, "FT.DROPINDEX i"), "OK");
    world.node(client.node).search_jobs_left = 1;
    assert_eq!(ask(&mut world, client, CREATE), "OK");
    interrupt_build(&mut world);
    sample(&mut world, index_bytes);
    let metrics = world.replica(client.node).metrics();
    assert_eq!(
        (metrics.search_indexes_unloaded, metrics.search_index_bytes),
        (1, 0)
    );
    assert!(ask(&mut world, client, FIND).starts_with("-OOM this node lacks"));
    // This memory is enough for one more attempt, but not for two.
    world.node(client.node).search_jobs_left = 0;
    sample(&mut world, index_bytes / 10 * 18);
    assert_eq!(
        world.replica(client.node).metrics().search_indexes_unloaded,
        0
    );
    interrupt_build(&mut world);
    sample(&mut world, index_bytes / 10 * 18);
    assert!(ask(&mut world, client, FIND).starts_with("-OOM this node lacks"));
    sample(&mut world, 1 << 29);
    assert_eq!(ask(&mut world, client, FIND), "[1 doc:1]");
}

#[test]
fn a_backlog_slows_only_the_client_that_loads_the_index() {
    let (mut world, loader) = indexed();
    let other = world.client(loader.node);
    world.node(loader.node).search_jobs_left = 0;
    let body = "x".repeat(50_000);
    let load = |world: &mut World, n: usize| {
        send(world, loader, &format!("HSET doc:x{n} kind b body {body}"));
        world.settle();
        !world.replies(loader).is_empty()
    };
    let count = (0..200).take_while(|n| load(&mut world, *n)).count();
    assert!((60..100).contains(&count), "{count}");
    let began_us = world.now.mono_us;
    let text = format!(
        "HSET doc:2 kind a;HSET elsewhere body {body};SET doc:text {body};HSET doc:3 kind b"
    );
    assert_eq!(ask(&mut world, other, &text), "1;1;OK;1");
    assert_eq!(world.now.mono_us, began_us);
    assert!(world.replies(loader).is_empty());
    world.node(loader.node).search_jobs_left = usize::MAX;
    assert_eq!(replies(&mut world, loader, 1), "2");
    assert!((200..400).all(|n| load(&mut world, n)));
}

#[test]
fn a_backlog_slows_a_script_that_names_none_of_its_documents() {
    let (mut world, loader) = indexed();
    let other = world.client(loader.node);
    world.node(loader.node).search_jobs_left = 0;
    fill(&mut world, loader, 5_000);
    let script = ["EVAL", "return redis.call('incr', 'count')", "0"];
    world.send(loader, &[&script]);
    world.settle();
    assert_eq!(world.show(other, &script), "1");
    assert!(world.replies(loader).is_empty());
    world.node(loader.node).search_jobs_left = usize::MAX;
    assert_eq!(replies(&mut world, loader, 1), "2");
}

#[test]
fn a_node_without_the_memory_for_one_document_answers_no_query_without_it() {
    let (mut world, client) = indexed();
    let now = world.local_now(client.node);
    world
        .replica(client.node)
        .sample_memory(now, || MemorySample {
            total_bytes: 1 << 30,
            free_bytes: 20 << 20,
            resident_bytes: 0,
            reserve_bytes: Some(1 << 20),
        });
    let script = "local tags = {} for i = 1, 200000 do tags[i] = i end \
        return redis.call('hset', 'doc:2', 'kind', table.concat(tags, ','))";
    assert_eq!(world.show(client, &["EVAL", script, "0"]), "1");
    let reply = ask(&mut world, client, FIND);
    assert!(reply.starts_with("-OOM this node lacks"), "{reply}");
}

#[test]
fn the_definitions_have_a_limit_together() {
    let mut world = World::ready_with(1, when_asked);
    let leader = world.leader();
    let client = world.client(leader);
    let prefix = "p".repeat(200 << 10);
    let mut create = |number: usize| {
        let text = format!("FT.CREATE i{number} PREFIX 1 {prefix} SCHEMA kind TAG");
        ask(&mut world, client, &text)
    };
    (0..81).for_each(|number| assert_eq!(create(number), "OK"));
    let reply = create(81);
    assert!(
        reply.starts_with("-ERR a cluster may have 16 MiB"),
        "{reply}"
    );
}

#[test]
fn a_script_cannot_search_and_a_silent_client_gets_no_answer() {
    let (mut world, client) = indexed();
    let reply = world.show(
        client,
        &["EVAL", "return redis.call('ft.search', 'i', '*')", "0"],
    );
    assert!(reply.contains("not allowed from script"), "{reply}");
    send(
        &mut world,
        client,
        &format!("CLIENT REPLY SKIP;{FIND};PING"),
    );
    assert_eq!(replies(&mut world, client, 1), "PONG");
}
