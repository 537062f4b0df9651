//! Settings that change while the node runs.
//!
//! A thread reads the configuration again on SIGHUP. A configuration with a mistake changes nothing.
//! The contents of certificate and password files are watched elsewhere.

use std::io;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use tracing::{error, info, warn};

use crate::config::{Config, ConfigError};
use crate::logging;

/// Reads a node's configuration from its sources.
pub type Loader = Box<dyn Fn() -> Result<Config, Vec<ConfigError>> + Send>;

/// The reactor's end. The thread ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Reload {
    asks: Sender<()>,
    reloaded: Receiver<Config>,
}

impl Reload {
    pub(crate) fn start(mut config: Config, load: Loader) -> io::Result<Reload> {
        let (asks, asked) = channel();
        let (sender, reloaded) = channel();
        thread::Builder::new()
            .name("reload".into())
            .spawn(move || {
                for () in asked {
                    reload(&mut config, &load);
                    // The loop ends if the reactor is gone.
                    let _ = sender.send(config.clone());
                }
            })?;
        Ok(Reload { asks, reloaded })
    }

    /// Asks the thread to read the configuration now.
    pub(crate) fn ask(&self) {
        // The thread lives as long as `self`.
        let _ = self.asks.send(());
    }

    /// Returns the next configuration that the reactor must apply.
    pub(crate) fn take(&self) -> Option<Config> {
        self.reloaded.try_recv().ok()
    }
}

/// Takes over the settings that need no restart.
fn reload(config: &mut Config, load: &Loader) {
    let new = match load() {
        Ok(new) => new,
        Err(errors) => {
            for error in errors {
                error!("the old settings stay in force: {error}");
            }
            return;
        }
    };
    let old = config.clone();
    config.log_level = new.log_level;
    config.snapshot_bytes_per_second = new.snapshot_bytes_per_second;
    config.snapshot_send_bytes_per_second = new.snapshot_send_bytes_per_second;
    config.scrub_bytes_per_second = new.scrub_bytes_per_second;
    logging::set_level(config.log_level);
    for key in config.differences(&new) {
        warn!("{key} has changed and needs a restart: its old value stays in force");
    }
    let changed = config.differences(&old);
    info!(?changed, "the settings were read again");
}
