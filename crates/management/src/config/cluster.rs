//! The settings that belong to the whole cluster. The leader writes them into the log.

use gateway::ClusterSetting;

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
                let setting = match percent(text).and_then(|it| it.parse().ok()) {
                    Some(percent) => setting.share(percent),
                    None => setting,
                };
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
    let bytes = match percent(text) {
        Some(number) => share_of(platform::usable_bytes(), number)?,
        None => ByteSize::parse(text)?.0,
    };
    Ok(bytes.to_string())
}

/// Returns the text before a closing percent sign.
fn percent(text: &str) -> Option<&str> {
    text.trim().strip_suffix('%').map(str::trim)
}

/// Returns a share of the memory, in whole mebibytes. It is never 0, which would mean no limit.
fn share_of(memory_bytes: u64, percent: &str) -> Result<u64, String> {
    let percent = percent.parse().ok().filter(|it| (1.0..=100.0).contains(it));
    let percent: f64 = percent.ok_or("not a share: write 1% to 100%, such as 60%")?;
    match ClusterSetting::share_bytes(memory_bytes, percent) {
        0 => Err("not usable, because this machine's memory is unknown: write a size".into()),
        bytes => Ok(bytes),
    }
}

impl Config {
    /// Returns the settings of the cluster that have a value here.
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
            self.pipeline_order.as_ref().map(|it| &it.1),
            self.read_lease.as_ref().map(|it| &it.1),
            self.spill.as_ref().map(|it| &it.1),
            self.split_commands.as_ref().map(|it| &it.1),
        ];
        settings.into_iter().flatten().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maxmemory_takes_a_share_of_the_machine() {
        assert_eq!(share_of(10 << 30, "60"), Ok(6 << 30));
        assert_eq!(share_of((8 << 30) + 4096, "12.5"), Ok(1 << 30));
        assert!(share_of(0, "60").is_err_and(|it| it.contains("unknown")));
        for text in ["60%", " 60 % "] {
            let limit = MemoryLimit::parse(text).expect(text);
            assert_eq!(limit.print(), text.to_owned().print());
        }
        for text in ["0%", "101%", "-5%", "%", "NaN%", "1GiB%"] {
            let error = MemoryLimit::parse(text).expect_err(text);
            assert!(error.contains("such as 60%"), "{error}");
        }
    }
}
