//! Valkey's rules `db=`, `alldbs` and `resetdbs`, which limit a selector to some databases.

use std::collections::BTreeSet;

use super::request;
use super::user::RuleError;
use crate::runtime::{AclCategories, CommandFlags, CommandSpec, Handler, ShardRule};
use crate::syntax::parse_integer;
use crate::system::DATABASE_COUNT;

/// The databases of a selector. As in Valkey, they need not exist.
#[derive(Clone, Debug, Default)]
pub(super) struct Databases(BTreeSet<i32>);

impl Databases {
    /// Reads the list behind `db=`.
    pub(super) fn parse(list: &[u8]) -> Result<Databases, RuleError> {
        let numbers = list.split(|byte| *byte == b',').map(|text| {
            let number: Option<i64> = str::from_utf8(text).ok().and_then(|it| it.parse().ok());
            let number = i32::try_from(number.ok_or(RuleError::Syntax)?);
            number
                .ok()
                .filter(|it| *it >= 0)
                .ok_or(RuleError::Databases)
        });
        numbers.collect::<Result<_, _>>().map(Databases)
    }

    pub(super) fn contains(&self, database: u8) -> bool {
        self.0.contains(&database.into())
    }

    /// Returns the refused part of a request in `database`: the number that it names, or else its command.
    pub(super) fn refusal(
        &self,
        spec: &CommandSpec,
        database: u8,
        args: &[&[u8]],
    ) -> Option<Vec<u8>> {
        let named = match (spec.shard_rule, args) {
            (ShardRule::Select, [_, number]) => vec![*number],
            _ => request::databases(spec, args),
        };
        // The handler refuses any other number.
        let is_refused = |text: &&[u8]| {
            (0..DATABASE_COUNT)
                .any(|it| parse_integer(text) == Some(it.into()) && !self.contains(it))
        };
        let is_allowed = match spec.shard_rule {
            ShardRule::FlushAll => (0..DATABASE_COUNT).all(|it| self.contains(it)),
            // Only database 0 has slots.
            _ if spec.container == "cluster" && matches!(spec.handler, Handler::Read(_)) => {
                self.contains(0) && self.contains(database)
            }
            _ => self.contains(database) || !uses_database(spec, args),
        };
        match is_allowed {
            true => named.into_iter().find(is_refused).map(Vec::from),
            false => Some(spec.full_name().as_bytes().into()),
        }
    }

    /// Returns the rule as ACL LIST shows it.
    pub(super) fn word(&self) -> Vec<u8> {
        match self.0.is_empty() {
            true => b"resetdbs".into(),
            false => format!(
                "db={}",
                Vec::from_iter(self.0.iter().map(i32::to_string)).join(",")
            )
            .into(),
        }
    }
}

/// The databases whose names a user must not learn from a report about all databases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HiddenDatabases(u16);

impl HiddenDatabases {
    pub(super) fn all_but(is_shown: impl Fn(u8) -> bool) -> Self {
        let hidden = (0..DATABASE_COUNT).filter(|it| !is_shown(*it));
        HiddenDatabases(hidden.fold(0, |bits, number| bits | (1 << number)))
    }

    #[inline]
    pub fn contains(self, database: u8) -> bool {
        database < DATABASE_COUNT && self.0 & (1 << database) != 0
    }
}

/// Returns true for a rule that limits the databases.
pub(super) fn is_limit(rule: &[u8]) -> bool {
    matches!(
        &rule.to_ascii_lowercase()[..],
        b"resetdbs" | [b'd', b'b', b'=', ..]
    )
}

/// Returns true if a request works on the selected database.
fn uses_database(spec: &CommandSpec, args: &[&[u8]]) -> bool {
    let on_data = AclCategories::READ
        | AclCategories::WRITE
        | AclCategories::KEYSPACE
        | AclCategories::SEARCH;
    match spec.shard_rule {
        ShardRule::Select | ShardRule::SwapDatabases => false,
        // LIST and HELP name no stream.
        ShardRule::Feeds => args.len() > 3,
        _ if spec.container == "debug" => matches!(spec.handler, Handler::Read(_)),
        _ if spec.container == "function" || spec.flags.contains(CommandFlags::PUBSUB) => false,
        _ if spec.flags.contains(CommandFlags::ADMIN) => !spec.key_specs.is_empty(),
        _ => spec.acl.intersects(on_data) || !spec.key_specs.is_empty(),
    }
}
