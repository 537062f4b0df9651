//! Finds the files that a path stands for.
//!
//! Since 7.0, Redis keeps a directory with a base file, incremental files, and a manifest that
//! lists them. One of these files alone holds outdated or partial data, so it stands for all of
//! them.

use std::{
    fmt::Display,
    fs::{self, File},
    io::{self, BufReader, Read},
    ops::Range,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use rdb::reader::{RdbError, Reader};
use server::config::text_file;

use crate::failure::Failure;

/// Bytes that are asked of a file at once.
const BUFFER_BYTES: usize = 256 * 1024;
const MANIFEST_BYTES_MAX: u64 = 1 << 20;
/// The default of Redis's `appenddirname`.
const DIRECTORY_NAME: &str = "appendonlydir";

pub(super) type BaseReader<'f> = Reader<BufReader<Window<'f>>>;

/// The files of an import, in the order in which Redis loads them.
pub(super) struct Layout {
    /// Invariant: not empty.
    parts: Vec<Part>,
    has_manifest: bool,
}

/// An open file. Every pass reads it up to the length that it had when it was opened.
pub(super) struct Part {
    path: PathBuf,
    file: File,
    length: u64,
}

/// A range of a file.
pub(super) struct Window<'f> {
    file: &'f File,
    range: Range<u64>,
}

/// The file names in a manifest.
#[derive(Debug, Default, PartialEq, Eq)]
struct Manifest {
    /// The base, if there is one, and the incremental files.
    current: Vec<String>,
    /// Files that a rewrite has replaced.
    history: Vec<String>,
}

impl Layout {
    /// Opens a file, a manifest with its files, or the manifest of a directory.
    pub(super) fn find(path: &Path) -> Result<Self, Failure> {
        let about = fs::metadata(path).map_err(|error| unreadable(path, error))?;
        if about.is_dir() {
            return Self::of_manifest(&only_manifest(path)?);
        }
        if !about.is_file() {
            return Err(Failure::usage(format!("{} is not a file", path.display())));
        }
        if is_manifest(path) {
            return Self::of_manifest(path);
        }
        let directory = directory_of(path);
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if let Some(manifest) = manifest_with(directory, &name)? {
            eprintln!(
                "note: {name} is one file of an append-only directory, so all files of {} are read",
                manifest.display()
            );
            return Self::of_manifest(&manifest);
        }
        let beside = directory.join(DIRECTORY_NAME);
        if !manifests(&beside).is_empty() {
            eprintln!(
                "note: the append-only directory {} may hold newer writes than {name}",
                beside.display()
            );
        }
        Ok(Layout {
            parts: vec![Part::open(path)?],
            has_manifest: false,
        })
    }

    fn of_manifest(path: &Path) -> Result<Self, Failure> {
        let names = Manifest::read(path)?.current;
        let parts = names
            .iter()
            .map(|name| Part::open(&directory_of(path).join(name)));
        Ok(Layout {
            parts: parts.collect::<Result<_, _>>()?,
            has_manifest: true,
        })
    }

    pub(super) fn parts(&self) -> &[Part] {
        &self.parts
    }

    pub(super) fn has_manifest(&self) -> bool {
        self.has_manifest
    }

    /// Returns true if the first part must be in the RDB format. Only a manifest shows that an empty
    /// file is complete.
    pub(super) fn begins_with_base(&self) -> Result<bool, Failure> {
        let first = &self.parts[0];
        let is_rdb = first.path.extension().is_some_and(|it| it == "rdb");
        let has_nothing = self.has_manifest && first.length == 0 && !is_rdb;
        Ok(!has_nothing && !first.has_command_at(0)?)
    }

    /// Returns true for a single file that Redis has named as a part of a directory.
    pub(super) fn has_name_of_fragment(&self) -> bool {
        let name = self.parts[0].path.to_string_lossy();
        let endings = [".base.rdb", ".base.aof", ".incr.aof"];
        !self.has_manifest && endings.iter().any(|ending| name.ends_with(ending))
    }
}

impl Part {
    fn open(path: &Path) -> Result<Self, Failure> {
        let file = File::open(path).map_err(|error| unreadable(path, error))?;
        let about = file.metadata().map_err(|error| unreadable(path, error))?;
        Ok(Part {
            path: path.to_owned(),
            file,
            length: about.len(),
        })
    }

