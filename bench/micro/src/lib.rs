//! Microbenchmarks for each part of a command's path. Only the log's benchmark does I/O.
//!
//! `cargo bench -p micro` runs all of them, and `--bench consensus` selects one.

mod group;
mod load;

pub use load::{Command, Load};

/// The key of this number: 16 bytes.
pub fn key(mut number: usize) -> [u8; 16] {
    let mut key = *b"key:000000000000";
    for digit in key.iter_mut().skip(4).rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
    key
}
