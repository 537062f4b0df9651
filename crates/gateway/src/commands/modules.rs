//! The modules that Quorate announces. It loads none, but clients look for a module before they use
//! its commands.

use super::prelude::*;

/// A module whose commands are built in.
struct Module {
    name: &'static str,
    /// The release whose replies Quorate gives.
    version: i64,
}

const MODULES: [Module; 3] = [
    Module {
        name: "ReJSON",
        version: 80_800,
    },
    Module {
        name: "bf",
        version: 80_800,
    },
    Module {
        name: "search",
        version: 21_005,
    },
];

/// Writes the list of MODULE LIST and HELLO.
pub(super) fn list(out: &mut Encoder<'_>) {
    out.array(MODULES.len());
    for module in &MODULES {
        out.map(4);
        text_field(out, "name", module.name);
        integer_field(out, "ver", module.version);
        text_field(out, "path", "");
        key(out, "args");
        out.array(0);
    }
}

/// Returns the values of the fields `module` in INFO.
pub(super) fn info() -> impl Iterator<Item = String> {
    MODULES.iter().map(|Module { name, version }| {
        format!("name={name},ver={version},api=1,filters=0,usedby=[],using=[],options=[]")
    })
}
