//! The table `string`, without `format`.

use super::Prelude;
use super::pattern::{Capture, Progress, STEPS_MAX, Search, is_plain, too_complex};
use crate::value::{StringId, TableId, Value};
use crate::vm::coarse::BYTES_PER_STEP;
use crate::vm::{Arguments, Next, Piece, Raise, Text, Vm};
use crate::{Host, cost, number};

type Outcome = Result<Next, Raise>;

/// Strings of this many bytes are refused at once.
const LENGTH_MAX: usize = 512 << 20;

/// Characters that the matcher examines per coarse step.
const MATCHES_PER_STEP: usize = 4;

/// Resolves a string position. Negative positions count from the end.
fn place(index: i64, length: usize) -> i64 {
    match index {
        index if index < 0 => (index + length as i64 + 1).max(0),
        index => index,
    }
}

/// The bytes from `first` to `last`, counted from 1, both included.
fn range(first: i64, last: i64, length: usize) -> std::ops::Range<usize> {
    let first = place(first, length).max(1);
    let last = place(last, length).min(length as i64);
    match first <= last {
        true => first as usize - 1..last as usize,
        false => 0..0,
    }
}

pub(super) fn byte(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let text = vm.text(arguments, 1)?;
    let first = vm.integer_or(arguments, 2, 1)?;
    let length = vm.heap.strings.length(text);
    let last = vm.integer_or(arguments, 3, place(first, length))?;
    let bytes = &vm.heap.bytes(text)[range(first, last, length)];
    if bytes.len() >= 8_000 {
        return Err(Raise::message("string slice too long"));
    }
    let numbers = bytes.iter().map(|byte| Value::Number(f64::from(*byte)));
    vm.results.extend(numbers);
    Ok(Next::Return)
}

pub(super) fn char(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let mut text = vm.new_text();
    for index in 1..=arguments.count {
        let code = u8::try_from(vm.int(arguments, index)?);
        let code = code.map_err(|_| Raise::Argument(index, "invalid value".into()))?;
        text.push(vm, &[code])?;
    }
    vm.give_built(text)
}

/// Returns only the header of a compiled chunk. Neither Quorate nor Redis can load chunks.
pub(super) fn dump(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    match vm.function_value(arguments, 1)? {
        Value::Function(_) => vm.give_text(b"\x1bLuaQ"),
        _ => Err(Raise::message("unable to dump given function")),
    }
}

pub(super) fn len(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let text = vm.text(arguments, 1)?;
    vm.give_number(vm.heap.strings.length(text) as f64)
}

fn map(vm: &mut Vm, arguments: Arguments, change: impl FnOnce(&mut [u8])) -> Outcome {
    let text = vm.text(arguments, 1)?;
    let (mut changed, text) = (vm.new_text(), vm.heap.bytes(text));
    let bytes = changed.reserve(vm, text.len())?;
    bytes.extend_from_slice(text);
    change(bytes);
    vm.give_built(changed)
}

pub(super) fn lower(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    map(vm, arguments, <[u8]>::make_ascii_lowercase)
}

pub(super) fn upper(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    map(vm, arguments, <[u8]>::make_ascii_uppercase)
}

pub(super) fn reverse(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    map(vm, arguments, <[u8]>::reverse)
}

pub(super) fn rep(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let text = vm.text(arguments, 1)?;
    let count = vm.int(arguments, 2)?.max(0) as usize;
    let length = vm.heap.strings.length(text).saturating_mul(count);
    vm.coarse_fit(length)?;
    vm.heap.meter.fit(length)?;
    if length > LENGTH_MAX {
        return Err(Raise::message("resulting string too large"));
    }
    let mut repeated = vm.new_text();
    if length > 0 {
        let bytes = repeated.reserve(vm, length)?;
        bytes.extend_from_slice(vm.heap.bytes(text));
        while bytes.len() < length {
            vm.charge(cost::ARGUMENT);
            bytes.extend_from_within(..bytes.len().min(length - bytes.len()));
        }
    }
    vm.give_built(repeated)
}

