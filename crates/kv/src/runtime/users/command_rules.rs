//! Rules that allow or forbid commands: `+get`, `-@dangerous`, `+config|get`, `+select|0`.
//!
//! The rules are kept as a list, and the last that covers a command decides. So `+@read` also covers the reads that a
//! later release adds.
//!
//! Some commands have *indirect effects*: they do what another command does, or reach another database. They need
//! the rights to those commands too, unless a rule grants them by name.

use super::user::RuleError;
use super::{is_one_word, later_names, request};
use crate::runtime::{AclCategories, CommandSpec, CommandTable, ShardRule};
use crate::system::DATABASE_COUNT;

/// The commands of feature level 5 with indirect effects. Logs replay by this list, so it never changes.
const OLD_COMMANDS: &str = "commandlog|get commandlog|len commandlog|reset copy delifeq move \
    quorate|add-node quorate|backup quorate|demote quorate|follow quorate|join quorate|members \
    quorate|promote quorate|remove-node quorate|replace quorate|set quorate|shard quorate|sources \
    quorate|transfer quorate|upload sentinel|failover swapdb";

/// The command rules of one selector.
#[derive(Clone, Debug, Default)]
pub(super) struct CommandRules {
    /// The verdict on commands that no rule covers: `+@all` or `-@all`.
    allows_others: bool,
    /// Invariant: only a redundant rule's target is contained in that of a later rule.
    rules: Vec<Rule>,
}

#[derive(Clone, Debug)]
struct Rule {
    allows: bool,
    target: Target,
    /// True if other rules allow its commands too. It stays only because it [grants them by name](Rule::is_grant).
    is_redundant: bool,
}

/// The commands that a rule names.
#[derive(Clone, Debug)]
enum Target {
    Category(AclCategories),
    /// A subcommand, or a command with all its subcommands.
    Command(&'static CommandSpec),
    /// A command with this first argument.
    FirstArgument(&'static CommandSpec, Vec<u8>),
    /// One of the [`later_names`] in lower case, and its meaning if this release has one. Rules are
    /// simplified by the name alone, so that all releases store the same list.
    Later(Vec<u8>, Option<Box<Target>>),
}

impl CommandRules {
    pub(super) fn all(allows_others: bool) -> CommandRules {
        CommandRules {
            allows_others,
            rules: Vec::new(),
        }
    }

    /// Adds `+name` or `-name`, and drops the rules that it makes useless.
    pub(super) fn add(
        &mut self,
        table: &CommandTable,
        allows: bool,
        name: &[u8],
    ) -> Result<(), RuleError> {
        let target = Target::parse(table, allows, name)?;
        self.rules.retain_mut(|earlier| {
            let is_contained = target.contains(&earlier.target);
            earlier.is_redundant |= is_contained;
            !is_contained || (allows && !target.is_name() && earlier.is_grant())
        });
        let agrees =
            |it: &Rule| it.is_redundant || it.allows == allows || !target.may_overlap(&it.target);
        let is_redundant = self.allows_others == allows && self.rules.iter().all(agrees);
        let rule = Rule {
            allows,
            target,
            is_redundant,
        };
        if !is_redundant || rule.is_grant() {
            self.rules.push(rule);
        }
        Ok(())
    }

    pub(super) fn drop_redundant(&mut self) {
        self.rules.retain(|rule| !rule.is_redundant);
    }

    /// Grants by name the commands that only their indirect effects would refuse, and returns their names.
    pub(super) fn grant_old_rights(&mut self, table: &CommandTable) -> Vec<&'static str> {
        let mut numbers = (0..DATABASE_COUNT).map(|number| number.to_string());
        let refused = numbers.find(|it| !self.allows_database(it.as_bytes()));
        let number = refused.as_deref().unwrap_or("0").as_bytes();
        let names = OLD_COMMANDS.split(' ').filter(|name| {
            let args: &[&[u8]] = match *name {
                "copy" => &[b"", b"", b"", b"db", number],
                _ => &[b"", number, number],
            };
            let spec = table.lookup_full_name(name.as_bytes());
            spec.is_some_and(|it| self.allows(it, &[]) && !self.allows_effects(table, it, args))
                && self.add(table, true, name.as_bytes()).is_ok()
        });
        names.collect()
    }

    pub(super) fn allows(&self, spec: &CommandSpec, args: &[&[u8]]) -> bool {
        let last = self.rules.iter().rfind(|it| it.target.covers(spec, args));
        last.map_or(self.allows_others, |rule| rule.allows)
    }

    /// Returns true if the rules allow the indirect effects of a request, or grant it by name.
    pub(super) fn allows_effects(
        &self,
        table: &CommandTable,
        spec: &CommandSpec,
        args: &[&[u8]],
    ) -> bool {
        if !has_indirect_effects(spec) || request::only_shows_status(spec, args) {
            return true;
        }
        let covering = self.rules.iter().filter(|it| it.target.covers(spec, args));
        let mut in_force = covering.rev().take_while(|it| it.allows);
        let rows = spec.equivalents.iter();
        let mut rows = rows.filter_map(|name| table.lookup_full_name(name.as_bytes()));
        let mut databases = request::databases(spec, args).into_iter();
        in_force.any(|it| it.target.is_name())
            || (rows.all(|row| self.allows(row, &[]))
                && databases.all(|number| self.allows_database(number)))
    }

    pub(super) fn allows_all(&self) -> bool {
        self.allows_others && self.rules.iter().all(|rule| rule.is_redundant)
    }

    /// The rules as ACL SETUSER takes them.
    pub(super) fn words(&self) -> Vec<Vec<u8>> {
        let signed = |allows, name: &[u8]| [if allows { b"+" } else { b"-" }, name].concat();
        let rules = self
            .rules
            .iter()
            .map(|rule| signed(rule.allows, &rule.target.name()));
        std::iter::once(signed(self.allows_others, b"@all"))
            .chain(rules)
            .collect()
    }

    /// Returns false if a rule names SELECT, and the database cannot be selected. Every connection begins in
    /// database 0.
    fn allows_database(&self, number: &[u8]) -> bool {
        let mut named = self.rules.iter().filter_map(|rule| rule.target.row());
        let select = named.find(|row| row.shard_rule == ShardRule::Select);
        number == b"0" || select.is_none_or(|select| self.allows(select, &[b"", number]))
    }
}

impl Rule {
    /// Returns true if the rule allows a command with indirect effects by its name.
    fn is_grant(&self) -> bool {
        let row = self.target.row();
        self.allows && row.is_some_and(|row| family(row).any(has_indirect_effects))
    }
}

impl Target {
    fn parse(table: &CommandTable, allows: bool, name: &[u8]) -> Result<Target, RuleError> {
        let known = Target::of_table(table, allows, name);
        if !later_names::is_later(name) {
            return known;
        }
        let meaning = match later_names::is_listed(name) {
            true => known.ok(),
            false => Some(known?),
        };
        Ok(Target::Later(
            name.to_ascii_lowercase(),
            meaning.map(Box::new),
        ))
    }

