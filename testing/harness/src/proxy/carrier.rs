//! Carries the bytes of connections as their links allow.

use std::{
    io::{ErrorKind, Read, Write},
    net::{TcpListener, TcpStream},
    sync::{Arc, atomic::Ordering, mpsc},
    thread,
    time::{Duration, Instant},
};

use socket2::SockRef;

use super::{Link, Pair, State, Way, dialler, guard};

/// The interval at which a waiting thread checks if it should go on.
const TICK: Duration = Duration::from_millis(10);

/// Bytes that queue before a narrow link. The kernel's default would hide megabytes from a sender.
const QUEUE_BYTES: usize = 128 << 10;

/// Pieces under way on a delayed connection. More block the sender, as TCP's window does.
const PIECES_MAX: usize = 256;

const PIECE_BYTES_MAX: usize = 64 << 10;

/// A narrow link delivers at least this often, so that its bytes trickle.
const PIECES_PER_SECOND: u64 = 100;

pub(super) fn accept_all(listener: &TcpListener, node: usize, target: u16, state: &Arc<State>) {
    for near in listener
        .incoming()
        .take_while(|_| state.is_open())
        .flatten()
    {
        let state = Arc::clone(state);
        thread::spawn(move || connect(near, node, target, &state));
    }
}

/// Serves one connection. If the node refuses it, the dialler's end closes too.
fn connect(mut near: TcpStream, node: usize, target: u16, state: &State) -> Option<()> {
    let (dialler, first) = await_route(&mut near, node, state)?;
    let far = TcpStream::connect(("127.0.0.1", target)).ok()?;
    for stream in [&near, &far] {
        stream.set_nodelay(true).ok()?;
        stream.set_read_timeout(None).ok()?;
        SockRef::from(stream)
            .set_recv_buffer_size(QUEUE_BYTES)
            .ok()?;
    }
    let pair = Arc::new(Pair {
        dialler: near,
        acceptor: far,
        way: (dialler, node),
        has_lost: false.into(),
    });
    guard(&state.connections).push(Arc::clone(&pair));
    if state.is_open() {
        let carrier = |way, to| Carrier {
            state,
            pair: &pair,
            way,
            to,
        };
        let back = carrier((node, dialler), &pair.dialler);
        thread::scope(|scope| {
            scope.spawn(|| back.carry(&pair.acceptor));
            carrier(pair.way, &pair.acceptor).carry(first.as_slice().chain(&pair.dialler));
        });
    }
    guard(&state.connections).retain(|other| !Arc::ptr_eq(other, &pair));
    Some(())
}

/// Returns the dialler and its first bytes once neither direction is silent, as TCP's handshake
/// requires. Returns `None` if the dialler gives up before.
fn await_route(near: &mut TcpStream, node: usize, state: &State) -> Option<(usize, Vec<u8>)> {
    near.set_read_timeout(Some(TICK)).ok()?;
    let (mut first, mut known, mut chunk) = (Vec::new(), None, [0; 4096]);
    while state.is_open() {
        match near.read(&mut chunk) {
            Ok(count @ 1..) => first.extend_from_slice(&chunk[..count]),
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            _ => break,
        }
        known = known.or_else(|| dialler::identify(&first, near, state));
        if let Some(dialler) = known
            && !state.link((dialler, node)).is_silent
            && !state.link((node, dialler)).is_silent
        {
            return Some((dialler, first));
        }
    }
    None
}

/// One direction of one connection.
struct Carrier<'a> {
    state: &'a State,
    pair: &'a Pair,
    way: Way,
    to: &'a TcpStream,
}

impl Carrier<'_> {
    /// Carries bytes until the sender closes, and then carries the close.
    fn carry(&self, mut from: impl Read) {
        let mut chunk = vec![0; PIECE_BYTES_MAX];
        thread::scope(|scope| {
            // The first delay starts a thread. All later bytes pass it too, which keeps their order.
            let mut line = None;
            while let Ok(count @ 1..) = from.read(&mut chunk) {
                let mut rest = &chunk[..count];
                while !rest.is_empty() && !self.loses() {
                    let link = self.await_link();
                    let piece;
                    (piece, rest) = rest.split_at(self.await_turn(link, rest.len()));
                    if link.delay.is_zero() && line.is_none() {
                        self.deliver(piece);
                        continue;
                    }
                    let line = line.get_or_insert_with(|| {
                        let (line, pieces) = mpsc::sync_channel(PIECES_MAX);
                        scope.spawn(move || self.deliver_when_due(pieces));
                        line
                    });
                    let sent = line.send((Instant::now() + link.delay, piece.to_vec()));
                    sent.expect("the receiver outlives the line");
                }
            }
            thread::sleep(self.await_link().delay);
        });
        self.pair.close();
    }

    /// Returns true if bytes must be dropped. A stream with a gap closes when its cut ends.
    fn loses(&self) -> bool {
        if guard(&self.state.cut).contains(&self.way) {
            self.pair.has_lost.store(true, Ordering::Relaxed);
            return true;
        }
        let has_lost = self.pair.has_lost.load(Ordering::Relaxed);
        if has_lost {
            self.pair.close();
        }
        has_lost
    }

    /// Waits while the link is silent.
    fn await_link(&self) -> Link {
        while self.state.is_open() {
            let link = self.state.link(self.way);
            if !link.is_silent {
                return link;
            }
            thread::sleep(TICK);
        }
        Link::CLEAR
    }

    /// Waits until the link has had the time for some of the bytes, and returns their count.
    fn await_turn(&self, link: Link, wanted: usize) -> usize {
        let Some(rate) = link.bytes_per_second else {
            return wanted;
        };
        let count = wanted.min(rate.div_ceil(PIECES_PER_SECOND) as usize);
        // A thread that woke late may catch up by this much.
        let earliest = Instant::now() - 2 * TICK;
        let mut ways = guard(&self.state.busy_until);
        let begin = ways.get(&self.way).map_or(earliest, |it| earliest.max(*it));
        let end = begin + Duration::from_secs_f64(count as f64 / rate as f64);
        ways.insert(self.way, end);
        drop(ways);
        thread::sleep(end.saturating_duration_since(Instant::now()));
        count
    }

    fn deliver_when_due(&self, pieces: mpsc::Receiver<(Instant, Vec<u8>)>) {
        for (due, piece) in pieces {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            self.deliver(&piece);
        }
    }

    fn deliver(&self, piece: &[u8]) {
        *guard(&self.state.carried_bytes)
            .entry(self.way)
            .or_default() += piece.len() as u64;
        let mut to = self.to;
        // If the receiver has closed, the other direction tells the sender.
        let _ = to.write_all(piece);
    }
}