pub(super) fn sub(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let text = vm.text(arguments, 1)?;
    let length = vm.heap.strings.length(text);
    let (first, last) = (vm.integer(arguments, 2)?, vm.integer_or(arguments, 3, -1)?);
    let range = range(first, last, length);
    vm.coarse_result(range.len())?;
    let part = vm.heap.substring(text, range)?;
    vm.give(part)
}

/// A search for a pattern in a text.
struct Finder {
    text: StringId,
    pattern: StringId,
    search: Search,
}

impl Finder {
    /// Begins at `from`. If `has_anchor`, a leading `^` anchors the match there.
    fn new(vm: &Vm, text: StringId, pattern: StringId, from: usize, has_anchor: bool) -> Finder {
        vm.charge(cost::OBJECT);
        let is_anchored = has_anchor && vm.heap.bytes(pattern).first() == Some(&b'^');
        let search = Search::new(from, is_anchored);
        Finder {
            text,
            pattern,
            search,
        }
    }

    /// Does one piece of the search.
    fn advance(&mut self, vm: &mut Vm) -> Result<Progress, Raise> {
        let (text, pattern) = (vm.heap.bytes(self.text), vm.heap.bytes(self.pattern));
        let (progress, work) = self.search.advance(text, pattern);
        vm.charge(work);
        if !matches!(progress, Ok(Progress::Unfinished)) {
            vm.coarse_steps(1 + self.search.steps / MATCHES_PER_STEP);
        }
        progress
    }

    /// Runs the search as the rest of a library function, which returns `wanted`.
    fn give(mut self, vm: &mut Vm, wanted: Wanted) -> Outcome {
        vm.in_pieces(move |vm| {
            match self.advance(vm)? {
                Progress::Unfinished => return Ok(None),
                Progress::NotFound if wanted == Wanted::Both => {}
                Progress::NotFound => vm.results.push(Value::Nil),
                Progress::Found { end } => self.push_match(vm, end, wanted)?,
            }
            Ok(Some(Next::Return))
        })
    }

    fn push_match(&self, vm: &mut Vm, end: usize, wanted: Wanted) -> Result<(), Raise> {
        let Search {
            start,
            ref captures,
            ..
        } = self.search;
        if wanted != Wanted::Text {
            let places = [start + 1, end].map(|place| Value::Number(place as f64));
            vm.results.extend(places);
        }
        let all =
            (captures.is_empty() && wanted != Wanted::Places).then_some(Capture::Text(start, end));
        for capture in all.iter().chain(captures) {
            let value = self.value_of(vm, *capture)?;
            vm.results.push(value);
        }
        Ok(())
    }

    /// Returns a capture's value. An unclosed capture is an error only when it is used.
    fn value_of(&self, vm: &mut Vm, capture: Capture) -> Result<Value, Raise> {
        match capture {
            Capture::Text(start, end) => Ok(vm.heap.substring(self.text, start..end)?),
            Capture::Position(at) => Ok(Value::Number((at + 1) as f64)),
            Capture::Open(_) => Err(Raise::message("unfinished capture")),
        }
    }
}

/// The results of a search, in addition to its captures.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    /// The first and the last position of the match.
    Places,
    /// The whole match, if it has no captures.
    Text,
    /// Both, or no result at all if nothing matches.
    Both,
}

/// Returns the start offset given by the third argument.
fn begin(vm: &Vm, arguments: Arguments, length: usize) -> Result<usize, Raise> {
    let index = place(vm.integer_or(arguments, 3, 1)?, length);
    Ok((index.max(1) as usize - 1).min(length))
}

