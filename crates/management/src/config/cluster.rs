//! The settings that belong to the whole cluster. The leader writes them into the log.

use replica::ClusterSetting;

use super::Config;
use super::value::{ByteSize, Value};

/// Defines the type of a setting. `$text` converts a configured value to CONFIG SET's syntax.
macro_rules! cluster_value {
    ($name:ident, $key:literal, $text:expr) => {
        #[doc = concat!("A valid value of `", $key, "`.")]
        #[derive(Debug, Clone)]
        pub struct $name(String, ClusterSetting);

        impl PartialEq for $name {
            fn eq(&self, other: &Self) -> bool {
                self.0 == other.0
            }
        }

        impl Eq for $name {}

        impl Value for $name {
            fn parse(text: &str) -> Result<Self, String> {
                let setting = ClusterSetting::parse($key, &$text(text)?);
                let setting = setting.map_err(|reason| format!("not valid: {reason}"))?;
                Ok($name(text.to_owned(), setting))
            }

            fn print(&self) -> Option<String> {
                self.0.print()
            }
        }
    };
}

cluster_value!(MemoryLimit, "maxmemory", size_in_bytes);
cluster_value!(EvictionPolicy, "maxmemory-policy", <String as Value>::parse);
cluster_value!(LogFactor, "lfu-log-factor", count);
cluster_value!(DecayTime, "lfu-decay-time", count);
cluster_value!(IdmpDuration, "stream-idmp-duration", count);
cluster_value!(IdmpSize, "stream-idmp-maxsize", count);
cluster_value!(
    EventClasses,
    "notify-keyspace-events",
    <String as Value>::parse
);
cluster_value!(RedisMode, "redis-mode", <String as Value>::parse);
cluster_value!(Confirmation, "confirm-blocking-pops", yes_or_no);
cluster_value!(PipelineOrder, "pipeline-order", <String as Value>::parse);
cluster_value!(ReadLease, "read-lease", <String as Value>::parse);
cluster_value!(Spilling, "spill", yes_or_no);
cluster_value!(Splitting, "split-commands", switch_or_word);

fn switch_or_word(text: &str) -> Result<String, String> {
    yes_or_no(text).or_else(|_| <String as Value>::parse(text))
}

fn yes_or_no(text: &str) -> Result<String, String> {
    Ok(if <bool as Value>::parse(text)? {
        "yes"
    } else {
        "no"
    }
    .to_owned())
}

fn count(text: &str) -> Result<String, String> {
    Ok(<u32 as Value>::parse(text)?.to_string())
}

fn size_in_bytes(text: &str) -> Result<String, String> {
    Ok(ByteSize::parse(text)?.0.to_string())
}

impl Config {
    /// Returns the settings of the cluster that have a value here.
    #[doc(hidden)]
    pub fn cluster_settings(&self) -> Vec<ClusterSetting> {
        let settings = [
            self.maxmemory.as_ref().map(|it| &it.1),
            self.maxmemory_policy.as_ref().map(|it| &it.1),
            self.lfu_log_factor.as_ref().map(|it| &it.1),
            self.lfu_decay_time.as_ref().map(|it| &it.1),
            self.stream_idmp_duration.as_ref().map(|it| &it.1),
            self.stream_idmp_maxsize.as_ref().map(|it| &it.1),
            self.notify_keyspace_events.as_ref().map(|it| &it.1),
            self.redis_mode.as_ref().map(|it| &it.1),
            self.confirm_blocking_pops.as_ref().map(|it| &it.1),
            self.pipeline_order.as_ref().map(|it| &it.1),
            self.read_lease.as_ref().map(|it| &it.1),
            self.spill.as_ref().map(|it| &it.1),
            self.split_commands.as_ref().map(|it| &it.1),
        ];
        settings.into_iter().flatten().cloned().collect()
    }
}
