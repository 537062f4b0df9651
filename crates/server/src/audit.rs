//! Writes the audit log on a thread, so that a hung file or pipe holds up no turn.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf, absolute};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

use gateway::{AuditEvent, AuditOutcome};
use replica::Replica;
use rustix::fs::{Access, access};
use serde_json::{Value, json};
use tracing::{error, info};

use crate::config::Config;
use crate::data_dir::ownership::check_writable;
use crate::error::ServeError;

/// The value of `audit-log` that stands for standard output.
const STANDARD_OUTPUT: &str = "-";

const QUEUED_BYTES_MAX: usize = 8 << 20;
const EXIT_PATIENCE: Duration = Duration::from_secs(1);

/// The reactor's end. Dropping it waits briefly for the last lines.
#[derive(Debug)]
pub(crate) struct AuditLog {
    /// Each batch comes with the count of all lines that were lost before it. `None` ends the thread.
    batches: Sender<Option<(Vec<AuditEvent>, u64)>>,
    ended: Receiver<()>,
    counts: Arc<Counts>,
    /// The last count of lost lines that was sent, and its second.
    told: (u64, u64),
}

#[derive(Debug, Default)]
struct Counts {
    queued_bytes: AtomicUsize,
    queued_lines: AtomicUsize,
    /// The lines that the sink has refused, until the reactor has counted them.
    refused_lines: AtomicU64,
    /// True if the sink has refused the last line.
    has_failed: AtomicBool,
}

impl AuditLog {
    /// Checks that the file can be opened, and creates nothing. A file of root's check would lock the node out.
    pub(crate) fn check(config: &Config) -> Result<(), ServeError> {
        let path = config.audit_log.as_deref();
        let Some(path) = path.filter(|it| *it != Path::new(STANDARD_OUTPUT)) else {
            return Ok(());
        };
        let try_file = || {
            if path.is_dir() {
                return Err(io::ErrorKind::IsADirectory.into());
            }
            if path.exists() {
                return Ok(access(path, Access::WRITE_OK)?);
            }
            let file = absolute(path)?;
            let folder = file.parent().unwrap_or(&file);
            // The node creates its data directory first.
            if !absolute(&config.data_dir)?.starts_with(folder) {
                folder.metadata()?;
            }
            check_writable(folder)
        };
        try_file().map_err(|error| open_error(path, &error))
    }

    pub(crate) fn start(path: &Path, replica: &mut Replica) -> Result<AuditLog, ServeError> {
        let fail = |error| open_error(path, &error);
        // Opening a pipe waits for its reader.
        let is_pipe = fs::metadata(path).is_ok_and(|it| it.file_type().is_fifo());
        let mut sink = Sink {
            file: (!is_pipe).then(|| open(path)).transpose().map_err(fail)?,
            path: path.to_owned(),
            node: replica.config().node.0,
            counts: Arc::default(),
            reported_count: 0,

            is_torn: false,
        };
        let ((batches, received), (end, ended), counts) =
            (channel(), channel(), Arc::clone(&sink.counts));
        let run = move || {
            let _end: Sender<()> = end;
            while let Ok(Some((events, lost_count))) = received.recv() {
                sink.write(events, lost_count);
            }
        };
        thread::Builder::new()
            .name("audit".into())
            .spawn(run)
            .map_err(fail)?;
        replica.gateway.audit.start();
        Ok(AuditLog {
            batches,
            ended,
            counts,
            told: (0, 0),
        })
    }

    /// Passes this turn's events on, as far as the queue has room.
    pub(crate) fn take(&mut self, replica: &mut Replica, now_us: u64) {
        let (events, lost_count) = replica.gateway.audit.events();
        let (queued_bytes, count) = (&self.counts.queued_bytes, events.len());
        events.retain(|event| {
            let has_room =
                queued_bytes.load(Relaxed) < QUEUED_BYTES_MAX >> u8::from(event.is_routine());
            if has_room {
                queued_bytes.fetch_add(bytes_of(event), Relaxed);
            }
            has_room
        });
        *lost_count += (count - events.len()) as u64;
        let second = now_us / 1_000_000;
        let told_before = self.told.0;
        if second != self.told.1 {
            *lost_count += self.counts.refused_lines.swap(0, Relaxed);
            self.told = (*lost_count, second);
        }
        if !events.is_empty() || self.told.0 > told_before {
            self.counts.queued_lines.fetch_add(events.len(), Relaxed);
            // The thread lives as long as `self`.
            let _ = self.batches.send(Some((events.split_off(0), self.told.0)));
        }
    }

    /// Returns true if the sink refuses lines, or is so slow that the queue drops some.
    pub(crate) fn has_failed(&self) -> bool {
        self.counts.has_failed.load(Relaxed)
            || self.counts.queued_bytes.load(Relaxed) >= QUEUED_BYTES_MAX / 2
    }
}

