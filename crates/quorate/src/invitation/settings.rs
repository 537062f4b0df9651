//! Edits the text of a node's settings, and keeps its comments and its order.

use std::{collections::BTreeMap, fmt::Display, ops::Range, path::Path};

use server::config::{
    Config, TlsClientAuth,
    text_file::{MARK, without_repeats},
};
use toml::de::DeTable;

use super::{AUTHORITY, shell_word};
use crate::{failure::Failure, local::environment, login::Login};

/// The folder of the Debian package's settings.
pub(crate) const PACKAGE_DIR: &str = "/etc/quorate";

/// Begins the line that names the invitation from which a machine has its settings.
const STAMP: &str = "# Installed by `quorate join` from the invitation ";

/// Invariant: the text is TOML.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Settings(String);

impl Settings {
    pub(crate) fn parse(text: &str) -> Result<Settings, String> {
        let text = without_repeats(text.trim_start_matches(MARK).replace("\r\n", "\n"));
        let table = DeTable::parse(&text).map_err(|it| it.message().replace('\n', "; "))?;
        // The lines of a [section] or of dotted keys have no common span, so they become one line.
        let has_section = table
            .get_ref()
            .iter()
            .any(|(key, _)| !text[key.span().end..].trim_start().starts_with('='));
        let settings = match has_section {
            true => {
                let table: toml::Table = text.parse().map_err(|_| "it is not TOML")?;
                String::from_iter(table.iter().map(|(key, it)| format!("{key} = {it}\n")))
            }
            false => format!("{}\n", text.trim_end()),
        };
        Ok(Settings(settings))
    }

    pub(crate) fn read(path: &Path) -> Result<Settings, String> {
        let text = std::fs::read_to_string(path).map_err(|error| error.to_string());
        (text.and_then(|it| Settings::parse(&it))).map_err(|it| format!("{}: {it}", path.display()))
    }

    /// Replaces a setting in its line, or else appends it.
    pub(crate) fn set(&mut self, key: &str, value: impl Into<toml::Value>) {
        let line = format!("{key} = {}\n", value.into());
        let lines = self.lines_of(key);
        self.remove(key);
        let start = lines.first().map_or(self.0.len(), |it| it.start);
        self.0.insert_str(start, &line);
    }

    /// Sets the node's id, and the list `cluster`.
    pub(crate) fn set_members(
        &mut self,
        id: u64,
        members: impl IntoIterator<Item = (u64, impl Display)>,
    ) {
        let members = members.into_iter().map(|(id, at)| format!("{id}={at}"));
        self.set_first("cluster", Vec::from_iter(members).join(","));
        self.set_first("node-id", id.cast_signed());
    }

    /// Puts a setting before all others.
    fn set_first(&mut self, key: &str, value: impl Into<toml::Value>) {
        self.remove(key);
        let lines = self.0.split_inclusive('\n');
        let start = lines
            .take_while(|it| it.starts_with('#'))
            .map(str::len)
            .sum();
        self.0
            .insert_str(start, &format!("{key} = {}\n", value.into()));
    }

    pub(crate) fn remove(&mut self, key: &str) {
        for lines in self.lines_of(key).into_iter().rev() {
            self.0.replace_range(lines, "");
        }
    }

    /// Makes the settings name their certificates and their other files in `dir`.
    pub(crate) fn move_files(&mut self, dir: &Path, files: &BTreeMap<String, String>) {
        if files.contains_key(AUTHORITY) {
            self.set("certs-dir", &*dir.to_string_lossy());
        }
        for (key, _) in self.values() {
            if let Some(name) = file_of(&key).filter(|it| files.contains_key(*it)) {
                self.set(&key, &*dir.join(name).to_string_lossy());
            }
        }
    }

    /// Names the invitation of these settings, or none.
    pub(crate) fn set_stamp(&mut self, token: Option<u64>) {
        let lines = self.0.split_inclusive('\n');
        let others = String::from_iter(lines.filter(|it| !it.starts_with(STAMP)));
        self.0 = token.map(stamp).unwrap_or_default() + &others;
    }

    pub(crate) fn has_stamp(&self, token: u64) -> bool {
        self.0.contains(&stamp(token))
    }

    /// Returns true if `quorate join` has installed these settings.
    pub(crate) fn is_installed(&self) -> bool {
        self.0.contains(STAMP)
    }

