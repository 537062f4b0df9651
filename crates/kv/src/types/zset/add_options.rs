//! The options of ZADD and their effect on a score. GEOADD shares some of them.

use crate::syntax::errors;

/// The options of ZADD.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct AddOptions {
    /// NX: existing members are not changed.
    pub(crate) only_new: bool,
    /// XX: no member is added.
    pub(crate) only_present: bool,
    /// GT: a score only grows.
    pub(crate) only_greater: bool,
    /// LT: a score only falls.
    pub(crate) only_less: bool,
    /// CH: the reply counts changed members, too.
    pub(crate) counts_changed: bool,
    /// INCR: the score is added to the current one.
    pub(crate) increments: bool,
}

impl AddOptions {
    /// Parses the arguments after the key into options and score-member pairs.
    pub(super) fn parse<'a, 'b>(
        args: &'b [&'a [u8]],
    ) -> Result<(AddOptions, &'b [&'a [u8]]), &'static str> {
        let mut options = AddOptions::default();
        let count = args.iter().take_while(|arg| options.set(arg)).count();
        let pairs = &args[count..];
        if pairs.is_empty() || !pairs.len().is_multiple_of(2) {
            return Err(errors::SYNTAX);
        }
        if options.only_new && options.only_present {
            return Err("ERR XX and NX options at the same time are not compatible");
        }
        let comparisons = [options.only_new, options.only_greater, options.only_less];
        if comparisons.into_iter().filter(|is_set| *is_set).count() > 1 {
            return Err("ERR GT, LT, and/or NX options at the same time are not compatible");
        }
        if options.increments && pairs.len() > 2 {
            return Err("ERR INCR option supports a single increment-element pair");
        }
        Ok((options, pairs))
    }

    /// Sets the option of a name. Returns false if there is none.
    fn set(&mut self, name: &[u8]) -> bool {
        let is = |option: &[u8]| name.eq_ignore_ascii_case(option);
        let option = match () {
            () if is(b"nx") => &mut self.only_new,
            () if is(b"xx") => &mut self.only_present,
            () if is(b"gt") => &mut self.only_greater,
            () if is(b"lt") => &mut self.only_less,
            () if is(b"ch") => &mut self.counts_changed,
            () if is(b"incr") => &mut self.increments,
            () => return false,
        };
        *option = true;
        true
    }

    /// The new score of a member, `None` if it is left alone.
    pub(super) fn score(
        &self,
        before: Option<f64>,
        given: f64,
    ) -> Result<Option<f64>, &'static str> {
        let Some(before) = before else {
            return Ok((!self.only_present).then_some(given));
        };
        if self.only_new {
            return Ok(None);
        }
        let after = if self.increments {
            before + given
        } else {
            given
        };
        if after.is_nan() {
            return Err("ERR resulting score is not a number (NaN)");
        }
        let is_refused = self.only_greater && after <= before || self.only_less && after >= before;
        Ok((!is_refused).then_some(after))
    }
}
