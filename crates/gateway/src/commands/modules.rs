//! The modules that Quorate announces. It loads none, but clients look for a module before they use
//! its commands.

use kv::AclCategories;

use super::prelude::*;

/// A module whose commands are built in.
struct Module {
    name: &'static str,
    /// The release whose replies Quorate gives.
    version: i64,
    category: AclCategories,
    /// One of its first commands, whose row has the feature level.
    command: &'static [u8],
}

const MODULES: [Module; 3] = [
    Module {
        name: "ReJSON",
        version: 80_800,
        category: AclCategories::JSON,
        command: b"json.set",
    },
    Module {
        name: "bf",
        version: 80_800,
        category: AclCategories::BLOOM,
        command: b"bf.add",
    },
    Module {
        name: "search",
        version: 21_005,
        category: AclCategories::SEARCH,
        command: b"ft.create",
    },
];

/// Returns the ACL categories, without those of modules that the cluster's feature level lacks.
pub(super) fn categories(node: &Node) -> AclCategories {
    let mut categories = AclCategories::all();
    for module in &MODULES {
        categories.set(module.category, module.is_served(node));
    }
    categories
}

/// Writes the list of MODULE LIST and HELLO.
pub(super) fn list(node: &Node, out: &mut Encoder<'_>) {
    out.array(served(node).count());
    for module in served(node) {
        out.map(4);
        text_field(out, "name", module.name);
        integer_field(out, "ver", module.version);
        text_field(out, "path", "");
        key(out, "args");
        out.array(0);
    }
}

/// Returns the values of the fields `module` in INFO.
pub(super) fn info(node: &Node) -> impl Iterator<Item = String> {
    served(node).map(|Module { name, version, .. }| {
        format!("name={name},ver={version},api=1,filters=0,usedby=[],using=[],options=[]")
    })
}

fn served(node: &Node) -> impl Iterator<Item = &'static Module> {
    MODULES.iter().filter(|module| module.is_served(node))
}

impl Module {
    fn is_served(&self, node: &Node) -> bool {
        let level = node.group.store().feature_level();
        kv::lookup(self.command).is_some_and(|spec| spec.feature_level <= level)
    }
}
