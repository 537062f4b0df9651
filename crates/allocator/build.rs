//! Checks `src/sparse.rs` against the private header of the mimalloc that is being built.

const CHECKS: &str = "src/page_layout.c";

fn main() {
    println!("cargo::rerun-if-changed={CHECKS}");
    // A type check for another system replaces mimalloc's build script, and has no C compiler.
    let Some(headers) = std::env::var_os("DEP_MIMALLOC_INCLUDE_DIR") else {
        println!("cargo::warning=mimalloc's headers are missing, so its page layout is unchecked");
        return;
    };
    cc::Build::new()
        .include(headers)
        .define("NDEBUG", None)
        .file(CHECKS)
        .compile_intermediates();
}
