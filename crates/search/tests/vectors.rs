//! The recall of large `HNSW` fields at the default effort, and the options that change it.

use std::ops::Range;

use roaring::RoaringBitmap;
use search::vector::{ElementType, Metric, Neighbour, Originals, Probe, Shape, VectorField};
use search::{Budget, Request};

use crate::common::{Fixture, Plain, Value};

const COUNT: u32 = 12_000;
const DIMENSION: usize = 32;
const QUERY_COUNT: u32 = 100;

/// Returns a number between -1 and 1 that depends only on the arguments.
fn random(seed: u32, at: usize) -> f32 {
    let bytes = [seed, at as u32].map(u32::to_le_bytes);
    xxhash_rust::xxh3::xxh3_64(bytes.as_flattened()) as i32 as f32 / i32::MAX as f32
}

/// Returns a vector near its topic. The topics overlap, so neighbours lie in many partitions.
fn blob(number: u32, topic: u32) -> Vec<u8> {
    let element = |at| 0.3 + random(!topic, at) + random(number, at);
    (0..DIMENSION)
        .flat_map(|at| element(at).to_le_bytes())
        .collect()
}

/// An approximate field, and an exact one with the same documents.
struct Fields {
    fields: [VectorField; 2],
    blobs: Vec<Vec<u8>>,
}

impl Fields {
    fn new(metric: Metric) -> Fields {
        let field = |is_approximate| {
            VectorField::new(Shape {
                element_type: ElementType::Float32,
                dimension: DIMENSION,
                metric,
                is_approximate,
            })
        };
        Fields {
            fields: [true, false].map(field),
            blobs: vec![Vec::new(); 2 * COUNT as usize],
        }
    }

    /// Replaces documents, and then finishes any build.
    fn put(&mut self, documents: Range<u32>, blob: impl Fn(u32) -> Vec<u8>) {
        for document in documents {
            let blob = blob(document);
            for field in &mut self.fields {
                field.remove(document);
                (field.insert(document, &blob, &mut { Budget::UNLIMITED })).unwrap();
            }
            self.blobs[document as usize] = blob;
        }
        self.fields[0].tend(u64::MAX);
        assert_eq!(self.fields[0].method(), "partitions");
    }

    /// Checks the share of the ten nearest that queries by count and by radius find.
    #[track_caller]
    fn assert_recall(&self, topics: Range<u32>, filter: Option<&RoaringBitmap>, least: f64) {
        let originals: &mut Originals<'_> = &mut |document, _, visit| {
            visit(&self.blobs[document as usize]);
            Ok(())
        };
        let ([approximate, exact], budget) = (&self.fields, &mut { Budget::UNLIMITED });
        let mut hit_counts = [0; 2];
        for (number, topic) in (0..QUERY_COUNT).zip(topics.cycle()) {
            let (blob, effort) = (&blob(1 << 30 | number, topic), 10);
            let probe = Probe {
                blob,
                filter,
                effort,
            };
            let truth = exact.nearest(probe, 10, originals, budget).unwrap();
            let nearest = approximate.nearest(probe, 10, originals, budget);
            let within = approximate.within(probe, truth[9].distance, originals, budget);
            for (count, found) in hit_counts.iter_mut().zip([nearest, within]) {
                let found: Vec<Neighbour> = found.unwrap();
                assert!(found.windows(2).all(|it| it[0] != it[1]), "{found:?}");
                *count += truth[..10].iter().filter(|it| found.contains(it)).count();
            }
        }
        let recalls = hit_counts.map(|it| it as f64 / f64::from(10 * QUERY_COUNT));
        assert!(recalls.iter().all(|it| *it >= least), "{recalls:?}");
    }
}

#[test]
fn each_metric_has_its_recall_with_and_without_a_filter() {
    for metric in Metric::ALL {
        let mut fields = Fields::new(metric);
        fields.put(0..COUNT, |it| blob(it, it % 50));
        fields.assert_recall(0..50, None, 0.98);
        // One filter passes half of each topic. The other passes half of the topics, but not those of the queries.
        let scattered = (0..COUNT).filter(|it| it / 50 % 2 == 0).collect();
        let foreign = (0..COUNT).filter(|it| it % 50 >= 25).collect();
        for filter in [scattered, foreign] {
            fields.assert_recall(0..25, Some(&filter), 0.99);
        }
    }
}

