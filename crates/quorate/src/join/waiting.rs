//! Starts the installed node, and shows its progress until it has caught up.

use std::{
    fs,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use procedures::{admin::Admin, members, survey};
use server::{BlockingStream, config::Config, status::NodeInfo};

use super::{ASK_TIMEOUT, Done, checks, machine::Machine, service::Service};
use crate::{
    client::ClientError,
    failure::Failure,
    invitation::{Invitation, Kind, settings},
    login::Login,
    progress::{Progress, bytes_text, grouped},
};

/// The time for which a node without systemd may hold no port, between two phases of its start.
const GAP_MAX: Duration = Duration::from_secs(5);

pub(super) fn start_and_wait(invitation: &Invitation, machine: &Machine) -> Result<Done, Failure> {
    let config = machine.config().ok_or_else(|| {
        let file = machine.settings_file();
        Failure::running(format!(
            "{} has vanished: repeat the command",
            file.display()
        ))
    })?;
    let host = &invitation.host;
    if machine.service == Service::Manual && !is_alive(&config) {
        let text = format!(
            "The files of {host} are installed. Start its node:\n  {}\nThen repeat this command, which waits for the node and does the remaining steps.",
            machine.start_command()
        );
        return Ok(Done {
            state: "installed",
            text,
        });
    }
    // A founder does not answer while it restores, so one earlier answer is enough.
    let is_founder = invitation.kind == Kind::Found;
    let mut missing =
        Vec::from_iter(is_founder.then(|| checks::missing_founders(&config))).concat();
    machine.service.start()?;
    let login = settings::login(&config)?;
    let node = watch(machine.service, &config, &login, |node| {
        if missing.is_empty() || !has_started(&config, node) {
            return false;
        }
        let silent = checks::missing_founders(&config);
        missing.retain(|it| silent.contains(it));
        !missing.is_empty()
    })?;
    let name = &invitation.cluster_name;
    let (state, mut text) = match node {
        Some(node) => ("ready", finish(invitation, &config, &login, &node)?),
        None => (
            "waiting",
            format!("{host} runs, and {name} waits for its other machines."),
        ),
    };
    if state == "waiting" {
        text += &format!(" Run `quorate join` on {}.", missing.join(", "));
    } else if !invitation.next_step.is_empty() {
        text += &format!("\n{}", invitation.next_step);
    }
    Ok(Done { state, text })
}

/// Returns the node's report once it has caught up, or `None` as soon as `is_enough` says so.
pub(super) fn watch(
    service: Service,
    config: &Config,
    login: &Login,
    mut is_enough: impl FnMut(Option<&NodeInfo>) -> bool,
) -> Result<Option<NodeInfo>, Failure> {
    let (mut progress, mut last_alive) = (Progress::new(), Instant::now());
    loop {
        let activity = service.activity()?;
        let node = match survey::ask(&config.client_address(), login, ASK_TIMEOUT) {
            Ok(node) if has_caught_up(&node) => return Ok(Some(node)),
            node => node,
        };
        if is_enough(node.as_ref().ok()) {
            return Ok(None);
        }
        if service == Service::Systemd || is_alive(config) {
            last_alive = Instant::now();
        } else if last_alive.elapsed() > GAP_MAX {
            return Err(Failure::running(
                "the node has exited, and its output says why; its files are installed, so start it again and repeat the command",
            ));
        }
        progress.show(|| match (snapshot_text(&config.data_dir), &node) {
            (Some(text), _) => text,
            (None, Ok(node)) => progress_text(node, config, login),
            // A node holds logins back until it has the users. Its word to systemd is "serving" by then.
            (None, Err(ClientError::TimedOut { .. })) if activity.as_deref() == Some("serving") => {
                format!(
                    "waiting for the data from the leader, which must reach {}",
                    config.reached_at()
                )
            }
            (None, Err(error)) => activity
                .filter(|it| it != "serving")
                .unwrap_or_else(|| format!("waiting for the node: {error}")),
        });
        thread::sleep(members::POLL_INTERVAL);
    }
}

/// Returns true if a process runs with these settings. Before it has data, it holds only ports.
pub(super) fn is_alive(config: &Config) -> bool {
    let admin = config.admin_bind.as_ref().and_then(|it| it.resolve().ok());
    server::is_running(config)
        || admin.is_some_and(|it| BlockingStream::dial(&it, None, "", ASK_TIMEOUT).is_ok())
        || server::ask_peer(config, &config.reached_at().to_string()).is_ok()
}

/// Returns true if a founder has done all that it can do without the others.
fn has_started(config: &Config, node: Option<&NodeInfo>) -> bool {
    // With an archive, a founder restores without the others, and that may fail.
    let restores_alone = config.restore_from.is_some() && config.archive.is_some();
    let asks = || server::ask_peer(config, &config.reached_at().to_string()).is_ok();
    node.is_some() || (!restores_alone && asks())
}

fn has_caught_up(node: &NodeInfo) -> bool {
    let own = node.members.get(&node.id);
    node.state() == Some("ready") && !node.is_changing && own.is_some_and(|it| it.intent.is_empty())
}

/// Describes the snapshot that the node receives or loads. The node takes no login meanwhile.
fn snapshot_text(data_dir: &Path) -> Option<String> {
    let entries = fs::read_dir(data_dir.join(wal::data_dir::SNAPSHOTS_NAME)).ok()?;
    let partial = entries.flatten().filter_map(|it| {
        let (index, _, total, _) = snapshot::format::receiving_file(it.file_name().to_str()?)?;
        Some((index, it.metadata().ok()?.len(), total))
    });
    let (_, done, total) = partial.max()?;
    Some(match done < total {
        true => format!(
            "receiving the data: {} of {}",
            bytes_text(done),
            bytes_text(total)
        ),
        false => format!("loading the data: {}", bytes_text(total)),
    })
}

fn progress_text(node: &NodeInfo, config: &Config, login: &Login) -> String {
    if node.leader.is_none() {
        let own = config.reached_at();
        return format!("waiting for a leader, which must reach {own}");
    }
    // The node may not have applied the entry with the leader's address yet.
    let leader = node.raft.leader_addr.parse().ok();
    let leader = leader.and_then(|it| survey::ask(&it, login, ASK_TIMEOUT).ok());
    let state = node.state().unwrap_or("catching up");
    let applied = grouped(node.raft.applied);
    match leader {
        Some(leader) => format!(
            "{state}: {applied} of {} entries",
            grouped(leader.raft.commit)
        ),
        None => format!("{state}: {applied} entries"),
    }
}

/// Removes the member that this node succeeds, and returns the result.
fn finish(
    invitation: &Invitation,
    config: &Config,
    login: &Login,
    node: &NodeInfo,
) -> Result<String, Failure> {
    let mut admin = Admin::new(vec![config.client_address()], login);
    let mut farewell = String::new();
    if let Some(old) = invitation.replaces
        && let Some(member) = admin.members()?.find(old)
    {
        let removed = match member.intent.is_empty() {
            true => members::remove(&mut admin, old, false),
            false => members::await_removal(&mut admin, old),
        };
        removed.map_err(|failure| {
            Failure::running(format!(
                "this machine has joined, but the member at {} is not removed yet: {}; repeat the command",
                member.peer_addr,
                Failure::from(failure).into_line()
            ))
        })?;
        if member.is_alive {
            let address = &member.peer_addr;
            farewell =
                format!(" The member at {address} is removed, so you can switch its machine off.");
        }
    }
    let role = match node.region().filter(|it| it.standbys.contains(&node.id)) {
        Some(region) => format!("a standby in the region {}", region.name),
        None if node.voters.contains(&node.id) => "a voter".to_owned(),
        None => "a learner".to_owned(),
    };
    if invitation.kind == Kind::Join && has_lost_others(invitation, config, node) {
        farewell += "\nOther members have left since this invitation, so its file for the balancer is outdated. Run `quorate invite` without a machine for a new one.";
    }
    Ok(format!(
        "{} has caught up, and is {role} of {}.{farewell}",
        invitation.host, invitation.cluster_name
    ))
}

/// Returns true if the invitation lists a member that is gone, apart from the one that it replaces.
fn has_lost_others(invitation: &Invitation, config: &Config, node: &NodeInfo) -> bool {
    let stayers = || {
        node.members
            .iter()
            .filter(|it| Some(*it.0) != invitation.replaces)
    };
    let listed = invitation.members.iter();
    let gone = listed.filter(|at| stayers().all(|it| it.1.peer_addr != at.to_string()));
    let is_move =
        invitation.replaces.is_some() && !invitation.members.contains(&config.reached_at());
    gone.count() > usize::from(is_move)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_shows_its_bytes() {
        let dir = tempfile::tempdir().expect("a folder");
        assert_eq!(snapshot_text(dir.path()), None);
        let id = snapshot::FileId {
            cluster: 1,
            group: 1,
            index: 9,
            term: 1,
            bytes: 4096,
            checksum: 7,
        };
        let folder = dir.path().join(wal::data_dir::SNAPSHOTS_NAME);
        fs::create_dir(&folder).expect("a folder");
        for (bytes, text) in [
            (1024, "receiving the data: 1.0 KiB of 4.0 KiB"),
            (4096, "loading the data: 4.0 KiB"),
        ] {
            let file = folder.join(snapshot::format::receiving_name(&id));
            fs::write(file, vec![0; bytes]).expect("written");
            assert_eq!(snapshot_text(dir.path()).as_deref(), Some(text));
        }
    }
}
