//! Judges the settings and the data that a machine already has.

use std::{
    fs,
    path::{Path, PathBuf},
};

use server::{Certificate, config::Config};
use vfs::StdVfs;
use wal::Charter;

use super::{ASK_TIMEOUT, machine::Machine, refusal};
use crate::{
    client::Connection,
    failure::Failure,
    invitation::{CERT, Invitation, Kind, private, settings, stage::Stage},
};

/// The folder of a file system's own, which stays where it is.
const LOST_AND_FOUND: &str = "lost+found";

pub(super) enum Past {
    /// The machine already has the node that the invitation asks for.
    Member,
    /// The machine can take the invitation, once the data in these directories is set aside.
    Free { aside: Vec<PathBuf> },
}

impl Past {
    pub(super) fn of(
        invitation: &Invitation,
        machine: &Machine,
        data_dir: &Path,
        sets_aside: bool,
    ) -> Result<Past, Failure> {
        if machine.has_settings_of(invitation) {
            return match has_data(data_dir)? {
                true => Past::member(invitation, data_dir),
                false => Ok(Past::Free { aside: Vec::new() }),
            };
        }
        let mut aside = Vec::new();
        if let Some(config) = machine.config() {
            if is_member(invitation, &config)? {
                return Past::member(invitation, &config.data_dir);
            }
            check_earlier_node(invitation, &config, sets_aside)?;
            let is_kept = !config.serves_peers() || config.data_dir == data_dir;
            if !is_kept && has_data(&config.data_dir)? {
                aside.push(config.data_dir);
            }
        }
        if has_data(data_dir)? {
            aside.push(data_dir.to_owned());
        }
        match aside.first() {
            Some(dir) if !sets_aside => Err(refusal(describe(invitation, dir))),
            Some(_) if platform::is_locked(&data_dir.join("LOCK")) => Err(refusal(format!(
                "a node runs on {}: stop it first",
                data_dir.display()
            ))),
            _ => Ok(Past::Free { aside }),
        }
    }

    /// Refuses a node that has left its cluster. A start reports all other faults of its identity.
    fn member(invitation: &Invitation, data_dir: &Path) -> Result<Past, Failure> {
        match wal::data_dir::read_identity(&StdVfs, data_dir) {
            Ok(Some(identity)) if identity.is_removed => Err(refusal(format!(
                "the invitation is outdated, because {0} was removed from the cluster: to add it again, run `quorate invite {0}=ZONE` on a member",
                invitation.host
            ))),
            _ => Ok(Past::Member),
        }
    }
}

pub(super) fn has_data(dir: &Path) -> Result<bool, Failure> {
    let mut config = Config::default();
    config.data_dir = dir.to_owned();
    // A directory with a damaged identity holds data too.
    match server::has_data(&config) {
        Err(wal::DataDirError::Damaged { .. }) => Ok(true),
        result => result.map_err(refusal),
    }
}

fn charter(dir: &Path) -> Option<Charter> {
    server::read_charter(dir).ok()?.filter(Charter::is_complete)
}

/// Returns true if another invitation, or a folder of `init`, has already made this node.
fn is_member(invitation: &Invitation, config: &Config) -> Result<bool, Failure> {
    let Some(charter) = charter(&config.data_dir) else {
        return Ok(false);
    };
    let invited = Stage::new(invitation)?.config;
    let cluster = match invitation.kind {
        Kind::Found if invited.restore_from.is_some() => return Ok(false),
        Kind::Found => invited.cluster_id(),
        _ => invitation.cluster,
    };
    // Two runs of `init` with the same arguments give the same id, but different authorities.
    let is_trusted = match (invitation.file(CERT), &config.peer_tls_ca) {
        (Some(cert), Some(file)) => Certificate::parse(cert).is_some_and(|cert| {
            let authorities = Certificate::read_all(file).unwrap_or_default();
            authorities.iter().any(|it| it.0.signs(&cert))
        }),
        (cert, file) => cert.is_none() && file.is_none(),
    };
    let is_here = charter.cluster == cluster && config.reached_at() == invited.reached_at();
    // `invite` refuses a member that runs. So a node from before the invitation is lost or removed.
    let is_new = charter.node >= invitation.first_free_id.unwrap_or(0);
    Ok(is_trusted && is_here && is_new)
}

