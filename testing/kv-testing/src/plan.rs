//! Chooses the requests of the matrix: the generated ones, and variants with odd keys and arguments.
//!
//! A variant replaces a word by its form, not by its name. So a new command needs no entry here.

use std::collections::{BTreeMap, BTreeSet};

use kv::{CommandSpec, CommandTable, Group};

use crate::execution::{Mode, execute};
use crate::fixture::{Fixture, TIME_MS};
use crate::requests::{Request, commands, generate};
use crate::values::{NUMBERS, TEXTS, documents, paths};

/// The commands to check, and the amount of their data and requests.
pub struct Plan {
    pub commands: Vec<&'static CommandSpec>,
    /// The number of elements in a long value or request.
    pub size: usize,
    /// The number of generated requests of a command, and of its variants for each odd value.
    pub rounds: usize,
    pub first_seed: u64,
    pub seed_count: u64,
    /// Commands on keys of any type get JSON documents and Bloom filters too.
    pub has_modules: bool,
    /// Replaces the table that executes the requests.
    pub table: Option<&'static CommandTable>,
}

impl Plan {
    /// Returns a plan for the commands and the seeds that the environment selects.
    pub fn new(size: usize, rounds: usize) -> Plan {
        let variable = |name| std::env::var(name).ok();
        let mut selected = Vec::from_iter(commands());
        if let Some(names) = variable("QUORATE_TEST_COMMANDS") {
            let find = |name: &str| commands().find(|spec| spec.full_name() == name);
            let find = |name| find(name).unwrap_or_else(|| panic!("no command {name:?}"));
            selected = names.split(',').map(find).collect();
        }
        let seeds = variable("QUORATE_TEST_SEEDS");
        Plan {
            commands: selected,
            size,
            rounds,
            first_seed: 0,
            seed_count: seeds.map_or(1, |it| it.parse().expect("a number")),
            has_modules: true,
            table: None,
        }
    }

    pub fn only(mut self, is_kept: impl Fn(&CommandSpec) -> bool) -> Plan {
        self.commands.retain(|spec| is_kept(spec));
        self
    }

    pub fn without_modules(mut self) -> Plan {
        self.has_modules = false;
        self.only(|spec| !matches!(spec.group, Group::Json | Group::Bloom))
    }

    /// Returns the requests of each group, in the order of the commands. Some of them are refused.
    pub fn requests(&self) -> impl Iterator<Item = (Group, Vec<Request>)> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for spec in &self.commands {
            groups.entry(group_of(spec)).or_default().push(*spec);
        }
        groups.into_iter().map(|(group, specs)| {
            let (mut fixture, mut requests) = (Fixture::new(group, self), Vec::new());
            for spec in specs {
                for seed in (self.first_seed..).take(self.seed_count as usize) {
                    requests.extend(self.requests_of(spec, &mut fixture, seed));
                }
            }
            (group, requests)
        })
    }

    fn requests_of(&self, spec: &CommandSpec, fixture: &mut Fixture, seed: u64) -> Vec<Request> {
        let mut requests = generate(spec, &mut fixture.world, seed, self.rounds);
        // The last one may be a refused one.
        let base_count = requests.len().min(self.rounds);
        if spec.arguments.contains("serialized-value") {
            fixture.reset();
        }
        let mut variants = Variants {
            spec,
            state: seed << 16 | u64::from(spec.id.0),
            fixture,
        };
        for round in 0..self.rounds {
            for value in 0..variants.fixture.values.len() {
                let base = &requests[(round + value) % base_count];
                requests.push(variants.of(base, value));
            }
        }
        let mut seen = BTreeSet::new();
        requests.retain(|request| seen.insert(request.words.clone()));
        requests
    }
}

/// Returns the group on whose values a command runs.
pub fn group_of(spec: &CommandSpec) -> Group {
    match spec.group {
        Group::PubSub | Group::Server | Group::Cluster => Group::Generic,
        group => group,
    }
}

struct Variants<'a> {
    spec: &'a CommandSpec,
    fixture: &'a mut Fixture,
    state: u64,
}

impl Variants<'_> {
    /// Returns a request that names the odd value with this number. It may have an odd argument too.
    fn of(&mut self, base: &Request, value: usize) -> Request {
        let mut words = base.words.clone();
        let keys = kv::command_keys(self.spec, &base.args()).unwrap_or_default();
        let certain = self.below(keys.len().clamp(1, 2));
        for (at, &place) in keys.iter().enumerate() {
            if at == certain || self.below(2) == 0 {
                words[place].clone_from(&self.fixture.values[value].key);
            }
        }
        let mut is_key = vec![false; words.len()];
        keys.iter().for_each(|&place| is_key[place] = true);
        let first = 1 + usize::from(!self.spec.container.is_empty());
        let is_keyword = |word: &[u8]| word.first().is_some_and(u8::is_ascii_uppercase);
        let places = (first..words.len()).filter(|&at| !is_key[at] && !is_keyword(&words[at]));
        // Most options are near an end of a long request.
        let mut places = Vec::from_iter(places);
        if places.len() > 8 {
            places.drain(4..places.len() - 4);
        }
        let odd = self.below(2 * places.len() + 1);
        for (at, &place) in places.iter().enumerate() {
            if let Some(word) = self.replacement(&words[place], at == odd, value) {
                words[place] = word;
            }
        }
        Request { words }
    }

    /// Returns another word of the same form. Only payloads, times and paths change without `is_odd`.
    fn replacement(&mut self, word: &[u8], is_odd: bool, value: usize) -> Option<Vec<u8>> {
        let is_json = self.spec.group == Group::Json;
        let Ok(text) = str::from_utf8(word) else {
            return self.dump(value);
        };
        Some(match text {
            // The generator's time in the future is in the past of a fixture.
            "2000000000" => (self.pick(&[TIME_MS / 1_000, TIME_MS]) + 90_000)
                .to_string()
                .into(),
            _ if is_json && text.starts_with(['$', '.']) => self.pick(&paths()).into(),
            _ if !is_odd => return None,
            _ if is_json && self.below(2) == 0 => self.pick(&documents()).into(),
            _ if text.parse::<f64>().is_ok() => {
                self.pick(&Vec::from_iter(NUMBERS.split(' '))).into()
            }
            _ => self.pick(TEXTS).into(),
        })
    }

    fn dump(&mut self, value: usize) -> Option<Vec<u8>> {
        let words = vec![b"DUMP".to_vec(), self.fixture.values[value].key.clone()];
        let request = Request { words };
        let reply = execute(&mut self.fixture.world.replica, &request, Mode::Alone).reply;
        let (payload, _) = resp::ReplyParser::new().parse(&reply).ok()??;
        payload.as_bytes().map(<[u8]>::to_vec)
    }

    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }

    fn below(&mut self, end: usize) -> usize {
        crate::requests::below(&mut self.state, end)
    }
}
