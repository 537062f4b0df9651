//! Changes of users, as they stand in the log.
//!
//! | arguments | sent by |
//! | --- | --- |
//! | `ACL SETUSER name rule…`, without clear passwords | a client |
//! | `ACL DELUSER name…` | a client |
//! | `ACL LOAD file…` | a client |
//! | `CONFIG SET requirepass digest`, in hexadecimal digits or empty | a client |
//! | `node requirepass digest` | a node |
//! | `node file previous-digest file…` | a node |
//! | `node reset token digest` | a node |

use resp::Encoder;

use super::user::join_selectors;
use super::{
    DEFAULT_NAME, FILE_NAMES_KEY, FILES_KEY, LAST_ID_KEY, REQUIREPASS_KEY, RESETS_KEY, RuleError,
    Sha256, USER_PREFIX, User, UserId, Users, UsersFile, is_one_word, is_users_key,
};
use crate::command::{Bound, CommandSpec};
use crate::context::WriteContext;
use crate::database::Expiry;
use crate::errors;
use crate::events::KeyEvent;
use crate::scripts::text_of;
use crate::store::{SYSTEM_DATABASE, Store};
use crate::table::CommandTable;
use crate::table::row::flag::{ADMIN, NOSCRIPT, SKIP_MONITOR, WRITE};
use crate::table::row::subcommand;

/// The command that carries every change of users. It is found by its number alone, so only a gateway can send it.
pub static CHANGE: CommandSpec = subcommand(780, "acl", "setuser", -3)
    .flags(&[WRITE, ADMIN, NOSCRIPT, SKIP_MONITOR])
    .level(2)
    .bound(Bound::Exempt)
    .writes(apply);

/// The number of files, and of resets, that the log remembers.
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
    /// Returns true if a node's file would be applied. Contents that were applied before count as an old copy, unless
    /// the node saw them replace the newest.
    pub fn takes_file(&self, digest: Sha256, previous: Option<Sha256>) -> bool {
        !self.files.contains(&digest) || self.files.last() == previous.as_ref()
    }
}

impl Store {
    /// Removes all users and passwords, outside of any log: for a backup that founds a new cluster.
    pub fn remove_users(&mut self) {
        let system = self.database_mut(SYSTEM_DATABASE);
        let keys = system.keys().entries().map(|entry| entry.key.to_vec());
        for key in Vec::from_iter(keys.filter(|key| is_users_key(key))) {
            system.remove(&key, 0);
        }
        self.users = Users::default();
    }
}

/// Turns `ACL SETUSER name rule…` into the arguments of [`CHANGE`], with digests for passwords.
///
/// # Errors
/// The reply, if a rule is wrong for every user. Such a rule stays out of the log: it may be a mistyped password.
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
    let (before, after) = match error {
        RuleError::OpenSelector => (format!("ERR {error} starting at '"), "'.".into()),
        _ => (
            "ERR Error in ACL SETUSER modifier '".into(),
            format!("': {error}"),
        ),
    };
    [before.as_bytes(), rule, after.as_bytes()].concat()
}

fn apply(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let table = context.store().commands();
    let mut editor = Editor(context.in_database(SYSTEM_DATABASE));
    match (&args[1].to_ascii_lowercase()[..], &args[2..]) {
        (b"setuser", [name, rules @ ..]) => {
            let mut user = editor.user(name);
            let exists = *name == DEFAULT_NAME || editor.users().named(name).is_some();
            let before = exists.then(|| user.encode().len());
            for rule in rules {
                if let Err(error) = user.apply(table, rule) {
                    return out.error(rule_reply(rule, error));
                }
            }
            if let Some(error) = editor.0.store().user_refusal(before, user.encode().len()) {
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
        (b"load", [digest, users @ ..]) => editor.load(digest, users),
        (b"set", [_, password]) => {
            let mut user = editor.user(DEFAULT_NAME);
            user.set_password(Sha256::from_hex(password));
            editor.save(user);
        }
        (b"requirepass", [password]) => editor.set(REQUIREPASS_KEY, password),
        (b"file", [previous, digest, users @ ..]) => {
            let is_taken = |digest| {
                editor
                    .users()
                    .takes_file(digest, Sha256::from_bytes(previous))
            };
            if Sha256::from_bytes(digest).is_some_and(is_taken) {
                editor.load(digest, users);
            }
        }
        (b"reset", [token, password]) => {
            if !editor
                .users()
                .resets
                .iter()
                .any(|known| known.as_bytes() == *token)
            {
                editor.save(User::initial(Sha256::from_bytes(password)));
                editor.remember(RESETS_KEY, token);
            }
        }
        _ => return out.error(errors::SYNTAX),
    }
    out.ok();
}

/// Changes the system database and [`Users`] together. Users are parsed from the stored bytes, so a replica that loads
/// a snapshot has the same ones.
struct Editor<'a>(WriteContext<'a>);

impl Editor<'_> {
    /// Replaces the users that a file names, and deletes those that only the file before named.
    fn load(&mut self, digest: &[u8], users: &[&[u8]]) {
        let names: Vec<&[u8]> = users.iter().step_by(2).copied().collect();
        for name in self.value(FILE_NAMES_KEY).split(|&byte| byte == b' ') {
            if !name.is_empty() && name != DEFAULT_NAME && !names.contains(&name) {
                self.delete(name);
            }
        }
        for pair in users.chunks_exact(2) {
            self.save(User::decode(self.0.store().commands(), pair[0], pair[1]));
        }
        self.set(FILE_NAMES_KEY, &names.join(&b' '));
        self.remember(FILES_KEY, digest);
    }

    fn save(&mut self, mut user: User) {
        user.id = match self.users().named(user.name()) {
            Some(known) => known.id(),
            None if user.name() == DEFAULT_NAME => UserId::DEFAULT,
            None => {
                let last = self.value(LAST_ID_KEY).try_into();
                let id = last.map_or(0, u64::from_le_bytes).saturating_add(1);
                self.set(LAST_ID_KEY, &id.to_le_bytes());
                UserId(id)
            }
        };
        self.set(&[USER_PREFIX, user.name()].concat(), &user.encode());
    }

    /// Returns true if the user existed.
    fn delete(&mut self, name: &[u8]) -> bool {
        self.0.store_mut().users.forget(name);
        self.0.remove(KeyEvent::DEL, &[USER_PREFIX, name].concat())
    }

    /// Moves a digest to the end of a list of bounded length.
    fn remember(&mut self, key: &[u8], digest: &[u8]) {
        let before = self.value(key);
        let others = before
            .chunks(Sha256::BYTES)
            .filter(|other| *other != digest);
        let list: Vec<&[u8]> = others.chain([digest]).collect();
        self.set(
            key,
            &list[list.len().saturating_sub(REMEMBERED_MAX)..].concat(),
        );
    }

    fn set(&mut self, key: &[u8], value: &[u8]) {
        self.0.set(KeyEvent::SET, key, value, Expiry::Clear);
        let table = self.0.store().commands();
        self.0.store_mut().users.note(table, key, value);
    }

    /// A copy of the user of a name, or a new user.
    fn user(&self, name: &[u8]) -> User {
        match self.users().named(name) {
            Some(user) => User::clone(user),
            None if name == DEFAULT_NAME => User::initial(self.users().requirepass),
            None => User::new(name),
        }
    }

    fn value(&self, key: &[u8]) -> Vec<u8> {
        self.0.get(key).map(text_of).unwrap_or_default()
    }

    fn users(&self) -> &Users {
        self.0.store().users()
    }
}
