//! The prices of work under [`Rules::Metered`](crate::Rules::Metered).
//!
//! The unit is about a nanosecond of a release build. Prices decide where a run stops, so a change
//! needs a new feature level. `tests/costly/scripts.txt` has a script for each kind of work.

/// A step, the unit of limits.
pub(crate) const STEP: u64 = 32;

/// The most work of a library function that cannot pause.
pub(crate) const CALL_MAX: u64 = 100_000_000;

pub(crate) const INSTRUCTION: u64 = 12;
/// A loop's jump, in addition to its instruction. An empty iteration takes exactly one step.
pub(crate) const ITERATION: u64 = STEP - INSTRUCTION;
/// An operator that leaves the interpreter's loop, or one link of a metatable chain.
pub(crate) const OPERATOR: u64 = 24;
/// A call of a Lua function, with its return.
pub(crate) const CALL: u64 = 100;
/// A call of a library function, without its work.
pub(crate) const NATIVE: u64 = 48;
/// A switch between coroutines.
pub(crate) const SWITCH: u64 = 80;
pub(crate) const ERROR: u64 = 500;
/// Copying a value.
pub(crate) const VALUE: u64 = 4;
/// Reading an argument of a library function.
pub(crate) const ARGUMENT: u64 = 12;
/// One round of a library function's loop.
pub(crate) const ITEM: u64 = 30;

/// Reading or writing a key of a table, without its hash chain.
pub(crate) const LOOKUP: u64 = 16;
/// Visiting a node of a hash chain.
pub(crate) const NODE: u64 = 8;
/// Scanning or filling a slot of a table.
pub(crate) const SLOT: u64 = 6;
/// Creating and freeing a string, a table or a function, or resizing a table.
pub(crate) const OBJECT: u64 = 64;
/// A probable cache miss: see [`Meter::charge_access`](crate::meter::Meter::charge_access).
pub(crate) const MISS: u64 = 64;

/// A function of `libm`.
pub(crate) const MATH: u64 = 60;
/// Processors multiply and divide subnormal numbers in microcode.
pub(crate) const SUBNORMAL: u64 = 70;
/// One comparison of a pattern's item with a character.
pub(crate) const MATCH: u64 = 16;
/// Parsing and compiling a token.
pub(crate) const TOKEN: u64 = 220;
/// Creating the engine of a library.
pub(crate) const ENGINE: u64 = 300_000;
/// Writing a line to the node's log.
pub(crate) const LOG: u64 = 10_000;

/// Returns the price of copying or comparing bytes.
pub(crate) fn copying(bytes: usize) -> u64 {
    bytes as u64 / 2
}

/// Returns the price of a loop that looks at each byte.
pub(crate) fn scanning(bytes: usize) -> u64 {
    2 * bytes as u64
}

/// Returns the price of a loop that does some arithmetic for each byte.
pub(crate) fn digesting(bytes: usize) -> u64 {
    4 * bytes as u64
}

/// Returns the price of interning a string. It includes Lua's hash, although only keys need it:
/// whether that hash is already known depends on earlier runs.
pub(crate) fn interning(bytes: usize) -> u64 {
    OBJECT + 3 * bytes as u64 / 2
}

/// Returns the price of converting the digits of a number. Many digits may need long arithmetic.
pub(crate) fn parsing(length: usize) -> u64 {
    match length {
        ..=24 => 2 * ITEM,
        _ => 250 * length.min(800) as u64,
    }
}

/// Returns the price of formatting `digits` digits of a number that is not a small integer.
pub(crate) fn formatting(number: f64, digits: usize) -> u64 {
    let words = 1 + u64::from(libm::frexp(number).1.unsigned_abs()) / 64;
    200 + digits as u64 * (20 + 10 * words)
}
