//! Each shard keeps its keys in use, wherever their clients are connected.

use super::Shards;
use super::plain::{Plain, lines};

#[test]
fn a_relayed_burst_evicts_no_key_that_is_read_through_the_relay() {
    for policy in ["allkeys-lru", "allkeys-lfu"] {
        let mut shards = Shards::resting(2, 3);
        let (reader, writer) = (Plain::new(&mut shards, 1), Plain::new(&mut shards, 2));
        // An ordered pipeline would be no burst.
        let settings =
            format!("CONFIG SET pipeline-order slots maxmemory 50000 maxmemory-policy {policy}");
        assert_eq!(writer.ask(&mut shards, &settings), "OK");
        writer.ask(&mut shards, &lines(40, |at| format!("SET hot{at} v")));
        shards.run_ms(500);
        let reads = lines(40, |at| format!("GET hot{at}"));
        reader.ask(&mut shards, &reads);
        shards.run_ms(200);
        let page = "x".repeat(1_000);
        let burst = lines(400, |at| format!("SET page{at} {page}"));
        assert_eq!(writer.ask(&mut shards, &burst), ["OK"; 400].join(";"));
        let values = reader.ask(&mut shards, &reads);
        assert_eq!(values, ["v"; 40].join(";"), "{policy}");
        let count = reader.ask(&mut shards, "DBSIZE");
        assert!(count.parse::<u64>().is_ok_and(|it| it < 140), "{count}");
    }
}
