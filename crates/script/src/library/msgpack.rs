//! The table `cmsgpack`: MessagePack as lua-cmsgpack 0.4 writes and reads it.

use crate::Host;
use crate::heap::Table;
use crate::value::{TableId, Value};
use crate::vm::{Arguments, Next, Raise, Vm};

type Outcome = Result<Next, Raise>;

/// Tables nested deeper than this are packed as nil.
const DEPTH_MAX: usize = 16;
/// The nesting limit when unpacking.
const READ_DEPTH_MAX: usize = 1_000;

pub(super) fn pack(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    if arguments.count == 0 {
        return Err(Raise::Argument(0, "MessagePack pack needs input.".into()));
    }
    let mut out = Vec::new();
    for index in 1..=arguments.count {
        write(vm, vm.argument(arguments, index), 0, &mut out)?;
    }
    vm.charge(out.len() / 4);
    vm.give_text(&out)
}

fn write(vm: &Vm, value: Value, depth: usize, out: &mut Vec<u8>) -> Result<(), Raise> {
    match value {
        Value::Boolean(boolean) => out.push(0xc2 + u8::from(boolean)),
        Value::Number(number) => write_number(number, out),
        Value::String(text) => write_string(vm.heap.bytes(text), out),
        Value::Table(_) if depth == DEPTH_MAX => out.push(0xc0),
        Value::Table(table) => write_table(vm, table, depth, out)?,
        _ => out.push(0xc0),
    }
    vm.check_memory(out.len())
}

fn write_number(number: f64, out: &mut Vec<u8>) {
    let integer = number as i64;
    if integer as f64 == number && number.abs() < 2_f64.powi(63) {
        return write_integer(integer, out);
    }
    let single = number as f32;
    if f64::from(single) == number {
        out.push(0xca);
        out.extend_from_slice(&single.to_be_bytes());
    } else {
        out.push(0xcb);
        out.extend_from_slice(&number.to_be_bytes());
    }
}

fn write_integer(integer: i64, out: &mut Vec<u8>) {
    let bytes = integer.to_be_bytes();
    // The tag, and how many of the bytes follow it.
    let (tag, count) = match integer {
        -32..=0x7f => (None, 1),
        0x80..=0xff => (Some(0xcc), 1),
        0x100..=0xffff => (Some(0xcd), 2),
        0x1_0000..=0xffff_ffff => (Some(0xce), 4),
        0x1_0000_0000.. => (Some(0xcf), 8),
        -0x80..=-33 => (Some(0xd0), 1),
        -0x8000..=-0x81 => (Some(0xd1), 2),
        -0x8000_0000..=-0x8001 => (Some(0xd2), 4),
        _ => (Some(0xd3), 8),
    };
    out.extend(tag);
    out.extend_from_slice(&bytes[8 - count..]);
}

/// Writes a length in the smallest of these forms: within the tag, or in 1, 2 or 4 bytes after it.
fn write_length(
    length: usize,
    (short, short_max): (u8, usize),
    tags: [Option<u8>; 3],
    out: &mut Vec<u8>,
) {
    let [one, two, four] = tags;
    let length = length as u32;
    match (length, one, two, four) {
        (length, ..) if length as usize <= short_max => out.push(short | length as u8),
        (..=0xff, Some(tag), ..) => out.extend([tag, length as u8]),
        (..=0xffff, _, Some(tag), _) => {
            out.push(tag);
            out.extend_from_slice(&(length as u16).to_be_bytes());
        }
        _ => {
            out.extend(four);
            out.extend_from_slice(&length.to_be_bytes());
        }
    }
}

fn write_string(text: &[u8], out: &mut Vec<u8>) {
    let tags = [Some(0xd9), Some(0xda), Some(0xdb)];
    write_length(text.len(), (0xa0, 31), tags, out);
    out.extend_from_slice(text);
}

fn write_table(vm: &Vm, table: TableId, depth: usize, out: &mut Vec<u8>) -> Result<(), Raise> {
    let (mut key, mut count, mut largest) = (Value::Nil, 0, 0);
    let mut is_array = true;
    while let Ok(Some((next, _))) = vm.heap.table(table).next(&vm.heap.strings, key) {
        match next {
            Value::Number(number) if number >= 1.0 && number.floor() == number => {
                largest = largest.max(number as usize);
            }
            _ => is_array = false,
        }
        count += 1;
        key = next;
    }
    if is_array && largest == count {
        write_length(count, (0x90, 15), [None, Some(0xdc), Some(0xdd)], out);
        for index in 1..=count {
            write(vm, vm.heap.get_index(table, index), depth + 1, out)?;
        }
    } else {
        write_length(count, (0x80, 15), [None, Some(0xde), Some(0xdf)], out);
        key = Value::Nil;
        while let Ok(Some((next, value))) = vm.heap.table(table).next(&vm.heap.strings, key) {
            write(vm, next, depth + 1, out)?;
            write(vm, value, depth + 1, out)?;
            key = next;
        }
    }
    Ok(())
}

pub(super) fn unpack(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    read_values(vm, arguments, 0, 0)
}

pub(super) fn unpack_one(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let offset = vm.integer_or(arguments, 2, 0)?;
    read_values(vm, arguments, 1, offset)
}

