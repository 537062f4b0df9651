//! The table `string`, without `format`.

use super::Prelude;
use super::pattern::{Capture, Match, Matcher, STEPS_MAX, is_plain};
use crate::Host;
use crate::number;
use crate::value::{StringId, Value};
use crate::vm::{Arguments, BYTES_PER_STEP, Next, Raise, Vm};

type Outcome = Result<Next, Raise>;

/// Strings of this many bytes are refused at once.
const LENGTH_MAX: usize = 512 << 20;

/// Characters that the matcher examines per step.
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
    let mut text = Vec::with_capacity(arguments.count);
    for index in 1..=arguments.count {
        let code = u8::try_from(vm.int(arguments, index)?);
        text.push(code.map_err(|_| Raise::Argument(index, "invalid value".into()))?);
    }
    vm.give_text(&text)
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

fn map(vm: &mut Vm, arguments: Arguments, change: impl FnOnce(&[u8]) -> Vec<u8>) -> Outcome {
    let text = vm.text(arguments, 1)?;
    let changed = change(vm.heap.bytes(text));
    vm.give_text(&changed)
}

pub(super) fn lower(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    map(vm, arguments, <[u8]>::to_ascii_lowercase)
}

pub(super) fn upper(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    map(vm, arguments, <[u8]>::to_ascii_uppercase)
}

pub(super) fn reverse(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    map(vm, arguments, |text| text.iter().rev().copied().collect())
}

pub(super) fn rep(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let text = vm.text(arguments, 1)?;
    let count = vm.int(arguments, 2)?.max(0) as usize;
    let length = vm.heap.strings.length(text).saturating_mul(count);
    vm.check_memory(length)?;
    if length > LENGTH_MAX {
        return Err(Raise::message("resulting string too large"));
    }
    let repeated = vm
        .heap
        .bytes(text)
        .repeat(if length == 0 { 0 } else { count });
    vm.give_text(&repeated)
}

pub(super) fn sub(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let text = vm.text(arguments, 1)?;
    let length = vm.heap.strings.length(text);
    let (first, last) = (vm.integer(arguments, 2)?, vm.integer_or(arguments, 3, -1)?);
    let part = vm.heap.bytes(text)[range(first, last, length)].to_vec();
    vm.give_text(&part)
}

/// Searches for a pattern, and counts the steps that it takes.
fn search_in(
    vm: &mut Vm,
    text: StringId,
    pattern: StringId,
    from: usize,
    has_anchor: bool,
) -> Result<Option<Match>, Raise> {
    let mut matcher = Matcher::new(vm.heap.bytes(text), vm.heap.bytes(pattern));
    let found = matcher.search(from, has_anchor);
    let steps = 1 + matcher.steps / MATCHES_PER_STEP;
    vm.charge(steps);
    found
}

/// Returns a capture's value. An unclosed capture is an error only when it is used.
fn value_of(vm: &mut Vm, text: StringId, capture: Capture) -> Result<Value, Raise> {
    match capture {
        Capture::Text(start, end) => {
            let part = vm.heap.bytes(text)[start..end].to_vec();
            Ok(vm.heap.string(&part))
        }
        Capture::Position(at) => Ok(Value::Number((at + 1) as f64)),
        Capture::Open(_) => Err(Raise::message("unfinished capture")),
    }
}

/// Returns the captures of a match. If it has none and `with_all` is set, returns the whole match.
fn push_captures(vm: &mut Vm, text: StringId, found: &Match, with_all: bool) -> Result<(), Raise> {
    if found.captures.is_empty() && with_all {
        let all = value_of(vm, text, Capture::Text(found.start, found.end))?;
        vm.results.push(all);
    }
    for capture in &found.captures {
        let value = value_of(vm, text, *capture)?;
        vm.results.push(value);
    }
    Ok(())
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
    if vm.argument(arguments, 4).is_truthy() || is_plain(wanted) {
        let text = &vm.heap.bytes(text)[from..];
        let at = memchr::memmem::find(text, wanted);
        let length = wanted.len();
        vm.charge((at.unwrap_or(text.len()) + length) / 64);
        return match at {
            Some(at) => {
                let first = from + at + 1;
                vm.results.push(Value::Number(first as f64));
                vm.give_number((first + length - 1) as f64)
            }
            None => vm.give(Value::Nil),
        };
    }
    let Some(found) = search_in(vm, text, pattern, from, true)? else {
        return vm.give(Value::Nil);
    };
    let places = [found.start + 1, found.end].map(|place| Value::Number(place as f64));
    vm.results.extend(places);
    push_captures(vm, text, &found, false)?;
    Ok(Next::Return)
}

