//! Connects diagnostic logging and panics to the node's standard error.

use std::panic;
use std::sync::Once;

use crate::config::Config;
use crate::os::stderr::{self, Stderr};

/// Installs the global subscriber and the panic hook.
pub(crate) fn init(config: &Config) {
    management::config::logging::init(config, || Box::new(Stderr));
    static HOOK: Once = Once::new();
    HOOK.call_once(abort_on_panic);
}

/// Makes a panic in any thread end the process. A node that has lost a thread would neither serve
/// nor fail over. After an exit, its peers see reset connections and take over within milliseconds.
fn abort_on_panic() {
    let default_hook = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        let thread = std::thread::current();
        tracing::error!(
            thread = thread.name().unwrap_or("unnamed"),
            "internal error: {info}"
        );
        // A blocked standard error must not keep the process alive.
        if stderr::flush() {
            default_hook(info);
        }
        if !kv::is_panic_caught() {
            std::process::abort();
        }
    }));
}
