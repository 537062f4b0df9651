//! A selector: commands, keys and channels that are allowed together.

use bitflags::bitflags;
use resp::Encoder;

use super::command_rules::CommandRules;
use super::databases::Databases;
use super::denial::Reason;
use super::user::RuleError;
use super::{is_one_word, request};
use crate::runtime::{CommandFlags, CommandSpec, CommandTable};
use crate::syntax::{KeyFlags, glob};

/// One set of rights. A request is allowed if one of its user's selectors allows all of it.
#[derive(Clone, Debug, Default)]
pub(super) struct Selector {
    commands: CommandRules,
    has_all_keys: bool,
    /// Key patterns. Invariant: empty if `has_all_keys`.
    keys: Vec<(Access, Vec<u8>)>,
    has_all_channels: bool,
    /// Channel patterns. Invariant: empty if `has_all_channels`.
    channels: Vec<Vec<u8>>,
    /// `None` stands for all.
    pub(super) databases: Option<Databases>,
}

bitflags! {
    /// Rights on a key.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    struct Access: u8 {
        const READ = 1;
        const WRITE = 2;
    }
}

impl Selector {
    pub(super) fn unrestricted() -> Selector {
        Selector {
            commands: CommandRules::all(true),
            has_all_keys: true,
            has_all_channels: true,
            ..Selector::default()
        }
    }

    /// Applies one rule about commands, keys, channels or databases.
    pub(super) fn apply(&mut self, table: &CommandTable, rule: &[u8]) -> Result<(), RuleError> {
        match &rule.to_ascii_lowercase()[..] {
            b"allkeys" | b"~*" => (self.has_all_keys, self.keys) = (true, Vec::new()),
            b"resetkeys" => (self.has_all_keys, self.keys) = (false, Vec::new()),
            b"allchannels" | b"&*" => (self.has_all_channels, self.channels) = (true, Vec::new()),
            b"resetchannels" => (self.has_all_channels, self.channels) = (false, Vec::new()),
            b"allcommands" | b"+@all" => self.commands = CommandRules::all(true),
            b"nocommands" | b"-@all" => self.commands = CommandRules::all(false),
            b"alldbs" => self.databases = None,
            b"resetdbs" => self.databases = Some(Databases::default()),
            [b'd', b'b', b'=', list @ ..] => self.databases = Some(Databases::parse(list)?),
            [b'~' | b'%', ..] if self.has_all_keys => return Err(RuleError::AfterAllKeys),
            [b'~', ..] => self.add_keys(Access::all(), &rule[1..])?,
            [b'%', b'r', b'~', ..] => self.add_keys(Access::READ, &rule[3..])?,
            [b'%', b'w', b'~', ..] => self.add_keys(Access::WRITE, &rule[3..])?,
            [b'%', b'r', b'w', b'~', ..] | [b'%', b'w', b'r', b'~', ..] => {
                self.add_keys(Access::all(), &rule[4..])?
            }
            [b'&', ..] => self.add_channels(&rule[1..])?,
            [sign @ (b'+' | b'-'), ..] => self.commands.add(table, *sign == b'+', &rule[1..])?,
            _ => return Err(RuleError::Syntax),
        }
        Ok(())
    }

    fn add_keys(&mut self, access: Access, pattern: &[u8]) -> Result<(), RuleError> {
        if !is_one_word(pattern) {
            return Err(RuleError::Syntax);
        }
        match self.keys.iter_mut().find(|(_, known)| known == pattern) {
            Some((granted, _)) => *granted |= access,
            None => self.keys.push((access, pattern.into())),
        }
        Ok(())
    }

    fn add_channels(&mut self, pattern: &[u8]) -> Result<(), RuleError> {
        if self.has_all_channels {
            return Err(RuleError::AfterAllChannels);
        }
        if !is_one_word(pattern) {
            return Err(RuleError::Syntax);
        }
        if !self.channels.iter().any(|known| known == pattern) {
            self.channels.push(pattern.into());
        }
        Ok(())
    }

    /// Takes each of the commands, keys, channels and databases from `after`, if they differ from those of `before`.
    pub(super) fn follow_edit(&mut self, before: &Selector, after: &Selector) {
        let commands = |it: &Selector| Vec::from_iter(it.commands.words());
        if commands(before) != commands(after) {
            self.commands = after.commands.clone();
        }
        if before.key_words() != after.key_words() {
            (self.has_all_keys, self.keys) = (after.has_all_keys, after.keys.clone());
        }
        if (before.has_all_channels, &before.channels) != (after.has_all_channels, &after.channels)
        {
            (self.has_all_channels, self.channels) =
                (after.has_all_channels, after.channels.clone());
        }
        let databases = |it: &Selector| it.databases.as_ref().map(Databases::word);
        if databases(before) != databases(after) {
            self.databases.clone_from(&after.databases);
        }
    }

    pub(super) fn drop_redundant_rules(&mut self) {
        self.commands.drop_redundant();
    }

