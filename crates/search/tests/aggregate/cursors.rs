//! WITHCURSOR and FT.CURSOR.

use resp::{Encoder, Protocol};
use search::Cursors;

use super::{Table, printed, words};

/// Opens a cursor of the index `i` at time 0, and returns the first page.
fn open(cursors: &mut Cursors, options: &str) -> String {
    let request = words(&format!("* LOAD 1 g WITHCURSOR {options}"));
    let cursor = Table::of_hashes().run(&request, &mut Encoder::discard(Protocol::Resp2));
    printed(Protocol::Resp2, |out| {
        cursors.open(cursor.unwrap().unwrap(), b"i", (0, 7), out)
    })
}

pub(super) fn id_in(page: &str) -> &str {
    page.rsplit_once(':').unwrap().1.trim_end_matches(']')
}

pub(super) fn ask(cursors: &mut Cursors, request: &str, now_ms: u64, protocol: Protocol) -> String {
    let words = words(&format!("FT.CURSOR {request}"));
    let args = Vec::from_iter(words.iter().map(Vec::as_slice));
    printed(protocol, |out| cursors.answer(&args, args[2], now_ms, out))
}

#[test]
fn pages_have_each_row_once_in_either_protocol() {
    let cursors = &mut Cursors::default();
    assert_eq!(
        open(cursors, "COUNT 4"),
        "[[:4 [g a,b] [g a] [g B] [g a]] :0]"
    );
    assert!(cursors.is_empty());
    let first = open(cursors, "COUNT 1");
    let id = id_in(&first);
    assert_eq!(first, format!("[[:4 [g a,b]] :{id}]"));
    let second = ask(cursors, &format!("READ i {id} COUNT 2"), 0, Protocol::Resp2);
    assert_eq!(second, format!("[[:4 [g a] [g B]] :{id}]"));
    assert_eq!(
        ask(cursors, &format!("READ i {id}"), 0, Protocol::Resp3),
        "[{attributes=[] total_results=:4 format=STRING results=[{extra_attributes={g=a} values=[]}] warning=[]} :0]"
    );
    assert!(cursors.is_empty());
}

#[test]
fn only_its_own_index_and_node_have_a_cursor() {
    let cursors = &mut Cursors::default();
    let first = open(cursors, "COUNT 1");
    let id = id_in(&first);
    let elsewhere = ask(
        &mut Cursors::default(),
        &format!("READ i {id}"),
        0,
        Protocol::Resp2,
    );
    assert!(
        elsewhere.starts_with("-Cursor not found")
            && elsewhere.contains("only on the node that opened it")
    );
    for (request, start) in [
        (format!("READ other {id}"), "-Cursor not found"),
        (format!("DEL other {id}"), "-Cursor does not exist"),
        (format!("READ i {id} COUNT x"), "-Bad arguments for COUNT"),
        (format!("FOO i {id}"), "-Unknown subcommand"),
        ("READ i x".into(), "-Bad cursor ID"),
        (format!("DEL i {id}"), "OK"),
        (format!("READ i {id}"), "-Cursor not found"),
    ] {
        assert!(
            ask(cursors, &request, 0, Protocol::Resp2).starts_with(start),
            "{request}"
        );
    }
}

#[test]
fn a_read_renews_the_idle_time() {
    for (options, idle_ms) in [("MAXIDLE 1000.0", 1_000), ("MAXIDLE 999999999", 300_000)] {
        let cursors = &mut Cursors::default();
        let read = format!(
            "READ i {}",
            id_in(&open(cursors, &format!("COUNT 1 {options}")))
        );
        assert!(ask(cursors, &read, idle_ms - 1, Protocol::Resp2).starts_with("[[:4 [g a]]"));
        cursors.expire(2 * idle_ms - 2);
        assert!(!cursors.is_empty());
        cursors.expire(2 * idle_ms - 1);
        assert!(cursors.is_empty());
    }
}

#[test]
fn a_full_node_refuses_new_cursors_and_keeps_the_old() {
    let cursors = &mut Cursors::with_room(10_000);
    let (first, second) = (open(cursors, "COUNT 1"), open(cursors, "COUNT 1"));
    assert_ne!(id_in(&first), id_in(&second));
    assert!(open(cursors, "COUNT 1").starts_with("-ERR the cursors of this node"));
    assert_eq!(id_in(&open(cursors, "")), "0");
    assert_eq!(
        ask(
            cursors,
            &format!("DEL i {}", id_in(&first)),
            0,
            Protocol::Resp2
        ),
        "OK"
    );
    assert!(open(cursors, "COUNT 1").starts_with("[[:4"));
}
