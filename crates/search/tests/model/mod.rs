//! Compares an index with a model that has none, and with a fresh build, while random documents come and go.
//!
//! `QUORATE_TEST_SEEDS=1000` runs more seeds.

mod judge;
mod random;

use std::collections::BTreeMap;

use search::hits::{Hits, Search};
use search::{Budget, Figures, Request, Scope, Visible};

use self::judge::Model;
use self::random::Random;
use crate::common::{Fixture, Plain, hits_of};

const KEY_COUNT: u64 = 220;

struct World {
    random: Random,
    fixture: Fixture,
    documents: BTreeMap<Vec<u8>, Plain>,
    version: u64,
}

#[test]
fn answers_equal_those_of_the_model_and_of_a_fresh_build() {
    let seed_count = std::env::var("QUORATE_TEST_SEEDS").map_or(5, |it| it.parse().unwrap());
    let (mut query_count, mut partial_count) = (0, 0);
    for seed in 0..seed_count {
        let mut world = World::new(seed);
        for removal_percent in [0, 30, 80, 10] {
            world.churn(KEY_COUNT, 400, removal_percent);
            let mut fresh = world.fresh();
            fresh.view();
            let (definition, time_ms) = (world.fixture.definition.clone(), world.fixture.time_ms);
            let model = Model::new(&definition, world.documents.values(), time_ms);
            check_figures(
                &model,
                &world.fixture.index.figures(),
                &fresh.index.figures(),
            );
            for _ in 0..20 {
                let total = world.check_query(&model, &fresh, seed);
                query_count += 1;
                partial_count += usize::from(total > 0 && total < model.documents.len() as u64);
            }
        }
    }
    assert!(
        partial_count > query_count / 2,
        "only {partial_count} queries select a part"
    );
}

/// Common terms have bitmaps here, and the model would be too slow.
#[test]
fn a_view_answers_like_a_fresh_build_of_its_moment() {
    for seed in 0..3 {
        let (mut world, mut moments) = (World::new(seed), Vec::new());
        for removal_percent in [0, 20, 70] {
            world.churn(2_000, 2_500, removal_percent);
            let scope = world.fixture.scope();
            moments.push((world.fixture.view(), world.fresh().view(), scope));
        }
        for (view, fresh, scope) in moments.iter().cycle().take(90) {
            let args = world.random.search(&world.fixture.definition);
            let args = Vec::from_iter(args.iter().map(Vec::as_slice));
            let budget = &mut { Budget::UNLIMITED };
            let request = Request::parse(&world.fixture.definition, &args, budget).unwrap();
            let [own, fresh] =
                [view, fresh].map(|it| hits_of(it.run(&request, *scope, budget).unwrap()));
            assert_eq!(
                own,
                fresh,
                "seed {seed}: {}",
                args.join(&b' ').escape_ascii()
            );
        }
    }
}

#[test]
fn churn_leaves_about_the_bytes_of_a_fresh_build() {
    for (seed, removal_percent) in [(0, 10), (1, 50), (2, 90)] {
        let mut world = World::new(seed);
        world.churn(800, 1200, 0);
        world.churn(800, 2000, removal_percent);
        let mut fresh = world.fresh();
        for fixture in [&mut world.fixture, &mut fresh] {
            fixture.view();
            while fixture.index.tend(10_000) {}
        }
        let [bytes, fresh] = [&world.fixture, &fresh].map(|it| it.index.figures().bytes);
        assert!(
            bytes.abs_diff(fresh) <= fresh / 4,
            "{bytes} after churn, {fresh} fresh"
        );

        (world.documents.keys()).for_each(|it| world.fixture.remove(it));
        while world.fixture.index.tend(10_000) {}
        let [emptied, new] = [world.fixture, World::new(seed).fixture].map(|it| it.index.figures());
        assert_eq!(without_bytes(&emptied), without_bytes(&new));
        assert!(emptied.bytes <= new.bytes + new.bytes / 5, "{emptied:?}");
    }
}

impl World {
    fn new(seed: u64) -> World {
        let mut random = Random(seed);
        World {
            fixture: Fixture::new(&random.schema()),
            random,
            documents: BTreeMap::new(),
            version: 0,
        }
    }

