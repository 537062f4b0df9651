//! Changes of users, as they stand in the log.
//!
//! | arguments | sent by |
//! | --- | --- |
//! | `ACL SETUSER name rule…`, without clear passwords | a client |
//! | `ACL DELUSER name…` | a client |
//! | `ACL LOAD file…` | a client, for `ACL LOAD FORCE` |
//! | `ACL LOAD ""`, which changes nothing, from [`levels::LOAD_BARRIER`] | a client |
//! | `CONFIG SET requirepass digest`, in hexadecimal digits or empty | a client |
//! | `node requirepass digest` | a node |
//! | `node password old-digest new-digest`, from [`levels::LOGINS`] | a node |
//! | `node setting node-id digest`, with an empty digest for no password, from [`levels::PASSWORD_SETTINGS`] | a node |
//! | `node file previous-digest file…` | a node |
//! | `node edit previous-digest digest [name before after]…`, from [`levels::FILE_EDITS`] | a node |
//! | `node reset token digest` | a node |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use resp::Encoder;

use super::file::UsersFile;
use super::password::Sha256;
use super::user::{RuleError, User, join_selectors};
use super::{DEFAULT_NAME, UserId, Users, digests_of, is_one_word, names_of};
use crate::runtime::row::flag::{ADMIN, NOSCRIPT, SKIP_MONITOR, WRITE};
use crate::runtime::row::subcommand;
use crate::runtime::{Bound, CommandSpec, CommandTable, ShardRule, State, WriteContext};
use crate::syntax::errors;
use crate::system::{Table, TableValue, tables};

/// The command that carries every change of users. It is found by its number alone, so only a gateway can send it.
pub static CHANGE: CommandSpec = subcommand(780, "acl", "setuser", -3)
    .flags(&[WRITE, ADMIN, NOSCRIPT, SKIP_MONITOR])
    .level(2)
    .bound(Bound::Exempt)
    .shards(ShardRule::Common)
    .writes(apply);

/// The number of files, of resets, and of passwords that the log remembers.
const REMEMBERED_MAX: usize = 256;

/// A change that a node makes because of its own files. Sending it twice does no harm.
#[derive(Clone, Copy, Debug)]
pub enum NodeChange<'a> {
    /// The node's `requirepass`.
    Requirepass(Sha256),
    /// The node's `acl-file`, and the digest of the contents that it replaced while the node ran.
    File(&'a UsersFile, Option<Sha256>),
    /// Gives the default user all rights and one password.
    Reset {
        /// Tells this reset from all others.
        token: Sha256,
        /// The new password.
        password: Sha256,
    },
}

/// The effect of a file on one user. Invariant: the two sides differ.
#[derive(Clone, Debug)]
pub struct UserChange {
    /// `None` for a new user.
    pub before: Option<Arc<User>>,
    /// `None` for a deleted user.
    pub after: Option<Arc<User>>,
}

impl NodeChange<'_> {
    /// Returns true if these are the arguments of a [`NodeChange::Reset`].
    pub fn is_reset(args: &[&[u8]]) -> bool {
        matches!(args, [b"node", b"reset", ..])
    }

    /// The arguments of [`CHANGE`].
    pub fn to_args(&self) -> Vec<Vec<u8>> {
        let bytes = |digest: &Sha256| digest.as_bytes().to_vec();
        let mut args = vec![b"node".to_vec()];
        match self {
            NodeChange::Requirepass(password) => {
                args.extend([b"requirepass".into(), bytes(password)])
            }
            NodeChange::File(file, previous) => {
                args.extend([
                    b"file".into(),
                    previous.as_ref().map(bytes).unwrap_or_default(),
                ]);
                args.extend(file.to_args());
            }
            NodeChange::Reset { token, password } => {
                args.extend([b"reset".into(), bytes(token), bytes(password)])
            }
        }
        args
    }
}

