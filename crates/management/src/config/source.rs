//! Reads the file, the variables and the flags of any [`Table`], and records the source of each value for error messages.

use std::{
    fmt,
    mem::discriminant,
    path::{Path, PathBuf},
};

use toml::de::{DeTable, DeValue};

use super::table::{Row, Table};
use super::{ConfigError, Mark, Problem, expand_home, text_file};

/// The source of a setting's value.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    Default,
    File {
        path: PathBuf,
        /// Counted from 1.
        line: usize,
    },
    Environment {
        variable: String,
    },
    Flag {
        /// The flag without its dashes.
        key: &'static str,
    },
}

impl fmt::Display for Origin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => formatter.write_str("default"),
            Self::File { path, line } => write!(formatter, "{}:{line}", path.display()),
            Self::Environment { variable } => formatter.write_str(variable),
            Self::Flag { key } => write!(formatter, "--{key}"),
        }
    }
}

/// A value as one source gives it.
pub struct Given<T: Table> {
    pub setting: &'static Row<T>,
    /// One of [`Row::names`].
    pub name: &'static str,
    pub text: String,
    pub origin: Origin,
}

impl<T: Table> Given<T> {
    /// Gives the setting a value, and notes its source.
    ///
    /// # Errors
    /// If the text is no value of the setting.
    pub fn write(&self, table: &mut T, text: &str) -> Result<(), ConfigError> {
        let written = (self.setting.write)(table, text);
        written.map_err(|expected| self.setting.refuse(text, &self.origin, expected))?;
        (table.origins_mut()).insert(self.setting.key, self.origin.clone());
        Ok(())
    }

    /// Returns true if both values are flags, variables or lines of the file.
    pub fn has_source_of(&self, other: &Self) -> bool {
        discriminant(&other.origin) == discriminant(&self.origin)
    }

    /// Returns the value's text, which `KEY-file` takes from the first line of a file. `earlier`
    /// holds the values that were given before.
    pub(super) fn resolve(&self, earlier: &[Self]) -> Result<String, ConfigError> {
        let refuse = |expected: String| Problem::BadValue {
            key: self.name,
            value: self.text.clone(),
            origin: self.origin.clone(),
            expected,
        };
        let rival = earlier.iter().find(|other| {
            other.setting.key == self.setting.key
                && other.name != self.name
                && self.has_source_of(other)
        });
        if let Some(rival) = rival {
            return Err(refuse(format!("{} is set too: keep one", rival.name)).into());
        }
        // `tls-key` already names a file, so `tls-key-file` means the same, as it does in Redis.
        if self.name == self.setting.key || self.setting.value_name == "FILE" {
            return Ok(self.text.clone());
        }
        let path = expand_home(Path::new(&self.text)).map_err(refuse)?;
        let line = first_line(&path).map_err(refuse)?;
        // A password that is in use must not change, so it only gets a warning.
        if self.setting.is_secret() {
            return Ok(line.trim_start_matches(text_file::MARK).to_owned());
        }
        let line =
            text_file::decode(line.as_bytes()).and_then(|it| text_file::first_line(it.as_bytes()));
        Ok(line.map_err(|error| refuse(error.to_string()))?.to_owned())
    }
}

/// Returns the first line of a file, or the reason why it has none.
pub(super) fn first_line(path: &Path) -> Result<String, String> {
    let line = std::fs::read(path).and_then(|text| Ok(text_file::first_line(&text)?.to_owned()));
    line.map_err(|error| error.to_string())
}

