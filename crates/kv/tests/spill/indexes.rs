//! An index copies cold documents slowly enough for a node to unload it, and then lets them spill.

use super::node::Node;

const COUNT: u64 = 60;
const BYTES: u64 = 100_000;

/// Returns a node with cold hashes whose names begin with `user`.
fn with_documents() -> Node {
    let mut node = Node::new(0);
    node.fill("HSET user# n # x 1 text @", COUNT as usize, BYTES as usize);
    node.cool();
    node
}

/// Runs the jobs that are due. Returns false if there was none.
fn run_jobs(node: &Node) -> bool {
    let (store, mut jobs) = (node.store(), Vec::new());
    store.take_search_jobs(0, &|_| true, (&mut jobs, &mut Vec::new()));
    let has_jobs = !jobs.is_empty();
    for mut job in jobs {
        job.run();
        store.end_search_job(0, job);
    }
    has_jobs
}

#[test]
fn one_job_copies_few_cold_documents() {
    let mut node = with_documents();
    node.run("FT.CREATE i PREFIX 1 user SCHEMA n NUMERIC");
    let mut read_count = 0;
    while run_jobs(&node) {
        let (count, _) = node.disk.take_counts();
        assert!(count as u64 * BYTES < 2 << 20, "{count}");
        read_count += count as u64;
    }
    assert!(read_count > COUNT / 2, "{read_count}");
}

#[test]
fn a_full_node_unloads_an_index_for_which_values_keep_coming_back() {
    let mut node = with_documents();
    node.run("FT.CREATE i PREFIX 1 doc SCHEMA n NUMERIC");
    while run_jobs(&node) {}
    node.store().fit_indexes(0);
    // No job runs meanwhile, as during a script.
    node.fill("RENAME user# doc#", COUNT as usize, 6);
    node.fill("HDEL doc# x", COUNT as usize, 6);
    node.store().fit_indexes(0);
    assert_eq!(node.store().index_totals().unloaded_count, 1);
    node.cool();
    assert!(node.store().baled_bytes() > COUNT * BYTES);
}

#[test]
fn the_documents_of_an_unloaded_index_spill_again() {
    let mut node = with_documents();
    node.run("FT.CREATE i PREFIX 1 user SCHEMA n NUMERIC");
    while run_jobs(&node) {
        node.store().fit_indexes(0);
    }
    assert_eq!(node.store().index_totals().unloaded_count, 1);
    node.fill("HDEL user# x", COUNT as usize, 6);
    node.cool();
    assert!(node.store().baled_bytes() > COUNT * BYTES);
}
