//! The crate's integration tests. They form one program, because each program costs a link.

#[path = "../../../fuzz/src/resp.rs"]
#[allow(dead_code, unreachable_pub)]
mod bodies;
mod fuzz_corpus;
mod interoperability;
mod purity;
mod redis_server;
mod render;
mod replies;
mod requests;
mod wire;
