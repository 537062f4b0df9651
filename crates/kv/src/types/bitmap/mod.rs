//! Bitmaps: strings, seen as bits or as small integers. Bit 0 is the highest bit of the first byte.

mod bits;
mod combine;
mod commands;
mod field;
mod rows;

pub(crate) use self::rows::ROWS;
