//! Reads the lines of a redis.conf, with its quoting and its includes.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::Read,
    path::{Path, PathBuf},
};

use server::config::text_file;

const FILE_BYTES_MAX: u64 = 4 << 20;
/// The most files that are read for one file. It ends a circle of includes.
const FILE_COUNT_MAX: usize = 200;
/// Directives whose lines add up. Any other line overrides the earlier ones of its name.
const REPEATABLE: [&str; 5] = ["include", "loadmodule", "rename-command", "save", "user"];

/// A directive with its arguments.
#[derive(Debug, Clone)]
pub(super) struct Line {
    /// The file and the line, for messages.
    pub(super) place: String,
    /// The directive, in lower case.
    pub(super) name: String,
    pub(super) args: Vec<Vec<u8>>,
    /// True if a later line sets the same directive.
    pub(super) is_overridden: bool,
}

/// The lines that are not converted yet, in their order.
#[derive(Debug, Default)]
pub(super) struct Lines {
    lines: Vec<Line>,
    /// The places in which a relative path is looked up, the likeliest last. Redis resolves it
    /// against `dir`, or against a working directory that is unknown here.
    directories: Vec<PathBuf>,
    file_count: usize,
}

impl Line {
    /// Returns the arguments as one text.
    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.args.join(&b' ')).into_owned()
    }

    /// Returns the only argument.
    pub(super) fn value(&self) -> Result<&str, String> {
        match &self.args[..] {
            [only] => str::from_utf8(only).map_err(|_| self.error("the value is not in UTF-8")),
            _ => Err(self.error("it takes one value: put quotes around a value with spaces")),
        }
    }

    pub(super) fn is_yes(&self) -> Result<bool, String> {
        match self.value()?.to_ascii_lowercase().as_str() {
            "yes" => Ok(true),
            "no" => Ok(false),
            _ => Err(self.error("write yes or no")),
        }
    }

    /// Formats a message about this line.
    pub(super) fn error(&self, text: impl std::fmt::Display) -> String {
        format!("{}: {}: {text}", self.place, self.name.escape_debug())
    }
}

impl Lines {
    /// Reads a file and the files that it includes.
    pub(super) fn read(path: &Path) -> Result<Self, String> {
        let mut lines = Lines::default();
        lines.directories.extend(path.parent().map(Path::to_owned));
        lines.add_file(path)?;
        Ok(lines)
    }

    pub(super) fn append(&mut self, other: Lines) {
        self.lines.extend(other.lines);
        self.directories.extend(other.directories);
    }

    /// Adds a command line of redis-server: each `--directive` is followed by its arguments.
    pub(super) fn add_flags(&mut self, flags: &[String]) -> Result<(), String> {
        for (number, group) in (1..).zip(flags.chunk_by(|_, next| !next.starts_with("--"))) {
            let Some(name) = group[0].strip_prefix("--") else {
                return Err("the flags must begin with one such as --maxmemory".to_owned());
            };
            let place = format!("flag {number}");
            // Redis also takes a flag and its value as one argument.
            let words = resp::split_args(name.as_bytes());
            let mut words = words.map_err(|_| format!("{place}: a quote has no end"))?;
            words.extend(group[1..].iter().map(|arg| arg.clone().into_bytes()));
            if let [name, args @ ..] = &words[..] {
                self.add_line(place, name, args.to_vec())?;
            }
        }
        Ok(())
    }

    /// Removes the line that decides a directive: the last with one of these names.
    pub(super) fn take(&mut self, names: &[&str]) -> Option<Line> {
        let is_named = |line: &Line| names.contains(&line.name.as_str());
        let last = self.lines.remove(self.lines.iter().rposition(is_named)?);
        for earlier in self.lines.iter_mut().filter(|line| is_named(line)) {
            earlier.is_overridden = true;
        }
        Some(last)
    }

    /// Removes all lines of a directive that may be repeated.
    pub(super) fn take_all(&mut self, name: &str) -> Vec<Line> {
        let named = self.lines.extract_if(.., |line| line.name == name);
        named.collect()
    }

    pub(super) fn into_rest(mut self) -> Vec<Line> {
        let mut later = BTreeSet::new();
        for line in self.lines.iter_mut().rev() {
            let adds_up = REPEATABLE.contains(&&*line.name) || line.name.starts_with("sentinel ");
            line.is_overridden |= !later.insert(line.name.clone()) && !adds_up;
        }
        self.lines
    }