impl Users {
    /// Returns the arguments of the [`CHANGE`] by which the default user follows a new `requirepass-file`. Returns `None`
    /// if a command has already added the new password or removed the old one, or if an `acl-file` is in use.
    pub fn password_change(&self, old: Sha256, new: Sha256) -> Option<Vec<Vec<u8>>> {
        let default = self.named(DEFAULT_NAME).filter(|_| self.files.is_empty())?;
        let args = [&b"node"[..], b"password", old.as_bytes(), new.as_bytes()];
        (default.accepts(Some(old)) && !default.accepts(Some(new)))
            .then(|| args.map(Vec::from).into())
    }

    /// Returns the arguments of the [`CHANGE`] that records a node's `requirepass`, if the log lacks it.
    /// The absence of that setting is recorded only once the default user has changed.
    pub fn setting_change(&self, node: u64, password: Option<Sha256>) -> Option<Vec<Vec<u8>>> {
        let node = node.to_string().into_bytes();
        let is_needed = match self.node_passwords.get(&node) {
            Some(recorded) => *recorded != password,
            None => password.is_some() || self.named(DEFAULT_NAME).is_some(),
        };
        let digest = password.map_or(Vec::new(), |it| it.as_bytes().to_vec());
        is_needed.then(|| vec![b"node".into(), b"setting".into(), node, digest])
    }

    /// Returns true if a node's `requirepass` would replace the passwords of the stored default user.
    ///
    /// Only an edit counts, and only with a password that the log has never seen. A node's first setting may be one
    /// that was retired before the log kept these records. A line of `acl-file` wins over the setting, as in Redis.
    pub fn takes_setting(&self, node: u64, password: Sha256) -> bool {
        let recorded = self.node_passwords.get(node.to_string().as_bytes());
        let lacks_it = |user: &Arc<User>| !user.password_digests().contains(&password);
        recorded.is_some_and(|it| *it != Some(password))
            && !self.seen_passwords.contains(&password)
            && self.named(DEFAULT_NAME).is_some_and(lacks_it)
            && self.file_names.iter().all(|it| it != DEFAULT_NAME)
    }

    /// Returns true if a node's file would be applied. Contents that were applied before count as an old copy, unless
    /// the node saw them replace the newest.
    pub fn takes_file(&self, digest: Sha256, previous: Option<Sha256>) -> bool {
        !self.files.contains(&digest) || self.files.last() == previous.as_ref()
    }

    /// Returns all users by name, with the default user even if nothing has changed it.
    fn with_default(&self) -> BTreeMap<Vec<u8>, Arc<User>> {
        let mut users = self.by_name.clone();
        let initial = || Arc::new(User::initial(self.requirepass));
        users.entry(DEFAULT_NAME.into()).or_insert_with(initial);
        users
    }

    /// Compares the users with an earlier result of [`Users::with_default`].
    fn changes_since(&self, mut old: BTreeMap<Vec<u8>, Arc<User>>) -> Vec<UserChange> {
        let mut changes = Vec::new();
        for (name, user) in self.with_default() {
            let before = old.remove(&name);
            if (before.as_ref()).is_none_or(|it| it.describe() != user.describe()) {
                let after = Some(user);
                changes.push(UserChange { before, after });
            }
        }
        changes.extend(old.into_values().map(|it| UserChange {
            before: Some(it),
            after: None,
        }));
        changes
    }
}

impl State {
    /// Lets each user keep the rights that it has below [`levels::EFFECTS`]. Those levels did not store a grant
    /// that other rules include, so any of these commands may have been granted by name.
    pub(in crate::runtime) fn grant_old_rights(&mut self) {
        let table = self.commands();
        for mut user in Vec::from_iter(self.users.iter().map(|it| User::clone(it))) {
            let names = user.grant_old_rights(table);
            if names.is_empty() {
                continue;
            }
            tracing::warn!(
                "the user '{}' keeps its rights through the new rules +{}; use ACL SETUSER to refuse those \
                 that it does not need",
                user.name().escape_ascii(),
                names.join(" +")
            );
            let record = user.encode();
            self.set_record(&tables::USERS, user.name(), Some(&record[..]));
            self.users.insert(table, user.name(), &record);
        }
    }

    /// Takes the effects of the last change of users, if it has come from a file.
    pub fn take_user_changes(&self) -> Vec<UserChange> {
        self.acting.user_changes.take()
    }

