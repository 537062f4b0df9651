//! Rules that allow or forbid commands: `+get`, `-@dangerous`, `+config|get`, `+select|0`.
//!
//! The rules are kept as a list, and the last that covers a command decides. So `+@read` also covers the reads that a
//! later release adds.

use super::user::RuleError;
use super::{is_one_word, later_names};
use crate::runtime::{AclCategories, CommandSpec, CommandTable};

/// The command rules of one selector.
#[derive(Clone, Debug, Default)]
pub(super) struct CommandRules {
    /// The verdict on commands that no rule covers: `+@all` or `-@all`.
    allows_others: bool,
    /// Invariant: no rule's target is contained in that of a later rule.
    rules: Vec<(bool, Target)>,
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
        self.rules.retain(|(_, earlier)| !target.contains(earlier));
        let is_useless = self.allows_others == allows
            && self
                .rules
                .iter()
                .all(|(earlier, other)| *earlier == allows || !target.may_overlap(other));
        if !is_useless {
            self.rules.push((allows, target));
        }
        Ok(())
    }

    pub(super) fn allows(&self, spec: &CommandSpec, args: &[&[u8]]) -> bool {
        let last = self
            .rules
            .iter()
            .rfind(|(_, target)| target.covers(spec, args));
        last.map_or(self.allows_others, |(allows, _)| *allows)
    }

    pub(super) fn allows_all(&self) -> bool {
        self.allows_others && self.rules.is_empty()
    }

    /// The rules as ACL SETUSER takes them.
    pub(super) fn words(&self) -> Vec<Vec<u8>> {
        let signed = |allows, name: &[u8]| [if allows { b"+" } else { b"-" }, name].concat();
        let rules = self
            .rules
            .iter()
            .map(|(allows, target)| signed(*allows, &target.name()));
        std::iter::once(signed(self.allows_others, b"@all"))
            .chain(rules)
            .collect()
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
        let bar = bar.filter(|_| allows).ok_or(RuleError::UnknownName)?;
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
