//! Loads the intended differences from `differences.toml` and `sharded.toml`.

use super::compare::{show, show_command};
use super::generator::Command;

/// One intended difference.
pub struct Difference {
    /// Prefixes of the commands' words. A final `$` requires an exact match.
    commands: Vec<Vec<String>>,
    /// The same for the commands that a transaction must not have.
    not_in_transaction: Vec<Vec<String>>,
    /// A prefix of Redis's encoded reply. Empty matches anything.
    redis: String,
    /// A prefix of our reply.
    quorate: String,
    /// Commands for one connection. The last one shows the difference.
    pub example: Vec<Command>,
    /// Bytes that show it, instead of commands.
    pub raw: Option<Vec<u8>>,
}

pub struct Differences(Vec<Difference>);

impl Differences {
    pub fn read() -> Differences {
        let entries = entries(include_str!("differences.toml"));
        Differences(entries.iter().map(Difference::read).collect())
    }

    /// Reads `sharded.toml`. Its entries without an example concern only Redis's own suite, or the course of a test.
    pub fn of_shards() -> Differences {
        let entries = entries(include_str!("sharded.toml"));
        let own = entries.iter().filter(|it| it.get("example").is_some());
        Differences(own.map(Difference::read).collect())
    }

    /// Returns true if the difference is intended.
    pub fn allow(&self, command: &[Vec<u8>], redis: &[u8], quorate: &[u8]) -> bool {
        self.0
            .iter()
            .any(|difference| difference.is_about(command) && difference.fits(redis, quorate))
    }

    pub fn bar_from_transactions(&self, command: &[Vec<u8>]) -> bool {
        let mut barred = self.0.iter().flat_map(|it| &it.not_in_transaction);
        barred.any(|words| begins(command, words))
    }

    pub fn iter(&self) -> impl Iterator<Item = &Difference> {
        self.0.iter()
    }
}

impl Difference {
    fn read(entry: &toml::Value) -> Difference {
        let text = |key: &str| entry.get(key).and_then(toml::Value::as_str);
        assert!(
            text("reason").is_some_and(|reason| !reason.is_empty()),
            "no reason: {entry}"
        );
        let raw = text("raw").map(|raw| raw.as_bytes().to_vec());
        let words = |text: &str| text.split(' ').map(str::to_ascii_lowercase).collect();
        let example = text("example").unwrap_or_default();
        assert!(raw.is_some() || !example.is_empty(), "no example: {entry}");
        let commands =
            |key| text(key).map_or_else(Vec::new, |all| all.split(", ").map(words).collect());
        Difference {
            commands: commands("command"),
            not_in_transaction: commands("not_in_transaction"),
            redis: text("redis").unwrap_or_default().to_owned(),
            quorate: text("quorate").unwrap_or_default().to_owned(),
            example: example
                .split("; ")
                .map(|command| command.split(' ').map(Vec::from).collect())
                .collect(),
            raw,
        }
    }

    /// Fails unless the replies differ as described.
    pub fn check(&self, is_different: bool, redis: &[u8], quorate: &[u8]) {
        let example = match &self.raw {
            Some(raw) => show(raw),
            None => show_command(self.example.last().expect("an example has a command")),
        };
        let answers = format!(
            "{example}\n    redis   {}\n    quorate {}",
            show(redis),
            show(quorate)
        );
        assert!(
            is_different,
            "no longer different, remove it from its list: {answers}"
        );
        assert!(
            self.fits(redis, quorate),
            "the difference is not the listed one: {answers}"
        );
    }

    fn is_about(&self, command: &[Vec<u8>]) -> bool {
        self.commands.iter().any(|words| begins(command, words))
    }

    fn fits(&self, redis: &[u8], quorate: &[u8]) -> bool {
        redis.starts_with(self.redis.as_bytes()) && quorate.starts_with(self.quorate.as_bytes())
    }
}

fn entries(text: &str) -> Vec<toml::Value> {
    let file: toml::Table = text.parse().expect("a list of differences is TOML");
    file["difference"]
        .as_array()
        .expect("an array of tables")
        .clone()
}

fn begins(command: &[Vec<u8>], words: &[String]) -> bool {
    let (words, is_whole) = match words {
        [words @ .., end] if end == "$" => (words, true),
        words => (words, false),
    };
    words.len() <= command.len()
        && (!is_whole || words.len() == command.len())
        && words
            .iter()
            .zip(command)
            .all(|(word, argument)| match word.strip_suffix('*') {
                Some(prefix) => argument.starts_with(prefix.as_bytes()),
                None => word == "?" || argument.eq_ignore_ascii_case(word.as_bytes()),
            })
}
