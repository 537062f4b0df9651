//! Renders a run's trace as text or as a picture.

pub mod html;
pub mod text;
