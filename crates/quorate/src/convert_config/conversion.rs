//! The result of a conversion: settings, and notes on the lines that have none.

use std::collections::BTreeMap;

use server::config::{Config, Problem, value::Value};

use super::lines::Line;

const HEADER: &str = "\
# Settings for `quorate serve --config`, converted from a configuration of Redis.
# They describe one node. For a cluster, add node-id, cluster and data-dir on each node.
";

/// The reason why a line has no setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason<'a> {
    /// Clients and operators lose nothing.
    Needless(&'a str),
    /// Quorate behaves differently, so somebody must look at it.
    Differs(&'a str),
}

#[derive(Debug, Default)]
pub(super) struct Conversion {
    /// The value of each setting, and the places of the lines that gave it.
    settings: BTreeMap<&'static str, (String, Vec<String>)>,
    needless: Vec<Note>,
    differences: Vec<Note>,
}

/// A note. The order of the fields sorts notes by file and line.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Note {
    file: String,
    line: Option<usize>,
    text: String,
}

impl Conversion {
    /// Sets a value. One that `quorate serve` would refuse becomes a warning.
    pub(super) fn set(&mut self, key: &'static str, value: String, lines: &[&Line]) {
        let Some(reason) = refusal(key, &value) else {
            let places = lines.iter().map(|line| line.place.clone());
            self.settings.insert(key, (value, places.collect()));
            return;
        };
        let reason = format!("It is left out, because {key} {reason}.");
        for line in lines {
            self.note(line, Reason::Differs(&reason));
        }
    }

    /// Sets a value that no single line gives.
    pub(super) fn set_derived(&mut self, key: &'static str, value: String) {
        self.settings.insert(key, (value, Vec::new()));
    }

    pub(super) fn note(&mut self, line: &Line, reason: Reason<'_>) {
        let (notes, text) = match reason {
            Reason::Needless(text) => (&mut self.needless, text),
            Reason::Differs(text) => (&mut self.differences, text),
        };
        let (file, number) = line.place.rsplit_once(':').unwrap_or_default();
        notes.push(Note {
            file: file.to_owned(),
            line: number.parse().ok(),
            text: line.error(text),
        });
    }

    /// Warns of a difference that comes from a default of Redis.
    pub(super) fn warn(&mut self, text: String) {
        self.differences.push(Note {
            text,
            ..Note::default()
        });
    }

    pub(super) fn has(&self, key: &str) -> bool {
        self.settings.contains_key(key)
    }

    pub(super) fn warnings(&self) -> Vec<&str> {
        sorted(&self.differences)
    }

    /// Checks the settings together, as `quorate serve` does.
    pub(super) fn first_contradiction(&self) -> Option<String> {
        let flags = self.settings.iter().map(|(key, it)| (*key, it.0.clone()));
        let error = Config::load(None, |_| None, &Vec::from_iter(flags)).err()?;
        Some(error.to_string())
    }

    pub(super) fn to_flags(&self) -> Vec<String> {
        let settings = self.settings.iter();
        Vec::from_iter(settings.map(|(key, (value, _))| format!("--{key}={value}")))
    }

    pub(super) fn to_toml(&self) -> String {
        let mut text = format!("{HEADER}\n");
        for setting in Config::rows() {
            let Some((value, places)) = self.settings.get(setting.key) else {
                continue;
            };
            if !places.is_empty() {
                text += &format!("# {}\n", places.join(", "));
            }
            let literal = value.print().unwrap_or_default();
            text += &format!("{} = {literal}\n", setting.key);
        }
        for (title, notes) in [
            ("Check these differences", &self.differences),
            ("These lines are not needed", &self.needless),
        ] {
            if !notes.is_empty() {
                text += &format!("\n#### {title}\n");
            }
            for note in sorted(notes) {
                text += &format!("# {}\n", note.replace(char::is_control, " "));
            }
        }
        text
    }

    pub(super) fn to_json(&self) -> serde_json::Value {
        let settings = self.settings.iter().map(|(key, it)| (*key, &it.0));
        serde_json::json!({
            "settings": BTreeMap::from_iter(settings),
            "differences": sorted(&self.differences),
            "not_needed": sorted(&self.needless),
        })
    }
}

fn sorted(notes: &[Note]) -> Vec<&str> {
    let mut notes = Vec::from_iter(notes);
    notes.sort();
    notes.iter().map(|note| note.text.as_str()).collect()
}

/// Returns the reason why a setting refuses a value, whatever the others are.
fn refusal(key: &'static str, value: &str) -> Option<String> {
    let (_, errors) = Config::load_all(None, |_| None, &[(key, value.to_owned())]);
    errors.iter().find_map(|error| match error.problem() {
        Problem::BadValue { expected, .. } => Some(format!("refuses it ({expected})")),
        Problem::OutOfRange {
            minimum, maximum, ..
        } => Some(format!("goes from {minimum} to {maximum}")),
        _ => None,
    })
}
