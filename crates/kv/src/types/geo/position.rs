//! Positions on earth, and their geohashes.
//!
//! Trigonometry uses `libm` instead of the platform's library, because stored distances must be
//! equal on every replica.

use std::f64::consts::PI;

/// The range of longitudes, and the latitudes that Mercator's projection shows as a square.
const LONGITUDES: Axis = Axis::symmetric(180.0);
const LATITUDES: Axis = Axis::symmetric(85.051_128_78);

/// The latitudes of the geohashes that other programs know.
const ALL_LATITUDES: Axis = Axis::symmetric(90.0);

/// The mean radius of the earth in metres, by which Redis counts.
pub(super) const EARTH_RADIUS: f64 = 6_372_797.560_856;

/// The number of halvings of each axis that a score tells.
pub(super) const STEP_MAX: u32 = 26;

/// The bits of the longitude in a geohash. Those of the latitude are between them.
const LONGITUDE_BITS: u64 = 0xaaaa_aaaa_aaaa_aaaa;
const LATITUDE_BITS: u64 = !LONGITUDE_BITS;

/// A point on earth, in degrees.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Position {
    pub(super) longitude: f64,
    pub(super) latitude: f64,
}

/// A rectangle that comes from halving both axes `step` times. The bits of its hash say which halves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Cell {
    pub(super) bits: u64,
    pub(super) step: u32,
}

/// The borders of a cell.
#[derive(Clone, Copy, Debug)]
pub(super) struct Borders {
    pub(super) west: f64,
    pub(super) east: f64,
    pub(super) south: f64,
    pub(super) north: f64,
}

/// A range of coordinates.
#[derive(Clone, Copy, Debug)]
struct Axis {
    min: f64,
    max: f64,
}

impl Axis {
    const fn symmetric(max: f64) -> Self {
        Axis { min: -max, max }
    }

    fn contains(&self, coordinate: f64) -> bool {
        (self.min..=self.max).contains(&coordinate)
    }

    /// The number of the part that a coordinate is in, of 2^`step` equal ones.
    fn part(&self, coordinate: f64, step: u32) -> u64 {
        let offset = (coordinate - self.min) / (self.max - self.min);
        (offset * f64::from(1 << step)) as u64
    }

    /// The coordinate at which a part begins.
    fn start(&self, part: u64, step: u32) -> f64 {
        self.min + part as f64 / f64::from(1 << step) * (self.max - self.min)
    }
}

impl Position {
    /// Returns true if the position can be indexed.
    pub(super) fn is_valid(&self) -> bool {
        LONGITUDES.contains(self.longitude) && LATITUDES.contains(self.latitude)
    }

    /// Returns a near position that lies within a cell. The mean of positions may lie nearer to a pole.
    pub(super) fn clamped(&self) -> Position {
        let within = |value: f64, axis: Axis| value.clamp(axis.min, axis.max - 1e-9);
        Position {
            longitude: within(self.longitude, LONGITUDES),
            latitude: within(self.latitude, LATITUDES),
        }
    }

    /// The cell of a size in which the position is.
    pub(super) fn cell(&self, step: u32) -> Cell {
        self.cell_of(LATITUDES, step)
    }

    /// The score of a member at this position.
    pub(super) fn score(&self) -> f64 {
        self.cell(STEP_MAX).bits as f64
    }

    /// Returns the centre of a score's cell.
    pub(super) fn of_score(score: f64) -> Self {
        let cell = Cell {
            bits: score as u64,
            step: STEP_MAX,
        };
        let borders = cell.borders();
        let middle =
            |start: f64, end: f64, axis: Axis| ((start + end) / 2.0).clamp(axis.min, axis.max);
        Position {
            longitude: middle(borders.west, borders.east, LONGITUDES),
            latitude: middle(borders.south, borders.north, LATITUDES),
        }
    }

    /// The geohash as other programs write it.
    pub(super) fn geohash(&self) -> [u8; 11] {
        const ALPHABET: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        let bits = self.cell_of(ALL_LATITUDES, STEP_MAX).bits;
        // The hash has 52 bits. The last digit, which would need 55, is 0.
        let mut text = [ALPHABET[0]; 11];
        for (place, digit) in text[..10].iter_mut().enumerate() {
            let index = bits >> (2 * STEP_MAX as usize - 5 * (place + 1)) & 0x1f;
            *digit = ALPHABET[index as usize];
        }
        text
    }

    /// The distance along a great circle, in metres, by the haversine formula.
    pub(super) fn distance(&self, other: &Position) -> f64 {
        let across = libm::sin((radians(other.longitude) - radians(self.longitude)) / 2.0);
        if across == 0.0 {
            return latitude_distance(self.latitude, other.latitude);
        }
        let (from, to) = (radians(self.latitude), radians(other.latitude));
        let along = libm::sin((to - from) / 2.0);
        let chord = along * along + libm::cos(from) * libm::cos(to) * across * across;
        2.0 * EARTH_RADIUS * libm::asin(chord.sqrt())
    }

