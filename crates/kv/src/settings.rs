//! Settings of the whole cluster. A change takes effect at the same log position on every replica.
//!
//! Each setting is a number, stored as a key of the system database. The store keeps a copy of the
//! numbers, so that commands read them without a lookup.

use resp::Encoder;

use crate::budget::BUDGET_LEVEL;
use crate::context::WriteContext;
use crate::database::{Database, Expiry};
use crate::errors;
use crate::events::KeyEvent;
use crate::memory::POLICIES;
use crate::notifications::Notifications;
use crate::number::{parse_integer, parse_size};
use crate::store::{SYSTEM_DATABASE, Store};
use crate::types::{StringValue, Variant as _};

/// Marks a name in QUORATE SET whose value comes from a node's configuration.
pub const CONFIGURED_PREFIX: &str = "configured:";

/// The prefix of the key that holds the value in force.
const VALUE_PREFIX: &str = "setting:";

/// A setting of the whole cluster.
#[derive(Debug)]
pub struct Setting {
    /// The name, in lower case.
    pub name: &'static str,
    /// The value until it is first set.
    pub default: u64,
    /// The lowest feature level at which it can be set.
    pub feature_level: u32,
    /// The index in [`SETTINGS`].
    index: usize,
    syntax: Syntax,
}

/// The way clients write a setting's value.
#[derive(Debug)]
enum Syntax {
    Count {
        least: i64,
    },
    /// A number of bytes, such as `4gb`.
    Size {
        least: i64,
    },
    /// One of several words. The value is the word's index, and `note` ends the error message.
    Choice {
        words: &'static [&'static str],
        note: &'static str,
    },
    /// The letters of [`Notifications`].
    EventClasses,
}

/// Steps that a command or transaction may take. A step takes some thirty nanoseconds, so the default
/// is about ten seconds.
pub const COMMAND_STEPS_MAX: Setting = Setting {
    name: "command-steps-max",
    default: 300_000_000,
    feature_level: BUDGET_LEVEL,
    index: 6,
    syntax: Syntax::Count { least: 1_000 },
};

/// Bytes that a command, transaction or script may hold beyond the size of the keys that it reads.
pub const COMMAND_BYTES_MAX: Setting = Setting {
    name: "command-bytes-max",
    default: 1 << 30,
    feature_level: BUDGET_LEVEL,
    index: 7,
    syntax: Syntax::Size { least: 1 << 10 },
};

/// Steps that a script may take, with its commands. It follows [`COMMAND_STEPS_MAX`] until it is set.
pub const SCRIPT_STEPS_MAX: Setting = Setting {
    name: "script-steps-max",
    default: 300_000_000,
    feature_level: 2,
    index: 0,
    syntax: Syntax::Count { least: 1_000 },
};

/// The limit for [`Store::data_bytes`]; 0 means no limit.
pub const MAXMEMORY: Setting = Setting {
    name: "maxmemory",
    default: 0,
    feature_level: 2,
    index: 1,
    syntax: Syntax::Size { least: 0 },
};

/// The keys to evict when the data exceeds [`MAXMEMORY`].
pub const MAXMEMORY_POLICY: Setting = Setting {
    name: "maxmemory-policy",
    default: 0,
    feature_level: 2,
    index: 2,
    syntax: Syntax::Choice {
        words: POLICIES,
        note: " (no LRU or LFU: reads are not in the log, so replicas cannot agree on which keys are in use)",
    },
};

/// The events that are published to subscribers.
pub const NOTIFY_KEYSPACE_EVENTS: Setting = Setting {
    name: "notify-keyspace-events",
    default: 0,
    feature_level: 2,
    index: 3,
    syntax: Syntax::EventClasses,
};

/// The kind of Redis server that INFO and HELLO describe.
pub const REDIS_MODE: Setting = Setting {
    name: "redis-mode",
    default: 0,
    feature_level: 2,
    index: 4,
    syntax: Syntax::Choice {
        words: &["cluster", "standalone"],
        note: "",
    },
};

/// Sets elements aside until the waiting client's node confirms that the client is connected.
pub const CONFIRM_BLOCKING_POPS: Setting = Setting {
    name: "confirm-blocking-pops",
    default: 1,
    feature_level: 3,
    index: 5,
    syntax: Syntax::Choice {
        words: &["no", "yes"],
        note: "",
    },
};

/// All settings.
pub const SETTINGS: &[Setting] = &[
    SCRIPT_STEPS_MAX,
    MAXMEMORY,
    MAXMEMORY_POLICY,
    NOTIFY_KEYSPACE_EVENTS,
    REDIS_MODE,
    CONFIRM_BLOCKING_POPS,
    COMMAND_STEPS_MAX,
    COMMAND_BYTES_MAX,
];