pub(super) fn find(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let (text, pattern) = (vm.text(arguments, 1)?, vm.text(arguments, 2)?);
    let from = begin(vm, arguments, vm.heap.strings.length(text))?;
    let wanted = vm.heap.bytes(pattern);
    vm.charge(cost::scanning(wanted.len()));
    if vm.argument(arguments, 4).is_truthy() || is_plain(wanted) {
        // Preparing the search takes long for a long needle, so that is refused beforehand.
        vm.charge(4 * cost::digesting(wanted.len()));
        vm.spend(0)?;
        let text = &vm.heap.bytes(text)[from..];
        let at = memchr::memmem::find(text, wanted);
        let length = wanted.len();
        let read = at.unwrap_or(text.len()) + length;
        // The search is fast until it meets false starts.
        let searched = &text[..read.min(text.len())];
        let starts = wanted
            .first()
            .map_or(0, |first| memchr::memchr_iter(*first, searched).count());
        vm.charge(cost::OBJECT + cost::copying(read) / 4 + starts as u64 * cost::SLOT);
        vm.coarse_steps(read / 64);
        return match at {
            Some(at) => {
                let first = from + at + 1;
                vm.results.push(Value::Number(first as f64));
                vm.give_number((first + length - 1) as f64)
            }
            None => vm.give(Value::Nil),
        };
    }
    Finder::new(vm, text, pattern, from, true).give(vm, Wanted::Places)
}

pub(super) fn match_once(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let (text, pattern) = (vm.text(arguments, 1)?, vm.text(arguments, 2)?);
    let from = begin(vm, arguments, vm.heap.strings.length(text))?;
    Finder::new(vm, text, pattern, from, true).give(vm, Wanted::Text)
}

/// Searches for the prelude, starting at the third argument. Returns the match's first and last
/// position and its captures. The fourth argument enables a leading `^` as an anchor.
pub(super) fn search(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let (text, pattern) = (vm.text(arguments, 1)?, vm.text(arguments, 2)?);
    let from = vm.integer(arguments, 3)?.max(1) as usize - 1;
    let has_anchor = vm.argument(arguments, 4).is_truthy();
    if from > vm.heap.strings.length(text) {
        return Ok(Next::Return);
    }
    Finder::new(vm, text, pattern, from, has_anchor).give(vm, Wanted::Both)
}

pub(super) fn gmatch(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    vm.text(arguments, 1)?;
    vm.text(arguments, 2)?;
    vm.delegate(Prelude::Gmatch, arguments)
}

pub(super) fn gsub(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let (text, pattern) = (vm.text(arguments, 1)?, vm.text(arguments, 2)?);
    let replacement = vm.argument(arguments, 3);
    let limit = match vm.argument(arguments, 4) {
        Value::Nil => usize::MAX,
        _ => vm.int(arguments, 4)?.max(0) as usize,
    };
    match replacement {
        Value::Function(_) | Value::Native(_) => {
            let prelude = vm.prelude[Prelude::Gsub as usize];
            let limit = match limit {
                usize::MAX => Value::Nil,
                limit => Value::Number(limit as f64),
            };
            let (text, pattern) = (Value::String(text), Value::String(pattern));
            vm.results
                .extend([prelude, text, pattern, replacement, limit]);
            return Ok(Next::Call);
        }
        Value::String(_) | Value::Number(_) | Value::Table(_) => {}
        _ => {
            let message = "string/function/table expected";
            return Err(Raise::Argument(3, message.into()));
        }
    }
    let mut substitution = Substitution {
        finder: Finder::new(vm, text, pattern, 0, true),
        replacement,
        out: Text::default(),
        at: 0,
        count: 0,
        limit,
        coarse_steps_max: vm.steps()
            + (STEPS_MAX / MATCHES_PER_STEP + 2 * vm.heap.strings.length(text)) as u64,
    };
    vm.in_pieces(move |vm| substitution.advance(vm))
}

/// `string.gsub` with a template or a table.
struct Substitution {
    finder: Finder,
    replacement: Value,
    out: Text,
    /// The text before this offset is done.
    at: usize,
    count: usize,
    limit: usize,
    /// The coarse rules cannot pause, so all searches share one bound.
    coarse_steps_max: u64,
}