    fn cell_of(&self, latitudes: Axis, step: u32) -> Cell {
        let (longitude, latitude) = (
            LONGITUDES.part(self.longitude, step),
            latitudes.part(self.latitude, step),
        );
        Cell {
            bits: spread(longitude) << 1 | spread(latitude),
            step,
        }
    }
}

impl Cell {
    pub(super) fn borders(&self) -> Borders {
        let (longitude, latitude) = (gather(self.bits >> 1), gather(self.bits));
        Borders {
            west: LONGITUDES.start(longitude, self.step),
            east: LONGITUDES.start(longitude + 1, self.step),
            south: LATITUDES.start(latitude, self.step),
            north: LATITUDES.start(latitude + 1, self.step),
        }
    }

    /// Returns the cell at this offset, wrapping around the map's edges.
    pub(super) fn moved(&self, east: i64, north: i64) -> Cell {
        let moved = |part: u64, by: i64| match by {
            // The upper border has a cell of its own.
            0 => part,
            _ => part.wrapping_add_signed(by) & ((1 << self.step) - 1),
        };
        let (longitude, latitude) = (gather(self.bits >> 1), gather(self.bits));
        Cell {
            bits: spread(moved(longitude, east)) << 1 | spread(moved(latitude, north)),
            step: self.step,
        }
    }

    /// Returns the half-open range of scores in the cell.
    pub(super) fn scores(&self) -> (f64, f64) {
        let shift = 2 * (STEP_MAX - self.step);
        let align = |bits: u64| (bits << shift) as f64;
        (align(self.bits), align(self.bits + 1))
    }
}

/// Puts a zero in front of each of 32 bits.
fn spread(bits: u64) -> u64 {
    const MASKS: [(u32, u64); 5] = [
        (16, 0x0000_ffff_0000_ffff),
        (8, 0x00ff_00ff_00ff_00ff),
        (4, 0x0f0f_0f0f_0f0f_0f0f),
        (2, 0x3333_3333_3333_3333),
        (1, LATITUDE_BITS),
    ];
    let halve = |bits: u64, &(shift, mask): &(u32, u64)| (bits | bits << shift) & mask;
    MASKS.iter().fold(bits, halve)
}

/// Takes every other bit, from the lowest on: the opposite of [`spread`].
fn gather(bits: u64) -> u64 {
    const MASKS: [(u32, u64); 5] = [
        (1, 0x3333_3333_3333_3333),
        (2, 0x0f0f_0f0f_0f0f_0f0f),
        (4, 0x00ff_00ff_00ff_00ff),
        (8, 0x0000_ffff_0000_ffff),
        (16, 0x0000_0000_ffff_ffff),
    ];
    let join = |bits: u64, &(shift, mask): &(u32, u64)| (bits | bits >> shift) & mask;
    MASKS.iter().fold(bits & LATITUDE_BITS, join)
}

pub(super) fn radians(degrees: f64) -> f64 {
    degrees * (PI / 180.0)
}

pub(super) fn degrees(radians: f64) -> f64 {
    radians / (PI / 180.0)
}

/// The distance of two parallels, in metres.
pub(super) fn latitude_distance(from: f64, to: f64) -> f64 {
    EARTH_RADIUS * (radians(to) - radians(from)).abs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bits_are_spread_and_gathered() {
        assert_eq!(spread(0b1011), 0b1_00_01_01);
        for bits in [0, 1, 0x1234_5678, 0xffff_ffff] {
            assert_eq!(gather(spread(bits)), bits);
            assert_eq!(gather(spread(bits) | LONGITUDE_BITS), bits);
        }
    }

    #[test]
    fn neighbours_go_on_behind_the_border() {
        let corner = Cell { bits: 0, step: 3 };
        assert_eq!(corner.moved(1, 0).bits, 0b10);
        assert_eq!(corner.moved(0, 1).bits, 0b01);
        assert_eq!(corner.moved(-1, 0).bits, 0b10_10_10);
        assert_eq!(corner.moved(-1, -1).bits, 0b11_11_11);
        assert_eq!(corner.moved(-1, -1).moved(1, 1), corner);
    }

    #[test]
    fn a_position_is_in_its_cell() {
        let position = Position {
            longitude: 13.361_389,
            latitude: 38.115_556,
        };
        assert_eq!(position.score(), 3_479_099_956_230_698.0);
        assert_eq!(position.geohash(), *b"sqc8b49rny0");
        for step in 1..=STEP_MAX {
            let cell = position.cell(step);
            let borders = cell.borders();
            assert!((borders.west..borders.east).contains(&position.longitude));
            assert!((borders.south..borders.north).contains(&position.latitude));
            let (first, behind) = cell.scores();
            assert!((first..behind).contains(&position.score()));
        }
    }
}
