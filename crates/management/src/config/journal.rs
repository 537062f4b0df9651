//! The priorities of lines for systemd's journal, which reads them from a prefix such as `<4>` and removes it.

use std::io::{self, Write};
use std::sync::LazyLock;

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// Children inherit the variable, so it counts only if it names the device and the inode of standard error.
static IS_JOURNAL: LazyLock<bool> = LazyLock::new(|| {
    let named = std::env::var("JOURNAL_STREAM").ok();
    let own = rustix::fs::fstat(io::stderr()).ok();
    named
        .zip(own)
        .is_some_and(|(named, own)| named == format!("{}:{}", own.st_dev, own.st_ino))
});

/// Returns a text for standard error. If that is the journal, each line begins with the priority.
pub fn with_priority(level: Level, text: &str) -> String {
    let prefix = match level {
        _ if !*IS_JOURNAL => "",
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        _ => "<7>",
    };
    String::from_iter(text.split_inclusive('\n').flat_map(|line| [prefix, line]))
}

/// Does the same for the last words of a process that fails.
pub fn as_error(text: &str) -> String {
    with_priority(Level::ERROR, text)
}

/// Opens standard error for each event of the log.
pub(super) struct Prioritized(pub(super) fn() -> Box<dyn Write>);

/// Standard error for one event. Each write must consist of whole lines.
pub(super) struct EventWriter(Level, Box<dyn Write>);

impl MakeWriter<'_> for Prioritized {
    type Writer = EventWriter;

    fn make_writer(&self) -> EventWriter {
        EventWriter(Level::INFO, self.0())
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> EventWriter {
        EventWriter(*event.level(), self.0())
    }
}

impl Write for EventWriter {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        let text = with_priority(self.0, &String::from_utf8_lossy(lines));
        self.1.write_all(text.as_bytes()).map(|()| lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.1.flush()
    }
}
