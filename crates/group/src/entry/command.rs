//! The binary encoding of a command, used in batches, plans and MULTI queues.
//!
//! The layout is `u16 id | u8 database | u32 argument count | (u32 length, bytes)*`, little-endian.
//! Argument 0 is the command's name as the client typed it.

use kv::CommandId;
use smallvec::SmallVec;

/// Arguments of a command, borrowed from the buffer it is encoded in.
pub(crate) type Args<'a> = SmallVec<&'a [u8], 8>;

/// A command read back from its encoding.
#[derive(Debug)]
pub struct Command<'a> {
    /// The command, or the subcommand of a container.
    pub id: CommandId,
    /// The database number, which is not validated yet.
    pub db: u8,
    /// The arguments, starting with the name as typed.
    pub args: Args<'a>,
}

/// The bytes are not a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed command at byte {at} of its batch")]
pub struct MalformedCommand {
    pub at: usize,
}

/// Returns the encoded size of a command.
pub fn encoded_length<'a>(args: impl Iterator<Item = &'a [u8]>) -> usize {
    length_of_arguments(args.map(<[u8]>::len))
}

/// Returns the bytes that a command with arguments of these lengths takes.
pub fn length_of_arguments(lengths: impl Iterator<Item = usize>) -> usize {
    7 + lengths.map(|length| 4 + length).sum::<usize>()
}

/// Appends a command. Lengths fit in 32 bits because a request's do (see [`resp::Limits`]).
pub fn push_command<'a>(
    out: &mut Vec<u8>,
    id: CommandId,
    db: u8,
    args: impl ExactSizeIterator<Item = &'a [u8]>,
) {
    out.extend_from_slice(&id.0.to_le_bytes());
    out.push(db);
    out.extend_from_slice(&(args.len() as u32).to_le_bytes());
    for arg in args {
        push_argument(out, arg);
    }
}

#[inline]
fn push_argument(out: &mut Vec<u8>, arg: &[u8]) {
    out.extend_from_slice(&(arg.len() as u32).to_le_bytes());
    // The margin keeps an option after a huge value from moving that value.
    out.reserve(arg.len() + arg.len() / 1024);
    out.extend_from_slice(arg);
}

/// Reads little-endian fields and length-prefixed bytes, checking every length.
#[derive(Clone, Debug)]
pub struct Reader<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Reader { bytes, at: 0 }
    }

    /// Returns the offset of the next read.
    pub fn position(&self) -> usize {
        self.at
    }

    /// Seeks to an offset that [`Reader::position`] has returned.
    pub(crate) fn go_to(&mut self, position: usize) {
        self.at = position;
    }

    pub fn is_at_end(&self) -> bool {
        self.at == self.bytes.len()
    }

    /// Refuses bytes after the last field.
    pub(crate) fn finish(&self) -> Result<(), MalformedCommand> {
        let error = MalformedCommand { at: self.at };
        self.is_at_end().then_some(()).ok_or(error)
    }

    pub fn take(&mut self, count: usize) -> Result<&'a [u8], MalformedCommand> {
        let error = MalformedCommand { at: self.at };
        let end = self.at.checked_add(count).ok_or(error)?;
        let taken = self.bytes.get(self.at..end).ok_or(error)?;
        self.at = end;
        Ok(taken)
    }

    pub(crate) fn u8(&mut self) -> Result<u8, MalformedCommand> {
        Ok(self.take(1)?[0])
    }

    pub(crate) fn u16(&mut self) -> Result<u16, MalformedCommand> {
        let bytes = self.take(2)?;
        Ok(u16::from_le_bytes([bytes[0], bytes[1]]))
    }

    pub(crate) fn u32(&mut self) -> Result<u32, MalformedCommand> {
        let bytes = self.take(4)?;
        Ok(u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]))
    }

    pub(crate) fn u64(&mut self) -> Result<u64, MalformedCommand> {
        self.array().map(u64::from_le_bytes)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], MalformedCommand> {
        Ok(self.take(N)?.try_into().expect("N bytes were taken"))
    }

    /// Reads length-prefixed bytes.
    pub(crate) fn prefixed(&mut self) -> Result<&'a [u8], MalformedCommand> {
        let length = self.u32()? as usize;
        self.take(length)
    }

    /// Reads a command up to its first argument. Returns its id, database and argument count.
    #[inline]
    pub(crate) fn head(&mut self) -> Result<(CommandId, u8, usize), MalformedCommand> {
        Ok((CommandId(self.u16()?), self.u8()?, self.u32()? as usize))
    }

    #[inline(always)]
    pub fn command(&mut self) -> Result<Command<'a>, MalformedCommand> {
        let (id, db, count) = self.head()?;
        let mut rest = &self.bytes[self.at..];
        // Each argument takes at least four bytes, which bounds the allocation.
        let mut args = Args::with_capacity(count.min(rest.len() / 4));
        while args.len() < count
            && let Some((length, tail)) = rest.split_first_chunk()
            && let Some((arg, tail)) = tail.split_at_checked(u32::from_le_bytes(*length) as usize)
        {
            args.push(arg);
            rest = tail;
        }
        self.at = self.bytes.len() - rest.len();
        if args.len() < count {
            return Err(MalformedCommand { at: self.at });
        }
        Ok(Command { id, db, args })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(id: u16, db: u8, args: &[&[u8]]) -> Vec<u8> {
        let mut bytes = Vec::new();
        push_command(&mut bytes, CommandId(id), db, args.iter().copied());
        assert_eq!(bytes.len(), encoded_length(args.iter().copied()));
        bytes
    }

    #[test]
    fn a_command_reads_back_as_it_was_written() {
        let commands: [(u16, u8, &[&[u8]]); 4] = [
            (1, 0, &[b"GET", b"k"]),
            (0xFFFE, 255, &[]),
            (7, 15, &[b"", b"\r\n\0", &[0xFF; 300]]),
            (8, 1, &[&b"a"[..]; 20]),
        ];
        let mut bytes = Vec::new();
        for (id, db, args) in commands {
            bytes.extend(encode(id, db, args));
        }
        let mut reader = Reader::new(&bytes);
        for (id, db, args) in commands {
            let command = reader.command().expect("whole");
            assert_eq!((command.id.0, command.db), (id, db));
            assert_eq!(&command.args[..], args);
        }
        assert!(reader.is_at_end());
    }

    #[test]
    fn a_command_that_is_cut_anywhere_is_an_error_that_says_where() {
        let bytes = encode(3, 0, &[b"SET", b"key", b"value"]);
        for length in 0..bytes.len() {
            let error = Reader::new(&bytes[..length])
                .command()
                .expect_err("it is cut");
            assert!(error.at <= length);
        }
    }

    #[test]
    fn lengths_and_counts_that_nothing_stands_behind_are_errors() {
        let count = [&[1, 0, 0][..], &u32::MAX.to_le_bytes()].concat();
        assert!(Reader::new(&count).command().is_err());
        let length = [&[1, 0, 0, 1, 0, 0, 0][..], &u32::MAX.to_le_bytes(), b"abc"].concat();
        assert!(Reader::new(&length).command().is_err());
        let mut reader = Reader::new(b"abc");
        assert!(reader.take(usize::MAX).is_err());
        assert_eq!(reader.take(3), Ok(&b"abc"[..]));
    }
}
