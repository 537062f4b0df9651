//! Quorate's side of `bench/run vectors`: `vectors flat|hnsw FILE DIMENSION QUERIES COUNT`.
//!
//! It answers the same lines as `bench/vectors/peer.py`, which describes them.

use std::error::Error;
use std::fs::File;
use std::io::{Read, stdin};

use roaring::RoaringBitmap;
use search::Budget;
use search::vector::{ElementType, Metric, Originals, Probe, Shape, VectorField};

const NEIGHBOUR_COUNT: usize = 10;
/// The filter passes each document whose number is a multiple of this.
const FILTER_STRIDE: usize = 100;

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<_> = std::env::args().skip(1).collect();
    let [kind, path, dimension, query_count, count] = &args[..] else {
        return Err("usage: vectors flat|hnsw FILE DIMENSION QUERIES COUNT".into());
    };
    let (query_count, count): (usize, usize) = (query_count.parse()?, count.parse()?);
    let shape = Shape {
        element_type: ElementType::Float32,
        dimension: dimension.parse()?,
        metric: Metric::Cosine,
        is_approximate: kind == "hnsw",
    };
    let size = shape.blob_size();
    let mut bytes = vec![0; (query_count + count) * size];
    File::open(path)?.read_exact(&mut bytes)?;
    let (queries, documents) = bytes.split_at(query_count * size);
    let originals: &mut Originals<'_> = &mut |document, _, visit| {
        visit(&documents[document as usize * size..][..size]);
        Ok(())
    };
    let few: RoaringBitmap = (0..u32::try_from(count)?).step_by(FILTER_STRIDE).collect();
    let (mut field, mut budget) = (VectorField::new(shape), Budget::UNLIMITED);
    let mut found = Vec::new();
    println!("ready");
    for line in stdin().lines() {
        let mut reply = "done".to_owned();
        match line?.split(' ').collect::<Vec<_>>()[..] {
            ["insert"] => {
                for (blob, document) in documents.chunks(size).zip(0..) {
                    field.insert(document, blob, &mut budget)?;
                }
            }
            ["finish"] => while field.tend(100_000) {},
            ["search", among, effort, query_count] => {
                let (filter, effort) = ((among == "few").then_some(&few), effort.parse()?);
                found.clear();
                for blob in queries.chunks(size).take(query_count.parse()?) {
                    let probe = Probe {
                        blob,
                        filter,
                        effort,
                    };
                    found.push(field.nearest(probe, NEIGHBOUR_COUNT, originals, &mut budget)?);
                }
            }
            ["found"] => {
                let numbers: Vec<Vec<_>> = (found.iter())
                    .map(|row| {
                        row.iter()
                            .take(NEIGHBOUR_COUNT)
                            .map(|it| it.document)
                            .collect()
                    })
                    .collect();
                reply = format!("{numbers:?}");
            }
            ref words => return Err(format!("unknown request {words:?}").into()),
        }
        println!("{reply}");
    }
    Ok(())
}
