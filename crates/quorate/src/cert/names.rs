//! The names of a renewed certificate: those of the old one, with the changes that the flags ask for.

use std::net::IpAddr;

use clap::Args;
use rustls::pki_types::ServerName;
use server::{CertificateNames, DROPPED_LABEL};

use super::{
    authority::Authority,
    issue::{LOCAL_HOSTS, Pem},
};
use crate::failure::Failure;

// The flags that add and remove names. A doc comment here would become part of the help.
#[derive(Debug, Args)]
pub(super) struct NameChanges {
    /// Another name or IP address for every certificate, such as a load balancer or *.example.com.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = host)]
    pub(super) host: Vec<String>,
    /// With --renew: remove this name from every certificate. All others stay.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = host, requires = "renew")]
    drop_host: Vec<String>,
}

impl NameChanges {
    /// Returns the names of the new certificate. The node is reached by its `own` hosts, so it cannot lose them.
    pub(super) fn apply<'a>(
        &self,
        old: &CertificateNames,
        own: impl IntoIterator<Item = &'a str>,
    ) -> Result<CertificateNames, Failure> {
        let mut names = old.clone();
        names.hosts.retain(|it| !self.drops(it));
        for host in &self.host {
            if self.drops(host) {
                return Err(Failure::usage(format!(
                    "--host and --drop-host both name {host}; nothing was written"
                )));
            }
            names.hosts.push(host.clone());
        }
        for host in own.into_iter().chain(LOCAL_HOSTS) {
            if old.covers(host) && !names.covers(host) {
                return Err(Failure::usage(format!(
                    "--drop-host: a node is reached as {host}, so its certificate must keep that name; nothing was written"
                )));
            }
        }
        names.hosts.sort_by_key(|it| it.to_ascii_lowercase());
        names.hosts.dedup_by_key(|it| it.to_ascii_lowercase());
        Ok(names)
    }

    /// Makes a certificate whose file tells the node which names were dropped on purpose.
    pub(super) fn sign(
        &self,
        authority: &Authority,
        names: &CertificateNames,
        days: u32,
    ) -> Result<Pem, Failure> {
        let mut pem = authority.sign(names, days)?;
        if !self.drop_host.is_empty() {
            let dropped = self.drop_host.join(" ");
            pem.cert = format!("{DROPPED_LABEL} {dropped}\n{}", pem.cert);
        }
        Ok(pem)
    }

    /// Warns of each name to drop that none of the old certificates has, because it may be mistyped.
    pub(super) fn warn_of_unknown(&self, old: &[&CertificateNames]) {
        for name in &self.drop_host {
            let mut hosts = old.iter().flat_map(|it| &it.hosts);
            if !hosts.any(|it| it.eq_ignore_ascii_case(name)) {
                eprintln!("quorate: warning: --drop-host: no present certificate has {name}");
            }
        }
    }

    fn drops(&self, host: &str) -> bool {
        (self.drop_host.iter()).any(|it| it.eq_ignore_ascii_case(host))
    }
}

/// Returns the likely names of a machine that does not answer: its own host, and the names that
/// all `known` certificates share. Each of those comes with the host of its machine.
pub(super) fn likely(host: &str, known: &[(&str, &CertificateNames)]) -> CertificateNames {
    let first = known.iter().take(1).flat_map(|it| &it.1.hosts);
    let is_shared = |name: &&String| known.iter().all(|it| it.1.hosts.contains(name));
    let mut names = CertificateNames {
        hosts: first.filter(is_shared).cloned().collect(),
        ..CertificateNames::default()
    };
    if !names.covers(host) {
        // A single certificate shares even its own machine's name.
        if let [(own, _)] = known {
            names.hosts.retain(|it| !it.eq_ignore_ascii_case(own));
        }
        names.hosts.push(host.to_owned());
    }
    names
}

fn host(text: &str) -> Result<String, &'static str> {
    // A certificate holds an address as bytes, and so gives it back in this spelling.
    if let Ok(address) = text.parse::<IpAddr>() {
        return Ok(address.to_string());
    }
    match ServerName::try_from(text.strip_prefix("*.").unwrap_or(text)) {
        Ok(_) => Ok(text.to_owned()),
        Err(_) => Err("write a host name or an IP address, without a port"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_machine_gets_the_shared_names_and_no_other_machines() {
        for (certificates, expected) in [
            (&["a lb a.test", "b lb"][..], "lb c"),
            (&["a lb"], "lb c"),
            (&["a b c lb"], "a b c lb"),
            // The balancer runs on the first machine.
            (&["a", "b a"], "a c"),
        ] {
            let names = Vec::from_iter(certificates.iter().map(|it| CertificateNames {
                hosts: it.split(' ').map(String::from).collect(),
                ..CertificateNames::default()
            }));
            let known = Vec::from_iter(["a", "b"].into_iter().zip(&names));
            assert_eq!(likely("c", &known).hosts.join(" "), expected);
        }
    }
}
