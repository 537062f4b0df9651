//! One client, with its unanswered requests and its link to a node.
//!
//! A request's bytes stay until its whole reply has gone to the client. A link is only a means: when
//! it ends, the connection holds all that the next link needs.

mod admission;
mod deadline;
mod receive;
mod recover;
mod restore;
mod send;

use std::collections::VecDeque;

use gateway::resumption::Position;
use resp::{Encoder, RequestParser};
use smallvec::SmallVec;

use crate::buffer::Buffer;
use crate::context::Context;
use crate::frames::Scanner;
use crate::request::{Class, Classifier, Effect, Request};
use crate::sessions::Session;
use crate::sockets::{Socket, Sockets};
use crate::state::State;

/// The most unanswered requests that are parsed. A node logs that many reads of one client at most.
const REQUESTS_MAX: usize = 2_048;

/// The size from which a queue of bytes holds back its source.
const QUEUED_BYTES_MAX: usize = 256 << 10;

/// The bytes of unanswered requests from which the client is held back. A round trip carries that much.
const WINDOW_BYTES: usize = 4 << 20;

#[derive(Debug)]
pub(crate) struct Connection {
    slot: usize,
    client: Socket,
    stage: Stage,
    /// The unanswered requests, and then the bytes that are not parsed.
    input: Buffer,
    parsed_bytes: usize,
    parser: RequestParser,
    classifier: Classifier,
    requests: VecDeque<Request>,
    /// False once a request has ended the parsing.
    takes_requests: bool,
    /// True once the client will send no more.
    has_finished: bool,
    state: State,
    session: Option<Session>,
    link: Option<Link>,
    /// True while it is in [`Context::waiting`].
    is_waiting: bool,
    /// The time since which its requests have had no working link.
    troubled_us: Option<u64>,
    /// The latest deadline that any link has given its node.
    valid_us: u64,
    /// The errors of a closing client. They wait for `valid_us`, until which a node may still run a request.
    last_errors: Vec<u8>,
    /// The run of the node that has turned the last link away, and the time of that.
    refused: Option<(u64, u64)>,
    /// The ids after which the first request reads, if it is an `XREAD` that has begun to wait.
    stream_ids: Option<Vec<String>>,
    /// The ids that the client has got from `CLIENT ID`.
    aliases: Vec<u64>,
    /// The bytes that the sidecar's total has for this connection.
    pub(crate) charged_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Open,
    /// Bytes pass in both directions, and the connection ends with its link.
    Opaque,
    /// The client gets its last output until this time.
    Closing(u64),
    Closed,
}

#[derive(Debug)]
struct Link {
    socket: Socket,
    /// The [run](crate::nodes::Chosen::run) of its node.
    run: u64,
    opened_us: u64,
    is_connected: bool,
    /// True once the requests that restore the client's state are sent.
    is_restored: bool,
    /// The sidecar's own requests whose replies come next. No client's request is in flight meanwhile.
    controls: VecDeque<Control>,
    /// The first requests, which this link has got.
    sent: Sent,
    /// The deadline that the node has for further requests, or 0.
    deadline_us: u64,
    /// The time to start that requests get after one has missed its deadline, until the next reply.
    patience_us: u64,
    is_attached: bool,
    /// True once the node sends notices.
    has_had_session: bool,
    /// The node has refused a session, and is not asked again before this time.
    sessionless_until_us: u64,
    /// True if the link has logged something, so that `WAIT` covers the client's earlier writes.
    has_logged: bool,
    /// The time since which it takes no requests, because another node is chosen.
    leaving_us: Option<u64>,
    /// True once its writing side is shut down.
    has_finished: bool,
    /// The connection's id at the node, until the rest of its state is restored.
    client_id: Option<u64>,
    input: Buffer,
    scanner: Scanner,
    /// The position of the message that comes next.
    position: Option<Position>,
    /// The versions of the `WATCH` that is answered next.
    versions: Option<Vec<u64>>,
    /// The reply to `EXEC` if this node has refused a command that the former one had queued.
    abort: Option<Vec<u8>>,
    /// The confirmations that the first request has got, and the number that it lacks.
    confirmations: (Vec<Vec<u8>>, usize),
}

