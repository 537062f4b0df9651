//! The options that SET and GETEX share: conditions and expiry.

use crate::data::{Clock, Expiry};
use crate::syntax::{errors, parse_integer};

/// The expiry option of SET or GETEX.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ExpiryOption<'a> {
    /// Nothing: SET takes the expiry off, GETEX leaves it.
    Unspecified,
    /// `KEEPTTL`: SET leaves it.
    Keep,
    /// `PERSIST`: GETEX takes it off.
    Persist,
    /// `EX`, `PX`, `EXAT` or `PXAT` with its argument.
    At(TimeUnit, &'a [u8]),
}

impl ExpiryOption<'_> {
    /// Returns the expiry of a key that is set now. An invalid time gives an error that
    /// names `command`.
    pub(super) fn resolve(self, clock: Clock, command: &str) -> Result<Expiry, String> {
        match self {
            ExpiryOption::Keep => Ok(Expiry::Keep),
            ExpiryOption::At(unit, text) => unit.resolve(text, clock, command).map(Expiry::At),
            ExpiryOption::Unspecified | ExpiryOption::Persist => Ok(Expiry::Clear),
        }
    }
}

/// The unit and the origin of a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TimeUnit {
    /// Seconds from now.
    Seconds,
    /// Milliseconds from now.
    Milliseconds,
    /// A Unix time in seconds.
    UnixSeconds,
    /// A Unix time in milliseconds.
    UnixMilliseconds,
}

impl TimeUnit {
    pub(super) fn of_option(option: &[u8]) -> Option<TimeUnit> {
        const OPTIONS: [(&[u8], TimeUnit); 4] = [
            (b"EX", TimeUnit::Seconds),
            (b"PX", TimeUnit::Milliseconds),
            (b"EXAT", TimeUnit::UnixSeconds),
            (b"PXAT", TimeUnit::UnixMilliseconds),
        ];
        let found = OPTIONS
            .iter()
            .find(|(name, _)| option.eq_ignore_ascii_case(name))?;
        Some(found.1)
    }

    /// Returns true if times in this unit are absolute.
    pub(super) fn is_absolute(self) -> bool {
        matches!(self, TimeUnit::UnixSeconds | TimeUnit::UnixMilliseconds)
    }

    /// Converts `text` to a log time. A malformed, non-positive or overflowing time gives an
    /// error that names `command`.
    pub(super) fn resolve(self, text: &[u8], clock: Clock, command: &str) -> Result<u64, String> {
        let number = parse_integer(text).ok_or_else(|| errors::NOT_AN_INTEGER.to_owned())?;
        let scale = match self {
            TimeUnit::Seconds | TimeUnit::UnixSeconds => 1000,
            TimeUnit::Milliseconds | TimeUnit::UnixMilliseconds => 1,
        };
        let origin = match self.is_absolute() {
            true => clock.epoch(),
            false => clock.now(),
        };
        u64::try_from(number)
            .ok()
            .filter(|&number| number > 0)
            .and_then(|number| number.checked_mul(scale))
            .and_then(|count_ms| origin.log_ms(count_ms, i64::MAX as u64))
            .ok_or_else(|| errors::invalid_expire_time(command))
    }
}

