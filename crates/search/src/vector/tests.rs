//! Compares a field with a model that measures every vector.

use std::collections::BTreeMap;

use super::code::Code;
use super::distance::{Ruler, decode};
use super::kernels::plain;
use super::*;

struct Random(u64);

impl Random {
    fn below(&mut self, count: usize) -> usize {
        self.0 += 1;
        (xxhash_rust::xxh3::xxh3_64(&self.0.to_le_bytes()) % count as u64) as usize
    }

    /// Returns numbers between -1 and 1.
    fn numbers(&mut self, count: usize) -> Vec<f64> {
        (0..count)
            .map(|_| self.below(2_000_001) as f64 / 1e6 - 1.0)
            .collect()
    }

    /// Returns an ordinary vector, or one that is zero, huge, tiny, lopsided or likely to repeat.
    fn odd_blob(&mut self, shape: Shape) -> Vec<u8> {
        let scales: &[f64] = match shape.element_type {
            ElementType::Float64 => &[1.0, 1.0, 1e150, 1e70, 1e-100, 1e-160, 1e-290, 1e-322],
            ElementType::Float32 | ElementType::BFloat16 => &[1.0, 1.0, 3e38, 1e-20, 1e-39, 3e-45],
            ElementType::Float16 => &[1.0, 1.0, 65_000.0, 1e-7],
            ElementType::Int8 => &[127.0, 2.0],
            ElementType::Uint8 => &[255.0, 2.0],
        };
        let (scale, kind) = (scales[self.below(scales.len())], self.below(8));
        let numbers = self
            .numbers(shape.dimension)
            .into_iter()
            .enumerate()
            .map(|(at, it)| {
                let number = scale
                    * match kind {
                        0 => 0.0,
                        1 => 1.0,
                        2 => it.signum(),
                        3 if at > 0 => it / 300.0,
                        4 => 1.0 - it.abs() / 1e4,
                        _ => it,
                    };
                match shape.element_type {
                    ElementType::Int8 => number.round(),
                    ElementType::Uint8 => number.round().abs(),
                    _ => number,
                }
            });
        blob(shape.element_type, &numbers.collect::<Vec<_>>())
    }

    /// Returns a vector near one of the given topics, which all lie to one side of the origin.
    fn topical_blob(&mut self, shape: Shape, topics: std::ops::Range<u64>) -> Vec<u8> {
        let topic = topics.start + self.below(topics.count()) as u64;
        let centre = Random(topic << 32).numbers(shape.dimension);
        let numbers = self.numbers(shape.dimension).into_iter().zip(centre);
        blob(
            shape.element_type,
            &numbers
                .map(|(it, centre)| 0.5 + centre + 0.6 * it)
                .collect::<Vec<_>>(),
        )
    }
}

fn blob(element_type: ElementType, numbers: &[f64]) -> Vec<u8> {
    let mut blob = Vec::new();
    numbers
        .iter()
        .for_each(|&it| element_type.push(it, &mut blob).unwrap());
    blob
}

fn shape(element_type: ElementType, dimension: usize, metric: Metric) -> Shape {
    Shape {
        element_type,
        dimension,
        metric,
        is_approximate: false,
    }
}

fn all_shapes(dimension: usize) -> impl Iterator<Item = Shape> {
    (ElementType::ALL.into_iter())
        .flat_map(move |it| Metric::ALL.map(|metric| shape(it, dimension, metric)))
}

fn probe(blob: &[u8]) -> Probe<'_> {
    Probe {
        blob,
        filter: None,
        effort: 10,
    }
}

fn unlimited() -> Budget {
    Budget::UNLIMITED
}

/// A field with its documents.
struct Pair {
    field: VectorField,
    documents: BTreeMap<u32, Vec<u8>>,
    reread_count: usize,
}

impl Pair {
    fn new(shape: Shape) -> Pair {
        Pair {
            field: VectorField::new(shape),
            documents: BTreeMap::new(),
            reread_count: 0,
        }
    }

    fn approximate(shape: Shape, large_count: usize) -> Pair {
        let mut pair = Pair::new(Shape {
            is_approximate: true,
            ..shape
        });
        pair.field.large_count = large_count;
        pair
    }

    fn put(&mut self, document: u32, blobs: Vec<u8>) {
        self.remove(document);
        self.field
            .insert(document, &blobs, &mut unlimited())
            .unwrap();
        self.documents.insert(document, blobs);
    }

