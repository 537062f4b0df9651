//! Settings that change while the node runs.
//!
//! A thread reads the configuration again on SIGHUP. A configuration with a mistake changes nothing.
//! The contents of certificate and password files are watched elsewhere.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use tracing::{error, info, warn};

use crate::config::{Config, ConfigError, Mark, logging};

/// Reads a node's configuration from its sources.
pub type Loader = Box<dyn Fn() -> Result<Config, Vec<ConfigError>> + Send>;

/// The reactor's end. The thread ends when this is dropped.
#[derive(Debug)]
pub struct Reload {
    asks: Sender<()>,
    reloaded: Receiver<Config>,
    has_failed: Arc<AtomicBool>,
}

impl Reload {
    pub fn start(mut config: Config, load: Loader) -> io::Result<Reload> {
        let (asks, asked) = channel();
        let (sender, reloaded) = channel();
        let has_failed = Arc::new(AtomicBool::new(false));
        let outcome = Arc::clone(&has_failed);
        thread::Builder::new()
            .name("reload".into())
            .spawn(move || {
                for () in asked {
                    outcome.store(!reload(&mut config, &load), Ordering::Relaxed);
                    // The loop ends if the reactor is gone.
                    let _ = sender.send(config.clone());
                }
            })?;
        Ok(Reload {
            asks,
            reloaded,
            has_failed,
        })
    }

    /// Asks the thread to read the configuration now.
    pub fn ask(&self) {
        // The thread lives as long as `self`.
        let _ = self.asks.send(());
    }

    /// Returns the next configuration that the reactor must apply.
    pub fn take(&self) -> Option<Config> {
        self.reloaded.try_recv().ok()
    }

    /// Returns true if the last reload found a mistake.
    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }
}

/// Takes over the settings that need no restart. Returns false if the configuration has a mistake.
fn reload(config: &mut Config, load: &Loader) -> bool {
    let new = match load() {
        Ok(new) => new,
        Err(errors) => {
            for error in errors {
                error!("the old settings stay in force: {error}");
            }
            return false;
        }
    };
    let old = config.clone();
    for setting in Config::marked(Mark::Reloaded) {
        (setting.copy)(config, &new);
    }
    logging::set_level(config.log_level);
    for key in config.differences(&new) {
        warn!("{key} has changed and needs a restart: its old value stays in force");
    }
    let changed = config.differences(&old);
    info!(?changed, "the settings were read again");
    true
}