/// When SET sets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Condition<'a> {
    /// Always.
    None,
    /// `NX`: if the key is not there.
    Absent,
    /// `XX`: if it is.
    Present,
    /// `IFEQ`: if it holds exactly this string.
    Equal(&'a [u8]),
    /// `IFNE`: if it holds anything else, or is not there.
    NotEqual(&'a [u8]),
    /// `IFDEQ`: if its string has this digest.
    DigestEqual(&'a [u8]),
    /// `IFDNE`: if its string has another digest, or it is not there.
    DigestNotEqual(&'a [u8]),
}

impl<'a> Condition<'a> {
    /// Parses a condition that compares the key's string with an operand.
    pub(super) fn comparison(name: &[u8], operand: &'a [u8]) -> Option<Condition<'a>> {
        Some(match name {
            _ if name.eq_ignore_ascii_case(b"IFEQ") => Condition::Equal(operand),
            _ if name.eq_ignore_ascii_case(b"IFNE") => Condition::NotEqual(operand),
            _ if name.eq_ignore_ascii_case(b"IFDEQ") => Condition::DigestEqual(operand),
            _ if name.eq_ignore_ascii_case(b"IFDNE") => Condition::DigestNotEqual(operand),
            _ => return None,
        })
    }

    /// Returns the feature level that brought the condition.
    pub(super) fn level(self) -> u32 {
        match self {
            Condition::DigestEqual(_) | Condition::DigestNotEqual(_) => levels::NEWER_OPTIONS,
            Condition::NotEqual(_) => 2,
            _ => 1,
        }
    }

    pub(super) fn holds_for_absent_key(self) -> bool {
        !matches!(
            self,
            Condition::Present | Condition::Equal(_) | Condition::DigestEqual(_)
        )
    }
}

/// The options of SET.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SetOptions<'a> {
    pub(super) condition: Condition<'a>,
    /// True if the reply is the old value.
    pub(super) replies_old: bool,
    pub(super) expiry: ExpiryOption<'a>,
}

impl<'a> SetOptions<'a> {
    /// Parses the options after the value. As in Redis, the last of repeated options counts, and
    /// contradictory options are a syntax error.
    pub(super) fn parse(mut args: &[&'a [u8]]) -> Option<SetOptions<'a>> {
        let mut options = SetOptions {
            condition: Condition::None,
            replies_old: false,
            expiry: ExpiryOption::Unspecified,
        };
        while let Some((&option, rest)) = args.split_first() {
            args = rest;
            if option.eq_ignore_ascii_case(b"GET") {
                options.replies_old = true;
            } else if option.eq_ignore_ascii_case(b"KEEPTTL") {
                options.expiry = merge_expiry(options.expiry, ExpiryOption::Keep)?;
            } else if let Some(unit) = TimeUnit::of_option(option) {
                let (&time, rest) = args.split_first()?;
                args = rest;
                options.expiry = merge_expiry(options.expiry, ExpiryOption::At(unit, time))?;
            } else {
                let condition = if option.eq_ignore_ascii_case(b"NX") {
                    Condition::Absent
                } else if option.eq_ignore_ascii_case(b"XX") {
                    Condition::Present
                } else {
                    let (&operand, rest) = args.split_first()?;
                    args = rest;
                    Condition::comparison(option, operand)?
                };
                if !matches!(options.condition, Condition::None) && options.condition != condition {
                    return None;
                }
                options.condition = condition;
            }
        }
        Some(options)
    }
}

/// Reads the options of GETEX: at most one, though it may be repeated.
pub(super) fn parse_getex_options<'a>(mut args: &[&'a [u8]]) -> Option<ExpiryOption<'a>> {
    let mut expiry = ExpiryOption::Unspecified;
    while let Some((&option, rest)) = args.split_first() {
        args = rest;
        if option.eq_ignore_ascii_case(b"PERSIST") {
            expiry = merge_expiry(expiry, ExpiryOption::Persist)?;
        } else {
            let unit = TimeUnit::of_option(option)?;
            let (&time, rest) = args.split_first()?;
            args = rest;
            expiry = merge_expiry(expiry, ExpiryOption::At(unit, time))?;
        }
    }
    Some(expiry)
}

/// The later of two options when they are the same option, nothing when they contradict.
fn merge_expiry<'a>(before: ExpiryOption<'a>, after: ExpiryOption<'a>) -> Option<ExpiryOption<'a>> {
    let agree = match (before, after) {
        (ExpiryOption::Unspecified, _) => true,
        (ExpiryOption::At(before, _), ExpiryOption::At(after, _)) => before == after,
        _ => before == after,
    };
    agree.then_some(after)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Option<String> {
        let args: Vec<&[u8]> = line.split_whitespace().map(str::as_bytes).collect();
        SetOptions::parse(&args).map(|options| format!("{options:?}"))
    }

    #[test]
    fn contradictions_are_refused_and_repetitions_are_not() {
        for line in [
            "",
            "nx",
            "NX nx",
            "xx get",
            "ex 1 EX 2",
            "keepttl keepttl",
            "ifeq a get px 5",
            "nx get",
            "ifne a get",
        ] {
            assert!(parse(line).is_some(), "{line}");
        }
        for line in [
            "nx xx",
            "xx nx",
            "ex",
            "ex 1 px 1",
            "keepttl ex 1",
            "ex 1 keepttl",
            "persist",
            "ifeq",
            "ifeq a nx",
            "xx ifeq a",
            "ifeq a ifeq b",
            "ifne",
            "ifeq a ifne a",
            "exat 1 ex 1",
            "what",
        ] {
            assert!(parse(line).is_none(), "{line}");
        }
    }

    #[test]
    fn times_that_are_not_positive_or_overflow_are_refused() {
        let invalid = Err("ERR invalid expire time in 'set' command".to_owned());
        let now = Clock {
            now_ms: 1_000_000,
            skew: Default::default(),
        };
        assert_eq!(TimeUnit::Seconds.resolve(b"10", now, "set"), Ok(1_010_000));
        assert_eq!(
            TimeUnit::Milliseconds.resolve(b"10", now, "set"),
            Ok(1_000_010)
        );
        assert_eq!(TimeUnit::UnixSeconds.resolve(b"10", now, "set"), Ok(10_000));
        assert_eq!(
            TimeUnit::UnixMilliseconds.resolve(b"10", now, "set"),
            Ok(10)
        );
        assert_eq!(TimeUnit::Seconds.resolve(b"0", now, "set"), invalid);
        assert_eq!(TimeUnit::Seconds.resolve(b"-1", now, "set"), invalid);
        assert_eq!(
            TimeUnit::Seconds.resolve(b"9223372036854775807", now, "set"),
            invalid
        );
        assert_eq!(
            TimeUnit::Milliseconds.resolve(b"9223372036854775807", now, "set"),
            invalid
        );
        assert_eq!(
            TimeUnit::UnixMilliseconds.resolve(b"9223372036854775807", now, "set"),
            Ok(i64::MAX as u64)
        );
        assert_eq!(
            TimeUnit::Seconds.resolve(b"1.5", now, "set"),
            Err("ERR value is not an integer or out of range".to_owned())
        );
    }
}