impl Drop for AuditLog {
    fn drop(&mut self) {
        let _ = self.batches.send(None);
        let _ = self.ended.recv_timeout(EXIT_PATIENCE);
        if let lines @ 1.. = self.counts.queued_lines.load(Relaxed) {
            error!(lines, "the audit log hangs, so its last lines are lost");
        }
    }
}

/// The state of the thread.
struct Sink {
    path: PathBuf,
    file: Option<File>,
    node: u64,
    counts: Arc<Counts>,
    /// The lost lines that the log itself has reported.
    reported_count: u64,

    /// True if the last line lacks its end.
    is_torn: bool,
}

impl Sink {
    fn write(&mut self, events: Vec<AuditEvent>, lost_count: u64) {
        if self.is_rotated() {
            self.file = None;
        }
        let count = lost_count - self.reported_count;
        let time = || format!("{:.3}", jiff::Timestamp::now());
        if count > 0 && self.write_line(json!({"time": time(), "event": "lost", "count": count})) {
            self.reported_count = lost_count;
        }
        for event in events {
            if !self.write_line(json_of(&event)) {
                self.counts.refused_lines.fetch_add(1, Relaxed);
            }
            self.counts
                .queued_bytes
                .fetch_sub(bytes_of(&event), Relaxed);
            self.counts.queued_lines.fetch_sub(1, Relaxed);
        }
    }

    /// Returns false if the line is lost.
    fn write_line(&mut self, mut fields: Value) -> bool {
        fields["node"] = self.node.into();
        let written = self.append(line_of(&fields, self.is_torn).as_bytes());
        match (
            &written,
            self.counts.has_failed.swap(written.is_err(), Relaxed),
        ) {
            (Err(error), false) => error!(
                "cannot write to the audit-log {}, so its lines are lost: {error}",
                self.path.display()
            ),
            (Ok(()), true) => info!("the audit log takes lines again"),
            _ => {}
        }
        written.is_ok()
    }

    fn append(&mut self, mut line: &[u8]) -> io::Result<()> {
        let mut file = self.file.take().map_or_else(|| open(&self.path), Ok)?;
        while !line.is_empty() {
            match file.write(line) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => (self.is_torn, line) = (count < line.len(), &line[count..]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.file = Some(file);
        Ok(())
    }

    /// Returns true if the path no longer leads to the open file.
    fn is_rotated(&self) -> bool {
        let identity = |it: io::Result<fs::Metadata>| it.ok().map(|it| (it.dev(), it.ino()));
        self.path != Path::new(STANDARD_OUTPUT)
            && self
                .file
                .as_ref()
                .is_some_and(|it| identity(it.metadata()) != identity(fs::metadata(&self.path)))
    }
}

fn open(path: &Path) -> io::Result<File> {
    match path == Path::new(STANDARD_OUTPUT) {
        true => io::stdout().as_fd().try_clone_to_owned().map(File::from),
        false => File::options()
            .append(true)
            .create(true)
            .mode(0o640)
            .open(path),
    }
}

fn open_error(path: &Path, error: &io::Error) -> ServeError {
    ServeError::System {
        what: "open audit-log",
        source: io::Error::other(format!("{}: {error}", path.display())),
    }
}

fn json_of(event: &AuditEvent) -> Value {
    let time = jiff::Timestamp::from_millisecond(event.wall_ms.cast_signed()).unwrap_or_default();
    let actor = event.actor.as_ref();
    let mut fields = json!({
        "time": format!("{time:.3}"),
        "event": event.kind.name(),
        "user": actor.map(|it| &it.user),
        "address": actor.map(|it| &it.address),
        "client": actor.map(|it| &it.name),
        "command": event.command,
        "args": event.args,
        "context": event.context,
        "outcome": event.outcome.name(),
    });
    if let AuditOutcome::Failed(code) = &event.outcome {
        fields["error"] = code.as_str().into();
    }
    fields
}

/// Returns a line of plain ASCII, because some readers also end a line at characters that JSON leaves alone.
fn line_of(fields: &Value, is_after_torn: bool) -> String {
    let mut line = String::from(if is_after_torn { "\n" } else { "" });
    for unit in fields.to_string().encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') => line.push(byte.into()),
            _ => line += &format!("\\u{unit:04x}"),
        }
    }
    line + "\n"
}

/// Estimates the memory of a queued event.
fn bytes_of(event: &AuditEvent) -> usize {
    let of_actor = event
        .actor
        .iter()
        .flat_map(|it| [&it.user, &it.address, &it.name]);
    let texts = of_actor.chain(&event.args).chain([&event.command]);
    size_of::<AuditEvent>()
        + texts
            .map(|it| size_of::<String>() + it.len())
            .sum::<usize>()
}