    /// Removes all users and passwords, outside of any log: for a backup that founds a new cluster.
    pub fn remove_users(&mut self) {
        let users = std::mem::take(&mut self.users);
        for name in users.by_name.keys() {
            self.set_record(&tables::USERS, name, None);
        }
        for node in users.node_passwords.keys() {
            self.set_record(&tables::NODE_PASSWORDS, node, None);
        }
        if self.common_version() != 0 {
            // A shard that has kept its users must not take this state for its own, or for a newer one.
            let version = shards::common::OLDEST_VERSION;
            self.set_record(&tables::COMMON_VERSION, &(), Some(&version));
        }
        self.set_record(&tables::LAST_USER_ID, &(), None);
        for table in [
            tables::REQUIREPASS,
            tables::SEEN_PASSWORDS,
            tables::USER_FILES,
            tables::USER_FILE_NAMES,
            tables::USER_RESETS,
        ] {
            self.set_record(&table, &(), None);
        }
    }
}

/// Turns `ACL SETUSER name rule…` into the arguments of [`CHANGE`], with digests for passwords.
///
/// # Errors
/// Returns the error reply if a rule is invalid for every user. The rule stays out of the log,
/// because it may be a mistyped password.
pub fn hide_passwords(table: &CommandTable, args: &[&[u8]]) -> Result<Vec<Vec<u8>>, Vec<u8>> {
    let (head, words) = args.split_at(3);
    if !is_one_word(head[2]) {
        return Err(b"ERR Usernames can't contain spaces or null characters".into());
    }
    let mut hidden: Vec<Vec<u8>> = head.iter().map(|word| word.to_vec()).collect();
    let mut scratch = User::default();
    for rule in join_selectors(words) {
        match scratch.apply(table, &rule) {
            Ok(()) | Err(RuleError::NoSuchPassword) => {}
            Err(error) => return Err(rule_reply(&rule, error)),
        }
        hidden.push(match rule.split_first() {
            Some((b'>', password)) => format!("#{}", Sha256::of(password)).into(),
            Some((b'<', password)) => format!("!{}", Sha256::of(password)).into(),
            _ => rule,
        });
    }
    Ok(hidden)
}

fn rule_reply(rule: &[u8], error: RuleError) -> Vec<u8> {
    match error {
        RuleError::OpenSelector => {
            [format!("ERR {error} starting at '").as_bytes(), rule, b"'."].concat()
        }
        _ => modifier_reply(rule, error),
    }
}

fn modifier_reply(rule: &[u8], reason: impl std::fmt::Display) -> Vec<u8> {
    let after = format!("': {reason}");
    [
        b"ERR Error in ACL SETUSER modifier '",
        rule,
        after.as_bytes(),
    ]
    .concat()
}

/// Applies a change. If it comes from a file, its arguments do not show its effects, so this notes them for the audit log.
fn apply(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let is_from_file = args[0] == b"node" || args[1].eq_ignore_ascii_case(b"load");
    let before = is_from_file.then(|| context.state().users().with_default());
    edit(context, args, out);
    let state = context.state();
    let changes = before.map(|it| state.users().changes_since(it));
    state
        .acting
        .user_changes
        .replace(changes.unwrap_or_default());
}

