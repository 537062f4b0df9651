//! Computes the sizes of layers. Source: `bloom.c` and `sb.c` of RedisBloom.

use rdb::bloom::{Header, Layer};

/// The limit on the bits of a filter. It is that of a string, so a payload can hold them.
pub(crate) const BYTES_MAX: u64 = 512 << 20;

/// The square of ln 2, with the digits that RedisBloom has.
const LN_2_SQUARED: f64 = 0.480_453_013_918_201;

/// The parameters of a new filter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Parameters {
    pub(crate) error_rate: f64,
    pub(crate) capacity: u64,
    pub(crate) expansion: u32,
    pub(crate) is_scaling: bool,
}

/// The reason why a filter cannot get a layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unmade {
    /// The filter would exceed [`BYTES_MAX`].
    TooLarge,
    /// The error rate or the capacity has reached 0.
    Invalid,
}

impl Parameters {
    /// Returns the header of an empty filter.
    pub(crate) fn header(self) -> Result<Header, Unmade> {
        let mut header = Header {
            is_scaling: self.is_scaling,
            expansion: self.expansion,
            layers: Vec::new(),
        };
        // The halved rates of all layers add up to the rate of the filter.
        let share = if self.is_scaling { 0.5 } else { 1.0 };
        push_layer(&mut header, self.capacity, self.error_rate * share)?;
        Ok(header)
    }
}

/// Adds the layer that follows the last one.
pub(super) fn expand(header: &mut Header) -> Result<(), Unmade> {
    let last = header.layers.last().ok_or(Unmade::Invalid)?;
    let capacity = last.capacity.saturating_mul(header.expansion.into());
    push_layer(header, capacity, last.error_rate * 0.5)
}

fn push_layer(header: &mut Header, capacity: u64, error_rate: f64) -> Result<(), Unmade> {
    if error_rate <= 0.0 {
        return Err(Unmade::Invalid);
    }
    // The result is stored, so it must not depend on the platform.
    let bits_per_item = -(libm::log(error_rate) / LN_2_SQUARED);
    let bit_count = ((capacity as f64 * bits_per_item) as u64).max(1);
    let layer = Layer {
        capacity,
        item_count: 0,
        error_rate,
        bits_per_item,
        hash_count: Layer::hash_count_for(bits_per_item),
        bytes: bit_count.div_ceil(64) * 8,
    };
    if header.bytes() + layer.bytes > BYTES_MAX {
        return Err(Unmade::TooLarge);
    }
    header.push(layer).then_some(()).ok_or(Unmade::Invalid)
}
