//! The servers on which the checks run. Each has an administrator, and a connection of the user `app`.

use kv::users::{CHANGE, Context, UserId};
use kv::{CommandTable, Handler, Read, ReadEnv, Sequel, Store};
use resp::{Encoder, Protocol, ReplyParser, Value};

use super::{Words, parse};
use crate::common::{Client, show};
use crate::shards::Shards;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Who {
    Admin,
    App,
}

pub(super) trait Subject {
    /// Runs a pipeline, and returns its replies.
    fn run(&mut self, who: Who, requests: &[Words]) -> Vec<Value>;

    /// Runs the requests of a text, and returns their replies with semicolons between them.
    fn ask(&mut self, who: Who, text: &str) -> String {
        Vec::from_iter(self.run(who, &parse(text)).iter().map(show)).join(";")
    }

    /// Replaces the rules of `app`, and logs it in.
    fn grant(&mut self, rules: &str) {
        let request = format!("ACL SETUSER app reset on nopass {rules}");
        assert_eq!(self.ask(Who::Admin, &request), "OK", "{rules}");
        assert_eq!(self.ask(Who::App, "AUTH app any"), "OK");
    }
}

/// Clients of the ordinary port of a whole node.
pub(super) struct Node {
    pub(super) shards: Shards,
    pub(super) group: usize,
    clients: [Client; 2],
}

impl Node {
    pub(super) fn unsharded() -> Node {
        Node::of(Shards::new(1, |_| {}), 1)
    }

    /// Returns a node whose relay takes the keys with the tag `{t}` to another shard.
    pub(super) fn relaying() -> Node {
        let mut shards = Shards::resting(2, 1);
        let other = 3 - shards.owner("t");
        Node::of(shards, other)
    }

    pub(super) fn of(mut shards: Shards, group: usize) -> Node {
        // The other modes allow fewer commands.
        shards.set_cluster_mode();
        let clients = [(); 2].map(|()| shards.group(group).client(1));
        Node {
            shards,
            group,
            clients,
        }
    }
}

impl Subject for Node {
    fn run(&mut self, who: Who, requests: &[Words]) -> Vec<Value> {
        let (group, client) = (self.group, self.clients[who as usize]);
        let (mut bytes, mut replies) = (Vec::new(), Vec::new());
        for request in requests {
            resp::encode_request(&mut bytes, request);
        }
        self.shards.group(group).receive(client, &bytes);
        self.shards.run_until("all replies", |shards| {
            let world = shards.group(group);
            world.settle();
            replies.extend(std::iter::from_fn(|| world.reply(client)));
            replies.len() >= requests.len()
        });
        replies
    }
}

/// A store without a node. It is quick, and takes any command table.
pub(super) struct Bare {
    store: Store,
    database: u8,
    /// True if the answer to a query replaces the last reply.
    has_query: bool,
}

impl Bare {
    pub(super) fn new(table: &'static CommandTable) -> Bare {
        let mut store = Store::new().with_commands(table);
        store.bootstrap([7; 16]);
        Bare {
            store,
            database: 0,
            has_query: false,
        }
    }

    fn execute(&mut self, who: Who, args: &[&[u8]], out: &mut Encoder<'_>) {
        let store = &mut self.store;
        let spec = store.commands().lookup_request(args);
        let Some(spec) = spec.filter(|it| it.accepts_argument_count(args.len())) else {
            return out.error("ERR no such request");
        };
        let app = store.users().named(b"app").filter(|_| who == Who::App);
        let user = app.map_or(UserId::DEFAULT, |it| it.id());
        if let Err(denial) = store
            .state()
            .authorize(Some(user), spec, self.database, args)
        {
            return out.error(denial.error(Context::Request));
        }
        store.begin_entry(store.applied() + 1, 1_000_000);
        let env = ReadEnv {
            wall_ms: 0,
            seed: 1,
        };
        match (spec.handler, spec.name) {
            (Handler::Read(_), _) => {
                let read = Read::new(spec, self.database, args, env);
                let sequel = store.answer(&read, &mut 0, out).sequel;
                self.has_query = matches!(sequel.as_deref(), Some(Sequel::Query(_)));
            }
            (Handler::Write(_), _) => _ = store.write(spec, self.database, args, &mut Unheard, out),
            (_, "setuser") => _ = store.write(&CHANGE, 0, args, &mut Unheard, out),
            (_, "select") => {
                self.database = args[1][0] - b'0';
                out.ok();
            }
            _ => out.ok(),
        }
    }
}

impl Subject for Bare {
    fn run(&mut self, who: Who, requests: &[Words]) -> Vec<Value> {
        let run = |request: &Words| {
            let (args, mut reply) = (
                Vec::from_iter(request.iter().map(Vec::as_slice)),
                Vec::new(),
            );
            self.execute(who, &args, &mut Encoder::new(&mut reply, Protocol::Resp2));
            if std::mem::take(&mut self.has_query) {
                return Value::Integer(0);
            }
            let parsed = ReplyParser::new().parse(&reply).expect("a reply");
            // A command that waits has no reply yet.
            parsed.map_or(Value::Integer(0), |(value, _)| value)
        };
        requests.iter().map(run).collect()
    }
}

struct Unheard;

impl kv::Effects for Unheard {
    fn publish(&mut self, _: bool, _: &[u8], _: &[u8]) -> i64 {
        0
    }

    fn key_event(&mut self, _: kv::KeyEvent, _: u8, _: &[u8]) {}
}
