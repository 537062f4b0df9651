//! The store on which the matrix runs the requests of one group of commands.

use kv::{Group, Store, WaitNote};
use resp::{Encoder, Protocol};

use crate::plan::Plan;
use crate::requests::Request;
use crate::support::{Replica, spec_of};
use crate::values::{Value, values_of};
use crate::world::{self, World, keys_of};

/// The database with the templates of the odd values.
const TEMPLATES: u8 = 8;

/// The log's time is in the year 2096, so that a real server lets nothing expire.
pub const TIME_MS: u64 = 4_000_000_000_000;

/// A huge offset must not make a string that takes long to compare.
pub const BYTES_MAX: &str = "4mb";

/// Restoring more keys one by one takes longer than restoring all.
const NAMED_KEYS_MAX: usize = 8;

/// A [`World`] with odd values too. Each value shares its memory with its template.
pub struct Fixture {
    pub world: World,
    pub values: Vec<Value>,
    group: Group,
    /// The keys that the current request may change. `None` stands for all.
    pub named_keys: Option<Vec<Vec<u8>>>,
    /// The hash of the state, and the sizes of databases 0 and 1, before that request.
    clean: (u64, [usize; 2]),
    has_feed: bool,
}

impl Fixture {
    /// Returns an empty store. [`Fixture::reset`] fills it.
    pub fn new(group: Group, plan: &Plan) -> Fixture {
        Fixture::in_replica(Replica::new(), group, plan)
    }

    pub fn in_replica(mut replica: Replica, group: Group, plan: &Plan) -> Fixture {
        replica.time_ms = TIME_MS;
        if let Some(table) = plan.table {
            replica.store = replica.store.with_commands(table);
        }
        let mut values = values_of(group, plan.size);
        let needs_module = |key: &[u8]| key.starts_with(b"json") || key.starts_with(b"bloom");
        values.retain(|value| plan.has_modules || !needs_module(&value.key));
        Fixture {
            world: World::in_replica(replica, group, plan.size),
            values,
            group,
            named_keys: None,
            clean: Default::default(),
            has_feed: false,
        }
    }

    /// Restores all values and settings.
    pub fn reset(&mut self) {
        if self.store().key_count(TEMPLATES) == 0 {
            self.create_templates();
        }
        self.world.reset();
        self.world.replica.database = TEMPLATES;
        for Value { key, .. } in &self.values {
            self.world.run_args(&[b"COPY", key, key, b"DB", b"0"]);
        }
        self.world.replica.database = 0;
        self.set_limits();
        self.clean = self.summary();
    }

    /// Restores what the last request has changed, and notes the keys of the next one.
    pub fn reset_for(&mut self, next: &Request) {
        // A waiting client would take elements from a later request.
        for (wait, _) in Vec::from_iter(self.store().waits_of(0)) {
            self.world.replica.begin_entry();
            let Replica { store, effects, .. } = &mut self.world.replica;
            let out = &mut Encoder::discard(Protocol::Resp2);
            store.apply_note(WaitNote::Forget(wait), effects, out);
        }
        if std::mem::take(&mut self.has_feed) {
            self.world.run("QUORATE FEED DELETE feed");
        }
        if self.summary() != self.clean {
            match self.named_keys.take() {
                Some(keys) if self.restore(&keys) => self.clean = self.summary(),
                _ => self.reset(),
            }
        }
        let args = next.args();
        let spec = spec_of(&args);
        self.named_keys = match spec.is_write() {
            true => kv::command_keys(spec, &args).ok(),
            false => Some(Vec::new()),
        }
        .filter(|places| (usize::from(spec.is_write())..=NAMED_KEYS_MAX).contains(&places.len()))
        .map(|places| places.iter().map(|&at| args[at].to_vec()).collect());
    }

    /// Adds a feed of all changes, with their values, until the next [`Fixture::reset_for`].
    pub fn add_feed(&mut self) {
        self.world.run("QUORATE FEED CREATE feed VALUES 1mb");
        self.has_feed = true;
    }

    pub fn set(&mut self, setting: &str, value: impl std::fmt::Display) {
        self.world.run(&format!("QUORATE SET {setting} {value}"));
    }

    pub fn store(&mut self) -> &mut Store {
        &mut self.world.replica.store
    }

    /// Restores some keys and the settings. Returns false if a database then has another size.
    fn restore(&mut self, keys: &[Vec<u8>]) -> bool {
        self.set_limits();
        for key in keys {
            self.world.run_args(&[b"DEL", key]);
            let is_plain = keys_of(self.group).iter().any(|it| it.as_bytes() == key);
            self.world.replica.database = if is_plain {
                world::TEMPLATES
            } else {
                TEMPLATES
            };
            self.world.run_args(&[b"COPY", key, key, b"DB", b"0"]);
            self.world.replica.database = 0;
        }
        self.world.replica.effects = Default::default();
        self.summary().1 == self.clean.1
    }

    fn set_limits(&mut self) {
        let steps = self.world.steps_max();
        self.world.run(&format!(
            "QUORATE SET command-steps-max {steps} command-bytes-max {BYTES_MAX}"
        ));
    }

    fn summary(&self) -> (u64, [usize; 2]) {
        let store = &self.world.replica.store;
        (store.rolling_hash(), [0, 1].map(|it| store.key_count(it)))
    }

    fn create_templates(&mut self) {
        self.set("command-steps-max", "300000000 command-bytes-max 1gb");
        self.world.replica.database = TEMPLATES;
        for (at, value) in self.values.iter().enumerate() {
            for command in &value.commands {
                let args = Vec::from_iter(command.iter().map(Vec::as_slice));
                self.world.run_args(&args);
            }
            if at % 2 == 0 {
                self.world.run_args(&[b"EXPIRE", &value.key, b"9000"]);
            }
        }
    }
}