impl Setting {
    /// Finds a setting by its name, ignoring case.
    #[must_use]
    pub fn named(name: &[u8]) -> Option<&'static Setting> {
        let mut settings = SETTINGS.iter();
        settings.find(|setting| setting.name.as_bytes().eq_ignore_ascii_case(name))
    }

    /// Parses a value as CONFIG SET takes it.
    ///
    /// # Errors
    /// Returns the reason if the text is not a valid value.
    pub fn parse(&self, text: &[u8]) -> Result<u64, String> {
        match self.syntax {
            Syntax::Count { least } => match parse_integer(text) {
                None => Err("argument couldn't be parsed into an integer".into()),
                Some(count) if count >= least => Ok(count.cast_unsigned()),
                Some(_) => Err(format!(
                    "argument must be between {least} and {} inclusive",
                    i64::MAX
                )),
            },
            Syntax::Size { least } => match parse_size(text)? {
                size if size >= least => Ok(size.cast_unsigned()),
                _ => Err(format!("argument must be at least {least} bytes")),
            },
            Syntax::Choice { words, note } => {
                let is_it = |word: &&str| word.as_bytes().eq_ignore_ascii_case(text);
                let index = words.iter().position(is_it).ok_or_else(|| {
                    format!(
                        "argument(s) must be one of the following: {}{note}",
                        words.join(", ")
                    )
                })?;
                Ok(index as u64)
            }
            Syntax::EventClasses => Ok(Notifications::parse(text)?.bits),
        }
    }

    fn stored(&self, prefix: &str, system: &Database) -> Option<u64> {
        let entry = system.raw([prefix, self.name].concat().as_bytes())?;
        Some(StringValue::of(&entry.value)?.as_integer()?.cast_unsigned())
    }

    fn store(&self, prefix: &str, value: u64, context: &mut WriteContext<'_>) {
        let (key, value) = ([prefix, self.name].concat(), value.to_string());
        let mut system = context.in_database(SYSTEM_DATABASE);
        system.set(
            KeyEvent::SET,
            key.as_bytes(),
            value.as_bytes(),
            Expiry::Clear,
        );
    }
}

/// A copy of the values in the system database, in the order of [`SETTINGS`].
#[derive(Debug)]
pub(crate) struct SettingValues([u64; SETTINGS.len()]);

impl SettingValues {
    pub(crate) fn of(system: &Database) -> Self {
        let stored = |setting: &Setting| setting.stored(VALUE_PREFIX, system);
        let mut values = std::array::from_fn(|index| {
            stored(&SETTINGS[index]).unwrap_or(SETTINGS[index].default)
        });
        if stored(&SCRIPT_STEPS_MAX).is_none() {
            values[SCRIPT_STEPS_MAX.index] = values[COMMAND_STEPS_MAX.index];
        }
        SettingValues(values)
    }
}

impl Default for SettingValues {
    fn default() -> Self {
        SettingValues(std::array::from_fn(|index| SETTINGS[index].default))
    }
}

impl Store {
    /// Returns the value of a setting at this position of the log.
    #[inline]
    pub fn setting(&self, setting: &Setting) -> u64 {
        self.settings.0[setting.index]
    }

    /// Returns the value of a setting as CONFIG GET shows it.
    pub fn setting_text(&self, setting: &Setting) -> String {
        let value = self.setting(setting);
        match setting.syntax {
            Syntax::Count { .. } | Syntax::Size { .. } => value.to_string(),
            Syntax::Choice { words, .. } => words.get(value as usize).copied().unwrap_or("").into(),
            Syntax::EventClasses => Notifications { bits: value }.to_string(),
        }
    }

    /// Returns the last value that came from a node's configuration. CONFIG SET does not change it.
    pub fn configured_setting(&self, setting: &Setting) -> Option<u64> {
        setting.stored(CONFIGURED_PREFIX, self.database(SYSTEM_DATABASE))
    }

    /// Returns the events that `notify-keyspace-events` selects.
    #[inline]
    pub fn notifications(&self) -> Notifications {
        let bits = self.setting(&NOTIFY_KEYSPACE_EVENTS);
        Notifications { bits }
    }
}

/// `QUORATE SET parameter value [parameter value ...]`: sets all of them or none. CONFIG SET turns
/// into this command.
///
/// A value marked with [`CONFIGURED_PREFIX`] takes effect only if it differs from the last such
/// value. So an unchanged configuration file never undoes a CONFIG SET.
pub(crate) fn set(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if context.store_mut().set_room(args) {
        return out.ok();
    }
    let pairs = &args[2..];
    if !pairs.len().is_multiple_of(2) {
        return out.error(errors::SYNTAX);
    }
    let level = context.store().feature_level();
    let mut changes: Vec<(&Setting, u64, bool)> = Vec::new();
    for pair in pairs.chunks_exact(2) {
        let configured = pair[0].strip_prefix(CONFIGURED_PREFIX.as_bytes());
        let Some(setting) = Setting::named(configured.unwrap_or(pair[0])) else {
            let before = &b"ERR Unknown option or number of arguments for CONFIG SET - '"[..];
            return out.error([before, pair[0], b"'"].concat());
        };
        let parsed = match changes.iter().any(|(other, ..)| other.name == setting.name) {
            true => Err("duplicate parameter".into()),
            // An older release refuses the name at this same point.
            false if setting.feature_level > level => Err(format!(
                "it needs feature level {}, this cluster runs at {level}",
                setting.feature_level
            )),
            false => setting.parse(pair[1]),
        };
        match parsed {
            Ok(value) => changes.push((setting, value, configured.is_some())),
            Err(reason) => {
                return out.error(format!(
                    "ERR CONFIG SET failed (possibly related to argument '{}') - {reason}",
                    setting.name
                ));
            }
        }
    }
    for (setting, value, is_configured) in changes {
        if is_configured {
            if context.store().configured_setting(setting) == Some(value) {
                continue;
            }
            setting.store(CONFIGURED_PREFIX, value, context);
        }
        setting.store(VALUE_PREFIX, value, context);
    }
    let store = context.store_mut();
    store.settings = SettingValues::of(store.database(SYSTEM_DATABASE));
    out.ok();
}

const _: () = {
    let mut index = 0;
    while index < SETTINGS.len() {
        assert!(SETTINGS[index].index == index);
        index += 1;
    }
};
