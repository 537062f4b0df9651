//! Reads the commands of an append-only file.
//!
//! A command is an array of strings in RESP. A line that begins with `#` is an annotation. A crash
//! may cut the file within a command or a transaction, and Redis then drops that whole unit.

use std::{
    io::{self, BufRead, Read},
    ops::Range,
};

/// The longest annotation or length line.
const LINE_BYTES_MAX: u64 = 1024;

/// A reader of commands. It hides MULTI, EXEC and annotations.
pub(super) struct Commands<R> {
    source: R,
    /// The offsets of the unread bytes in the file.
    unread: Range<u64>,
    whole_end: u64,
    is_in_transaction: bool,
    /// The arguments of the last command, without separators, and the end of each.
    bytes: Vec<u8>,
    ends: Vec<usize>,
    line: Vec<u8>,
}

/// A file that cannot be read on.
#[derive(Debug, thiserror::Error)]
pub(super) enum CommandError {
    #[error("at byte {0}: damaged: {1}")]
    Damaged(u64, &'static str),
    #[error("at byte {0}: cannot read the file: {1}")]
    Unreadable(u64, io::Error),
}

impl<R: BufRead> Commands<R> {
    /// Reads a source that holds this range of a file.
    pub(super) fn new(source: R, range: Range<u64>) -> Self {
        Commands {
            source,
            whole_end: range.start,
            unread: range,
            is_in_transaction: false,
            bytes: Vec::new(),
            ends: Vec::new(),
            line: Vec::new(),
        }
    }

    /// Returns the arguments of the next command: at least one. `None` is the end of the file, or a
    /// cut. The command may belong to a transaction that has no end: see [`Commands::whole_end`].
    pub(super) fn next(&mut self) -> Result<Option<Vec<&[u8]>>, CommandError> {
        loop {
            let at = self.position();
            if !self.read_line()? {
                return Ok(None);
            }
            let mut is_hidden = self.line.starts_with(b"#");
            if !is_hidden {
                if !self.read_arguments(at)? {
                    return Ok(None);
                }
                is_hidden = self.note_transaction(at)?;
            }
            if !self.is_in_transaction {
                self.whole_end = self.position();
            }
            if !is_hidden {
                let starts = std::iter::once(&0).chain(&self.ends);
                let ranges = starts.zip(&self.ends).map(|(start, end)| *start..*end);
                return Ok(Some(ranges.map(|range| &self.bytes[range]).collect()));
            }
        }
    }

    pub(super) fn position(&self) -> u64 {
        self.unread.start
    }

    /// Returns the offset after the last whole command or transaction.
    pub(super) fn whole_end(&self) -> u64 {
        self.whole_end
    }

    /// Reads the strings that the line at `at` announces. Returns false at a cut.
    fn read_arguments(&mut self, at: u64) -> Result<bool, CommandError> {
        let count = self.number(b'*').filter(|count| *count > 0);
        let count = count.ok_or(CommandError::Damaged(at, "no command begins here"))?;
        self.bytes.clear();
        self.ends.clear();
        for _ in 0..count {
            let at = self.position();
            if !self.read_line()? {
                return Ok(false);
            }
            let length = self.number(b'$');
            let length = length.ok_or(CommandError::Damaged(at, "no argument begins here"))?;
            let length = length.saturating_add(2);
            if length > self.unread.end - self.unread.start {
                return Ok(false);
            }
            let read = (&mut self.source).take(length).read_to_end(&mut self.bytes);
            let read = read.map_err(|error| CommandError::Unreadable(at, error))?;
            self.unread.start += read as u64;
            if read as u64 != length || !self.bytes.ends_with(b"\r\n") {
                return Err(CommandError::Damaged(at, "an argument has a wrong length"));
            }
            self.bytes.truncate(self.bytes.len() - 2);
            self.ends.push(self.bytes.len());
        }
        Ok(true)
    }