pub(super) fn unpack_limit(vm: &mut Vm, _: &mut dyn Host, arguments: Arguments) -> Outcome {
    let limit = vm.integer(arguments, 2)?;
    let offset = vm.integer_or(arguments, 3, 0)?;
    read_values(vm, arguments, limit, offset)
}

/// Reads `limit` values, or all if it is 0. With a limit, the first result is the offset of the
/// next value.
fn read_values(vm: &mut Vm, arguments: Arguments, limit: i64, offset: i64) -> Outcome {
    let text = vm.text(arguments, 1)?;
    let data = vm.heap.bytes(text).to_vec();
    if offset < 0 || limit < 0 {
        let message = format!(
            "Invalid request to unpack with offset of {offset} and limit of {}.",
            data.len()
        );
        return Err(Raise::message(message));
    }
    let offset = offset as usize;
    if offset > data.len() {
        let length = data.len();
        let message = format!("Start offset {offset} greater than input length {length}.");
        return Err(Raise::message(message));
    }
    vm.charge(data.len() / 16);
    let mut reader = Reader {
        vm,
        data: &data,
        at: offset,
        depth: 0,
    };
    let mut values = Vec::new();
    while reader.at < data.len() && (limit == 0 || (values.len() as i64) < limit) {
        values.push(reader.value()?);
    }
    let at = reader.at;
    if limit != 0 {
        let next = if at == data.len() { -1.0 } else { at as f64 };
        vm.results.push(Value::Number(next));
    }
    vm.results.extend(values);
    Ok(Next::Return)
}

struct Reader<'a> {
    vm: &'a mut Vm,
    data: &'a [u8],
    at: usize,
    depth: usize,
}

impl Reader<'_> {
    fn take(&mut self, count: usize) -> Result<&[u8], Raise> {
        let rest = &self.data[self.at..];
        let taken = rest
            .get(..count)
            .ok_or_else(|| Raise::message("Missing bytes in input."))?;
        self.at += count;
        Ok(taken)
    }

    /// A big-endian number of up to 8 bytes.
    fn unsigned(&mut self, size: usize) -> Result<u64, Raise> {
        let bytes = self.take(size)?;
        Ok(bytes
            .iter()
            .fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn signed(&mut self, size: usize) -> Result<i64, Raise> {
        let shift = 64 - 8 * size as u32;
        Ok((self.unsigned(size)? << shift) as i64 >> shift)
    }

    fn value(&mut self) -> Result<Value, Raise> {
        let tag = self.unsigned(1)? as u8;
        let value = match tag {
            0x00..=0x7f => Value::Number(f64::from(tag)),
            0xe0..=0xff => Value::Number(f64::from(tag as i8)),
            0xc0 => Value::Nil,
            0xc2 | 0xc3 => Value::Boolean(tag == 0xc3),
            0xca => Value::Number(f64::from(f32::from_bits(self.unsigned(4)? as u32))),
            0xcb => Value::Number(f64::from_bits(self.unsigned(8)?)),
            0xcc..=0xcf => Value::Number(self.unsigned(1 << (tag - 0xcc))? as f64),
            0xd0..=0xd3 => Value::Number(self.signed(1 << (tag - 0xd0))? as f64),
            0xa0..=0xbf => self.string(usize::from(tag & 0x1f))?,
            0xc4..=0xc6 | 0xd9..=0xdb => {
                let size = if tag < 0xd0 { tag - 0xc4 } else { tag - 0xd9 };
                let length = self.unsigned(1 << size)? as usize;
                self.string(length)?
            }
            0x90..=0x9f => self.array(usize::from(tag & 0xf))?,
            0xdc | 0xdd => {
                let length = self.unsigned(2 << (tag - 0xdc))? as usize;
                self.array(length)?
            }
            0x80..=0x8f => self.map(usize::from(tag & 0xf))?,
            0xde | 0xdf => {
                let length = self.unsigned(2 << (tag - 0xde))? as usize;
                self.map(length)?
            }
            _ => return Err(Raise::message("Bad data format in input.")),
        };
        Ok(value)
    }

    fn string(&mut self, length: usize) -> Result<Value, Raise> {
        let text = self.take(length)?.to_vec();
        Ok(self.vm.heap.string(&text))
    }

    fn enter(&mut self) -> Result<TableId, Raise> {
        self.depth += 1;
        if self.depth > READ_DEPTH_MAX {
            return Err(Raise::message("Bad data format in input."));
        }
        self.vm.check_memory(0)?;
        Ok(self.vm.heap.new_table(Table::default()))
    }

    fn array(&mut self, length: usize) -> Result<Value, Raise> {
        let table = self.enter()?;
        for index in 1..=length {
            let value = self.value()?;
            self.vm.heap.set_index(table, index, value);
        }
        self.depth -= 1;
        Ok(Value::Table(table))
    }

    fn map(&mut self, length: usize) -> Result<Value, Raise> {
        let table = self.enter()?;
        for _ in 0..length {
            let (key, value) = (self.value()?, self.value()?);
            self.vm.raw_set(table, key, value)?;
        }
        self.depth -= 1;
        Ok(Value::Table(table))
    }
}
