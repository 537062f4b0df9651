//! Tests that need more than a fresh clone has, such as root or Redis.

/// Says that a test cannot run here.
///
/// # Panics
/// If `QUORATE_TEST_NO_SKIP` is set. CI sets it, so that a missing tool cannot hide a test.
#[track_caller]
pub fn skip(reason: &str) {
    let is_allowed = std::env::var_os("QUORATE_TEST_NO_SKIP").is_none();
    assert!(is_allowed, "QUORATE_TEST_NO_SKIP is set, but {reason}");
    eprintln!("skipped: {reason}");
}