    fn remove(&mut self, document: u32) {
        self.field.remove(document);
        self.documents.remove(&document);
    }

    /// Asks for `count` documents, or else for those within the radius.
    fn ask(
        &mut self,
        probe: Probe<'_>,
        count: Option<usize>,
        radius: f64,
        budget: &mut Budget,
    ) -> Result<Vec<Neighbour>, Error> {
        let originals: &mut Originals<'_> = &mut |document, _, visit| {
            self.reread_count += 1;
            visit(&self.documents[&document]);
            Ok(())
        };
        match count {
            Some(count) => self.field.nearest(probe, count, originals, budget),
            None => self.field.within(probe, radius, originals, budget),
        }
    }

    fn nearest(&mut self, probe: Probe<'_>, count: usize) -> Vec<Neighbour> {
        self.ask(probe, Some(count), 0.0, &mut unlimited()).unwrap()
    }

    fn within(&mut self, probe: Probe<'_>, radius: f64) -> Vec<Neighbour> {
        self.ask(probe, None, radius, &mut unlimited()).unwrap()
    }

    /// The model.
    fn all(&self, probe: Probe<'_>) -> Vec<Neighbour> {
        let mut ruler = Ruler::new(self.field.shape, probe.blob);
        let mut all = Vec::new();
        for (&document, blobs) in &self.documents {
            if probe.filter.is_none_or(|it| it.contains(document)) {
                let distances = blobs.chunks(probe.blob.len()).map(|it| ruler.distance(it));
                all.push(Neighbour {
                    document,
                    distance: distances.reduce(f64::min).unwrap(),
                });
            }
        }
        all.sort_by(|a, b| a.distance.total_cmp(&b.distance));
        all
    }

    #[track_caller]
    fn assert_exact(&mut self, probe: Probe<'_>, count: usize) {
        let (mut all, shape) = (self.all(probe), self.field.shape);
        assert!(all.iter().all(|it| it.distance.is_finite()), "{shape:?}");
        let radius = all[..count.min(all.len())]
            .last()
            .map_or(f64::MIN, |it| it.distance);
        all.retain(|it| it.distance <= radius);
        assert_eq!(self.nearest(probe, count), all, "{shape:?}");
        assert_eq!(self.within(probe, radius), all, "{shape:?}");
    }

    /// Returns the percentage of the ten nearest that queries by count and by radius find.
    /// Their effort is low, because the default would make so small a field exact.
    fn recall(&mut self, queries: &[Vec<u8>], filter: Option<&RoaringBitmap>) -> usize {
        let mut hit_count = 0;
        for blob in queries {
            let probe = Probe {
                blob,
                filter,
                effort: 2,
            };
            let all = self.all(probe);
            let nearest = self.nearest(probe, 10);
            assert!(nearest.len() >= 10);
            for found in [nearest, self.within(probe, all[9].distance)] {
                assert!(found.iter().all(|it| all.contains(it)));
                hit_count += all[..10].iter().filter(|it| found.contains(it)).count();
            }
        }
        hit_count * 5 / queries.len()
    }
}

#[test]
fn distances_are_those_of_redisearch() {
    for shape in all_shapes(3) {
        let [query, other, zero] =
            [[1.0, 2.0, 2.0], [4.0, 0.0, 3.0], [0.0; 3]].map(|it| blob(shape.element_type, &it));
        let mut ruler = Ruler::new(shape, &query);
        let third = match shape.element_type {
            ElementType::Float64 => 1.0 - 10.0 / 15.0,
            _ => f64::from(1f32 / 3.0),
        };
        let expected = match shape.metric {
            Metric::L2 => [14.0, 0.0, 9.0],
            Metric::Ip => [-9.0, -8.0, 1.0],
            Metric::Cosine => [third, 0.0, 1.0],
        };
        assert_eq!(
            [other, query, zero].map(|it| ruler.distance(&it)),
            expected,
            "{shape:?}"
        );
    }
}

#[test]
fn a_cosine_ignores_extreme_lengths() {
    let shape = shape(ElementType::Float64, 2, Metric::Cosine);
    for scale in [1e150, 1e-200, 5e-324] {
        let [query, opposite] = [scale, -scale].map(|it| blob(shape.element_type, &[it, it]));
        let mut ruler = Ruler::new(shape, &query);
        assert_eq!([query, opposite].map(|it| ruler.distance(&it)), [0.0, 2.0]);
    }
}

