//! A search needs the rights to all keys that its index may cover.

use super::subjects::{Node, Subject, Who};

const NOPERM: &str = "-NOPERM No permissions to access a key";

/// Returns a node with the index `i`, which covers the key `a:1`, and its alias `alias`.
fn indexed(rules: &str) -> Node {
    let mut node = Node::unsharded();
    let requests = "HSET a:1 t x;FT.CREATE i PREFIX 2 a: b: SCHEMA t TAG;FT.ALIASADD alias i";
    assert_eq!(node.ask(Who::Admin, requests), "1;OK;OK");
    node.grant(rules);
    node
}

#[test]
fn one_selector_must_have_the_command_and_all_prefixes() {
    let mut node = indexed("");
    for (rules, is_allowed) in [
        ("+@search %R~a:* %R~b*", true),
        ("+@search ~*", true),
        ("(+ft.search ~a* ~b*) (+get ~c*)", true),
        ("+@all ~a:*", false),
        ("+@all ~a:1 ~b:*", false),
        ("+@all %W~*", false),
        ("(+ft.search ~a:*) (+ft.search ~b:*)", false),
        ("(+ft.search ~c*) (+hlen ~*)", false),
    ] {
        node.grant(rules);
        for name in ["i", "alias"] {
            let reply = node.ask(Who::App, &format!("FT.SEARCH {name} *"));
            let expected = if is_allowed { "a:1" } else { NOPERM };
            assert!(reply.contains(expected), "{rules}: {reply}");
        }
    }
}

#[test]
fn a_hybrid_query_needs_its_own_command_and_all_prefixes() {
    let mut node = indexed("");
    let request = "FT.HYBRID alias SEARCH * VSIM @v $v PARAMS 2 v abcd";
    for (rules, expected) in [
        ("+@search %R~a:* %R~b*", "Unknown field `v`"),
        ("+@all ~a:*", NOPERM),
        ("+ft.search +ft.aggregate ~*", "NOPERM"),
    ] {
        node.grant(rules);
        let reply = node.ask(Who::App, request);
        assert!(reply.contains(expected), "{rules}: {reply}");
    }
}

#[test]
fn deleting_the_documents_needs_the_right_to_write_them() {
    let mut node = indexed("+@all %R~* ~a:*");
    for request in ["FT.DROPINDEX i DD", "FT.DROP i", "FT.DROP alias"] {
        assert_eq!(node.ask(Who::App, request), NOPERM, "{request}");
    }
    assert_eq!(node.ask(Who::App, "FT.DROP i KEEPDOCS;EXISTS a:1"), "OK;1");
    let requests = "FT.CREATE i PREFIX 1 a: SCHEMA t TAG;FT.DROP i;EXISTS a:1";
    assert_eq!(node.ask(Who::App, requests), "OK;OK;0");
}

#[test]
fn a_rule_can_forbid_one_use_of_a_cursor() {
    let mut node = indexed("+@all ~* -ft.cursor|del");
    assert!(
        node.ask(Who::App, "FT.CURSOR DEL i 1")
            .starts_with("-NOPERM")
    );
    assert!(
        node.ask(Who::App, "FT.CURSOR READ i 1")
            .starts_with("-Cursor")
    );
}

#[test]
fn a_refusal_is_logged_and_counted() {
    let mut node = indexed("+@all ~a:*");
    for (requests, command, context) in [
        ("FT.SEARCH i *", "ft.search", "toplevel"),
        ("FT.DROPINDEX i DD", "ft.dropindex", "toplevel"),
        ("MULTI;FT.INFO i;EXEC", "ft.info", "multi"),
    ] {
        node.ask(Who::Admin, "ACL LOG RESET;CONFIG RESETSTAT");
        assert!(node.ask(Who::App, requests).contains(NOPERM), "{requests}");
        let log = node.ask(Who::Admin, "ACL LOG");
        let entry = format!("count 1 reason key context {context} object b:* username app");
        assert!(log.contains(&entry), "{log}");
        let info = node.ask(Who::Admin, "INFO all");
        let calls = format!("cmdstat_{command}:calls=0,");
        let calls = info.lines().find(|it| it.starts_with(&calls));
        assert!(
            calls.is_some_and(|it| it.contains("rejected_calls=1,failed_calls=0"))
                && info.contains("errorstat_NOPERM:count=1"),
            "{info}"
        );
    }
}