    /// Returns true if the last command is MULTI or EXEC.
    fn note_transaction(&mut self, at: u64) -> Result<bool, CommandError> {
        let name = &self.bytes[..self.ends[0]];
        let begins = name.eq_ignore_ascii_case(b"multi");
        if !begins && !name.eq_ignore_ascii_case(b"exec") {
            return Ok(false);
        }
        if std::mem::replace(&mut self.is_in_transaction, begins) == begins {
            return Err(CommandError::Damaged(at, "MULTI and EXEC do not alternate"));
        }
        Ok(true)
    }

    /// Returns false if the file ends before the line does.
    fn read_line(&mut self) -> Result<bool, CommandError> {
        let at = self.position();
        self.line.clear();
        let mut source = (&mut self.source).take(LINE_BYTES_MAX);
        let read = source.read_until(b'\n', &mut self.line);
        self.unread.start += read.map_err(|error| CommandError::Unreadable(at, error))? as u64;
        // Such a line must not count as a cut, nor hide commands in an annotation.
        let inside = self.line.strip_suffix(b"\r\n").unwrap_or(&self.line);
        let inside = inside.strip_suffix(b"\r").unwrap_or(inside);
        let is_number = matches!(inside, [b'*' | b'$', ..]);
        if inside.contains(&b'\r') || (is_number && inside.ends_with(b"\n")) {
            let fault = "a line does not end with CRLF: copy the file again, in binary mode";
            return Err(CommandError::Damaged(at, fault));
        }
        match self.line.ends_with(b"\n") {
            false if !self.unread.is_empty() => Err(CommandError::Damaged(at, "a line has no end")),
            is_whole => Ok(is_whole),
        }
    }

    /// Parses the last line as a mark and a number.
    fn number(&self, mark: u8) -> Option<u64> {
        let digits = self.line.strip_prefix(&[mark])?.strip_suffix(b"\r\n")?;
        std::str::from_utf8(digits).ok()?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the commands and the end of the whole ones.
    fn read(text: &str) -> Result<(Vec<String>, usize), CommandError> {
        let mut commands = Commands::new(text.as_bytes(), 0..text.len() as u64);
        let mut seen = Vec::new();
        while let Some(args) = commands.next()? {
            seen.push(String::from_utf8(args.join(&b' ')).unwrap());
        }
        Ok((seen, commands.whole_end() as usize))
    }

    #[test]
    fn a_cut_at_any_byte_keeps_only_whole_commands_and_transactions() {
        let units = [
            "#TS:1700000000\r\n",
            "*3\r\n$3\r\nSET\r\n$0\r\n\r\n$2\r\n\r\n\r\n",
            "*1\r\n$5\r\nmulti\r\n#TS:1\r\n*2\r\n$4\r\nINCR\r\n$1\r\nk\r\n*1\r\n$4\r\nEXEC\r\n",
        ];
        let text = units.concat();
        assert_eq!(read(&text).unwrap().0, ["SET  \r\n", "INCR k"]);
        for length in 0..=text.len() {
            let ends = (0..=units.len()).map(|count| units[..count].concat().len());
            let expected = ends.filter(|end| *end <= length).max();
            assert_eq!(Some(read(&text[..length]).unwrap().1), expected, "{length}");
        }
    }

    #[test]
    fn damage_has_an_offset() {
        let zeros = "\0".repeat(2000);
        for (text, error) in [
            ("SET a b\r\n", "at byte 0: damaged: no command"),
            ("*0\r\n", "at byte 0: damaged: no command"),
            ("*1\r\n$-1\r\n", "at byte 4: damaged: no argument"),
            ("*1\r\n$1\r\nab\r\n", "at byte 4: damaged: an argument"),
            ("*1\r\n$4\r\nEXEC\r\n", "at byte 0: damaged: MULTI and"),
            ("*1\r$4\rPING\r", "at byte 0: damaged: a line does not end"),
            ("*1\n$4\nPING\n", "at byte 0: damaged: a line does not end"),
            (&zeros, "at byte 0: damaged: a line"),
        ] {
            let found = read(text).unwrap_err().to_string();
            assert!(found.starts_with(error), "{found}");
        }
        assert_eq!(read("*9999999999\r\n$99999999999999\r\n").unwrap().1, 0);
    }
}
