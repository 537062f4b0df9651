//! The value that a node's configuration gives for a setting of the cluster.

use kv::Setting;

/// A valid value for a setting of the whole cluster.
#[derive(Clone, Debug)]
pub struct ClusterSetting {
    pub setting: &'static Setting,
    pub value: u64,
    pub text: String,
    /// The distance within which another node's value counts as the same.
    tolerance: u64,
    /// The share of the memory for which the value stands.
    pub percent: Option<f64>,
}

impl ClusterSetting {
    /// Parses a name and a value as CONFIG SET does.
    ///
    /// # Errors
    /// Returns the reason if the name or the value is not valid.
    pub fn parse(name: &str, text: &str) -> Result<Self, String> {
        let setting = Setting::named(name.as_bytes()).ok_or("not a setting of the cluster")?;
        Ok(ClusterSetting {
            setting,
            value: setting.parse(text.as_bytes())?,
            text: text.to_owned(),
            tolerance: 0,
            percent: None,
        })
    }

    /// Marks a value that follows from the size of a machine.
    ///
    /// Machines of one type differ a little. A replacement would otherwise log a new value, and so
    /// undo a CONFIG SET.
    #[must_use]
    pub fn approximate(self) -> Self {
        let tolerance = self.value / 32;
        ClusterSetting { tolerance, ..self }
    }

    /// Marks a value as this share of the machine's memory. The voters' sizes will replace it.
    #[must_use]
    pub fn share(self, percent: f64) -> Self {
        let percent = Some(percent);
        ClusterSetting { percent, ..self }.approximate()
    }

    /// Returns a share of some memory, rounded down to whole mebibytes.
    pub fn share_bytes(memory_bytes: u64, percent: f64) -> u64 {
        (memory_bytes as f64 * percent / 100.0) as u64 >> 20 << 20
    }

    /// Gives a share another value.
    pub fn resize(&mut self, value: u64) {
        if value != self.value {
            let text = value.to_string();
            *self = ClusterSetting {
                value,
                text,
                ..*self
            }
            .approximate();
        }
    }

    /// Returns true if the value follows from the size of this machine.
    pub fn is_share(&self) -> bool {
        self.tolerance > 0
    }

    /// Returns true if the log has this value as the configured one.
    pub fn matches(&self, logged: Option<u64>) -> bool {
        logged.is_some_and(|it| it.abs_diff(self.value) <= self.tolerance)
    }
}