#[derive(Clone, Copy, Debug, Default)]
struct Sent {
    count: usize,
    bytes: usize,
    write_count: usize,
    /// The number of those that [hold writes back](Request::holds_writes).
    read_count: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Control {
    /// This many replies of requests that restore the state.
    Restore(usize),
    /// This many confirmations of restored subscriptions.
    Confirmations(usize),
    /// This many replies to the commands of a restored transaction. A refusal only aborts it.
    Queued(usize),
    Open {
        secret: u64,
    },
    Resume,
    Attach,
    ClientId,
}

impl Connection {
    pub(crate) fn new(slot: usize, client: Socket) -> Connection {
        Connection {
            slot,
            client,
            stage: Stage::Open,
            input: Buffer::default(),
            parsed_bytes: 0,
            parser: RequestParser::new(),
            classifier: Classifier::default(),
            requests: VecDeque::new(),
            takes_requests: true,
            has_finished: false,
            state: State::default(),
            session: None,
            link: None,
            is_waiting: false,
            troubled_us: None,
            valid_us: 0,
            last_errors: Vec::new(),
            refused: None,
            stream_ids: None,
            aliases: Vec::new(),
            charged_bytes: 0,
        }
    }

    #[inline]
    pub(crate) fn client_received(&mut self, bytes: &[u8], context: &mut Context) {
        match (self.stage, &self.link) {
            (Stage::Open, _) => self.input.push(bytes),
            (Stage::Opaque, Some(link)) => context.sockets.send(link.socket, bytes),
            _ => {}
        }
    }

    /// Notes that the client sends no more. Its requests still run, as at a node.
    pub(crate) fn client_finished(&mut self) {
        self.has_finished = true;
    }

    /// Takes its turn among the connections that wait for a link.
    pub(crate) fn end_wait(&mut self) {
        self.is_waiting = false;
    }

    /// Does all that is possible after an event.
    #[inline]
    pub(crate) fn advance(&mut self, context: &mut Context) {
        while self.stage == Stage::Open {
            self.parse(context);
            if !self.answer_locally(context) && !self.send(context) {
                break;
            }
        }
        if self.has_finished || context.is_stopping {
            self.wind_down(context);
        }
        if matches!(self.stage, Stage::Closing(_)) {
            self.go_on_closing(context);
        }
        if self.wants_input(self.client, &context.sockets) {
            context.sockets.release(self.client);
        }
        if let Some(link) = &self.link
            && self.wants_input(link.socket, &context.sockets)
        {
            context.sockets.release(link.socket);
        }
    }

    /// Returns true if the shell may read the client or the link.
    #[inline]
    pub(crate) fn wants_input(&self, socket: Socket, sockets: &Sockets) -> bool {
        let is_output_full = sockets.output(self.client).len() >= QUEUED_BYTES_MAX;
        if socket != self.client {
            return !is_output_full;
        }
        let window_bytes = match self.state.is_admitted {
            true => WINDOW_BYTES,
            // A stranger must not make the sidecar store its requests, or their replies.
            false if is_output_full => return false,
            false => QUEUED_BYTES_MAX,
        };
        let has_room = match (self.stage, &self.link) {
            (Stage::Opaque, Some(link)) => sockets.output(link.socket).len() < QUEUED_BYTES_MAX,
            // A request that is larger than the window must still arrive.
            _ => self.input.len() < window_bytes || self.requests.is_empty(),
        };
        // Many clients write a whole pipeline before they read. A client that waits for a key must
        // be read too, or the sidecar would not notice that it has left.
        has_room || is_output_full || self.blocked_request().is_some()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.stage == Stage::Closed
    }

    pub(crate) fn memory(&self, sockets: &Sockets) -> usize {
        let link = self.link.as_ref();
        let of_link = link.map_or(0, |it| it.input.memory() + sockets.memory(it.socket));
        let parsed = self.requests.len() * size_of::<Request>() + size_of_val(self.parser.args());
        self.input.memory()
            + self.last_errors.len()
            + parsed
            + self.state.memory()
            + sockets.memory(self.client)
            + of_link
    }