#[test]
fn a_bad_blob_is_refused_and_changes_nothing() {
    for shape in all_shapes(70) {
        let (mut pair, good) = (Pair::new(shape), blob(shape.element_type, &[1.0; 70]));
        let mut bad = vec![good[1..].to_vec(), [&good[..], &[0]].concat()];
        for number in [f64::NAN, f64::INFINITY, -2e150] {
            let mut blob = good[shape.element_type.size()..].to_vec();
            let is_float = shape.element_type.push(number, &mut blob).is_ok();
            assert_eq!(is_float, shape.element_type.size() > 1);
            bad.extend(is_float.then_some(blob));
        }
        for blob in bad {
            let both = [&good[..], &blob].concat();
            assert!(matches!(
                pair.field.insert(0, &both, &mut unlimited()),
                Err(Error::Invalid(_))
            ));
            assert!(matches!(
                pair.ask(probe(&blob), Some(1), 0.0, &mut unlimited()),
                Err(Error::Invalid(_))
            ));
        }
        assert_eq!((pair.field.vector_count(), pair.field.bytes()), (0, 0));
    }
}

/// Returns the distance's place between its bounds, from 0 to 1.
#[track_caller]
fn place_in_bounds(shape: Shape, query: &[u8], other: &[u8]) -> f64 {
    let (mut numbers, mut bytes) = (vec![0.0; shape.width()], vec![0; shape.width()]);
    decode(shape, other, &mut numbers);
    let code = Code::new(&numbers, shape.metric == Metric::Cosine, &mut bytes);
    let mut ruler = Ruler::new(shape, query);
    let bounds = ruler.bounds(&code, plain::code_product(&ruler.code.integers, &bytes));
    let distance = ruler.distance(other);
    assert!(
        bounds.lower <= distance && distance <= bounds.upper,
        "{shape:?}: {distance:?} is outside {bounds:?}"
    );
    (distance - bounds.lower) / (bounds.upper - bounds.lower)
}

#[test]
fn bounds_hold_for_odd_vectors() {
    let mut random = Random(0);
    for shape in [1, 2, 33].into_iter().flat_map(all_shapes) {
        for _ in 0..100 {
            place_in_bounds(shape, &random.odd_blob(shape), &random.odd_blob(shape));
        }
    }
    for metric in Metric::ALL {
        let largest = blob(ElementType::Int8, &vec![127.0; DIMENSION_MAX]);
        place_in_bounds(
            shape(ElementType::Int8, DIMENSION_MAX, metric),
            &largest,
            &largest,
        );
    }
}

/// Random vectors use a small part of the bounds. Here one vector points along the other's rounding
/// error, so bounds that are a few percent too tight fail.
#[test]
fn bounds_are_reached_in_the_worst_case() {
    for metric in Metric::ALL {
        let shape = shape(ElementType::Float64, 64, metric);
        let vector =
            |first: f64, rest: f64| blob(shape.element_type, &[&[first][..], &[rest; 63]].concat());
        let first = |largest: f64| if metric == Metric::L2 { largest } else { 0.0 };
        let places = [0.49, -0.49]
            .map(|error| place_in_bounds(shape, &vector(first(127.0), 5.0), &vector(127.0, error)));
        assert!(
            places[0] < 0.02 && places[1] > 0.98,
            "{metric:?}: {places:?}"
        );

        // Now only the query has a rounding error.
        let other = match metric {
            Metric::L2 => blob(shape.element_type, &[127.0; 64]),
            Metric::Ip | Metric::Cosine => vector(0.0, 127.0),
        };
        let query = |error: f64| match metric {
            Metric::L2 => [vector(32_767.0, 127.0 + error), vector(32_767.0, 0.0)],
            Metric::Ip | Metric::Cosine => [vector(32_767.0, error), other.clone()],
        };
        for error in [0.49, -0.49] {
            let [query, other] = query(error);
            let place = place_in_bounds(shape, &query, &other);
            assert!((place - 0.5).abs() > 0.47, "{metric:?}: {place}");
        }
    }
}

