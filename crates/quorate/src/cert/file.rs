//! The contents of a file that renews one machine's certificate, or changes its authorities.
//!
//! Such a file names the authorities to add or to remove, and does not carry a whole `ca.crt`. So
//! the other authorities of a node stay, such as that of its clients.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use server::{Certificate, config::Address};

use super::{issue::Pem, machines::Machine};
use crate::{
    failure::Failure,
    invitation::{self, AUTHORITY, CERT, Invitation, KEY, Kind, private},
};

// The further entries of the invitation.
const OLD_AUTHORITY: &str = "old-ca.crt";
const STEP: &str = "step";
const REPLACES: &str = "replaces";

/// One step for one machine.
pub(super) struct Renewal {
    /// The machine's peer address.
    pub(super) peer: Address,
    /// The authorities before and after the change, in PEM form. In a mere renewal they are equal.
    pub(super) old: String,
    pub(super) new: String,
    pub(super) step: Step,
}

pub(super) enum Step {
    /// Trust the new authority beside the old one.
    Trust,
    /// Use a new certificate. `replaces` is the id of the machine's present one, if that is known.
    Present { pem: Pem, replaces: Option<String> },
    /// Stop trusting the old authority.
    Distrust,
}

/// The files that one run has written.
#[derive(Default)]
pub(super) struct Written {
    /// The indented commands that bring each file to its machine.
    pub(super) commands: String,
    pub(super) json: Vec<Value>,
}

impl Renewal {
    /// Returns `None` if the invitation holds no step that this release knows.
    pub(super) fn of(invitation: &Invitation) -> Option<Renewal> {
        let file = |name| invitation.file(name).map(String::from);
        let step = match invitation.file(STEP)? {
            "trust" => Step::Trust,
            "present" => Step::Present {
                pem: Pem {
                    cert: file(CERT)?,
                    key: file(KEY)?,
                },
                replaces: file(REPLACES),
            },
            "distrust" => Step::Distrust,
            _ => return None,
        };
        Some(Renewal {
            peer: invitation.members.first()?.clone(),
            old: file(OLD_AUTHORITY)?,
            new: file(AUTHORITY)?,
            step,
        })
    }

    fn to_invitation(&self, cluster_name: &str) -> Invitation {
        let mut invitation = Invitation::new(Kind::Renew, &self.peer.host, cluster_name);
        invitation.members = vec![self.peer.clone()];
        invitation.add_file(OLD_AUTHORITY, &self.old);
        invitation.add_file(AUTHORITY, &self.new);
        let step = match &self.step {
            Step::Trust => "trust",
            Step::Distrust => "distrust",
            Step::Present { pem, replaces } => {
                invitation.add_file(CERT, &pem.cert);
                invitation.add_file(KEY, &pem.key);
                if let Some(id) = replaces {
                    invitation.add_file(REPLACES, id);
                }
                "present"
            }
        };
        invitation.add_file(STEP, step);
        invitation
    }
}

impl Written {
    /// Writes a machine's file into the working directory, for its owner only.
    pub(super) fn add(
        &mut self,
        machine: &Machine,
        renewal: &Renewal,
        cluster_name: &str,
    ) -> Result<(), Failure> {
        let path = PathBuf::from(invitation::file_name(&machine.name));
        let text = renewal.to_invitation(cluster_name).text();
        private::replace(&path, &text, private::Access::OWNER)?;
        let mut json = json!({"machine": machine.peer.to_string(), "file": path.to_string_lossy()});
        if let Step::Present { pem, .. } = &renewal.step {
            let hosts = Certificate::parse(&pem.cert).map(|it| it.names.hosts);
            let hosts = hosts.unwrap_or_default();
            self.commands += &format!("   {}, named {}:\n", machine.name, hosts.join(", "));
            json["names"] = hosts.into();
        }
        self.commands += &match machine.name == machine.peer.host {
            true => invitation::commands(Path::new("."), &machine.name, ""),
            false => format!(
                "     quorate join {} --config-dir DIR   # of the node at {}\n",
                path.display(),
                machine.peer
            ),
        };
        self.json.push(json);
        Ok(())
    }
}