    pub(super) fn length(&self) -> u64 {
        self.length
    }

    pub(super) fn shown(&self) -> impl Display {
        self.path.display()
    }

    pub(super) fn bytes(&self, range: Range<u64>) -> BufReader<Window<'_>> {
        let file = &self.file;
        BufReader::with_capacity(BUFFER_BYTES, Window { file, range })
    }

    /// Begins to read the file in the RDB format.
    pub(super) fn reader(&self) -> Result<BaseReader<'_>, RdbError> {
        Reader::new(self.bytes(0..self.length), Some(self.length))
    }

    /// Returns true if a command or an annotation begins at an offset.
    pub(super) fn has_command_at(&self, offset: u64) -> Result<bool, Failure> {
        let mut byte = [0];
        let read = self.file.read_at(&mut byte, offset);
        read.map_err(|error| unreadable(&self.path, error))?;
        Ok(offset < self.length && matches!(byte, [b'*' | b'#']))
    }

    pub(super) fn has_grown(&self) -> bool {
        self.file.metadata().is_ok_and(|it| it.len() > self.length)
    }

    /// The failure for damage that is found before anything is sent.
    pub(super) fn damaged(&self, error: impl Display) -> Failure {
        Failure::usage(format!("{}, {error}; nothing was imported", self.shown()))
    }

    /// Formats the progress: `checking dump.rdb: 41%`.
    pub(super) fn progress(&self, doing: &str, offset: u64) -> String {
        let name = self.path.file_name().unwrap_or_default().display();
        format!("{doing} {name}: {}%", offset * 100 / self.length.max(1))
    }
}

impl Read for Window<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = (buffer.len() as u64).min(self.range.end - self.range.start) as usize;
        let count = self.file.read_at(&mut buffer[..wanted], self.range.start)?;
        if count == 0 && wanted > 0 {
            return Err(io::Error::other("it has become shorter"));
        }
        self.range.start += count as u64;
        Ok(count)
    }
}

impl Manifest {
    fn read(path: &Path) -> Result<Self, Failure> {
        let mut text = Vec::new();
        File::open(path)
            .and_then(|file| file.take(MANIFEST_BYTES_MAX + 1).read_to_end(&mut text))
            .map_err(|error| unreadable(path, error))?;
        let manifest = match text.len() as u64 > MANIFEST_BYTES_MAX {
            true => Err("it is too large".to_owned()),
            false => Self::parse(&text),
        };
        manifest.map_err(|reason| {
            let shown = path.display();
            Failure::usage(format!(
                "{shown} is no valid manifest: {reason}; nothing was imported"
            ))
        })
    }

    /// Parses lines of the form `file NAME seq NUMBER type b|i|h`. Further pairs are ignored.
    fn parse(text: &[u8]) -> Result<Self, String> {
        let text = text_file::decode(text).map_err(|error| error.to_string())?;
        let (mut manifest, mut has_base) = (Manifest::default(), false);
        for (number, line) in (1..).zip(text.lines().map(str::as_bytes)) {
            if matches!(line.trim_ascii(), [] | [b'#', ..]) {
                continue;
            }
            let wrong = |reason| format!("line {number} {reason}");
            let words = resp::split_args(line).map_err(|_| wrong("has an open quote"))?;
            let is_file = |word: &&Vec<u8>| word.eq_ignore_ascii_case(b"file");
            if words.len() % 2 == 1 || words.iter().step_by(2).filter(is_file).count() > 1 {
                return Err(wrong("does not describe one file"));
            }
            let value = |name: &[u8]| {
                let mut pairs = words.as_chunks::<2>().0.iter();
                let pair = pairs.find(|pair| pair[0].eq_ignore_ascii_case(name))?;
                std::str::from_utf8(&pair[1]).ok()
            };
            let name = value(b"file").filter(|name| !name.contains('/'));
            let name = name.ok_or_else(|| wrong("names no file of this directory"))?;
            if manifest.current.iter().any(|known| known == name) {
                return Err(wrong("names a file for the second time"));
            }
            match value(b"type") {
                Some("b") if has_base => return Err(wrong("names a second base file")),
                Some("b") => {
                    has_base = true;
                    manifest.current.insert(0, name.to_owned());
                }
                Some("i") => manifest.current.push(name.to_owned()),
                Some("h") => manifest.history.push(name.to_owned()),
                _ => return Err(wrong("has no known type")),
            }
        }
        match manifest.current.is_empty() {
            true => Err("it names no file".to_owned()),
            false => Ok(manifest),
        }
    }
}