fn edit(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let table = context.state().commands();
    let mut editor = Editor(context);
    match (&args[1].to_ascii_lowercase()[..], &args[2..]) {
        (b"setuser", [name, rules @ ..]) => {
            let mut user = editor.user(name);
            let exists = *name == DEFAULT_NAME || editor.users().named(name).is_some();
            let before = exists.then(|| editor.record(&mut user).len());
            for rule in rules {
                if let Err(error) = user.apply(table, rule) {
                    return out.error(rule_reply(rule, error));
                }
            }
            let after = editor.record(&mut user).len();
            if let Some(error) = editor.0.state().user_refusal(before, after) {
                return out.error(error);
            }
            editor.save(user);
        }
        (b"deluser", names) if names.contains(&DEFAULT_NAME) => {
            return out.error("ERR The 'default' user cannot be removed");
        }
        (b"deluser", names) => {
            return out.integer(
                names
                    .iter()
                    .map(|name| i64::from(editor.delete(name)))
                    .sum(),
            );
        }
        (b"load", [b""]) if editor.0.feature_level() >= levels::LOAD_BARRIER => {}
        (b"load", [digest, users @ ..]) => editor.load(digest, users),
        (b"set", [_, password]) => {
            let mut user = editor.user(DEFAULT_NAME);
            user.set_password(Sha256::from_hex(password));
            editor.save(user);
        }
        (b"requirepass", [password]) => {
            editor.0.put(&tables::REQUIREPASS, &(), password);
            editor.users_mut().requirepass = digests_of(password).first().copied();
        }
        (b"password", [old, new]) if editor.0.feature_level() >= levels::LOGINS => {
            editor.replace_password(old, new);
        }
        (b"setting", [node, password]) if editor.0.feature_level() >= levels::PASSWORD_SETTINGS => {
            editor.note_setting(node, password);
        }
        (b"file", [previous, digest, users @ ..]) => {
            if editor.takes_file(digest, previous) {
                editor.load(digest, users);
            }
        }
        (b"edit", [previous, digest, lines @ ..])
            if editor.0.feature_level() >= levels::FILE_EDITS =>
        {
            if editor.takes_file(digest, previous) {
                editor.merge(digest, lines);
            }
        }
        (b"reset", [token, password]) => editor.reset(token, password),
        _ => return out.error(errors::SYNTAX),
    }
    out.ok();
}

/// Changes the system database and [`Users`] together. Users are parsed from the stored bytes, so a replica that loads
/// a snapshot has the same ones.
struct Editor<'a, 'b>(&'a mut WriteContext<'b>);

impl Editor<'_, '_> {
    /// Replaces the users that a file names, and deletes those that only the file before named.
    fn load(&mut self, digest: &[u8], users: &[&[u8]]) {
        let names: Vec<&[u8]> = users.iter().step_by(2).copied().collect();
        let kept = BTreeSet::from_iter(&names);
        for name in self
            .value(&tables::USER_FILE_NAMES)
            .unwrap_or_default()
            .split(|&byte| byte == b' ')
        {
            if !name.is_empty() && name != DEFAULT_NAME && !kept.contains(&name) {
                self.delete(name);
            }
        }
        for pair in users.as_chunks::<2>().0 {
            self.save(User::decode(self.0.state().commands(), pair[0], pair[1]));
        }
        self.note_file(digest, &names.join(&b' '));
    }

    /// Applies edited lines. Each has a name and two stored forms, of which an empty one stands for no line.
    fn merge(&mut self, digest: &[u8], lines: &[&[u8]]) {
        let table = self.0.state().commands();
        let mut names = BTreeSet::from_iter(self.users().file_names.iter().cloned());
        for line in lines.as_chunks::<3>().0 {
            let name = line[0];
            let [before, after] = [line[1], line[2]]
                .map(|it| (!it.is_empty()).then(|| User::decode(table, name, it)));
            if let Some(after) = after {
                self.save(self.users().merged(before.as_ref(), &after));
                names.insert(name.to_vec());
            } else {
                if name != DEFAULT_NAME {
                    self.delete(name);
                }
                names.remove(name);
            }
        }
        self.note_file(digest, &Vec::from_iter(names).join(&b' '));
    }

    fn replace_password(&mut self, old: &[u8], new: &[u8]) {
        if let Some((old, new)) = Sha256::from_bytes(old).zip(Sha256::from_bytes(new))
            && self.users().password_change(old, new).is_some()
        {
            let mut user = self.user(DEFAULT_NAME);
            user.replace_password(old, new);
            self.save(user);
        }
    }

