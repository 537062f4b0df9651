//! A sidecar as a process. This file plays the part of its shell.

use std::collections::BTreeMap;

use sidecar::{Action, Counts, Options, Sidecar, Socket};

use super::links::{Links, News};
use crate::world::shards::group::Place;

/// More actions than one event can cause. Without a bound, a sidecar that spins would fill the memory.
const ACTIONS_MAX: usize = 100_000;

const FULL_DISK: &[u8] = b"-DISKFULL the disk of the leader";

pub(super) struct Process {
    /// The number of its machine.
    owner: usize,
    sidecar: Sidecar,
    links: BTreeMap<Socket, usize>,
    /// The connections of the applications, until those close them.
    pipes: BTreeMap<Socket, Pipe>,
    /// The connections that the applications have closed since the last turn.
    left: Vec<Socket>,
    pub(super) paused_until_us: u64,
    /// The last time at which a node has refused it an entry, and so a session, for a full disk.
    pub(super) refused_us: u64,
    /// The time by which a graceful stop ends.
    pub(super) stops_us: Option<u64>,
    /// The id, the secret and the generation of the last session that it has attached.
    pub(super) last_session: Option<[u64; 3]>,
}

#[derive(Default)]
pub(super) struct Pipe {
    pub(super) requests: Vec<u8>,
    pub(super) replies: Vec<u8>,
    /// True once the sidecar has closed it.
    pub(super) is_closed: bool,
}

impl Process {
    pub(super) fn start(owner: usize, options: Options, now_us: u64) -> Process {
        Process {
            owner,
            sidecar: Sidecar::new(options, now_us),
            links: BTreeMap::new(),
            pipes: BTreeMap::new(),
            left: Vec::new(),
            paused_until_us: 0,
            refused_us: 0,
            stops_us: None,
            last_session: None,
        }
    }

    /// Ends the process, and returns its counters.
    pub(super) fn kill(self, links: &mut Links, now_us: u64) -> Counts {
        self.links.values().for_each(|it| links.close(*it));
        self.sidecar.status(now_us).counts
    }

    pub(super) fn accept(&mut self) -> Socket {
        let socket = self.sidecar.client_connected().expect("room for a client");
        self.pipes.insert(socket, Pipe::default());
        socket
    }

    pub(super) fn pipe(&mut self, socket: Socket) -> &mut Pipe {
        self.pipes.get_mut(&socket).expect("an open connection")
    }

    pub(super) fn leave(&mut self, socket: Socket) {
        self.pipes.remove(&socket);
        self.left.push(socket);
    }

    /// Reports all input, and then the time.
    pub(super) fn turn(&mut self, links: &mut Links, now_us: u64) {
        if self.paused_until_us > now_us {
            return;
        }
        for socket in Vec::from_iter(self.links.keys().copied()) {
            while let Some(&number) = self.links.get(&socket)
                && self.sidecar.input_room(now_us, socket) > 0
                && let Some(news) = links.next_news(number, now_us)
            {
                match news {
                    News::Connected => self.sidecar.connected(now_us, socket),
                    News::Bytes(bytes) => {
                        if bytes.windows(FULL_DISK.len()).any(|it| it == FULL_DISK) {
                            self.refused_us = now_us;
                        }
                        self.read(socket, &bytes, now_us);
                    }
                    News::Finished => self.sidecar.finished(now_us, socket),
                    News::Broken => self.fail_link(links, socket, now_us),
                }
                self.act(links, now_us);
            }
        }
        for socket in std::mem::take(&mut self.left) {
            self.sidecar.finished(now_us, socket);
        }
        for socket in Vec::from_iter(self.pipes.keys().copied()) {
            if !self.pipes[&socket].requests.is_empty()
                && self.sidecar.input_room(now_us, socket) > 0
            {
                let bytes = std::mem::take(&mut self.pipe(socket).requests);
                self.read(socket, &bytes, now_us);
            }
        }
        if self.stops_us.is_some() {
            self.sidecar.begin_stop(now_us);
        }
        if now_us >= self.sidecar.next_tick_us() {
            self.sidecar.tick(now_us);
        }
        self.act(links, now_us);
    }

    pub(super) fn has_stopped(&self, now_us: u64) -> bool {
        let is_empty = self.pipes.is_empty() && self.sidecar.client_count() == 0;
        self.stops_us.is_some_and(|it| is_empty || now_us >= it)
    }

    pub(super) fn chosen(&self, now_us: u64) -> Option<Place> {
        let nodes = self.sidecar.status(now_us).nodes;
        Place::of(&nodes.iter().find(|it| it.is_chosen)?.address)
    }

    /// Passes bytes on in up to two reads, which may part anywhere.
    fn read(&mut self, socket: Socket, bytes: &[u8], now_us: u64) {
        let at = (now_us / 1_000) as usize % (3 * bytes.len());
        let (first, second) = bytes.split_at(at.min(bytes.len()));
        for part in [first, second].into_iter().filter(|it| !it.is_empty()) {
            self.sidecar.received(now_us, socket, part);
        }
    }

    fn fail_link(&mut self, links: &mut Links, socket: Socket, now_us: u64) {
        (self.links.remove(&socket).into_iter()).for_each(|it| links.close(it));
        self.sidecar.closed(now_us, socket, "connection reset");
    }

    fn act(&mut self, links: &mut Links, now_us: u64) {
        let mut count = 0;
        while let Some(action) = self.sidecar.next_action() {
            count += 1;
            assert!(count < ACTIONS_MAX, "a sidecar repeats {action:?} for ever");
            match action {
                Action::Connect(socket, address) => {
                    let place = Place::of(&address).expect("the address of a node");
                    self.links.insert(socket, links.open(self.owner, place));
                }
                Action::Flush(socket) => self.flush(links, socket, now_us),
                // Each turn asks again.
                Action::Resume(_) => {}
                // Each name has one address.
                Action::Avoid(_) => {}
                Action::Finish(socket) => {
                    if let Some(number) = self.links.get(&socket) {
                        links.link(*number).must_finish = true;
                    }
                }
                Action::Close(socket) => {
                    (self.links.remove(&socket).into_iter()).for_each(|it| links.close(it));
                    (self.pipes.get_mut(&socket).into_iter()).for_each(|it| it.is_closed = true);
                }
            }
        }
    }

    fn flush(&mut self, links: &mut Links, socket: Socket, now_us: u64) {
        let bytes = self.sidecar.output(socket);
        if let Some(number) = self.links.get(&socket) {
            self.last_session = attached_session(bytes).or(self.last_session);
            links.link(*number).output.extend_from_slice(bytes);
        } else if let Some(pipe) = self.pipes.get_mut(&socket) {
            pipe.replies.extend_from_slice(bytes);
        }
        self.sidecar.written(now_us, socket, bytes.len());
    }
}

fn attached_session(requests: &[u8]) -> Option<[u64; 3]> {
    let (_, arguments) = str::from_utf8(requests).ok()?.split_once("@attach\r\n")?;
    let mut numbers = arguments.lines().filter_map(|it| it.parse().ok());
    Some([numbers.next()?, numbers.next()?, numbers.next()?])
}