#[test]
fn recall_holds_for_topics_that_arrive_after_the_training() {
    let (mut fields, sorted) = (Fields::new(Metric::Cosine), |it| blob(it, it / 400));
    fields.put(0..COUNT, sorted);
    // The field stays just below the size at which it trains again.
    fields.put(COUNT..2 * COUNT, sorted);
    fields.assert_recall(0..60, None, 0.98);
}

#[test]
fn recall_holds_after_churn() {
    let mut fields = Fields::new(Metric::L2);
    fields.put(0..COUNT, |it| blob(it, it % 50));
    // The first round keeps the centroids of the old documents, and the second replaces them.
    for (documents, seed) in [(0..COUNT, COUNT), (0..COUNT / 2, 2 * COUNT)] {
        fields.put(documents, |it| blob(seed + it, 25 + it % 50));
        fields.assert_recall(25..75, None, 0.98);
    }
}

/// Returns an index of vectors without any topics, which is the worst case for partitions.
fn shapeless(options: &str) -> Fixture {
    let count = 6 + options.split_whitespace().count();
    let vector = format!("HNSW {count} TYPE INT8 DIM 32 DISTANCE_METRIC COSINE {options}");
    let mut fixture = Fixture::new(&format!("ON JSON SCHEMA $.v AS v VECTOR {}", vector.trim()));
    for number in 0..10_000 {
        let numbers =
            Vec::from_iter((0..32).map(|at| f64::from(random(number, at) * 127.0).round()));
        fixture.put(Plain::json(
            &number.to_string(),
            &[("$.v", Value::numbers(&numbers))],
        ));
    }
    fixture
}

#[test]
fn epsilon_raises_the_effort_of_a_range() {
    const QUERY: &str = "A0z!B1y#C2x%D3w&E4v(F5u)G6t*H7s+";
    let total = |fixture: &Fixture, attributes: &str| {
        let query = format!("@v:[VECTOR_RANGE 0.6 $q]{attributes}");
        let hits = fixture.hits(&query, &format!("PARAMS 2 q {QUERY} DIALECT 2"));
        hits.unwrap().total
    };
    let steps_of_hybrid = |fixture: &Fixture, range: &str| {
        let line = format!("FT.HYBRID i SEARCH absent VSIM @v $q RANGE {range} PARAMS 2 q {QUERY}");
        let (args, mut budget) = (
            Vec::from_iter(line.split(' ').map(str::as_bytes)),
            fixture.budget,
        );
        let request = Request::parse(&fixture.definition, &args, &mut budget).unwrap();
        (fixture.index.run(&request, fixture.scope(), &mut budget)).unwrap();
        budget.steps_taken()
    };
    let [mut plain, mut wide] = ["EF_RUNTIME 1", "EF_RUNTIME 1 EPSILON 10"].map(shapeless);
    let exact = total(&plain, "");
    for fixture in [&mut plain, &mut wide] {
        while fixture.index.tend(u64::MAX) {}
    }
    assert!(total(&plain, "") < exact);
    assert_eq!(total(&plain, "=>{$epsilon: 10}"), exact);
    assert_eq!(total(&wide, ""), exact);
    assert_eq!(total(&wide, "=>{$epsilon: 0.001}"), total(&plain, ""));
    let steps = ["2 RADIUS 0.1", "4 RADIUS 0.1 EPSILON 10"].map(|it| steps_of_hybrid(&plain, it));
    assert!(steps[0] < steps[1], "{steps:?}");
}

#[test]
fn a_loading_index_puts_off_its_partitions() {
    let index = &mut shapeless("").index;
    assert!(index.tend_while(u64::MAX, true) && index.lacks_partitions());
    while index.tend(u64::MAX) {}
    assert!(!index.lacks_partitions());
}
