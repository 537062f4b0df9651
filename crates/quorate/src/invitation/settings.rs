//! Edits the text of a node's settings, and keeps its comments and its order.

use std::{collections::BTreeMap, fmt::Display, path::Path};

use server::config::{Config, TlsClientAuth, text_file};
use toml_edit::{DocumentMut, Key};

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
        let text = text_file::without_repeats(text.replace("\r\n", "\n"));
        (text.parse::<DocumentMut>()).map_err(|it| it.message().replace('\n', "; "))?;
        Ok(Settings(format!("{}\n", text.trim_end())))
    }

    pub(crate) fn read(path: &Path) -> Result<Settings, String> {
        let text = text_file::read(path).map_err(|error| error.to_string());
        (text.and_then(|it| Settings::parse(&it))).map_err(|it| format!("{}: {it}", path.display()))
    }

    /// Replaces a setting in its line, or else adds it after the others. Its form `KEY-file` goes.
    pub(crate) fn set(&mut self, key: &str, value: impl Into<toml::Value>) {
        let value = value.into().to_string().parse().expect("it prints as TOML");
        self.edit(|document| {
            document.remove(&format!("{key}-file"));
            document[key] = value;
        });
    }

    /// Sets the node's id and the list `cluster`, before all other settings.
    pub(crate) fn set_members(
        &mut self,
        id: u64,
        members: impl IntoIterator<Item = (u64, impl Display)>,
    ) {
        let members = members.into_iter().map(|(id, at)| format!("{id}={at}"));
        self.set("cluster", Vec::from_iter(members).join(","));
        self.set("node-id", id.cast_signed());
        let rank = |key: &Key| (key != "node-id", key != "cluster");
        self.edit(|it| it.sort_values_by(|left, _, right, _| rank(left).cmp(&rank(right))));
    }

    /// Removes a setting and its form `KEY-file`, with the comments above them.
    pub(crate) fn remove(&mut self, key: &str) {
        self.edit(|it| it.retain(|name, _| name != key && name != format!("{key}-file")));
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

    /// The comments at the top describe the file, so they do not move or go with the first setting.
    fn edit(&mut self, change: impl FnOnce(&mut DocumentMut)) {
        let lines = self.0.split_inclusive('\n');
        let head = lines.take_while(|it| it.starts_with('#'));
        let start: usize = head.map(str::len).sum();
        let mut document = self.0[start..].parse().expect("the text is TOML");
        change(&mut document);
        self.0.replace_range(start.., &document.to_string());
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
        let text = "# One.\r\nzone = 'a' # old\r\nzone-file = 'z' \r\n\"bind\" = [\r\n 'a:1',\r\n]\r\n# Two.\r\ntick = '1s'";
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
    fn a_section_swallows_no_new_setting_and_no_comment() {
        let head = "# Head.\n";
        let rest = "\n# Zone.\nzone = 'a'\n";
        let section = "# Section.\n[parameters]\n# Inner.\ntimeout = 5\n# End.\n";
        let text = format!("{head}bind = 'a:1'\n{rest}[cluster]\n1 = 'a:1'\n{section}");
        let mut settings = Settings::parse(&text).expect("TOML");
        settings.remove("bind");
        settings.remove("cluster");
        settings.set("zone", "b");
        settings.set("tick", "1s");
        settings.set_members(4, [(4, "d:1")]);
        let own = "node-id = 4\ncluster = \"4=d:1\"\n\n# Zone.\nzone = \"b\"\ntick = \"1s\"\n";
        assert_eq!(settings.text(), format!("{head}{own}{section}"));

        let mut listed = Settings::parse(&text).expect("TOML");
        listed.set_members(4, [(4, "d:1")]);
        assert_eq!(listed.string("cluster").as_deref(), Some("4=d:1"));
    }
}
