//! Edits of a node's `acl-file`. The files of the nodes may differ, so only the edited parts of a file count.
//!
//! The log holds both versions of each edited line, and every replica merges them into its users.

use std::collections::BTreeSet;

use super::user::User;
use super::{DEFAULT_NAME, Users, UsersFile};

impl Users {
    /// Returns true if `after` is only a copy of a version that the log has applied. Going back to an earlier
    /// version is an edit, if the node has seen that happen.
    pub fn has_seen(
        &self,
        before: Option<&UsersFile>,
        after: &UsersFile,
        was_watched: bool,
    ) -> bool {
        let place = |file: &UsersFile| self.files.iter().position(|it| *it == file.digest());
        place(after).is_some() && !(was_watched && before.and_then(place) > place(after))
    }

    /// Returns the names of the users whose lines differ, and the arguments of the [`CHANGE`](super::CHANGE) for them.
    pub fn file_edit<'a>(
        &self,
        (before, after): (&'a UsersFile, &'a UsersFile),
    ) -> (BTreeSet<&'a [u8]>, Vec<Vec<u8>>) {
        let record = |file: &UsersFile, name| file.user(name).map(User::encode).unwrap_or_default();
        let names = before.names().chain(after.names());
        let names =
            BTreeSet::from_iter(names.filter(|it| record(before, *it) != record(after, *it)));
        // The log takes a known version only in the place of its newest one. So a second copy of this change is skipped.
        let newest = self.files.last().map_or(&[][..], |it| it.as_bytes());
        let digest = after.digest();
        let mut args = Vec::from([b"node", b"edit", newest, digest.as_bytes()].map(<[u8]>::to_vec));
        for name in &names {
            args.extend([name.to_vec(), record(before, name), record(after, name)]);
        }
        (names, args)
    }

    /// Returns a user after an edit of its line. `before` is `None` for a new line.
    pub(super) fn merged(&self, before: Option<&User>, after: &User) -> User {
        let Some(before) = before else {
            return after.clone();
        };
        let mut user = match self.named(after.name()) {
            Some(user) => User::clone(user),
            None if after.name() == DEFAULT_NAME => User::initial(self.requirepass),
            // The user was deleted elsewhere, which has retired its passwords.
            None => before.without_passwords(),
        };
        user.follow_edit(before, after);
        user
    }
}