    /// Returns the value of the line that decides a directive, in lower case, and leaves the line.
    pub(super) fn peek(&self, name: &str) -> String {
        let last = self.lines.iter().rfind(|line| line.name == name);
        last.map_or_else(String::new, |line| line.text().to_ascii_lowercase())
    }

    /// Returns the absolute form of a path that a line names.
    pub(super) fn resolve(&self, path: &str) -> PathBuf {
        let places = self.directories.iter().rev().map(|it| it.join(path));
        let mut places = places.chain([PathBuf::from(path)]);
        let likeliest = places.clone().next().unwrap_or_default();
        let found = places.find(|it| it.exists()).unwrap_or(likeliest);
        std::path::absolute(&found).unwrap_or(found)
    }

    pub(super) fn is_of_sentinel(&self) -> bool {
        self.lines.iter().any(|it| it.name.starts_with("sentinel "))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    fn add_file(&mut self, path: &Path) -> Result<(), String> {
        let shown = path.display().to_string().escape_debug().to_string();
        self.file_count += 1;
        if self.file_count > FILE_COUNT_MAX {
            return Err(format!("{shown}: the includes have no end"));
        }
        for (number, line) in (1..).zip(read(path)?.split(|byte| *byte == b'\n')) {
            if line.trim_ascii().starts_with(b"#") {
                continue;
            }
            let place = format!("{shown}:{number}");
            let words = resp::split_args(line.trim_ascii());
            let words = words.map_err(|_| format!("{place}: a quote has no end"))?;
            if let [name, args @ ..] = &words[..] {
                self.add_line(place, name, args.to_vec())?;
            }
        }
        Ok(())
    }

    fn add_line(&mut self, place: String, name: &[u8], args: Vec<Vec<u8>>) -> Result<(), String> {
        let mut line = Line {
            place,
            name: String::from_utf8_lossy(name).to_ascii_lowercase(),
            args,
            is_overridden: false,
        };
        match line.name.as_str() {
            _ if line.args.first().is_some_and(|first| first == b"=") => {
                return Err(line.error("this is TOML, and not the syntax of Redis"));
            }
            // The value may hang on such a name, so the message does not quote it.
            name if !name.bytes().all(|it| it.is_ascii_graphic() && it != b'=') => {
                return Err(format!(
                    "{}: a directive is one word in ASCII, and a plain space follows it",
                    line.place
                ));
            }
            "include" => {
                let paths = self.included(line.value()?);
                if let Some(path) = paths.iter().find(|path| !path.exists()) {
                    return Err(line.error(format!(
                        "cannot read {}: No such file; copy it from the machine of Redis, and \
                         name the copy in this line",
                        path.display()
                    )));
                }
                // A line that includes nothing stays, and gets a warning.
                if !paths.is_empty() {
                    return paths.iter().try_for_each(|path| self.add_file(path));
                }
            }
            "dir" => self.directories.push(self.resolve(line.value()?)),
            "sentinel" if !line.args.is_empty() => {
                let option = String::from_utf8_lossy(&line.args.remove(0)).to_ascii_lowercase();
                line.name = format!("sentinel {option}");
            }
            _ => {}
        }
        self.lines.push(line);
        Ok(())
    }

    /// Expands the wildcards in the last part of a path. They may match no file.
    fn included(&self, path: &str) -> Vec<PathBuf> {
        let (directory, pattern) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
        let is_pattern = |text: &str| text.contains(['*', '?', '[']);
        if !is_pattern(pattern) || is_pattern(directory) {
            return vec![self.resolve(path)];
        }
        let directory = self.resolve(directory);
        let entries = match fs::read_dir(&directory) {
            Ok(entries) => entries.flatten(),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Vec::new(),
            // Reading it as a file reports the error.
            Err(_) => return vec![directory],
        };
        let matching = entries.filter(|entry| {
            let name = entry.file_name();
            let name = name.as_encoded_bytes();
            !name.starts_with(b".") && kv::glob::matches(pattern.as_bytes(), name)
        });
        let mut paths: Vec<PathBuf> = matching.map(|entry| entry.path()).collect();
        paths.sort();
        paths
    }
}

/// Reads a text file, and [decodes](text_file::decode) it.
pub(super) fn read(path: &Path) -> Result<Vec<u8>, String> {
    let unreadable = |reason: &str| format!("cannot read {}: {reason}", path.display());
    let mut text = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut text))
        .map_err(|error| unreadable(&error.to_string()))?;
    if text.len() as u64 > FILE_BYTES_MAX {
        return Err(unreadable("it is too large for a configuration"));
    }
    let text = text_file::decode(&text).map_err(|error| unreadable(&error.to_string()))?;
    Ok(text.into())
}
