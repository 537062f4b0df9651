//! The modules that Quorate announces. It loads none, but clients look for RedisJSON before they use
//! the `JSON.*` commands.

use super::prelude::*;

/// The name and the version of the RedisJSON whose replies Quorate gives.
const JSON_NAME: &str = "ReJSON";
const JSON_VERSION: i64 = 80_800;

/// Returns true if the cluster's feature level has the JSON commands.
pub(super) fn has_json(node: &Node) -> bool {
    let level = node.group.store().feature_level();
    kv::lookup(b"json.set").is_some_and(|spec| spec.feature_level <= level)
}

/// Writes the list of MODULE LIST and HELLO.
pub(super) fn list(node: &Node, out: &mut Encoder<'_>) {
    if !has_json(node) {
        return out.array(0);
    }
    out.array(1);
    out.map(4);
    text_field(out, "name", JSON_NAME);
    integer_field(out, "ver", JSON_VERSION);
    text_field(out, "path", "");
    key(out, "args");
    out.array(0);
}

/// Returns the value of the field `module` in INFO.
pub(super) fn info(node: &Node) -> Option<String> {
    has_json(node).then(|| {
        format!("name={JSON_NAME},ver={JSON_VERSION},api=1,filters=0,usedby=[],using=[],options=[]")
    })
}
