//! Reads the arguments of a command from left to right.

use std::borrow::Cow;

use crate::Error;

/// The arguments that are not yet read. Each `option` below is the name that an error mentions.
#[derive(Clone, Copy, Debug)]
pub struct Arguments<'a> {
    rest: &'a [&'a [u8]],
}

impl<'a> Arguments<'a> {
    pub fn new(args: &'a [&'a [u8]]) -> Arguments<'a> {
        Arguments { rest: args }
    }

    pub fn take(&mut self) -> Option<&'a [u8]> {
        self.rest.split_off_first().copied()
    }

    /// Takes the next argument if it is `word`, in any case.
    pub fn accept(&mut self, word: &str) -> bool {
        self.peek().is_some_and(|it| is(it, word)) && self.take().is_some()
    }

    /// # Errors
    /// Fails if no argument is left.
    pub fn value(&mut self, option: &str) -> Result<&'a [u8], Error> {
        self.take().ok_or_else(|| bad(option, MISSING))
    }

    /// # Errors
    /// Fails unless the next argument is an integer of at least 0.
    pub fn unsigned(&mut self, option: &str) -> Result<u64, Error> {
        let number = integer(self.value(option)?).ok_or_else(|| bad(option, MALFORMED))?;
        u64::try_from(number).map_err(|_| bad(option, OUT_OF_BOUNDS))
    }

    /// # Errors
    /// Fails unless the next argument is a number.
    pub fn number(&mut self, option: &str) -> Result<f64, Error> {
        number(self.value(option)?).ok_or_else(|| bad(option, MALFORMED))
    }

    /// Takes a count, and then that many arguments.
    ///
    /// # Errors
    /// Fails if the count is malformed, or fewer arguments are left.
    pub fn list(&mut self, option: &str) -> Result<&'a [&'a [u8]], Error> {
        let count = usize::try_from(self.unsigned(option)?).unwrap_or(usize::MAX);
        self.rest
            .split_off(..count)
            .ok_or_else(|| bad(option, MISSING))
    }

    /// # Errors
    /// Fails if the next argument is one of these options, which are left out.
    pub fn refuse(&self, options: &[&'static str]) -> Result<(), Error> {
        let next = self.peek().unwrap_or_default();
        match options.iter().find(|it| is(next, it)) {
            Some(option) => Err(Error::Unsupported((*option).into())),
            None => Ok(()),
        }
    }

    pub fn peek(&self) -> Option<&'a [u8]> {
        self.rest.first().copied()
    }

    pub fn rest(&self) -> &'a [&'a [u8]] {
        self.rest
    }
}

pub(crate) const MISSING: &str = "Expected an argument, but none provided";
pub(crate) const MALFORMED: &str = "Could not convert argument to expected type";
pub(crate) const OUT_OF_BOUNDS: &str = "Value is outside acceptable bounds";

pub(crate) fn bad(option: &str, reason: &str) -> Error {
    Error::invalid(format!("Bad arguments for {option}: {reason}"))
}

/// Compares an argument with a keyword.
pub(crate) fn is(argument: &[u8], word: &str) -> bool {
    argument.eq_ignore_ascii_case(word.as_bytes())
}

pub(crate) fn integer(text: &[u8]) -> Option<i64> {
    str::from_utf8(text).ok()?.parse().ok()
}

/// Parses a decimal number or an infinity.
pub(crate) fn number(text: &[u8]) -> Option<f64> {
    let number: f64 = str::from_utf8(text).ok()?.parse().ok()?;
    (!number.is_nan()).then_some(number)
}

/// Returns the start of a client's text, for an error.
pub(crate) fn shown(text: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&text[..text.len().min(128)])
}
