//! The checks of this machine and of the other nodes, before anything is installed.

use std::{
    collections::BTreeSet,
    io::ErrorKind,
    net::{TcpListener, UdpSocket},
    thread,
};

use group::founding::{Answer, KnownCluster};
use server::{
    ServeError, Unanswered,
    config::{Address, Config},
};

use super::{ASK_TIMEOUT, machine::Machine, refusal};
use crate::{
    client::{ClientError, Connection},
    failure::Failure,
    invitation::{Invitation, settings, stage::Stage},
};

/// Refuses a host that is neither this machine's name nor one of its addresses.
pub(super) fn host(host: &str) -> Result<(), Failure> {
    let system = rustix::system::uname();
    let name = system.nodename().to_string_lossy();
    let label = |name: &str| name.split('.').next().map(str::to_ascii_lowercase);
    let addresses = || Address::new(host, 0).resolve().unwrap_or_default();
    if label(&name) == label(host) || addresses().iter().any(|it| UdpSocket::bind(it).is_ok()) {
        return Ok(());
    }
    Err(refusal(format!(
        "this invitation is for {host}, which does not lead to this machine, {name}: copy it to \
         {host}, or add --any-host if the other nodes do reach this machine as {host}"
    )))
}

/// Refuses a certificate that cannot work, and ports that another program holds.
pub(super) fn surroundings(stage: &Stage, machine: &Machine) -> Result<(), Failure> {
    let mut faults = server::check(&stage.config).into_iter();
    if let Some(ServeError::Tls { reason, .. }) =
        faults.find(|it| matches!(it, ServeError::Tls { .. }))
    {
        return Err(refusal(format!(
            "the invitation's certificate does not work: {reason}; check this machine's clock, or \
             write the invitation again"
        )));
    }
    // The service stops before the new node starts.
    let former = machine.config().filter(|_| machine.service.is_active());
    let freed = BTreeSet::from_iter(former.iter().flat_map(ports).map(|(_, it)| it.port));
    for (key, address) in ports(&stage.config) {
        match TcpListener::bind((address.host.as_str(), address.port)) {
            Err(error)
                if error.kind() == ErrorKind::AddrInUse && !freed.contains(&address.port) =>
            {
                return Err(refusal(format!(
                    "another program listens on {address}, which the node needs as its {key}: stop \
                     that program"
                )));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Refuses a backup or a directory from which the node could not restore.
pub(super) fn source(config: &Config, machine: &Machine) -> Result<(), Failure> {
    let Some(path) = config.restore_from.as_ref().and_then(|it| it.directory()) else {
        return Ok(());
    };
    let fault = if machine.service.hides(path) {
        "the service cannot see that folder: move it to one such as /srv, and run `quorate invite` again"
    } else if !path.exists() {
        "this machine lacks it: copy it to that path"
    } else if !machine.may_read(path) {
        "the user quorate cannot read it: correct its permissions"
    } else {
        return Ok(());
    };
    Err(refusal(format!(
        "the node restores {}, but {fault}",
        path.display()
    )))
}

fn ports(config: &Config) -> Vec<(&'static str, Address)> {
    let peer = config.serves_peers().then(|| config.peer_address());
    let others = [
        ("peer-bind", peer),
        ("admin-bind", config.admin_bind.clone()),
        ("sentinel-bind", config.sentinel_bind.clone()),
        ("direct-bind", config.direct_bind.clone()),
    ];
    let others = others.into_iter().filter_map(|(key, it)| Some((key, it?)));
    Vec::from_iter((config.bind.iter().map(|it| ("bind", it.clone()))).chain(others))
}

/// Checks that the cluster is still that of the invitation, and that all members which answer
/// accept this node. Returns their client addresses.
pub(super) fn cluster(invitation: &Invitation, config: &Config) -> Result<Vec<Address>, Failure> {
    let own = config.reached_at();
    let again = format!("run `quorate invite` for {} again", own.host);
    let (mut seeds, mut silence) = (Vec::new(), Vec::new());
    for (address, answer) in ask_all(config, invitation.members.iter().filter(|it| **it != own)) {
        match answer.map(|it| it.cluster) {
            Ok(Some(cluster)) if cluster.id.0 != invitation.cluster => {
                return Err(refusal(format!(
                    "the invitation is outdated, because {} now belongs to another cluster, as after a restore: {again}",
                    address.host
                )));
            }
            Ok(Some(cluster)) => {
                check_place(&cluster, &own, invitation.replaces)?;
                seeds.extend(cluster.client_addr.parse::<Address>());
            }
            Ok(None) => silence.push(format!("{address} has no data")),
            Err(error) if error.is_refusal => {
                return Err(refusal(format!(
                    "no TLS connection with {address}: {}; {again}, on {}",
                    error.reason, address.host
                )));
            }
            Err(error) => silence.push(format!("{address}: {}", error.reason)),
        }
    }
    match seeds.is_empty() {
        true => Err(Failure::running(format!(
            "no member answers ({}): open those ports to this machine, or {again} if the members have changed; nothing was changed",
            silence.join("; ")
        ))),
        false => Ok(seeds),
    }
}

/// Refuses an invitation from before a change of the administrator's password.
pub(super) fn password(
    invitation: &Invitation,
    config: &Config,
    seeds: &[Address],
) -> Result<(), Failure> {
    let login = settings::login(config)?;
    for seed in seeds {
        match Connection::open(seed, &login, ASK_TIMEOUT) {
            Ok(_) => break,
            Err(ClientError::Refused { reason, .. }) if reason.starts_with("WRONGPASS") => {
                return Err(refusal(format!(
                    "the invitation is outdated, because {} refuses its administrator's password: run `quorate invite` for {} again",
                    seed.host, invitation.host
                )));
            }
            Err(_) => {}
        }
    }
    Ok(())
}

/// Refuses a machine without data whose node has run before, and the successor of a member that is gone.
fn check_place(
    cluster: &KnownCluster,
    own: &Address,
    replaces: Option<u64>,
) -> Result<(), Failure> {
    let (host, own) = (&own.host, own.to_string());
    let mut members = cluster.members.iter().rev();
    let here = members.find(|(id, it)| it.peer_addr == own && Some(id.0) != replaces);
    let is_gone = |old: u64| cluster.members.keys().all(|it| it.0 != old);
    match here {
        Some((_, member)) if member.was_met => Err(refusal(format!(
            "the invitation is outdated, because {host} has run as a member, and its data is missing: \
             mount that data, or run `quorate invite {host}` on another member"
        ))),
        None if replaces.is_some_and(is_gone) => Err(refusal(format!(
            "the invitation is outdated, because the member that it replaces is gone: run `quorate \
             invite` for {host} again"
        ))),
        _ => Ok(()),
    }
}

/// Checks that the first members which already run were invited together with this one.
pub(super) fn founders(config: &Config) -> Result<(), Failure> {
    for (address, answer) in ask_founders(config) {
        let host = &address.host;
        let is_listed = |it: &Answer| {
            it.cluster_name == config.cluster_name
                && config.cluster.get(it.node.0) == Some(&address)
        };
        match answer {
            Ok(answer) if !is_listed(&answer) => {
                return Err(refusal(format!(
                    "{host} runs a node that was not invited together with this one: for a restore, \
                     first stop all old nodes; to enter a running cluster, run `quorate invite` on a member"
                )));
            }
            Ok(Answer {
                cluster: Some(cluster),
                ..
            }) => check_place(&cluster, &config.reached_at(), None)?,
            Err(error) if error.is_refusal => {
                return Err(refusal(format!(
                    "no TLS connection with {address}: {}; give all machines the invitations of one run",
                    error.reason
                )));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Returns the other first members that do not answer.
pub(super) fn missing_founders(config: &Config) -> Vec<String> {
    let answers = ask_founders(config).into_iter();
    Vec::from_iter(answers.filter(|it| it.1.is_err()).map(|it| it.0.host))
}

fn ask_founders(config: &Config) -> Vec<(Address, Result<Answer, Unanswered>)> {
    let others = config.cluster.iter().filter(|it| *it.0 != config.node_id);
    ask_all(config, others.map(|it| it.1))
}

/// Asks peer ports, all at once.
fn ask_all<'a>(
    config: &Config,
    addresses: impl Iterator<Item = &'a Address>,
) -> Vec<(Address, Result<Answer, Unanswered>)> {
    thread::scope(|scope| {
        let ask = |it: &Address| (it.clone(), server::ask_peer(config, &it.to_string()));
        let threads = Vec::from_iter(addresses.map(|it| scope.spawn(move || ask(it))));
        Vec::from_iter((threads.into_iter()).map(|it| it.join().expect("a panic ends the process")))
    })
}
