//! Geospatial indexes: sorted sets whose scores are positions.

mod area;
mod commands;
mod polygon;
mod position;
mod request;
mod rows;
mod search;

pub(crate) use self::rows::ROWS;
