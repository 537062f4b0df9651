//! Detects the image. Users of a container give settings as variables, and reach only those ports
//! that listen on all its addresses.

use crate::local;

/// The host that a container's published ports lead to.
pub(crate) const ALL_ADDRESSES: &str = "0.0.0.0";

/// Returns true in the image, which sets this variable.
pub(crate) fn is_inside() -> bool {
    local::variable("QUORATE_IN_CONTAINER").is_some_and(|it| it == "yes")
}
