//! The file that carries everything to one machine. `init`, `invite` and `cert` write it, and
//! `join` installs it.
//!
//! It is TOML. Its last line is a comment with the SHA-256 of all other lines, so a copy that was
//! cut short or edited is refused. Line endings and a byte order mark do not count.

pub(crate) mod private;
pub(crate) mod settings;
pub(crate) mod stage;

use std::{
    collections::BTreeMap,
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use server::config::{Address, text_file::MARK};
use sha2::{Digest as _, Sha256};
use toml::{Table, Value};

use crate::{failure::Failure, outcome::cluster_id};

/// The names of the files in an invitation.
pub(crate) const SETTINGS: &str = "quorate.toml";
pub(crate) const ENVIRONMENT: &str = "environment";
pub(crate) const AUTHORITY: &str = "ca.crt";
pub(crate) const CERT: &str = "node.crt";
pub(crate) const KEY: &str = "node.key";

const FORMAT: i64 = 1;
const HEAD: &str = "# An invitation to a Quorate cluster. It holds secrets. Install it with `quorate join FILE`.\n";
const CHECKSUM: &str = "# sha256 ";

/// A larger file is something else. The limit leaves room for a long file of users.
const BYTES_MAX: u64 = 64 << 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Invitation {
    pub(crate) kind: Kind,
    /// The machine, as the other nodes reach it.
    pub(crate) host: String,
    pub(crate) cluster_name: String,
    /// The id of the running cluster, or 0 if it is unknown.
    pub(crate) cluster: u64,
    /// The peer addresses of the running cluster's members.
    pub(crate) members: Vec<Address>,
    /// The lowest id that the running cluster had not given to a node.
    pub(crate) first_free_id: u64,
    /// The id of the member whose place the machine takes.
    pub(crate) replaces: Option<u64>,
    /// The step that remains once the machine, and all that were invited with it, have joined.
    pub(crate) next_step: String,
    /// The texts of the files. Invariant: each name is plain, and has no folder.
    pub(crate) files: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The machine is a first member of a new cluster or shard. Its settings list all of them.
    Found,
    /// The machine enters a running cluster. Its settings get their id and their list from `join`.
    Join,
    /// The machine is a member. [`SETTINGS`] has only settings that it needs in addition.
    Update,
    /// The machine is a member. It gets a new certificate, or a step of a change of the authority.
    Renew,
}

impl Kind {
    const ALL: [Kind; 4] = [Kind::Found, Kind::Join, Kind::Update, Kind::Renew];

    fn name(self) -> &'static str {
        match self {
            Kind::Found => "found",
            Kind::Join => "join",
            Kind::Update => "update",
            Kind::Renew => "renew",
        }
    }
}

impl Invitation {
    /// Returns an invitation without files.
    pub(crate) fn new(kind: Kind, host: &str, cluster_name: &str) -> Invitation {
        Invitation {
            kind,
            host: host.to_owned(),
            cluster_name: cluster_name.to_owned(),
            cluster: 0,
            members: Vec::new(),
            first_free_id: 0,
            replaces: None,
            next_step: String::new(),
            files: BTreeMap::new(),
        }
    }

    pub(crate) fn read(path: &Path) -> Result<Invitation, Failure> {
        let mut bytes = Vec::new();
        let read = File::open(path).and_then(|it| it.take(BYTES_MAX).read_to_end(&mut bytes));
        read.map_err(|error| format!("{error}; name the file that was copied to this machine"))
            .and_then(|_| Ok(Invitation::parse(&String::from_utf8_lossy(&bytes))?))
            .map_err(|it| Failure::usage(format!("{}: {it}; nothing was changed", path.display())))
    }

    pub(crate) fn add_file(&mut self, name: &str, text: impl Into<String>) {
        assert!(is_plain(name), "{name:?} is no plain name");
        self.files.insert(name.to_owned(), text.into());
    }

    pub(crate) fn file(&self, name: &str) -> Option<&str> {
        self.files.get(name).map(String::as_str)
    }

    /// Writes the file into a folder, for its owner only. Replaces an earlier one.
    pub(crate) fn write_into(&self, dir: &Path) -> Result<PathBuf, Failure> {
        let path = dir.join(file_name(&self.host));
        private::create_dir(dir)?;
        private::replace(&path, self.text(), private::Access::OWNER)?;
        Ok(path)
    }

    pub(crate) fn text(&self) -> String {
        let body = self.body();
        format!("{body}{CHECKSUM}{}\n", checksum(&body))
    }

    /// Returns a number that tells this invitation from all others. It is never 0.
    pub(crate) fn token(&self) -> u64 {
        let digest = Sha256::digest(self.body());
        let first = digest.iter().take(8);
        first
            .fold(0, |sum, byte| sum << 8 | u64::from(*byte))
            .max(1)
    }

    fn body(&self) -> String {
        let members = self.members.iter().map(|it| it.to_string().into());
        let files = (self.files.iter()).map(|(name, text)| (name.clone(), text.as_str().into()));
        let fields = [
            ("format", Value::Integer(FORMAT)),
            ("kind", self.kind.name().into()),
            ("host", self.host.as_str().into()),
            ("cluster-name", self.cluster_name.as_str().into()),
            ("cluster", cluster_id(self.cluster).into()),
            ("members", Value::Array(members.collect())),
            ("first-free-id", self.first_free_id.cast_signed().into()),
            ("replaces", self.replaces.unwrap_or(0).cast_signed().into()),
            ("next-step", self.next_step.as_str().into()),
            ("files", Value::Table(files.collect())),
        ];
        let table = Table::from_iter(fields.map(|(key, value)| (key.to_owned(), value)));
        format!("{HEAD}{table}")
    }

