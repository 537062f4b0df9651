//! Runs the fuzz target on stable Rust.

#[path = "../../../fuzz/src/search.rs"]
#[allow(unreachable_pub)]
mod target;

#[test]
fn the_fuzz_target_passes_with_each_byte_of_its_corpus_changed() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/search");
    for file in std::fs::read_dir(folder).expect("the corpus") {
        let path = file.expect("a file").path();
        let input = std::fs::read(&path).expect("a readable file");
        assert_eq!(target::search(&input), 0, "{}", path.display());
        for at in 0..input.len() {
            let mut changed = input.clone();
            changed[at] ^= [1, 0x80][at % 2];
            target::search(&changed);
            changed.remove(at);
            target::search(&changed);
        }
    }
}