    fn churn(&mut self, key_count: u64, change_count: usize, removal_percent: u64) {
        let (random, fixture) = (&mut self.random, &mut self.fixture);
        for _ in 0..change_count {
            let key = format!("k{}", random.below(key_count));
            // The keys of one transaction have the same version.
            self.version += random.below(2);
            if random.below(100) < removal_percent {
                self.documents.remove(key.as_bytes());
                fixture.remove(key.as_bytes());
            } else {
                let mut new = random.document(&fixture.definition, &key, fixture.time_ms);
                if let Some(old) = self.documents.get(&new.key)
                    && random.one_in(2)
                {
                    // Only one field changes, or only the time of expiry.
                    let name = &fixture.definition.fields[random.below(8) as usize]
                        .path
                        .text();
                    let name = random.one_in(2).then_some(*name);
                    new.fields.retain(|it| Some(&it.name[..]) == name);
                    new.fields.extend(
                        old.fields
                            .iter()
                            .filter(|it| Some(&it.name[..]) != name)
                            .cloned(),
                    );
                }
                new.version = self.version;
                self.documents.insert(new.key.clone(), new.clone());
                fixture.put(new);
            }
            match random.below(40) {
                // Changes may see a later time than the last call of `expire`.
                0 => fixture.time_ms += random.below(5),
                1 | 2 => drop(fixture.index.tend(random.below(2_000))),
                3 | 4 => drop(fixture.view()),
                _ => {}
            }
        }
        fixture.advance_to(fixture.time_ms + random.below(10));
    }

    fn fresh(&self) -> Fixture {
        let mut fresh = Fixture::of(self.fixture.definition.clone());
        fresh.time_ms = self.fixture.time_ms;
        for document in self.documents.values().rev() {
            fresh.put(document.clone());
        }
        fresh
    }

    /// Returns the number of matches.
    fn check_query(&mut self, model: &Model<'_>, fresh: &Fixture, seed: u64) -> u64 {
        let args = self.random.search(&self.fixture.definition);
        let args = Vec::from_iter(args.iter().map(Vec::as_slice));
        let case = format!(
            "seed {seed}: {}",
            String::from_utf8_lossy(&args.join(&b' '))
        );
        let request = Request::parse(&self.fixture.definition, &args, &mut { Budget::UNLIMITED });
        let Ok(Request::Search(mut search)) = request else {
            panic!("{case}: {request:?}")
        };
        let hides = self.random.one_in(5);
        let keeps = move |key: &[u8]| !hides || !key[key.len() - 1].is_multiple_of(3);
        let all_keys = model.documents.iter().map(|it| it.key.clone());
        let (shown, hidden): (Vec<_>, Vec<_>) = all_keys.partition(|key| keeps(key));
        let keys = match self.random.below(3) {
            0 if hides => Visible::Accepted(&keeps),
            1 if hides => Visible::Only(&shown),
            _ => Visible::Except(&hidden),
        };
        let run = |fixture: &Fixture, search: &Search| -> Hits {
            let scope = Scope {
                keys,
                ..fixture.scope()
            };
            let request = Request::Search(search.clone());
            hits_of(
                fixture
                    .index
                    .run(&request, scope, &mut { Budget::UNLIMITED })
                    .unwrap(),
            )
        };

        search.count = 10_000;
        let mut all = run(&self.fixture, &search);
        assert_eq!(all, run(fresh, &search), "{case}");
        assert!(
            all.rows
                .is_sorted_by(|left, right| search.order(left, right).is_lt()),
            "{case}"
        );

        (search.offset, search.count) =
            (self.random.below(3) as usize, self.random.below(8) as usize);
        let first = run(&self.fixture, &search);
        assert_eq!(first.total, all.total, "{case}");
        if search.count > 0 {
            assert_eq!(
                first.rows,
                all.rows[..search.rows_max().min(all.rows.len())],
                "{case}"
            );
        }

        let expected = model.search(&search, &keeps);
        all.rows.sort_by(|left, right| left.key.cmp(&right.key));
        let keys = Vec::from_iter(all.rows.iter().map(|it| it.key.escape_ascii().to_string()));
        assert_eq!(
            keys,
            Vec::from_iter(expected.iter().map(|it| it.key.escape_ascii().to_string())),
            "{case}"
        );
        assert_eq!(all.total, expected.len() as u64, "{case}");
        for (row, it) in all.rows.iter().zip(&expected) {
            assert_eq!(
                (row.distance, &row.sort_value),
                (it.distance, &it.sort_value),
                "{case}"
            );
            // The index has the constants of BM25 in single precision.
            let is_close = it
                .score
                .is_none_or(|it| (row.score - it).abs() <= it * 1e-6);
            assert!(is_close, "{case}: {row:?} is not {it:?}");
        }
        all.total
    }
}

fn check_figures(model: &Model<'_>, figures: &Figures, fresh: &Figures) {
    // The counts of terms and records depend on the segments.
    assert_eq!(figures.last_failure, fresh.last_failure);
    assert_eq!(figures.document_count, model.documents.len() as u64);
    assert_eq!(figures.failure_count, model.failures.len() as u64);
    let last = figures.last_failure.clone().map(|it| (it.version, it.key));
    assert_eq!(last.as_ref(), model.failures.iter().max());
}

fn without_bytes(figures: &Figures) -> Figures {
    let mut figures = Figures {
        bytes: 0,
        ..figures.clone()
    };
    figures.fields.iter_mut().for_each(|it| it.bytes = 0);
    figures
}
