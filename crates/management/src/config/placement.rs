//! The settings that say where a node runs.

use group::Placement;

use super::value::Value;
use super::{Config, ConfigError, Problem};

/// A valid name of a zone or a region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Zone(pub String);

impl Value for Zone {
    fn parse(text: &str) -> Result<Self, String> {
        match Placement::new(text, 0) {
            Some(placement) => Ok(Zone(placement.zone)),
            None => Err(format!(
                "not a zone or region: use {}",
                Placement::ZONE_RULE
            )),
        }
    }

    fn print(&self) -> Option<String> {
        self.0.print()
    }
}

impl Config {
    /// Returns the setting `region`, or an empty name.
    pub fn region_name(&self) -> &str {
        self.region.as_ref().map_or("", |it| &it.0)
    }

    pub fn placement(&self) -> Placement {
        let zone = self.zone.as_ref().or(self.availability_zone.as_ref());
        Placement::new(zone.map_or("", |it| &it.0), self.leader_priority).unwrap_or_default()
    }
}

/// Refuses two different zones.
pub(super) fn check(config: &Config) -> Result<(), ConfigError> {
    match (&config.zone, &config.availability_zone) {
        (Some(zone), Some(other)) if zone != other => Err(Problem::BadValue {
            key: "availability-zone",
            value: other.0.clone(),
            origin: config.origin("availability-zone").clone(),
            expected: format!("not the value of zone, which is {:?}: set only one", zone.0),
        }
        .into()),
        _ => Ok(()),
    }
}
