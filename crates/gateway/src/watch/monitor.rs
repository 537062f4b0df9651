//! MONITOR: streams the commands of this node's clients, one line each, in Redis's format.

use group::Now;

use crate::client::ClientId;
use crate::connection::Connections;
use crate::connection::account::Message;
use crate::stats::slowlog::secret_arguments;
use crate::watch::Watchers;

/// The caller of a command.
#[derive(Clone, Copy)]
pub(super) enum Source {
    Client,
    /// The client's script, with the database that the script has selected.
    Script(u8),
}

impl Watchers {
    /// Sends a command to every monitor but its own client, which would take the line for a reply.
    pub(super) fn show_monitors(
        &mut self,
        connections: &mut Connections,
        now: Now,
        client: ClientId,
        source: Source,
        args: &[&[u8]],
    ) {
        if self.monitors.is_empty() {
            return;
        }
        let Some(connection) = connections.find(client) else {
            return;
        };
        let line = match source {
            Source::Client => line(
                now.wall_ms,
                connection.db(),
                &connection.info.peer_addr,
                args,
            ),
            Source::Script(database) => line(now.wall_ms, database, "lua", args),
        };
        let line = &mut Message::new(line);
        let monitors = std::mem::take(&mut self.monitors);
        for &monitor in monitors.iter().filter(|monitor| **monitor != client) {
            if connections.find(monitor).is_some_and(|it| !it.is_closing()) {
                connections.send(monitor, line);
            }
        }
        self.monitors = monitors;
    }
}

fn line(wall_ms: u64, database: u8, caller: &str, args: &[&[u8]]) -> Vec<u8> {
    let (seconds, millis) = (wall_ms / 1_000, wall_ms % 1_000);
    let mut line = format!("+{seconds}.{millis:03}000 [{database} {caller}]").into_bytes();
    let secrets = secret_arguments(args);
    for (place, arg) in args.iter().enumerate() {
        let shown: &[u8] = if secrets.contains(&place) {
            b"(redacted)"
        } else {
            arg
        };
        line.extend(b" \"");
        for byte in shown {
            match byte {
                b'\'' => line.push(*byte),
                0x07 => line.extend(b"\\a"),
                0x08 => line.extend(b"\\b"),
                _ => line.extend(byte.escape_ascii()),
            }
        }
        line.push(b'"');
    }
    line.extend(b"\r\n");
    line
}
