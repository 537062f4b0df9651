//! Replaces the certificate, the key or the authorities of a member. Its node loads them by itself.

use super::{Done, machine::Machine, refusal};
use crate::{
    failure::Failure,
    invitation::{
        AUTHORITY, CERT, Invitation, KEY,
        private::{self, Access},
    },
};

pub(super) fn install(invitation: &Invitation, machine: &Machine) -> Result<Done, Failure> {
    let config = machine.member(invitation)?;
    let (Some(authority), Some(key), Some(cert)) = (
        &config.peer_tls_ca,
        &config.peer_tls_key,
        &config.peer_tls_cert,
    ) else {
        return Err(refusal("this node has no certificate: first set certs-dir"));
    };
    for (name, path) in [(AUTHORITY, authority), (KEY, key), (CERT, cert)] {
        if let Some(text) = invitation.file(name) {
            private::replace(path, text, Access::of(path))?;
        }
    }
    Ok(Done {
        state: "ready",
        text: format!("The certificates of {} are installed.", invitation.host),
    })
}