    fn parse(text: &str) -> Result<Invitation, &'static str> {
        let text = text.trim_start_matches(MARK).replace("\r\n", "\n");
        if !text.starts_with(HEAD) {
            return Err("it is no invitation: name a file HOST.invite from `quorate invite`");
        }
        let parts = text.rsplit_once(CHECKSUM);
        let body = parts.filter(|(body, sum)| sum.trim() == checksum(body));
        let (body, _) = body.ok_or("it is incomplete, or was edited: copy it again")?;
        let table = body.parse().ok();
        let invitation = table.as_ref().and_then(Invitation::of_table);
        invitation.ok_or("another release has written it: install that release on this machine")
    }

    fn of_table(table: &Table) -> Option<Invitation> {
        let text = |key: &str| table.get(key)?.as_str();
        let number = |key: &str| table.get(key)?.as_integer();
        let members = table.get("members")?.as_array()?.iter();
        let files = table.get("files")?.as_table()?.iter();
        let file = |(name, text): (&String, &Value)| {
            is_plain(name).then_some((name.clone(), text.as_str()?.to_owned()))
        };
        number("format").filter(|it| *it == FORMAT)?;
        Some(Invitation {
            kind: (Kind::ALL.into_iter()).find(|it| Some(it.name()) == text("kind"))?,
            host: text("host")?.to_owned(),
            cluster_name: text("cluster-name")?.to_owned(),
            cluster: u64::from_str_radix(text("cluster")?, 16).ok()?,
            members: (members.map(|it| it.as_str()?.parse().ok())).collect::<Option<_>>()?,
            first_free_id: number("first-free-id")?.cast_unsigned(),
            replaces: Some(number("replaces")?.cast_unsigned()).filter(|it| *it != 0),
            next_step: text("next-step")?.to_owned(),
            files: files.map(file).collect::<Option<_>>()?,
        })
    }
}

/// Returns the name of a machine's invitation. It has no colon, which scp would take for the end
/// of a host.
pub(crate) fn file_name(host: &str) -> String {
    format!("{}.invite", host.replace(':', "-"))
}

/// Returns the indented commands that copy a machine's invitation from a folder, and install it.
pub(crate) fn commands(dir: &Path, host: &str, flags: &str) -> String {
    let name = file_name(host);
    let path = dir.join(&name);
    let path = shell_word(path.strip_prefix(".").unwrap_or(&path));
    let target = match host.contains(':') {
        true => format!("[{host}]"),
        false => host.to_owned(),
    };
    format!("     scp {path} root@{target}:\n     ssh root@{host} quorate join {name}{flags}\n")
}

/// Returns a path as one word of a shell.
pub(crate) fn shell_word(path: &Path) -> String {
    let text = path.to_string_lossy();
    let is_bare = |it: char| it.is_ascii_alphanumeric() || "/._-".contains(it);
    match text.chars().all(is_bare) {
        true => text.into_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

fn is_plain(name: &str) -> bool {
    name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && (name.chars()).all(|it| it.is_ascii_alphanumeric() || ".-".contains(it))
}

fn checksum(body: &str) -> String {
    data_encoding::HEXLOWER.encode(&Sha256::digest(body))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example() -> Invitation {
        let mut invitation = Invitation::new(Kind::Join, "db4", "orders");
        invitation.cluster = u64::MAX;
        invitation.members = vec![Address::new("db1", 7379), Address::new("fd00::2", 7379)];
        invitation.replaces = Some(3);
        invitation.add_file(SETTINGS, "a = \"b\" # '''\r\n# sha256 0\n\"\"\"\\");
        invitation.add_file("password", "\u{feff}secret\n");
        invitation
    }

    #[test]
    fn an_invitation_survives_a_copy_through_windows() {
        let text = example().text();
        let copied = format!("{MARK}{}\r\n", text.replace('\n', "\r\n"));
        for text in [text, copied] {
            assert_eq!(Invitation::parse(&text), Ok(example()));
        }
    }

    /// `quorate init` of release 0.8.0 wrote the file. Its key and its password belong to no cluster.
    #[test]
    fn a_stored_invitation_of_format_1_is_read() {
        let stored = Invitation::parse(include_str!("../tests/fixtures/format-1.invite"));
        let mut stored = stored.expect("an invitation");
        let files = std::mem::take(&mut stored.files);
        assert_eq!(stored, Invitation::new(Kind::Found, "db1", "orders"));
        let names = [AUTHORITY, CERT, KEY, "password", SETTINGS, "users.acl"];
        assert_eq!(Vec::from_iter(files.keys()), names);
        assert!(files[SETTINGS].contains("\nzone = \"a\"\n"));
    }

    #[test]
    fn every_shorter_or_edited_copy_is_refused() {
        let text = example().text();
        for (end, _) in text.trim_end().char_indices() {
            assert!(Invitation::parse(&text[..end]).is_err(), "{end}");
        }
        let edited = Invitation::parse(&text.replace("db4", "db5"));
        assert!(edited.is_err_and(|it| it.contains("was edited")));
    }

    #[test]
    fn a_later_format_and_a_path_among_the_files_are_refused() {
        for (old, new) in [("format = 1", "format = 2"), ("password", "\"../x\"")] {
            let body = example().body().replace(old, new);
            let read = Invitation::parse(&format!("{body}{CHECKSUM}{}", checksum(&body)));
            assert!(read.is_err_and(|it| it.contains("another release")));
        }
    }
}