    fn of_table(table: &CommandTable, allows: bool, name: &[u8]) -> Result<Target, RuleError> {
        if let Some(category) = name.strip_prefix(b"@") {
            let category = AclCategories::by_redis_name(category);
            return category.map(Target::Category).ok_or(RuleError::UnknownName);
        }
        if let Some(spec) = table.lookup_full_name(name) {
            return Ok(Target::Command(spec));
        }
        let bar = name.iter().rposition(|&byte| byte == b'|');
        // `ft.cursor|del` is a subcommand in Redis, so a rule may forbid it.
        let bar = bar.filter(|_| allows || later_names::is_listed(name));
        let bar = bar.ok_or(RuleError::UnknownName)?;
        let spec = table
            .lookup_full_name(&name[..bar])
            .ok_or(RuleError::UnknownName)?;
        let argument = &name[bar + 1..];
        if !spec.container.is_empty() {
            return Err(RuleError::ArgumentOfSubcommand);
        }
        if argument.is_empty() || !is_one_word(argument) {
            return Err(RuleError::Syntax);
        }
        // In Redis DEBUG has no subcommands, so rules may name any first argument of it.
        match spec.subcommands.is_empty() || spec.name == "debug" {
            true => Ok(Target::FirstArgument(spec, argument.into())),
            false => Err(RuleError::UnknownName),
        }
    }

    /// Returns the command that the target names.
    fn row(&self) -> Option<&'static CommandSpec> {
        match self {
            Target::Category(_) => None,
            Target::Command(row) | Target::FirstArgument(row, _) => Some(*row),
            Target::Later(_, meaning) => meaning.as_ref()?.row(),
        }
    }

    fn is_name(&self) -> bool {
        self.row().is_some()
    }

    fn covers(&self, spec: &CommandSpec, args: &[&[u8]]) -> bool {
        match self {
            Target::Category(category) => spec.acl.contains(*category),
            Target::Command(named) => {
                named.id == spec.id || (named.container.is_empty() && named.name == spec.container)
            }
            Target::FirstArgument(named, first) => {
                named.id == spec.id
                    && args
                        .get(1)
                        .is_some_and(|arg| arg.eq_ignore_ascii_case(first))
            }
            Target::Later(_, meaning) => meaning.as_ref().is_some_and(|it| it.covers(spec, args)),
        }
    }

    /// Returns true if this covers every request that `other` covers.
    fn contains(&self, other: &Target) -> bool {
        match other {
            Target::Later(theirs, _) => matches!(self, Target::Later(own, _) if own == theirs),
            _ if matches!(self, Target::Later(..)) => false,
            Target::Category(theirs) => matches!(self, Target::Category(own) if own == theirs),
            Target::Command(spec) => family(spec).all(|spec| self.covers(spec, &[])),
            Target::FirstArgument(spec, first) => self.covers(spec, &[b"", first]),
        }
    }

    /// Returns false if no request is covered by both.
    fn may_overlap(&self, other: &Target) -> bool {
        match (self, other) {
            (Target::Later(..), _) | (_, Target::Later(..)) => true,
            (Target::Category(_), Target::Category(_)) => true,
            (Target::FirstArgument(spec, first), other)
            | (other, Target::FirstArgument(spec, first)) => other.covers(spec, &[b"", first]),
            (Target::Command(spec), other) | (other, Target::Command(spec)) => {
                family(spec).any(|spec| other.covers(spec, &[]))
            }
        }
    }

    fn name(&self) -> Vec<u8> {
        match self {
            Target::Category(category) => {
                format!("@{}", String::from_iter(category.redis_names())).into()
            }
            Target::Command(spec) => spec.full_name().as_bytes().into(),
            Target::FirstArgument(spec, first) => [spec.name.as_bytes(), b"|", first].concat(),
            Target::Later(name, _) => name.clone(),
        }
    }
}

/// A command and its subcommands.
fn family(spec: &CommandSpec) -> impl Iterator<Item = &CommandSpec> {
    std::iter::once(spec).chain(spec.subcommands)
}

fn has_indirect_effects(spec: &CommandSpec) -> bool {
    !spec.equivalents.is_empty()
        || matches!(
            spec.shard_rule,
            ShardRule::SwapDatabases | ShardRule::MoveToDatabase | ShardRule::CopyToDatabase
        )
}