/// Returns each value or mistake, from the weakest source to the strongest: the file, the environment, the flags.
///
/// # Errors
/// If the file cannot be read, or is not TOML.
pub fn read<T: Table>(
    file: Option<&Path>,
    environment: impl Fn(&str) -> Option<String>,
    flags: &[(&str, String)],
) -> Result<Vec<Result<Given<T>, ConfigError>>, ConfigError> {
    let mut values = file.map(read_file).transpose()?.unwrap_or_default();
    for setting in T::ROWS {
        for name in setting.names() {
            let variable = Row::<T>::variable_of(name);
            // A compose file writes `X: ${X:-}`, which makes an empty variable of one that is not set.
            if let Some(text) = environment(&variable).filter(|text| !text.is_empty()) {
                let origin = Origin::Environment { variable };
                values.push(Ok(Given {
                    setting,
                    name,
                    text,
                    origin,
                }));
            }
        }
    }
    for (name, text) in flags {
        let (setting, name) =
            Row::<T>::by_name(name).expect("flags are made from the table of settings");
        values.push(Ok(Given {
            setting,
            name,
            text: text.clone(),
            origin: Origin::Flag { key: name },
        }));
    }
    Ok(values)
}

/// Reads a configuration file. Returns each value or mistake, in the order of the lines.
fn read_file<T: Table>(path: &Path) -> Result<Vec<Result<Given<T>, ConfigError>>, ConfigError> {
    let unreadable = |reason: String| Problem::Unreadable {
        path: path.to_owned(),
        reason,
    };
    let expanded = expand_home(path).map_err(unreadable)?;
    let text = text_file::read(&expanded)
        .map(text_file::without_repeats)
        .map_err(|error| unreadable(error.to_string()))?;
    let table = DeTable::parse(&text).map_err(|error| Problem::NotToml {
        path: path.to_owned(),
        line: error.span().map_or(1, |span| line_of(&text, span.start)),
        reason: error.message().lines().collect::<Vec<_>>().join("; "),
    })?;
    let mut entries: Vec<_> = table.get_ref().iter().collect();
    entries.sort_by_key(|(key, _)| key.span().start);
    let values = entries.into_iter().map(|(key, value)| {
        let line = line_of(&text, key.span().start);
        let (setting, name) =
            Row::<T>::by_name(key.get_ref()).ok_or_else(|| Problem::UnknownKey {
                path: path.to_owned(),
                line,
                key: key.get_ref().to_string(),
                advice: advice::<T>(key.get_ref()),
            })?;
        let origin = Origin::File {
            path: path.to_owned(),
            line,
        };
        let text = as_text(value.get_ref()).ok_or_else(|| Problem::BadValue {
            key: setting.key,
            value: String::new(),
            origin: origin.clone(),
            expected: format!(
                "not a value: write {} = \"{}\"",
                setting.key, setting.value_name
            ),
        })?;
        Ok(Given {
            setting,
            name,
            text,
            origin,
        })
    });
    Ok(values.collect())
}

/// Converts a TOML value to flag syntax: comma-separated lists, and `key=value` for tables.
pub(super) fn as_text(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Integer(number) => Some(number.to_string()),
        DeValue::Boolean(flag) => Some(flag.to_string()),
        DeValue::Array(items) => {
            let items: Option<Vec<_>> = items.iter().map(|item| as_text(item.get_ref())).collect();
            items.map(|items| items.join(","))
        }
        DeValue::Table(table) => {
            let items: Option<Vec<_>> = table
                .iter()
                .map(|(key, value)| {
                    Some(format!("{}={}", key.get_ref(), as_text(value.get_ref())?))
                })
                .collect();
            items.map(|items| items.join(","))
        }
        DeValue::Float(_) | DeValue::Datetime(_) => None,
    }
}

fn line_of(text: &str, offset: usize) -> usize {
    text.as_bytes()[..offset.min(text.len())]
        .iter()
        .filter(|byte| **byte == b'\n')
        .count()
        + 1
}

/// Suggests the setting whose name is closest to a mistyped one, if any is close.
fn advice<T: Table>(key: &str) -> String {
    let key = key.replace('_', "-").to_ascii_lowercase();
    T::ROWS
        .iter()
        .filter(|setting| !setting.has(Mark::Hidden))
        .map(|setting| (strsim::levenshtein(&key, setting.key), setting.key))
        .min()
        .filter(|(distance, name)| *distance <= name.len() / 3)
        .map_or(T::UNKNOWN_KEY_ADVICE.into(), |(_, name)| {
            format!("did you mean {name:?}?")
        })
}
