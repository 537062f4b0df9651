//! The first start of a node without data. With the setting `join`, it joins an existing cluster.
//!
//! The node stores a random token in its data directory, then uses it to request an id. It stores
//! the answer before it starts. Repeating an interrupted join therefore gives the same id.

use std::path::PathBuf;

use clap::Args;
use procedures::{admin::Admin, join::Newcomer};
use server::{
    StartOptions,
    config::{Address, Config, Origin},
};
use wal::Charter;

use crate::{
    failure::Failure,
    invitation::settings::Settings,
    login::{Login, LoginArguments},
};

/// Arguments of `quorate serve` for a node without data.
#[derive(Debug, Default, Clone, Args)]
pub(crate) struct JoinArguments {
    /// With --join: stay a learner until `quorate promote`.
    #[arg(long, conflicts_with = "replace", help_heading = "Joining a cluster")]
    learner: bool,
    /// Create a new cluster even if some first members do not answer. Use this only if their data
    /// is permanently lost. Ignored if this node has data.
    #[arg(long, conflicts_with = "replace", help_heading = "Joining a cluster")]
    new_cluster: bool,
    /// Create the data directory of a new cluster of one, and exit. A lone node needs this once if
    /// other machines can reach its peer address.
    #[arg(long, conflicts_with = "join", help_heading = "Joining a cluster")]
    pub(crate) found: bool,
    /// Credentials for the join request.
    #[command(flatten, next_help_heading = "Joining a cluster")]
    login: LoginArguments,
}

/// The next step after a node without data was prepared.
pub(crate) enum Prepared {
    /// Start the node.
    Serve,
    /// Restore the data from the archive, and then start the node.
    Restore,
    /// Restore the state that `restore-from` names, and then start the node.
    RestorePoint,
    /// The node was told to stop while it waited for other nodes.
    Stop,
}

impl JoinArguments {
    /// Refuses a flag that does not fit the settings.
    pub(crate) fn check(&self, config: &Config) -> Result<(), Failure> {
        if self.found && (!config.founds_alone() || server::has_data(config).unwrap_or(false)) {
            return Err(Failure::usage(
                "--found is only for a lone node without data, so nothing was done: start this node without it",
            ));
        }
        match (self.learner, &config.join, config.replace) {
            (true, None, _) => Err(Failure::usage("--learner needs --join")),
            (true, _, Some(_)) => Err(Failure::usage("--learner cannot be used with replace")),
            _ => Ok(()),
        }
    }

    /// Returns the options of a first start with this file of settings.
    pub(crate) fn options(&self, config: &Config, file: Option<PathBuf>) -> StartOptions {
        StartOptions {
            may_join: config.join.is_some(),
            is_new_cluster: self.new_cluster,
            is_founding: self.found,
            installed_settings: file
                .filter(|it| Settings::read(it).is_ok_and(|it| it.is_installed())),
        }
    }

    /// Decides whether a node without data founds a cluster, restores one, starts as a member or
    /// joins. Records the decision in the data directory.
    pub(crate) fn prepare(
        &self,
        config: &Config,
        file: Option<PathBuf>,
    ) -> Result<Prepared, Failure> {
        let options = self.options(config, file);
        let Some(seeds) = &config.join else {
            return Self::ask_others(config, &options).map(|(prepared, _)| prepared);
        };
        if !config.cluster.is_empty() && config.replace.is_none() {
            let (prepared, joins) = Self::ask_others(config, &options)?;
            if !joins {
                return Ok(prepared);
            }
        }
        let dir = &config.data_dir;
        let begun = server::read_charter(dir).map_err(Failure::usage)?;
        let bind = config.peer_address().to_string();
        let charter = begun.map_or_else(|| server::begin_charter(dir, &bind), Ok);
        self.join(config, seeds, charter.map_err(Failure::running)?)?;
        Ok(Prepared::Serve)
    }

    /// Queries the configured nodes. The second result is true if this node must join.
    fn ask_others(config: &Config, options: &StartOptions) -> Result<(Prepared, bool), Failure> {
        match server::prepare(config, options) {
            Ok(server::Start::Join) => Ok((Prepared::Serve, true)),
            Ok(server::Start::Stop) => Ok((Prepared::Stop, false)),
            Ok(server::Start::Restore) => Ok((Prepared::Restore, false)),
            Ok(server::Start::RestorePoint) => Ok((Prepared::RestorePoint, false)),
            Ok(_) => Ok((Prepared::Serve, false)),
            Err(error) => Err(Failure::of_node(&error, config)),
        }
    }

    /// Returns the stored peer address, for a configuration that has none.
    pub(crate) fn peer_bind(&self, config: &Config) -> Result<Option<String>, Failure> {
        let charter = server::read_charter(&config.data_dir).map_err(Failure::usage)?;
        let is_silent = config.peer_bind.is_none() && config.cluster.is_empty();
        Ok(charter
            .filter(|charter| charter.is_joined() && is_silent)
            .map(|charter| charter.peer_bind)
            .filter(|bind| !bind.is_empty()))
    }

    fn join(&self, config: &Config, seeds: &[Address], charter: Charter) -> Result<(), Failure> {
        let peer_addr = config.reached_at().to_string();
        let address = Vec::from_iter(seeds.iter().map(Address::to_string)).join(", ");
        eprintln!("quorate: asking the cluster at {address} for an id, as {peer_addr}");
        let node = Newcomer {
            peer_addr: &peer_addr,
            region: config.region_name(),
            replace: config.replace,
            is_learner: self.learner,
            levels: config.feature_levels(),
        };
        let login = self.login(config)?;
        let mut admin = Admin::new(seeds.to_vec(), &login);
        let charter = procedures::join::run(&mut admin, &node, charter)?;
        let charter = Charter {
            configured_node: match config.origin("node-id") {
                Origin::Default => 0,
                _ => config.node_id,
            },
            ..charter
        };
        server::write_charter(&config.data_dir, &charter).map_err(Failure::running)?;
        eprintln!(
            "quorate: this is node {} of cluster {}; it is now catching up",
            charter.node, charter.cluster_name
        );
        Ok(())
    }

    /// Falls back to this node's client password, which is usually the same on all nodes.
    fn login(&self, config: &Config) -> Result<Login, Failure> {
        let mut login = self.login.login(None, config.certs_dir.as_deref())?;
        if login.password.is_none() {
            let own = config.requirepass.as_ref();
            login.password = own.map(|password| password.expose().as_bytes().to_vec());
        }
        Ok(login)
    }
}
