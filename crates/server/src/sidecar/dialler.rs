//! Opens the TCP connections to the nodes, and never blocks.
//!
//! While a connection to a name works, further ones take its address. So a client costs no lookup,
//! and its link reaches the node that the probe has asked. Otherwise the name is looked up again.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::rc::Rc;
use std::sync::Arc;

use mio::Registry;
use mio::event::Event;
use mio::net::TcpStream;
use sidecar::Socket;

use super::stream::{Stream, set_link_options};
use super::tls::LinkTls;
use crate::net::resolver::{Alarm, Answer, Query, RESOLVER};
use crate::net::tokens::Source;
use crate::net::transport::{self, Transport};

/// The time after which a silent address gives way to the next one of its name.
const ATTEMPT_US: u64 = 500_000;

/// The interval between two questions to the resolver, which may fall back on remembered addresses.
const RESOLVING_US: u64 = 50_000;

/// The number of names at which the unused ones are forgotten.
const ROUTES_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct Dialler {
    /// The connections that TCP has not established yet, by their slots.
    dials: BTreeMap<usize, Dial>,
    /// The latest route of each `HOST:PORT`.
    routes: BTreeMap<String, Rc<Route>>,
    own_addresses: Vec<SocketAddr>,
    alarm: Arc<Alarm>,
    pub(super) tls: Option<LinkTls>,
    /// The time of the next step of any dial.
    due_us: u64,
}

/// One address of a name. Each connection to it holds a reference.
#[derive(Debug)]
pub(super) struct Route {
    address: SocketAddr,
    /// True from a node's first reply until an attempt to connect fails, or the logic avoids the node.
    pub(super) works: Cell<bool>,
}

#[derive(Debug)]
struct Dial {
    socket: Socket,
    query: Query,
    /// The addresses that are left to try. `None` until the name is resolved.
    untried: Option<VecDeque<Rc<Route>>>,
    attempt: Option<(TcpStream, Rc<Route>)>,
    /// True if the attempt has had an event, and if that event has announced input.
    has_event: bool,
    is_readable: bool,
    due_us: u64,
}

impl Dialler {
    pub(super) fn new(
        own_addresses: Vec<SocketAddr>,
        alarm: Arc<Alarm>,
        tls: Option<LinkTls>,
    ) -> Dialler {
        Dialler {
            dials: BTreeMap::new(),
            routes: BTreeMap::new(),
            own_addresses,
            alarm,
            tls,
            due_us: u64::MAX,
        }
    }

    pub(super) fn start(&mut self, socket: Socket, address: &str) {
        let is_in_use = |it: &&Rc<Route>| it.works.get() && Rc::strong_count(it) > 1;
        let route = self.routes.get(address).filter(is_in_use);
        let dial = Dial {
            socket,
            query: Query::new(address, true),
            untried: route.map(|it| [Rc::clone(it)].into()),
            attempt: None,
            has_event: false,
            is_readable: false,
            due_us: 0,
        };
        self.dials.insert(socket.slot(), dial);
        self.due_us = 0;
    }

    pub(super) fn cancel(&mut self, socket: Socket) {
        let slot = socket.slot();
        if self.dials.get(&slot).is_some_and(|it| it.socket == socket)
            && let Some((_, route)) = self.dials.remove(&slot).and_then(|it| it.attempt)
        {
            route.works.set(false);
        }
    }

    pub(super) fn set_ready(&mut self, slot: usize, event: &Event) {
        if let Some(dial) = self.dials.get_mut(&slot) {
            dial.is_readable |= event.is_readable() || event.is_read_closed();
            (dial.has_event, dial.due_us, self.due_us) = (true, 0, 0);
        }
    }

    /// Takes the steps that are due. Returns the dials that have ended.
    pub(super) fn advance(
        &mut self,
        registry: &Registry,
        now_us: u64,
    ) -> Vec<(Socket, io::Result<Stream>)> {
        let (has_lookup, mut ended) = (self.alarm.take(), Vec::new());
        if now_us < self.due_us && !has_lookup {
            return ended;
        }
        let mut dials = std::mem::take(&mut self.dials);
        dials.retain(|_, dial| {
            if now_us < dial.due_us && !(has_lookup && dial.untried.is_none()) {
                return true;
            }
            let result = self.step(dial, registry, now_us).transpose();
            result.map(|it| ended.push((dial.socket, it))).is_none()
        });
        self.due_us = dials.values().map(|it| it.due_us).min().unwrap_or(u64::MAX);
        self.dials = dials;
        ended
    }

