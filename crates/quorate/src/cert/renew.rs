//! `quorate cert --renew` at a member: writes a new certificate for each machine of the cluster.

use std::{path::Path, process::ExitCode};

use serde_json::json;
use server::{Certificate, CertificateNames, Config};

use super::{
    CertArguments,
    authority::Authority,
    file::{Renewal, Step, Written},
    link::Link,
    machines::{Machine, Machines},
    names,
};
use crate::failure::Failure;

pub(super) fn run(
    arguments: &CertArguments,
    dir: &Path,
    config: &Config,
) -> Result<ExitCode, Failure> {
    let authority = Authority::read(dir)?;
    authority.check_signs_node(config)?;
    let link = Link::new(config, &[&authority], arguments.login()?)?;
    let machines = Machines::find(config, &link)?;
    let present = machines.certificates(config, &link);
    let pairs = || machines.all.iter().zip(&present);
    let known = pairs().filter_map(|(it, cert)| Some((&*it.peer.host, &cert.as_ref().ok()?.names)));
    let known = Vec::from_iter(known);
    let mut renewals = Vec::new();
    for (machine, present) in pairs() {
        check_machine(machine, present.as_ref().ok(), &authority)?;
        let old = match present {
            Ok(certificate) => certificate.names.clone(),
            Err(_) => names::likely(&machine.peer.host, &known),
        };
        let names = arguments.names.apply(&old, machine.hosts())?;
        check_allowed(machine, [&old, &names], config)?;
        renewals.push(Renewal {
            peer: machine.peer.clone(),
            old: authority.pem.clone(),
            new: authority.pem.clone(),
            step: Step::Present {
                pem: arguments.names.sign(&authority, &names, arguments.days)?,
                replaces: present.as_ref().ok().map(|it| it.id.clone()),
            },
        });
    }
    let mut written = Written::default();
    for ((machine, present), renewal) in pairs().zip(&renewals) {
        written.add(machine, renewal, &config.cluster_name)?;
        if let Err(reason) = present {
            eprintln!(
                "quorate: warning: {} does not answer ({reason}), so its file has the names that the others share; `join` refuses the file if it would lose a name",
                machine.name
            );
        }
    }
    (arguments.names).warn_of_unknown(&Vec::from_iter(known.iter().map(|it| it.1)));
    authority.warn_of_early_end(arguments.days);
    if !machines.is_current() {
        eprintln!(
            "quorate: warning: this node hears no leader, and may not know the latest machines; once the cluster serves, `quorate status` names any certificate that still has to be renewed"
        );
    }
    let text = format!(
        "Each machine has a file with its new certificate. Install them in any order; no node restarts:\n{}",
        written.commands
    );
    let json = json!({"step": "renew", "files": written.json});
    let code = arguments.format.print(text.trim_end(), json)?;
    match machines.doubt() {
        None => Ok(code),
        Some(doubt) => Err(Failure::running(format!(
            "some machines may lack a file, because {doubt}: install these files, and repeat the command when that has changed"
        ))),
    }
}

/// Refuses a machine on which a new certificate of this authority would be a step back, or only a part.
fn check_machine(
    machine: &Machine,
    present: Option<&Certificate>,
    authority: &Authority,
) -> Result<(), Failure> {
    if present.is_some_and(|it| !authority.certificate.signs(it)) {
        return Err(Failure::usage(format!(
            "{} has a certificate of another authority: finish the change with `quorate cert --new-authority` first; nothing was written",
            machine.name
        )));
    }
    machine.check_single_certificate(&authority.certificate)
}

/// Refuses to drop the name by which the peers admit a machine.
fn check_allowed(
    machine: &Machine,
    old_and_new: [&CertificateNames; 2],
    config: &Config,
) -> Result<(), Failure> {
    let Some(allowed) = &config.peer_tls_allowed_names else {
        return Ok(());
    };
    match old_and_new.map(|names| names.all().any(|it| allowed.contains(it))) {
        [true, false] => Err(Failure::usage(format!(
            "--drop-host: {} would have no name of peer-tls-allowed-names, and the other nodes would refuse it; nothing was written",
            machine.name
        ))),
        _ => Ok(()),
    }
}