#[test]
fn a_flat_field_equals_the_model() {
    let mut random = Random(0);
    for shape in [1, 5, 33].into_iter().flat_map(all_shapes) {
        let (mut pair, most) = (Pair::new(shape), 1 + random.below(3));
        for turn in 1..=100 {
            let document = random.below(50) as u32;
            match random.below(4) {
                0 => pair.remove(document),
                _ => pair.put(
                    document,
                    (0..=random.below(most))
                        .flat_map(|_| random.odd_blob(shape))
                        .collect(),
                ),
            }
            if turn % 20 == 0 {
                let filter: RoaringBitmap = (0..60).filter(|_| random.below(2) == 0).collect();
                let (blob, filter) = (
                    &random.odd_blob(shape),
                    (random.below(2) == 0).then_some(&filter),
                );
                pair.assert_exact(
                    Probe {
                        filter,
                        ..probe(blob)
                    },
                    [0, 1, 3, 10, usize::MAX][random.below(5)],
                );
            }
        }
    }
}

#[test]
fn vectors_move_between_pages() {
    // A page holds eight such codes.
    let (shape, mut random) = (shape(ElementType::Int8, 20_000, Metric::L2), Random(0));
    let mut pair = Pair::new(shape);
    let vector = |number: u32| vec![number as u8; shape.dimension];
    (0..18).for_each(|it| pair.put(it, vector(it)));
    for _ in 0..18 {
        let document = *pair
            .documents
            .keys()
            .nth(random.below(pair.documents.len()))
            .unwrap();
        pair.remove(document);
        let found = pair.nearest(probe(&vector(0)), 1);
        assert_eq!(
            found.first().map(|it| &it.document),
            pair.documents.keys().next()
        );
    }
    assert_eq!(pair.field.bytes(), 0);
}

fn topical(metric: Metric, count: u32) -> (Pair, Random) {
    let (shape, mut random) = (shape(ElementType::Float32, 70, metric), Random(0));
    let mut pair = Pair::approximate(shape, 500);
    (0..count).for_each(|it| pair.put(it, random.topical_blob(shape, 1..30)));
    (pair, random)
}

#[test]
fn an_exact_query_rereads_few_originals() {
    for metric in Metric::ALL {
        let (mut pair, mut random) = topical(metric, 500);
        pair.nearest(probe(&random.topical_blob(pair.field.shape, 1..30)), 10);
        assert!(pair.reread_count <= 20, "{metric:?}: {}", pair.reread_count);
    }
}

#[test]
fn partitions_find_the_neighbours_with_any_filter() {
    for metric in Metric::ALL {
        let (mut pair, mut random) = topical(metric, 1_000);
        let shape = pair.field.shape;
        // One stray vector must not spoil the clustering.
        pair.put(1_000, blob(shape.element_type, &[-1e30; 70]));
        let queries: Vec<_> = (0..8).map(|_| random.topical_blob(shape, 1..30)).collect();
        assert!(!pair.field.tend(u64::MAX));
        assert_eq!(pair.field.method(), "partitions");

        let half = (0..1_000).step_by(2).collect();
        // This filter passes nothing that is near the query.
        let far = pair.all(probe(&queries[0]))[500..]
            .iter()
            .map(|it| it.document)
            .collect();
        let recalls = [
            pair.recall(&queries, None),
            pair.recall(&queries, Some(&half)),
            pair.recall(&queries[..1], Some(&far)),
        ];
        assert!(
            recalls.iter().all(|&it| it >= 90),
            "{metric:?}: {recalls:?}"
        );
        let few = (0..1_000).step_by(100).collect();
        pair.assert_exact(
            Probe {
                filter: Some(&few),
                ..probe(&queries[0])
            },
            5,
        );
        pair.assert_exact(
            Probe {
                effort: usize::MAX,
                ..probe(&queries[0])
            },
            10,
        );
    }
}

/// Signs say little in two dimensions, where many centroids lie in almost the same direction.
#[test]
fn a_ranking_has_each_centroid_once_and_begins_with_the_nearest() {
    let mut random = Random(0);
    for dimension in [2, 32] {
        let mut store = Store::new(32);
        let mut point = || [random.numbers(dimension), vec![0.0; 32 - dimension]].concat();
        (0..2_000).for_each(|it| store.push(it, &point(), false));
        let mut training = Training::new(&store, 32);
        // This many steps give each centroid its first place.
        (0..training.centroids.count()).for_each(|_| _ = training.step(&store));
        let centroids = &training.centroids;
        for metric in [Metric::L2, Metric::Ip].repeat(10) {
            let point = centroids.space.point(point());
            let ranked = Vec::from_iter(centroids::Ranking::new(centroids, &point, metric));
            assert_eq!(ranked.first(), ranked.iter().min());
            let mut indexes = Vec::from_iter(ranked.iter().map(|it| it.1 as usize));
            indexes.sort_unstable();
            assert!(indexes.into_iter().eq(0..centroids.count()));
        }
    }
}