impl Substitution {
    fn advance(&mut self, vm: &mut Vm) -> Piece {
        let Finder { text, pattern, .. } = self.finder;
        if self.count < self.limit && self.at <= vm.heap.strings.length(text) {
            if vm.heap.meter.is_coarse() && vm.steps() > self.coarse_steps_max {
                return Err(too_complex());
            }
            match self.finder.advance(vm)? {
                Progress::Unfinished => return Ok(None),
                Progress::NotFound => {}
                Progress::Found { end } => {
                    self.take_match(vm, end)?;
                    if vm.heap.bytes(pattern).first() != Some(&b'^') {
                        self.finder.search = Search::new(self.at, false);
                        return Ok(None);
                    }
                }
            }
        }
        let mut out = std::mem::take(&mut self.out);
        out.push(vm, vm.heap.bytes(text).get(self.at..).unwrap_or_default())?;
        vm.coarse_steps(out.len() / BYTES_PER_STEP);
        let replaced = vm.finish(out)?;
        vm.results.push(Value::String(replaced));
        vm.give_number(self.count as f64).map(Some)
    }

    /// Appends the text before a match, and its replacement.
    fn take_match(&mut self, vm: &mut Vm, end: usize) -> Result<(), Raise> {
        let (text, start) = (self.finder.text, self.finder.search.start);
        vm.charge(2 * cost::ITEM);
        self.count += 1;
        self.out.push(vm, &vm.heap.bytes(text)[self.at..start])?;
        match self.replacement {
            Value::Table(table) => self.look_up(vm, table, end)?,
            Value::String(template) => self.expand(vm, vm.heap.bytes(template), end)?,
            number => drop(self.out.push_value(vm, number)?),
        }
        vm.coarse_fit_large(self.out.len())?;
        self.at = end;
        if end == start {
            // After an empty match, advance by one character.
            self.out
                .push(vm, vm.heap.bytes(text).get(end..=end).unwrap_or_default())?;
            self.at += 1;
        }
        Ok(())
    }

    /// Appends the table's value for the first capture.
    fn look_up(&mut self, vm: &mut Vm, table: TableId, end: usize) -> Result<(), Raise> {
        let Search {
            start,
            ref captures,
            ..
        } = self.finder.search;
        let first = captures
            .first()
            .copied()
            .unwrap_or(Capture::Text(start, end));
        let key = self.finder.value_of(vm, first)?;
        let value = vm.heap.get(table, key);
        if !value.is_truthy() {
            self.out
                .push(vm, &vm.heap.bytes(self.finder.text)[start..end])?;
        } else if !self.out.push_value(vm, value)? {
            let kind = value.type_name();
            let message = format!("invalid replacement value (a {kind})");
            return Err(Raise::message(message));
        }
        Ok(())
    }

    /// Appends a template, with captures in place of `%0` to `%9`.
    fn expand(&mut self, vm: &Vm, mut template: &[u8], end: usize) -> Result<(), Raise> {
        let Search {
            start,
            ref captures,
            ..
        } = self.finder.search;
        let deadline = vm.call_deadline();
        while let Some(literal) = memchr::memchr(b'%', template) {
            vm.spend_until(deadline, cost::ITEM)?;
            self.out.push(vm, &template[..literal])?;
            let escaped;
            (escaped, template) = template[literal + 1..]
                .split_at_checked(1)
                .unwrap_or_default();
            let capture = match *escaped {
                [b'0'] => Capture::Text(start, end),
                [b'1'] if captures.is_empty() => Capture::Text(start, end),
                [digit @ b'1'..=b'9'] => match captures.get(usize::from(digit - b'1')) {
                    Some(capture) => *capture,
                    None => return Err(Raise::message("invalid capture index")),
                },
                _ => {
                    self.out.push(vm, escaped)?;
                    continue;
                }
            };
            match capture {
                Capture::Text(start, end) => {
                    self.out
                        .push(vm, &vm.heap.bytes(self.finder.text)[start..end])?;
                }
                Capture::Position(at) => {
                    self.out.push_number(vm, (at + 1) as f64, number::DIGITS)?
                }
                Capture::Open(_) => return Err(Raise::message("unfinished capture")),
            }
            vm.coarse_fit(self.out.len())?;
        }
        self.out.push(vm, template)
    }
}
