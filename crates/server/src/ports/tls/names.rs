//! The names in a certificate, by which clients get their users and peers are admitted.

use std::net::IpAddr;

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer as _;

use crate::config::UserField;

/// A certificate that cannot be read has no names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Names {
    pub common: Option<String>,
    pub uris: Vec<String>,
    /// Host names, which may begin with a wildcard, and IP addresses.
    pub hosts: Vec<String>,
}

impl Names {
    pub(crate) fn of(certificate: &[u8]) -> Names {
        let Ok((_, parsed)) = X509Certificate::from_der(certificate) else {
            return Names::default();
        };
        // Authorities differ in which of several common names they check.
        let common = match Vec::from_iter(parsed.subject().iter_common_name())[..] {
            [only] => only.as_str().ok().map(String::from),
            _ => None,
        };
        let mut names = Names {
            common,
            ..Names::default()
        };
        let extension = parsed.subject_alternative_name().ok().flatten();
        for name in extension.iter().flat_map(|it| &it.value.general_names) {
            match *name {
                GeneralName::URI(uri) => names.uris.push(uri.into()),
                GeneralName::DNSName(host) => names.hosts.push(host.into()),
                GeneralName::IPAddress(bytes) => {
                    let address = <[u8; 4]>::try_from(bytes)
                        .map(IpAddr::from)
                        .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
                    names.hosts.extend(address.map(|it| it.to_string()));
                }
                _ => {}
            }
        }
        names
    }

    pub(crate) fn into_users(self, field: UserField) -> Vec<String> {
        match field {
            UserField::Off => Vec::new(),
            UserField::CommonName => Vec::from_iter(self.common),
            UserField::Uri => self.uris,
        }
    }

    pub fn all(&self) -> impl Iterator<Item = &String> {
        self.common.iter().chain(&self.uris).chain(&self.hosts)
    }

    /// Returns true if the certificate is good for this host or URI, also through a wildcard.
    pub fn covers(&self, name: &str) -> bool {
        let address = name.parse::<IpAddr>().ok().map(|it| it.to_string());
        let name = address.as_deref().unwrap_or(name);
        // A host name may end with the dot of the root.
        let (whole, name) = (name, name.trim_end_matches('.'));
        let parent = name.split_once('.').map(|it| it.1);
        let fits = |host: &String| match host.strip_prefix("*.") {
            Some(domain) => parent.is_some_and(|it| it.eq_ignore_ascii_case(domain)),
            None => host.trim_end_matches('.').eq_ignore_ascii_case(name),
        };
        self.hosts.iter().any(fits) || self.uris.iter().any(|it| it == whole)
    }

    /// Returns the hosts and URIs for which a certificate with the names `new` is not good.
    pub fn lost_in<'a>(&'a self, new: &Names) -> impl Iterator<Item = &'a String> {
        let names = self.hosts.iter().chain(&self.uris);
        names.filter(|it| !new.covers(it))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_keeps_the_names_that_it_covers() {
        let names = |hosts: &str| Names {
            hosts: hosts.split(' ').map(String::from).collect(),
            ..Names::default()
        };
        let old = names("DB1 db.example.com a.db.example.com *.example.com *.test 10.0.0.1");
        let new = names("db1 *.example.com one.test");
        let lost = Vec::from_iter(old.lost_in(&new));
        assert_eq!(lost, ["a.db.example.com", "*.test", "10.0.0.1"]);
    }
}
