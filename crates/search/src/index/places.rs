//! Turns places into the keys of a column, and circles into ranges of keys.
//!
//! Each coordinate has 26 bits, as in Redis. A key begins with the high bits of the latitude, which name a *band* of about
//! 5 km. The longitude follows, so a circle covers one or two ranges in each band.

use std::f64::consts::FRAC_PI_2;
use std::ops::RangeInclusive;

use crate::Error;
use crate::arguments::number;
use crate::query::Circle;

const LONGITUDE_MAX: f64 = 180.0;
const LATITUDE_MAX: f64 = 85.051_128_78;
const EARTH_RADIUS_METERS: f64 = 6_372_797.560_856;

const CELL_BITS: u32 = 26;
const CELL_MAX: u64 = (1 << CELL_BITS) - 1;

/// The bits of a latitude within its band.
const LOW_BITS: u32 = 14;
const LOW_MAX: u64 = (1 << LOW_BITS) - 1;

/// A circle that crosses more bands is one range, so that it is cheap to plan.
const BANDS_MAX: u64 = 512;

/// Widens a circle's box beyond any error of rounding.
const MARGIN_DEGREES: f64 = 1e-4;

/// Returns the key of `longitude,latitude`.
pub(super) fn parse(text: &[u8]) -> Result<u64, Error> {
    let parts = memchr::memchr2(b',', b' ', text).filter(|_| text.len() <= 128);
    let parts = parts.map(|it| {
        (
            number(&text[..it]),
            number(text[it + 1..].trim_ascii_start()),
        )
    });
    let Some((Some(longitude), Some(latitude))) = parts else {
        return Err(Error::invalid("Invalid geo string"));
    };
    if longitude.abs() > LONGITUDE_MAX || latitude.abs() > LATITUDE_MAX {
        let text = format!("Invalid geo coordinates: {longitude:.6}, {latitude:.6}");
        return Err(Error::invalid(text));
    }
    let (column, row) = (cell(longitude, LONGITUDE_MAX), cell(latitude, LATITUDE_MAX));
    Ok(key(row >> LOW_BITS, column, row & LOW_MAX))
}

/// Returns sorted ranges that hold the keys of all places in a circle, and of some near it.
pub(super) fn ranges(circle: Circle) -> Vec<RangeInclusive<u64>> {
    let angle = circle.radius_meters / EARTH_RADIUS_METERS;
    let height = angle.to_degrees() + MARGIN_DEGREES;
    let [first, last] = [-height, height].map(|it| cell(circle.latitude + it, LATITUDE_MAX));
    let (first, last) = (first >> LOW_BITS, last >> LOW_BITS);
    let latitude = circle.latitude.to_radians();
    let sine = libm::sin(angle) / libm::cos(latitude);
    // Near a pole, the circle reaches every longitude.
    if latitude.abs() + angle >= FRAC_PI_2 || sine > 0.99 || last.saturating_sub(first) > BANDS_MAX
    {
        let bands = key(first, 0, 0)..=key(last, CELL_MAX, LOW_MAX);
        return vec![bands];
    }
    let width = libm::asin(sine).to_degrees() + MARGIN_DEGREES;
    let (west, east) = (circle.longitude - width, circle.longitude + width);
    let spans = [-360.0, 0.0, 360.0].map(|turn| (west + turn, east + turn));
    let spans = (spans.iter()).filter(|it| it.0 <= LONGITUDE_MAX && it.1 >= -LONGITUDE_MAX);
    let spans = Vec::from_iter(spans.map(|it| [it.0, it.1].map(|it| cell(it, LONGITUDE_MAX))));
    let of_band =
        |band| (spans.iter()).map(move |it| key(band, it[0], 0)..=key(band, it[1], LOW_MAX));
    let ranges = (first..=last).flat_map(of_band);
    ranges.filter(|it| !it.is_empty()).collect()
}

/// Tests the middle of a key's cell, by the haversine formula.
pub(super) fn contains(circle: Circle, key: u64) -> bool {
    let row = key >> (CELL_BITS + LOW_BITS) << LOW_BITS | key & LOW_MAX;
    let longitude = middle(key >> LOW_BITS & CELL_MAX, LONGITUDE_MAX);
    let (from, to) = (
        circle.latitude.to_radians(),
        middle(row, LATITUDE_MAX).to_radians(),
    );
    let north = libm::sin((to - from) / 2.0);
    let east = libm::sin((longitude - circle.longitude).to_radians() / 2.0);
    let square = north * north + libm::cos(from) * libm::cos(to) * east * east;
    2.0 * EARTH_RADIUS_METERS * libm::asin(square.min(1.0).sqrt()) <= circle.radius_meters
}

fn key(band: u64, column: u64, low: u64) -> u64 {
    (band << CELL_BITS | column) << LOW_BITS | low
}

/// Returns the cell of a coordinate, or the nearest one.
fn cell(degrees: f64, max: f64) -> u64 {
    (((degrees + max) / (2.0 * max) * (CELL_MAX + 1) as f64) as u64).min(CELL_MAX)
}

fn middle(cell: u64, max: f64) -> f64 {
    (cell as f64 + 0.5) / (CELL_MAX + 1) as f64 * 2.0 * max - max
}
