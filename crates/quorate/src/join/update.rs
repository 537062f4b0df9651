//! Gives a member the settings that a shard or a standby region needs, and restarts it.

use procedures::{admin::Admin, survey};
use server::config::Config;

use super::{ASK_TIMEOUT, Done, machine::Machine, refusal, service::Service, waiting};
use crate::{
    failure::Failure,
    invitation::{
        Invitation,
        private::{self, Access},
        settings::{self, Settings},
    },
    invite::cluster::has_direct_port,
    login::Login,
};

pub(super) fn install(invitation: &Invitation, machine: &Machine) -> Result<Done, Failure> {
    let before = machine.member(invitation)?;
    let charter = server::read_charter(&before.data_dir).map_err(refusal)?;
    if charter.is_some_and(|it| it.cluster != invitation.cluster) {
        return Err(refusal(
            "this file is outdated, or for another cluster of this name: run `quorate invite` again",
        ));
    }
    let (file, login) = (machine.settings_file(), settings::login(&before)?);
    let mut settings = Settings::read(&file).map_err(refusal)?;
    let (present, mut added) = (
        settings.values(),
        invitation.settings().map_err(refusal)?.values(),
    );
    let keys = Vec::from_iter(added.keys().map(String::as_str)).join(" and ");
    added.retain(|key, _| !present.contains_key(key));
    let host = &invitation.host;
    let needs_restart = !added.is_empty() || !is_in_force(&before, &login);
    if needs_restart && server::is_running(&before) {
        check_others(&before, &login)?;
    }
    if !added.is_empty() {
        for (key, value) in added {
            settings.set(&key, value);
        }
        private::replace(&file, settings.text(), Access::of(&file))?;
    }
    if needs_restart && machine.service == Service::Manual {
        let text = format!(
            "{host} now has the setting {keys}. Stop its node, and start it again:\n  {}\nThen repeat this command, which waits for the node.",
            machine.start_command()
        );
        return Ok(Done {
            state: "installed",
            text,
        });
    }
    if needs_restart {
        machine.service.stop()?;
    }
    machine.service.start()?;
    waiting::watch(machine.service, &before, &login, |_| false)?;
    let text = format!("{host} runs with the setting {keys}, and has caught up.");
    Ok(Done {
        state: "ready",
        text,
    })
}

/// Returns true if the node runs with its region and its direct port.
fn is_in_force(config: &Config, login: &Login) -> bool {
    let address = config.client_address();
    let Ok(node) = survey::ask(&address, login, ASK_TIMEOUT) else {
        return false;
    };
    let direct = config.direct_bind.as_ref();
    node.region().map_or("", |it| &it.configured) == config.region_name()
        && direct.is_none_or(|it| has_direct_port(&address.host, it.port, login))
}

/// Refuses a restart while another voter is down.
fn check_others(config: &Config, login: &Login) -> Result<(), Failure> {
    let members = Admin::new(vec![config.client_address()], login).members()?;
    match (members.members.iter()).find(|it| it.is_voter && !it.is_alive) {
        Some(down) => Err(refusal(format!(
            "this node must restart, but the voter at {} is down: first start or replace that one",
            down.peer_addr
        ))),
        None => Ok(()),
    }
}