/// Returns true for an append-only directory, and for Redis's `dir` above it.
pub(in crate::import) fn has_manifest(directory: &Path) -> bool {
    !manifests(directory).is_empty() || !manifests(&directory.join(DIRECTORY_NAME)).is_empty()
}

/// Returns the manifest in an append-only directory, or in Redis's `dir` above it.
fn only_manifest(directory: &Path) -> Result<PathBuf, Failure> {
    fs::read_dir(directory).map_err(|error| unreadable(directory, error))?;
    let mut found = manifests(directory);
    if found.is_empty() {
        found = manifests(&directory.join(DIRECTORY_NAME));
    }
    let shown = directory.display();
    match &found[..] {
        [only] => Ok(only.clone()),
        [] => Err(Failure::usage(format!(
            "{shown} is not a file, and has no manifest of append-only files, no backup and no archive: name the RDB file in it"
        ))),
        [first, ..] => Err(Failure::usage(format!(
            "{shown} has several manifests: name one, such as {}",
            first.display()
        ))),
    }
}

/// Returns the manifest that lists a file. Fails if an invalid manifest of Redis may list it.
fn manifest_with(directory: &Path, name: &str) -> Result<Option<PathBuf>, Failure> {
    let mut invalid = None;
    for path in manifests(directory) {
        match Manifest::read(&path) {
            Ok(it) if it.current.iter().chain(&it.history).any(|it| it == name) => {
                return Ok(Some(path));
            }
            // Other programs have manifests too.
            Err(failure) if path.to_string_lossy().ends_with(".aof.manifest") => {
                invalid = Some(failure.into_line());
            }
            _ => {}
        }
    }
    invalid.map_or(Ok(None), |line| {
        Err(Failure::usage(format!(
            "{line}: mend the manifest, or move it away if {name} does not belong to it"
        )))
    })
}

/// Lists the manifests of a directory. Redis is still writing one that begins with `temp-`, and
/// macOS keeps the attributes of a file in one that begins with `._`.
fn manifests(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let is_other = |name: &str| name.starts_with("temp-") || name.starts_with("._");
    let own = entries.filter(|it| !is_other(&it.file_name().to_string_lossy()));
    let mut paths: Vec<PathBuf> = own.map(|entry| entry.path()).collect();
    paths.retain(|path| is_manifest(path) && path.is_file());
    paths.sort();
    paths
}

fn is_manifest(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "manifest")
}

fn directory_of(path: &Path) -> &Path {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

fn unreadable(path: &Path, error: io::Error) -> Failure {
    Failure::usage(format!("cannot read {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_lists_the_base_first_and_its_mistakes_have_a_line() {
        let text = "# made by hand\r\nfile a.2.incr.aof seq 2 type i startoffset 7\r\n\
                    type h file old seq 1\nfile \"a b.rdb\" seq 2 type b\n";
        let manifest = Manifest::parse(text.as_bytes()).unwrap();
        assert_eq!(manifest.current, ["a b.rdb", "a.2.incr.aof"]);
        assert_eq!(manifest.history, ["old"]);
        for (text, error) in [
            ("", "it names no file"),
            ("file ../a seq 1 type b", "line 1 names no file"),
            ("file a seq 1", "line 1 has no known type"),
            ("file a type b file b type i", "line 1 does not describe"),
            (
                "file a type b seq 1file b type i",
                "line 1 does not describe",
            ),
            ("file a type b\rfile b type i\n#\n", "line 1 has a carriage"),
            ("file a type b\nfile b type b", "line 2 names a second"),
            ("file a type i\nfile a type i", "line 2 names a file for"),
        ] {
            let found = Manifest::parse(text.as_bytes()).unwrap_err();
            assert!(found.starts_with(error), "{found}");
        }
    }
}
