//! Chooses the behaviour that differs between feature levels, or between releases of RedisJSON.
//!
//! RedisJSON sends its replicas the text of each write. So a cluster that follows a Redis must read
//! that text as the source has read it. Where it cannot, the write fails, and following stops.

use crate::data::values::json::Stop;
use crate::runtime::State;

/// The version of RedisJSON 8.8, whose replies Quorate gives.
pub(crate) const VERSION_8_8: u32 = 80_800;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Rules {
    /// The rules with which logs of feature level 5 replay.
    Level5,
    #[default]
    Own,
    /// The rules of the RedisJSON that has run this write. Holds its version, if that is known.
    Source(Option<u32>),
}

impl Rules {
    pub(crate) fn of(state: &State) -> Rules {
        match state.feature_level() {
            ..levels::JSON_PATH_RULES => Rules::Level5,
            _ if state.following.repeats_redis() => {
                Rules::Source(state.following.source_json_version())
            }
            _ => Rules::Own,
        }
    }

    pub(crate) fn is_source(self) -> bool {
        matches!(self, Rules::Source(_))
    }

    /// Returns true if JSON.DEL deletes a document that has lost its last child.
    pub(crate) fn deletes_emptied(self) -> Result<bool, Stop> {
        self.require(|_| true, "deleting the last child of a document")?;
        Ok(!matches!(self, Rules::Source(Some(..80_000))))
    }

    /// Fails for a source, unless `agrees` accepts its version. `subject` names the difference.
    pub(crate) fn require(self, agrees: fn(u32) -> bool, subject: &str) -> Result<(), Stop> {
        let version = match self {
            Rules::Source(Some(version)) if !agrees(version) => version.to_string(),
            Rules::Source(None) => "unknown, since neither INFO nor a file has named it".to_owned(),
            _ => return Ok(()),
        };
        Err(format!(
            "ERR the source's RedisJSON (version {version}) may differ from Quorate in {subject}, \
             so the write was not applied; take a new full copy of the source"
        )
        .into())
    }
}
