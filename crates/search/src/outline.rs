//! The signatures that `kv` calls. Each owner moves its items to a module of their own, and this file goes.

#![allow(unused_variables, clippy::type_complexity, clippy::missing_errors_doc)]

use resp::Encoder;

use crate::{Definition, Figures};

// Owner: syntax.

/// Writes the reply of FT.INFO. `built` is the share of the keys that an unfinished build has passed.
pub fn write_info(
    definition: &Definition,
    figures: &Figures,
    built: Option<f64>,
    out: &mut Encoder<'_>,
) {
}
