//! The options of an index that [`Definition`] has no field for.
//!
//! The struct and its parts are released and exhaustive, so they cannot gain even a private member. Only a
//! [`Path`](crate::Path) can. So the paths of a definition's fields hold its [`Extension`], and only this file uses that.

use super::{Definition, Stemming};

/// A new option of FT.CREATE is a field here. Its default is the behaviour without it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Extension {
    /// The language, if [`Definition::language`] cannot name it.
    pub(super) stemming: Option<Stemming>,
}

impl Definition {
    pub(super) fn set_extension(&mut self, extension: Extension) {
        // A user of this crate may remove any field.
        for field in &mut self.fields {
            field.path.extension = extension;
        }
    }

    pub(super) fn extension(&self) -> Extension {
        (self.fields.first()).map_or(Extension::default(), |it| it.path.extension)
    }
}