    pub(super) fn due_us(&self) -> u64 {
        self.due_us
    }

    /// Returns the stream once TCP has connected it.
    fn step(
        &mut self,
        dial: &mut Dial,
        registry: &Registry,
        now_us: u64,
    ) -> io::Result<Option<Stream>> {
        if dial.untried.is_none() {
            dial.untried = self.resolve(&dial.query)?;
        }
        let Some(untried) = &mut dial.untried else {
            dial.due_us = now_us + RESOLVING_US;
            return Ok(None);
        };
        let mut failure = io::Error::from(io::ErrorKind::TimedOut);
        if let Some((socket, route)) = dial.attempt.take() {
            match socket.take_error().unwrap_or_else(Some) {
                None if dial.has_event => return self.open(dial, socket, route).map(Some),
                error => failure = error.unwrap_or(failure),
            }
            route.works.set(false);
        }
        while let Some(route) = untried.pop_front() {
            self.remember(dial.query.address(), &route);
            match self.connect(route.address, dial.socket, registry) {
                Ok(socket) => {
                    dial.attempt = Some((socket, route));
                    (dial.has_event, dial.is_readable) = (false, false);
                    // The logic limits the time of the whole dial.
                    dial.due_us = untried.front().map_or(u64::MAX, |_| now_us + ATTEMPT_US);
                    return Ok(None);
                }
                Err(error) => failure = error,
            }
            route.works.set(false);
        }
        Err(failure)
    }

    /// Returns a name's addresses. The latest one comes first if it has worked, and otherwise last.
    fn resolve(&self, query: &Query) -> io::Result<Option<VecDeque<Rc<Route>>>> {
        let mut addresses = match RESOLVER.poll(query, Some(&self.alarm)) {
            Answer::Pending => return Ok(None),
            Answer::Current(addresses) | Answer::Remembered(addresses) => addresses,
            Answer::Failed(reason) => return Err(io::Error::other(reason)),
        };
        if let Some(latest) = self.routes.get(query.address())
            && let Some(place) = addresses.iter().position(|it| *it == latest.address)
        {
            addresses.rotate_left(place + usize::from(!latest.works.get()));
        }
        let route = |address| {
            let works = Cell::new(false);
            Rc::new(Route { address, works })
        };
        Ok(Some(addresses.into_iter().map(route).collect()))
    }

    /// Makes a route the latest of its name, unless a connection works on the present one.
    fn remember(&mut self, name: &str, route: &Rc<Route>) {
        if self.routes.len() >= ROUTES_MAX {
            self.routes.retain(|_, it| Rc::strong_count(it) > 1);
        }
        let is_in_use = |it: &Rc<Route>| it.works.get() && Rc::strong_count(it) > 1;
        if !self.routes.get(name).is_some_and(is_in_use) {
            self.routes.insert(name.to_owned(), Rc::clone(route));
        }
    }

    fn connect(
        &self,
        address: SocketAddr,
        socket: Socket,
        registry: &Registry,
    ) -> io::Result<TcpStream> {
        if reaches(address, &self.own_addresses) {
            return Err(io::Error::other(
                "this is the sidecar's own address; bind the sidecar to another port",
            ));
        }
        transport::connect(address, registry, Source::Client(socket.slot()).token())
    }

    fn open(&self, dial: &Dial, socket: TcpStream, route: Rc<Route>) -> io::Result<Stream> {
        set_link_options(&socket, route.address)?;
        let transport = match &self.tls {
            Some(tls) => tls.wrap(socket, dial.query.address())?,
            None => Transport::Plain(socket),
        };
        Ok(Stream::link(
            dial.socket,
            transport,
            route,
            dial.is_readable,
        ))
    }
}

/// Returns true if a connection to `address` would arrive at one of this machine's `listeners`.
pub(super) fn reaches(address: SocketAddr, listeners: &[SocketAddr]) -> bool {
    let ip = address.ip().to_canonical();
    let is_covered = |it: &SocketAddr| {
        // Only an address of this machine can be bound.
        let is_wildcard = it.ip().is_unspecified() && it.is_ipv4() == ip.is_ipv4();
        it.ip() == ip || (is_wildcard && UdpSocket::bind((ip, 0)).is_ok())
    };
    (listeners.iter()).any(|it| it.port() == address.port() && is_covered(it))
}