/// Refuses to displace a node that somebody may still need.
fn check_earlier_node(
    invitation: &Invitation,
    config: &Config,
    sets_aside: bool,
) -> Result<(), Failure> {
    let (dir, name) = (config.data_dir.display(), &config.cluster_name);
    let is_running = server::is_running(config);
    if !config.serves_peers() {
        return match (is_running.then(|| has_keys(config)), sets_aside) {
            (Some(true), false) => Err(refusal(format!(
                "the single node of this machine has keys, which the cluster would not take over: \
                 copy them with `quorate import`, or add --set-data-aside to leave them in {dir}"
            ))),
            (Some(false), _) => Ok(()),
            _ if !has_data(&config.data_dir)? => Ok(()),
            _ => {
                eprintln!("quorate: the cluster does not take over the keys in {dir}");
                Ok(())
            }
        };
    }
    let host = config.reached_at().host;
    if is_running {
        return Err(refusal(format!(
            "this machine runs a node of the cluster {name}, as {host}, and the invitation is not \
             that node's: if you no longer need the node, stop it, and add --set-data-aside"
        )));
    }
    match sets_aside || (*name == invitation.cluster_name && host == invitation.host) {
        true => Ok(()),
        false => Err(refusal(format!(
            "this machine has the settings of {host} in the cluster {name}, and the invitation is \
             for {} in {}: if you no longer need them, add --set-data-aside",
            invitation.host, invitation.cluster_name
        ))),
    }
}

/// A node that does not tell counts as one with keys.
fn has_keys(config: &Config) -> bool {
    let ask = || {
        let login = settings::login(config).ok()?;
        let mut node = Connection::open(&config.client_address(), &login, ASK_TIMEOUT).ok()?;
        let info = node.call(&["INFO", "keyspace"], ASK_TIMEOUT).ok()?;
        Some(String::from_utf8_lossy(info.as_bytes()?).contains("keys="))
    };
    ask().unwrap_or(true)
}

fn describe(invitation: &Invitation, dir: &Path) -> String {
    let shown = dir.display();
    match charter(dir) {
        Some(it) if it.cluster == invitation.cluster && Some(it.node) == invitation.replaces => {
            format!(
                "{shown} still has the data of the member that this invitation replaces: if the data \
             is good, just start the node, or else add --set-data-aside"
            )
        }
        Some(it) => format!(
            "{shown} has the data of an earlier node of the cluster {}: if you no longer need it, \
             add --set-data-aside",
            it.cluster_name
        ),
        None => {
            format!("{shown} has a node's data: if you no longer need it, add --set-data-aside")
        }
    }
}

/// Renames a data directory. The contents of a mount point move into a folder within it instead.
pub(super) fn set_aside(dir: &Path) -> Result<(), Failure> {
    let suffix = jiff::Timestamp::now()
        .strftime("old-%Y%m%dT%H%M%SZ")
        .to_string();
    let mut place = PathBuf::from(format!("{}.{suffix}", dir.components().as_path().display()));
    if dir.is_symlink() || fs::rename(dir, &place).is_err() {
        place = dir.join(&suffix);
        let move_all = || -> std::io::Result<()> {
            let entries = fs::read_dir(dir)?.map(|it| Ok(it?.file_name()));
            let mut names = entries.collect::<std::io::Result<Vec<_>>>()?;
            names.retain(|it| it != LOST_AND_FOUND && !it.as_encoded_bytes().starts_with(b"old-"));
            // The charter goes last, so that an interrupted move still shows data.
            names.sort_by_key(|it| it == super::machine::CHARTER);
            fs::create_dir_all(&place)?;
            (names.iter()).try_for_each(|it| fs::rename(dir.join(it), place.join(it)))
        };
        move_all().map_err(|error| private::unwritable(&place, &error))?;
    }
    eprintln!("quorate: the earlier data is now in {}", place.display());
    Ok(())
}
