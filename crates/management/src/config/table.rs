//! The table of settings, from which flags, variables, file keys and help are generated.

use toml::de::DeValue;

use super::value::Value;
use super::{Config, Syntax, source};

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
    pub(super) marks: &'static [Mark],
    /// Reads a value, or says what was expected instead.
    pub(super) write: fn(&mut Config, &str) -> Result<(), String>,
    /// The value as a TOML literal; `None` if the setting is not set.
    pub(super) read: fn(&Config) -> Option<String>,
    /// Gives the first configuration the value of the second.
    pub(super) copy: fn(&mut Config, &Config),
    /// Returns the bounds of the range if the value is outside of it.
    pub(super) violated_range: fn(&Config) -> Option<[&'static str; 2]>,
}

/// A property that a row gives its setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    /// A group with this heading begins here, in the help and the sample file.
    Heading(&'static str),
    /// The help omits the setting, and so does `--print-config` unless it was changed.
    Hidden,
    /// SIGHUP changes the value. All other settings need a restart.
    Reloaded,
    /// The value belongs to the whole cluster, so the leader writes it into the log.
    Cluster(Syntax),
    /// The setting is refused while this other one has its default.
    Needs(&'static str),
    /// `certs-dir` fills the setting.
    InCertsDir,
    /// The value belongs to one machine, so an invitation does not copy it.
    NotCopied,
    /// An invitation may set the value, so it copies no variable that would override that.
    SetByInvite,
    /// The nodes on one machine differ in the value, so `quorate dev` sets it for each.
    SetByDev,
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
        self.marks.iter().find_map(|mark| match mark {
            Mark::Heading(heading) => Some(*heading),
            _ => None,
        })
    }

    pub fn has(&self, mark: Mark) -> bool {
        self.marks.contains(&mark)
    }

    /// The documentation as one paragraph.
    pub fn help(&self) -> String {
        Vec::from_iter(self.doc.iter().map(|line| line.trim())).join(" ")
    }

    /// Returns true if the value must never be printed.
    pub fn is_secret(&self) -> bool {
        self.value_name == "PASSWORD"
    }

    /// Returns the value as a flag would give it, or `None` if the setting is not set.
    pub(super) fn text(&self, config: &Config) -> Option<String> {
        let literal = (self.read)(config)?;
        let value = DeValue::parse(&literal).expect("a value prints as TOML");
        source::as_text(value.get_ref())
    }
}

/// Returns the bounds if a value is set, and lies outside of them.
pub(super) fn violated<V: Value + PartialOrd>(
    value: &V,
    bounds: [&'static str; 2],
) -> Option<[&'static str; 2]> {
    let [least, most] = bounds.map(|it| V::parse(it).expect("a bound is a value of its setting"));
    (value.print().is_some() && !(least..=most).contains(value)).then_some(bounds)
}

/// Makes [`Config`], its defaults and the table of settings from lines of the form
/// `"key" field: Type, "VALUE NAME", "default" in "least"..="most", Mark, Mark;`, each under its
/// documentation. The range and the marks are optional.
macro_rules! settings {
    ($(
        $(#[doc = $doc:literal])+
        $key:literal $field:ident: $type:ty, $value_name:literal,
            $default:literal $(in $least:literal..=$most:literal)? $(, $mark:expr)*;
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
                use $crate::config::table::Mark::*;
                const SETTINGS: &[$crate::config::table::Setting] = &[$(
                    $crate::config::table::Setting {
                        key: $key,
                        file_key: concat!($key, "-file"),
                        value_name: $value_name,
                        default: $default,
                        doc: &[$($doc),+],
                        marks: &[$($mark),*],
                        write: |config, text| {
                            config.$field = <$type as $crate::config::value::Value>::parse(text)?;
                            Ok(())
                        },
                        read: |config| $crate::config::value::Value::print(&config.$field),
                        copy: |config, other| config.$field.clone_from(&other.$field),
                        violated_range: |_config| None
                            $(.or($crate::config::table::violated(&_config.$field, [$least, $most])))?,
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