    pub(super) fn grant_old_rights(&mut self, table: &CommandTable) -> Vec<&'static str> {
        self.commands.grant_old_rights(table)
    }

    /// Returns the first right that a request lacks, and the place of the argument. Indirect effects count
    /// only with a `table`.
    pub(super) fn lack(
        &self,
        table: Option<&CommandTable>,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> Option<(Reason, usize)> {
        let is_allowed = self.commands.allows(spec, args)
            && table.is_none_or(|table| self.commands.allows_effects(table, spec, args));
        if !is_allowed && !spec.flags.contains(CommandFlags::NO_AUTH) {
            return Some((Reason::Command, 0));
        }
        if !self.has_all_keys {
            let mut keys = request::keys(spec, args).into_iter();
            if let Some((place, _)) =
                keys.find(|&(place, flags)| !self.allows_key(args[place], flags))
            {
                return Some((Reason::Key, place));
            }
        }
        let is_denied =
            |place: &usize| !self.allows_channel(args[*place], spec.name == "psubscribe");
        Some((
            Reason::Channel,
            request::channels(spec, args).find(is_denied)?,
        ))
    }

    fn allows_key(&self, key: &[u8], flags: KeyFlags) -> bool {
        let writes = KeyFlags::INSERT | KeyFlags::UPDATE | KeyFlags::DELETE;
        let mut needed = Access::empty();
        needed.set(Access::READ, flags.contains(KeyFlags::ACCESS));
        needed.set(Access::WRITE, flags.intersects(writes));
        let mut patterns = self.keys.iter();
        patterns.any(|(access, pattern)| access.contains(needed) && glob::matches(pattern, key))
    }

    /// A pattern of PSUBSCRIBE must equal an allowed pattern; a channel must match one.
    pub(super) fn allows_channel(&self, channel: &[u8], is_pattern: bool) -> bool {
        self.has_all_channels
            || self.channels.iter().any(|allowed| match is_pattern {
                true => allowed == channel,
                false => glob::matches(allowed, channel),
            })
    }

    pub(super) fn has_keys(&self) -> bool {
        self.has_all_keys || !self.keys.is_empty()
    }

    pub(super) fn reads_all_keys(&self) -> bool {
        let mut patterns = self.keys.iter();
        self.has_all_keys
            || patterns.any(|(access, pattern)| access.contains(Access::READ) && pattern == b"*")
    }

    /// Returns true if every key that a pattern can match may be read.
    pub(super) fn reads_pattern(&self, pattern: &[u8]) -> bool {
        self.covers_pattern(pattern, false)
    }

    /// Returns true if every such key may be read, and with `writes` also changed.
    pub(super) fn covers_pattern(&self, pattern: &[u8], writes: bool) -> bool {
        let needed = if writes { Access::all() } else { Access::READ };
        let mut patterns = self.keys.iter();
        self.has_all_keys
            || patterns.any(|(access, own)| access.contains(needed) && glob::covers(own, pattern))
    }

    pub(super) fn allows_command(&self, spec: &CommandSpec) -> bool {
        self.commands.allows(spec, &[spec.name.as_bytes()])
    }

    pub(super) fn is_unrestricted(&self) -> bool {
        self.has_all_keys
            && self.has_all_channels
            && self.commands.allows_all()
            && self.databases.is_none()
    }

    /// The rules that make this selector, in the order of ACL LIST.
    pub(super) fn describe(&self) -> Vec<u8> {
        let mut words = self.key_words();
        if !self.has_all_channels {
            words.push(b"resetchannels".into());
        }
        words.extend(self.channel_words());
        words.extend(self.databases.as_ref().map(Databases::word));
        words.extend(self.commands.words());
        words.join(&b' ')
    }

    pub(super) fn field_count(&self) -> usize {
        3 + usize::from(self.databases.is_some())
    }

    /// Writes the fields that ACL GETUSER has for a selector. Without a limit on databases, they are those of Redis.
    pub(super) fn reply_fields(&self, out: &mut Encoder<'_>) {
        let fields = [
            ("commands", self.commands.words()),
            ("keys", self.key_words()),
            ("channels", self.channel_words()),
        ];
        let databases = self
            .databases
            .as_ref()
            .map(|it| ("databases", vec![it.word()]));
        for (name, words) in fields.into_iter().chain(databases) {
            out.bulk(name.as_bytes());
            out.bulk(&words.join(&b' '));
        }
    }

    fn key_words(&self) -> Vec<Vec<u8>> {
        let is_all = |(access, pattern): &(Access, Vec<u8>)| access.is_all() && pattern == b"*";
        // No pattern may follow `~*`, so `%RW~*` stands for all the others too.
        if self.has_all_keys || self.keys.iter().any(is_all) {
            return vec![b"~*".into()];
        }
        let word = |(access, pattern): &(Access, Vec<u8>)| {
            let prefix = match *access {
                Access::READ => "%R~",
                Access::WRITE => "%W~",
                _ => "~",
            };
            [prefix.as_bytes(), pattern].concat()
        };
        self.keys.iter().map(word).collect()
    }

    fn channel_words(&self) -> Vec<Vec<u8>> {
        if self.has_all_channels {
            return vec![b"&*".into()];
        }
        let patterns = self.channels.iter();
        patterns
            .map(|pattern| [b"&", &pattern[..]].concat())
            .collect()
    }
}