pub(super) fn match_once(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let (text, pattern) = (vm.text(arguments, 1)?, vm.text(arguments, 2)?);
    let from = begin(vm, arguments, vm.heap.strings.length(text))?;
    match search_in(vm, text, pattern, from, true)? {
        Some(found) => push_captures(vm, text, &found, true)?,
        None => vm.results.push(Value::Nil),
    }
    Ok(Next::Return)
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
    if let Some(found) = search_in(vm, text, pattern, from, has_anchor)? {
        let places = [found.start + 1, found.end].map(|place| Value::Number(place as f64));
        vm.results.extend(places);
        push_captures(vm, text, &found, true)?;
    }
    Ok(Next::Return)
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
    let length = vm.heap.strings.length(text);
    let is_anchored = vm.heap.bytes(pattern).first() == Some(&b'^');
    let (mut out, mut at, mut count) = (Vec::new(), 0, 0);
    // This loop cannot pause, so all of its searches share one bound.
    let steps_max = vm.steps + (STEPS_MAX / MATCHES_PER_STEP + 2 * length) as u64;
    while count < limit && at <= length {
        if vm.steps > steps_max {
            return Err(Raise::message("pattern too complex"));
        }
        let Some(found) = search_in(vm, text, pattern, at, true)? else {
            break;
        };
        count += 1;
        out.extend_from_slice(&vm.heap.bytes(text)[at..found.start]);
        replace(vm, text, &found, replacement, &mut out)?;
        if out.len() > 1 << 20 {
            vm.check_memory(out.len())?;
        }
        at = found.end;
        if found.end == found.start {
            // After an empty match, advance by one character.
            out.extend(vm.heap.bytes(text).get(at));
            at += 1;
        }
        if is_anchored {
            break;
        }
    }
    out.extend_from_slice(vm.heap.bytes(text).get(at..).unwrap_or_default());
    vm.charge(out.len() / BYTES_PER_STEP);
    let replaced = vm.heap.string(&out);
    vm.results.push(replaced);
    vm.give_number(count as f64)
}

/// Appends the replacement for a match: a template with `%1`, or an element of a table.
fn replace(
    vm: &mut Vm,
    text: StringId,
    found: &Match,
    replacement: Value,
    out: &mut Vec<u8>,
) -> Result<(), Raise> {
    let all = Capture::Text(found.start, found.end);
    if let Value::Table(table) = replacement {
        let first = found.captures.first().copied().unwrap_or(all);
        let key = value_of(vm, text, first)?;
        let value = vm.heap.get(table, key);
        if !value.is_truthy() {
            out.extend_from_slice(&vm.heap.bytes(text)[found.start..found.end]);
        } else if !vm.append_text(out, value) {
            let kind = value.type_name();
            let message = format!("invalid replacement value (a {kind})");
            return Err(Raise::message(message));
        }
        return Ok(());
    }
    let mut template = Vec::new();
    vm.append_text(&mut template, replacement);
    let mut bytes = template.iter();
    while let Some(&byte) = bytes.next() {
        if byte != b'%' {
            out.push(byte);
            continue;
        }
        let capture = match bytes.next() {
            Some(b'0') => all,
            Some(digit @ b'1'..=b'9') => {
                let index = usize::from(digit - b'1');
                match found.captures.get(index) {
                    Some(capture) => *capture,
                    None if index == 0 => all,
                    None => return Err(Raise::message("invalid capture index")),
                }
            }
            other => {
                out.extend(other);
                continue;
            }
        };
        match capture {
            Capture::Text(start, end) => out.extend_from_slice(&vm.heap.bytes(text)[start..end]),
            Capture::Position(at) => number::write(out, (at + 1) as f64),
            Capture::Open(_) => return Err(Raise::message("unfinished capture")),
        }
        vm.check_memory(out.len())?;
    }
    Ok(())
}