    /// Records a node's `requirepass`, and gives a new one to the default user.
    fn note_setting(&mut self, node: &[u8], digest: &[u8]) {
        let password = digests_of(digest).pop();
        let id = str::from_utf8(node).ok().and_then(|it| it.parse().ok());
        if let Some((id, password)) = id.zip(password) {
            if self.users().takes_setting(id, password) {
                let mut user = self.user(DEFAULT_NAME);
                user.set_password(Some(password));
                self.save(user);
            }
            self.note_password(password);
        }
        self.0.put(&tables::NODE_PASSWORDS, node, digest);
        (self.users_mut().node_passwords).insert(node.to_vec(), password);
    }

    fn note_password(&mut self, password: Sha256) {
        if !self.users().seen_passwords.contains(&password) {
            let seen = self.remember(&tables::SEEN_PASSWORDS, password.as_bytes());
            self.users_mut().seen_passwords = seen;
        }
    }

    fn reset(&mut self, token: &[u8], password: &[u8]) {
        if !self.users().resets.iter().any(|it| it.as_bytes() == token) {
            self.save(User::initial(Sha256::from_bytes(password)));
            self.users_mut().resets = self.remember(&tables::USER_RESETS, token);
        }
    }

    fn takes_file(&self, digest: &[u8], previous: &[u8]) -> bool {
        let previous = Sha256::from_bytes(previous);
        Sha256::from_bytes(digest).is_some_and(|it| self.users().takes_file(it, previous))
    }

    /// Records an applied file, and the names of all users that come from files.
    fn note_file(&mut self, digest: &[u8], names: &[u8]) {
        self.0.put(&tables::USER_FILE_NAMES, &(), names);
        self.users_mut().file_names = names_of(names);
        self.users_mut().files = self.remember(&tables::USER_FILES, digest);
    }

    fn save(&mut self, mut user: User) {
        user.id = match self.users().named(user.name()) {
            Some(known) => known.id(),
            None if user.name() == DEFAULT_NAME => UserId::DEFAULT,
            None => {
                let last = self.value(&tables::LAST_USER_ID);
                let id = last.unwrap_or(0).saturating_add(1);
                self.0.put(&tables::LAST_USER_ID, &(), &id);
                UserId(id)
            }
        };
        if user.name() == DEFAULT_NAME && self.0.feature_level() >= levels::PASSWORD_SETTINGS {
            for password in user.password_digests().iter().rev().take(REMEMBERED_MAX) {
                self.note_password(*password);
            }
        }
        let (table, record) = (self.0.state().commands(), self.record(&mut user));
        self.0.put(&tables::USERS, user.name(), &record);
        self.users_mut().insert(table, user.name(), &record);
    }

    /// Returns true if the user existed.
    fn delete(&mut self, name: &[u8]) -> bool {
        self.users_mut().forget(name);
        self.0.delete(&tables::USERS, name)
    }

    /// Moves a digest to the end of a list of bounded length. Returns the new list.
    fn remember<S>(&mut self, table: &Table<S, (), [u8]>, digest: &[u8]) -> Vec<Sha256> {
        let before = self.value(table).unwrap_or_default();
        let others = before
            .chunks(Sha256::BYTES)
            .filter(|other| *other != digest);
        let list: Vec<&[u8]> = others.chain([digest]).collect();
        let record = list[list.len().saturating_sub(REMEMBERED_MAX)..].concat();
        self.0.put(table, &(), &record);
        digests_of(&record)
    }

    fn users_mut(&mut self) -> &mut Users {
        &mut self.0.state_mut().users
    }

    /// Returns the stored form of a user at the cluster's feature level.
    fn record(&self, user: &mut User) -> Vec<u8> {
        if self.0.feature_level() < levels::EFFECTS {
            user.drop_redundant_rules();
        }
        user.encode()
    }

    /// A copy of the user of a name, or a new user.
    fn user(&self, name: &[u8]) -> User {
        match self.users().named(name) {
            Some(user) => User::clone(user),
            None if name == DEFAULT_NAME => User::initial(self.users().requirepass),
            None => User::new(name),
        }
    }

    fn value<S, V: TableValue + ?Sized>(&self, table: &Table<S, (), V>) -> Option<V::Owned> {
        table.decode(self.0.fetch(table, &())?)
    }

    fn users(&self) -> &Users {
        self.0.state().users()
    }
}
