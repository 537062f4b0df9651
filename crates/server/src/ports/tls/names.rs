//! The names in a certificate, by which clients get their users and peers are admitted.

use std::net::IpAddr;

use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer as _;

use crate::config::UserField;

/// A certificate that cannot be read has no names.
#[derive(Debug, Default)]
pub(crate) struct Names {
    common: Option<String>,
    uris: Vec<String>,
    hosts: Vec<String>,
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

    pub(super) fn all(&self) -> impl Iterator<Item = &String> {
        self.common.iter().chain(&self.uris).chain(&self.hosts)
    }
}