    pub(crate) fn values(&self) -> toml::Table {
        self.0.parse().unwrap_or_default()
    }

    pub(crate) fn string(&self, key: &str) -> Option<String> {
        Some(self.values().get(key)?.as_str()?.to_owned())
    }

    pub(crate) fn text(&self) -> &str {
        &self.0
    }

    /// Returns the whole lines of a setting and of its form `KEY-file`, in their order.
    fn lines_of(&self, key: &str) -> Vec<Range<usize>> {
        let text = &self.0;
        let Ok(table) = DeTable::parse(text) else {
            return Vec::new();
        };
        let is_it = |name: &str| name == key || name.strip_suffix("-file") == Some(key);
        let entries = table.get_ref().iter().filter(|it| is_it(it.0.get_ref()));
        let mut lines = Vec::from_iter(entries.map(|(key, value)| {
            let (start, end) = (key.span().start, value.span().end);
            let start = text[..start].rfind('\n').map_or(0, |it| it + 1);
            start..text[end..].find('\n').map_or(text.len(), |it| end + it + 1)
        }));
        lines.sort_by_key(|it| it.start);
        lines
    }
}

fn stamp(token: u64) -> String {
    format!("{STAMP}{token:016x}.\n")
}

/// Returns the name under which an invitation carries the file that a setting names.
pub(crate) fn file_of(key: &str) -> Option<&str> {
    match key {
        "requirepass-file" => Some("password"),
        "acl-file" => Some("users.acl"),
        _ => key.strip_suffix("-file"),
    }
}

/// Loads settings as the service does: with the variables of its file, and not with this process's.
/// Also returns the first mistake.
pub(crate) fn load(
    file: &Path,
    environment: &str,
    flags: &[(&str, String)],
) -> (Config, Option<String>) {
    let variables = environment::parse(environment);
    let variable = |name: &str| variables.get(name).cloned();
    let (config, errors) = Config::load_all(Some(file), variable, flags);
    (config, errors.first().map(ToString::to_string))
}

/// Returns the administrator's login to the cluster of a node with these settings.
pub(crate) fn login(config: &Config) -> Result<Login, Failure> {
    let password = config.requirepass.as_ref();
    let mut login = Login {
        password: password.map(|it| it.expose().as_bytes().to_vec()),
        ..Login::default()
    };
    if config.requires_client_tls() {
        let identity = config.tls_cert.as_deref().zip(config.tls_key.as_deref());
        let identity = identity.filter(|_| config.tls_client_auth == TlsClientAuth::Required);
        login.load_tls(config.tls_ca.as_deref(), identity)?;
    }
    Ok(login)
}

/// Returns the command that starts a node without systemd.
pub(crate) fn start_command(prefix: &str, file: &Path, environment: Option<&Path>) -> String {
    let serve = format!("{prefix}quorate serve --config {}", shell_word(file));
    match environment {
        Some(path) => format!("(set -a; . {}; exec {serve})", shell_word(path)),
        None => serve,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edit_keeps_the_comments_and_the_order() {
        let text = "\u{feff}# One.\r\nzone-file = 'z' # old\r\n\"bind\" = [\r\n 'a:1',\r\n]\r\n# Two.\r\ntick = '1s'";
        let mut settings = Settings::parse(text).expect("TOML");
        settings.set("zone", "b\"");
        settings.remove("bind");
        settings.set("node-id", 4);
        let expected = "# One.\nzone = 'b\"'\n# Two.\ntick = '1s'\nnode-id = 4\n";
        assert_eq!(settings.text(), expected);
        settings.set_stamp(Some(7));
        assert!(settings.has_stamp(7) && !settings.has_stamp(8));
        settings.set_stamp(None);
        assert_eq!(settings.text(), expected);
    }

    #[test]
    fn a_section_does_not_swallow_a_new_setting() {
        let text = "zone = 'a'\n[cluster]\n1 = 'a:1'\n[parameters]\ntimeout = 5\n";
        let mut settings = Settings::parse(text).expect("TOML");
        settings.remove("cluster");
        settings.set("node-id", 4);
        let values = settings.values();
        assert_eq!(
            Vec::from_iter(values.keys()),
            ["node-id", "parameters", "zone"]
        );
    }
}
