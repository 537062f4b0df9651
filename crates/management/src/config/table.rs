//! The table of settings, from which flags, variables, file keys and help are generated.

use super::Config;

/// The headings in the help and the sample file, each with the first setting under it.
const GROUPS: &[(&str, &str)] = &[
    ("Node and addresses", "node-id"),
    ("Passwords and users", "requirepass"),
    ("TLS", "certs-dir"),
    ("Timeouts and restarts", "election-timeout"),
    ("Data and memory", "max-entry-size"),
    ("Clients", "notify-keyspace-events"),
    ("Sentinel", "sentinel-master-name"),
    ("Shards", "direct-bind"),
    ("Log, snapshots and upgrades", "wal-segment-size"),
    ("Archive", "archive"),
    ("Restore", "restore-from"),
    ("Logging", "log-format"),
];

/// One setting, as the command line, the environment, the file and the help need it.
pub struct Setting {
    /// Name in a file, and of the flag without its dashes: `election-timeout`.
    pub key: &'static str,
    /// The name with `-file` appended: see [`Setting::names`].
    pub(super) file_key: &'static str,
    /// The value's placeholder in help, such as `DURATION`.
    pub value_name: &'static str,
    /// The value if no source gives one; empty if the setting is then not set.
    pub default: &'static str,
    /// The lines of the help text.
    pub doc: &'static [&'static str],
    /// Not shown in help and in `--print-config` unless it was changed.
    pub is_hidden: bool,
    /// Reads a value, or says what was expected instead.
    pub(super) write: fn(&mut Config, &str) -> Result<(), String>,
    /// The value as a TOML literal; `None` if the setting is not set.
    pub(super) read: fn(&Config) -> Option<String>,
}

impl Setting {
    /// The setting of a name.
    pub fn by_key(key: &str) -> Option<&'static Setting> {
        Config::settings().iter().find(|setting| setting.key == key)
    }

    /// The environment variable that sets it: `QUORATE_ELECTION_TIMEOUT`.
    pub fn variable(&self) -> String {
        Setting::variable_of(self.key)
    }

    /// Returns the environment variable for one of [`Setting::names`].
    pub fn variable_of(name: &str) -> String {
        format!("QUORATE_{}", name.replace('-', "_").to_ascii_uppercase())
    }

    /// Returns the key, and then `KEY-file`, which names a file with the value. That form is
    /// omitted if the table already has it.
    pub fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        let is_in_table = self.key.ends_with("-file") || Setting::by_key(self.file_key).is_some();
        std::iter::once(self.key).chain((!is_in_table).then_some(self.file_key))
    }

    /// Finds a setting by any of its names, and returns that name too.
    pub(super) fn by_name(name: &str) -> Option<(&'static Setting, &'static str)> {
        let setting =
            Setting::by_key(name).or_else(|| Setting::by_key(name.strip_suffix("-file")?))?;
        Some((setting, setting.names().find(|known| *known == name)?))
    }

    /// Returns the heading of the group that begins with this setting, if any.
    pub fn heading(&self) -> Option<&'static str> {
        let group = GROUPS.iter().find(|(_, first)| *first == self.key);
        group.map(|(heading, _)| *heading)
    }

    /// The documentation as one paragraph.
    pub fn help(&self) -> String {
        let mut help = String::new();
        for line in self.doc {
            if !help.is_empty() {
                help.push(' ');
            }
            help.push_str(line.trim());
        }
        help
    }

    /// Returns true if the value must never be printed.
    pub fn is_secret(&self) -> bool {
        matches!(self.key, "requirepass" | "sentinel-password")
    }
}

/// Makes [`Config`], its defaults and the table of settings from lines of the form
/// `"key" field: Type, "VALUE NAME", "default";`, each under its documentation.
macro_rules! settings {
    (@hidden) => { false };
    (@hidden hidden) => { true };
    ($(
        $(#[doc = $doc:literal])+
        $($hidden:ident)? $key:literal $field:ident: $type:ty, $value_name:literal, $default:literal;
    )+) => {
        /// The configuration of a node. Made by [`Config::load`], which has checked it.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct Config {
            $(
                $(#[doc = $doc])+
                pub $field: $type,
            )+
            /// The source of each value. Settings at their default have no entry.
            origins: std::collections::BTreeMap<&'static str, $crate::config::source::Origin>,
        }

        impl Default for Config {
            fn default() -> Self {
                Self {
                    $(
                        $field: <$type as $crate::config::value::Value>::parse($default)
                            .expect("the default of a setting is a value of it"),
                    )+
                    origins: std::collections::BTreeMap::new(),
                }
            }
        }

        impl Config {
            /// Every setting, in the order in which help and `--print-config` show them.
            pub fn settings() -> &'static [$crate::config::table::Setting] {
                const SETTINGS: &[$crate::config::table::Setting] = &[$(
                    $crate::config::table::Setting {
                        key: $key,
                        file_key: concat!($key, "-file"),
                        value_name: $value_name,
                        default: $default,
                        doc: &[$($doc),+],
                        is_hidden: settings!(@hidden $($hidden)?),
                        write: |config, text| {
                            config.$field = <$type as $crate::config::value::Value>::parse(text)?;
                            Ok(())
                        },
                        read: |config| $crate::config::value::Value::print(&config.$field),
                    },
                )+];
                SETTINGS
            }

            #[cfg(test)]
            pub(crate) const FIELDS: &[(&str, &str)] = &[$(($key, stringify!($field))),+];
        }
    };
}
pub(super) use settings;
