//! Tables of settings, from which flags, variables, file keys and help are generated.
//!
//! A node has one table, and the sidecar another. Only a node's rows have ranges and marks.

use std::collections::BTreeMap;

use toml::de::DeValue;

use super::value::Value;
use super::{ConfigError, Origin, Problem, Syntax, source};

/// The values of a program's settings. [`settings!`](crate::settings) implements it.
pub trait Table: Default + 'static {
    /// The start of each variable's name.
    const VARIABLE_PREFIX: &'static str;
    /// True if `KEY-file` can give any setting.
    const HAS_FILE_FORMS: bool;
    /// The advice for a key in the file that resembles no setting.
    const UNKNOWN_KEY_ADVICE: &'static str;
    const ROWS: &'static [Row<Self>];

    fn origins_mut(&mut self) -> &mut BTreeMap<&'static str, Origin>;
}

/// One setting, as the command line, the environment, the file and the help need it.
pub struct Row<T> {
    /// Name in a file, and of the flag without its dashes: `election-timeout`.
    pub key: &'static str,
    /// The name with `-file` appended: see [`Row::names`].
    pub file_key: &'static str,
    /// The value's placeholder in help, such as `DURATION`.
    pub value_name: &'static str,
    /// The value if no source gives one; empty if the setting is then not set.
    pub default: &'static str,
    /// The lines of the help text.
    pub doc: &'static [&'static str],
    pub marks: &'static [Mark],
    /// Reads a value, or says what was expected instead.
    pub write: fn(&mut T, &str) -> Result<(), String>,
    /// The value as a TOML literal; `None` if the setting is not set.
    pub read: fn(&T) -> Option<String>,
    /// Gives the first table the value of the second.
    pub copy: fn(&mut T, &T),
    /// Returns the bounds of the range if the value is outside of it.
    pub violated_range: fn(&T) -> Option<[&'static str; 2]>,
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

impl<T: Table> Row<T> {
    /// The setting of a name.
    pub fn by_key(key: &str) -> Option<&'static Self> {
        T::ROWS.iter().find(|setting| setting.key == key)
    }

    /// The environment variable that sets it: `QUORATE_ELECTION_TIMEOUT`.
    pub fn variable(&self) -> String {
        Self::variable_of(self.key)
    }

    /// Returns the environment variable for one of [`Row::names`].
    pub fn variable_of(name: &str) -> String {
        T::VARIABLE_PREFIX.to_owned() + &name.replace('-', "_").to_ascii_uppercase()
    }

    /// Returns the key, and then `KEY-file`, which names a file with the value. That form is
    /// omitted if the table already has it.
    pub fn names(&self) -> impl Iterator<Item = &'static str> + use<T> {
        let is_in_table = self.key.ends_with("-file") || Self::by_key(self.file_key).is_some();
        std::iter::once(self.key)
            .chain((T::HAS_FILE_FORMS && !is_in_table).then_some(self.file_key))
    }

    /// Finds a setting by any of its names, and returns that name too.
    pub(super) fn by_name(name: &str) -> Option<(&'static Self, &'static str)> {
        let setting = Self::by_key(name).or_else(|| Self::by_key(name.strip_suffix("-file")?))?;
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

    /// Returns the error about a value. It repeats no value that may hold a password, as a URL can.
    pub fn refuse(&self, text: &str, origin: &Origin, expected: String) -> ConfigError {
        let is_secret = self.is_secret() || text.contains(['@', '?']);
        ConfigError::from(Problem::BadValue {
            key: self.key,
            value: if is_secret { "(hidden)" } else { text }.to_owned(),
            origin: origin.clone(),
            expected,
        })
    }

    /// Returns the value as a flag would give it, or `None` if the setting is not set.
    pub fn text(&self, table: &T) -> Option<String> {
        let literal = (self.read)(table)?;
        let value = DeValue::parse(&literal).expect("a value prints as TOML");
        source::as_text(value.get_ref())
    }
}

/// Returns the bounds if a value is set, and lies outside of them.
pub fn violated<V: Value + PartialOrd>(
    value: &V,
    bounds: [&'static str; 2],
) -> Option<[&'static str; 2]> {
    let [least, most] = bounds.map(|it| V::parse(it).expect("a bound is a value of its setting"));
    (value.print().is_some() && !(least..=most).contains(value)).then_some(bounds)
}

/// Declares a struct with its defaults and its [`Table`]. Each row stands under its documentation, and has the form
/// `"key" field: Type, "VALUE NAME", "default" in "least"..="most", Mark, Mark;`. The range and the marks are optional.
#[macro_export]
macro_rules! settings {
    (
        $(#[$attribute:meta])* pub struct $table:ident;
        impl Table { $($constants:tt)* }
        $(
            $(#[doc = $doc:literal])+
            $key:literal $field:ident: $type:ty, $value_name:literal,
                $default:literal $(in $least:literal..=$most:literal)? $(, $mark:expr)*;
        )+
    ) => {
        $(#[$attribute])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct $table {
            $($(#[doc = $doc])+ pub $field: $type,)+
            /// The source of each value. Settings at their default have no entry.
            origins: std::collections::BTreeMap<&'static str, $crate::config::Origin>,
        }

        impl Default for $table {
            fn default() -> Self {
                Self {
                    $($field: $crate::config::value::Value::parse($default).expect("a valid default"),)+
                    origins: Default::default(),
                }
            }
        }

        impl $table {
            /// Every setting, in the order in which help and `--print-config` show them.
            pub fn rows() -> &'static [$crate::config::table::Row<Self>] {
                <Self as $crate::config::table::Table>::ROWS
            }

            /// Returns the source of a setting's value.
            pub fn origin(&self, key: &str) -> &$crate::config::Origin {
                self.origins.get(key).unwrap_or(&$crate::config::Origin::Default)
            }
        }

        impl $crate::config::table::Table for $table {
            $($constants)*
            const ROWS: &'static [$crate::config::table::Row<Self>] = &[$(
                $crate::config::table::Row::<Self> {
                    key: $key,
                    file_key: concat!($key, "-file"),
                    value_name: $value_name,
                    default: $default,
                    doc: &[$($doc),+],
                    marks: &[$($mark),*],
                    write: |table, text| $crate::config::value::Value::parse(text).map(|it| table.$field = it),
                    read: |table| $crate::config::value::Value::print(&table.$field),
                    copy: |table, other| table.$field.clone_from(&other.$field),
                    violated_range: |_table| None
                        $(.or($crate::config::table::violated(&_table.$field, [$least, $most])))?,
                },
            )+];

            fn origins_mut(&mut self) -> &mut std::collections::BTreeMap<&'static str, $crate::config::Origin> {
                &mut self.origins
            }
        }
    };
}