#[test]
fn the_effort_sets_the_work() {
    let (mut pair, mut random) = topical(Metric::Cosine, 1_000);
    let blob = &random.topical_blob(pair.field.shape, 1..30);
    pair.field.tend(u64::MAX);
    let steps = [1, 5].map(|effort| {
        let mut budget = unlimited();
        pair.ask(
            Probe {
                effort,
                ..probe(blob)
            },
            Some(10),
            0.0,
            &mut budget,
        )
        .unwrap();
        budget.steps_taken()
    });
    assert!(steps[0] < steps[1], "{steps:?}");
}

#[test]
fn churn_decays_neither_recall_nor_size() {
    let (mut pair, mut random) = topical(Metric::L2, 600);
    let shape = pair.field.shape;
    pair.field.tend(u64::MAX);
    let fresh_bytes = pair.field.bytes();
    let mut building_count = 0;
    // All documents move to other topics, while builds begin and end.
    for turn in 0..1_500 {
        let (document, blob) = (turn % 600, random.topical_blob(shape, 30..60));
        pair.put(document, blob.clone());
        if turn % 10 == 0 {
            assert_eq!(
                pair.nearest(probe(&blob), 1),
                [Neighbour {
                    document,
                    distance: 0.0
                }]
            );
        }
        building_count += usize::from(pair.field.tend(500));
    }
    assert!(building_count > 100, "{building_count}");
    pair.field.tend(u64::MAX);
    let queries: Vec<_> = (0..8).map(|_| random.topical_blob(shape, 30..60)).collect();
    assert!(pair.recall(&queries, None) >= 95);
    assert!(pair.field.bytes() < fresh_bytes * 6 / 5);

    (200..600).for_each(|it| pair.remove(it));
    assert_eq!(pair.field.method(), "exact");
    assert!(pair.field.bytes() < fresh_bytes / 3);
}

/// A query without a limit visits every partition, so it shows a vector that is lost or misplaced.
#[test]
fn partitions_keep_odd_vectors_through_every_stage_of_a_build() {
    let mut random = Random(0);
    for shape in Metric::ALL.map(|it| shape(ElementType::Float64, 3, it)) {
        let (mut pair, mut filling_count) = (Pair::approximate(shape, 30), 0);
        for turn in 1..=400 {
            let document = random.below(60) as u32;
            match random.below(4) {
                0 => pair.remove(document),
                _ => pair.put(
                    document,
                    (0..=random.below(2))
                        .flat_map(|_| random.odd_blob(shape))
                        .collect(),
                ),
            }
            let is_filling = matches!(pair.field.build, Some(Build::Filling(_)));
            filling_count += usize::from(is_filling);
            pair.field.tend(if is_filling { 50 } else { 1_000 });
            if turn % 20 == 0 {
                let probe = Probe {
                    blob: &random.odd_blob(shape),
                    filter: None,
                    effort: 1,
                };
                let all = pair.all(probe);
                assert_eq!(pair.nearest(probe, usize::MAX), all, "{shape:?}");
                assert!(
                    pair.nearest(probe, 3).len() >= all.len().min(3),
                    "{shape:?}"
                );
            }
        }
        assert!(
            filling_count > 10 && pair.field.method() == "partitions",
            "{filling_count}"
        );
    }
}

#[test]
fn the_budget_stops_queries_and_inserts() {
    let (mut pair, _) = topical(Metric::L2, 500);
    let blob = pair.documents[&0].clone();
    for _ in 0..2 {
        for (budget, error) in [
            (Budget::new(500, u64::MAX), Error::Steps(500)),
            (Budget::new(u64::MAX, 20_000), Error::Bytes(20_000)),
        ] {
            assert_eq!(
                pair.ask(probe(&blob), Some(500), 0.0, &mut { budget }),
                Err(error.clone())
            );
            assert_eq!(
                pair.field.insert(500, &blob.repeat(200), &mut { budget }),
                Err(error)
            );
        }
        assert_eq!(pair.field.vector_count(), 500);
        pair.field.tend(u64::MAX);
    }
}