    /// Returns the size of the largest copy that its next event may make, when a buffer grows or a
    /// whole frame is passed on.
    pub(crate) fn next_copy_bytes(&self) -> usize {
        let reply = self.link.as_ref().map_or(0, |it| it.input.memory());
        let is_arriving = self.parsed_bytes < self.input.len();
        reply.max(if is_arriving { self.input.memory() } else { 0 })
    }

    #[inline]
    fn parse(&mut self, context: &mut Context) {
        while self.takes_requests
            && self.parsed_bytes < self.input.len()
            && self.requests.len() < REQUESTS_MAX
        {
            let (input, limits) = (&self.input[self.parsed_bytes..], self.limits());
            let request = match self.parser.parse(input, &limits) {
                Ok(None) => return,
                Ok(Some(length)) => {
                    let (source, ranges) = (self.parser.source(input), self.parser.args().iter());
                    let args: SmallVec<[_; 8]> = ranges.map(|it| &source[it.clone()]).collect();
                    self.classifier.classify(&args, length, context.now_us)
                }
                Err(error) if admission::needs_login(error) => {
                    return self.check_login(error, context);
                }
                Err(error) => Request {
                    effect: Effect::Malformed(error),
                    ..self.classifier.classify(&[], 0, context.now_us)
                },
            };
            if request.length > QUEUED_BYTES_MAX {
                self.parser = RequestParser::new();
            }
            self.takes_requests = !matches!(
                request.effect,
                Effect::Quit | Effect::Opaque | Effect::Malformed(_)
            );
            self.parsed_bytes += request.length;
            self.requests.push_back(request);
            context.counts.requests += 1;
        }
    }

    /// Answers the first request if it needs no node. Returns true if it has.
    #[inline]
    fn answer_locally(&mut self, context: &mut Context) -> bool {
        match self.requests.front().map(|it| it.effect) {
            Some(Effect::Local(reply)) => self.end_request(reply, context),
            Some(Effect::LoginCheck(_)) if self.state.is_admitted => self.end_login_check(context),
            Some(Effect::Malformed(error)) => {
                if !error.is_silent() {
                    let protocol = self.state.protocol;
                    let write = |out: &mut _| Encoder::new(out, protocol).protocol_error(&error);
                    context.sockets.write(self.client, write);
                }
                self.begin_closing(context);
            }
            _ => return false,
        }
        true
    }

    /// Gives the client the reply to its first request, and drops that request.
    #[inline]
    fn end_request(&mut self, reply: &[u8], context: &mut Context) {
        let Some(request) = self.requests.pop_front() else {
            return;
        };
        if !request.is_silent {
            context.sockets.send(self.client, reply);
        }
        if let Some(link) = self.link.as_mut().filter(|it| it.sent.count > 0) {
            link.sent.remove(&request);
            link.patience_us = 0;
        }
        self.input.consume(request.length);
        self.parsed_bytes -= request.length;
        (self.troubled_us, self.refused, self.stream_ids) = (None, None, None);
        if self.requests.is_empty() && self.requests.capacity() > 64 {
            self.requests = VecDeque::new();
        }
    }

    /// Returns the request that waits for keys at the node, if there is one.
    fn blocked_request(&self) -> Option<&Request> {
        let is_sent = self.link.as_ref().is_some_and(|it| it.sent.count > 0);
        self.requests.front().filter(|it| it.blocks && is_sent)
    }

    fn sent_requests(&self) -> impl Iterator<Item = &Request> {
        let count = self.link.as_ref().map_or(0, |it| it.sent.count);
        self.requests.iter().take(count)
    }
}

impl Sent {
    #[inline]
    fn add(&mut self, request: &Request) {
        self.count += 1;
        self.bytes += request.length;
        self.write_count += usize::from(request.class == Class::Write);
        self.read_count += usize::from(request.holds_writes());
    }

    #[inline]
    fn remove(&mut self, request: &Request) {
        self.count -= 1;
        self.bytes -= request.length;
        self.write_count -= usize::from(request.class == Class::Write);
        self.read_count -= usize::from(request.holds_writes());
    }
}
