//! The values of the settings that say who may connect by TLS, and who without it.

use super::value::{Value, quoted, words};

words! {
    /// The connections that a client port with a certificate takes.
    TlsMode {
        Require = "require",
        /// Also those without TLS.
        Allow = "allow",
    }
}

words! {
    /// The steps by which a running cluster moves its peer port to TLS. Neighbouring steps work together.
    PeerTlsMode {
        /// Takes both kinds of connection, and dials without TLS.
        Allow = "allow",
        /// Takes both kinds, and dials with TLS.
        Prefer = "prefer",
        Require = "require",
    }
}

words! {
    /// The field of a client's certificate that names its user.
    UserField {
        Off = "off",
        CommonName = "cn",
        Uri = "uri",
    }
}

/// The versions of TLS that a node accepts. Invariant: there is one at least.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TlsProtocols {
    pub has_1_2: bool,
    pub has_1_3: bool,
}

impl TlsProtocols {
    pub(super) fn text(self) -> String {
        let names = [
            self.has_1_2.then_some("TLSv1.2"),
            self.has_1_3.then_some("TLSv1.3"),
        ];
        Vec::from_iter(names.into_iter().flatten()).join(" ")
    }
}

impl Value for TlsProtocols {
    fn parse(text: &str) -> Result<Self, String> {
        let names = Vec::from_iter(items(text).map(str::to_ascii_lowercase));
        let [old, new] =
            ["tlsv1.2", "tlsv1.3"].map(|name| names.iter().filter(|it| *it == name).count());
        match !names.is_empty() && old + new == names.len() {
            true => Ok(TlsProtocols {
                has_1_2: old > 0,
                has_1_3: new > 0,
            }),
            false => Err("not a list of versions: write TLSv1.2, TLSv1.3 or both".into()),
        }
    }

    fn print(&self) -> Option<String> {
        Some(quoted(self.text()))
    }
}

/// The names of which a peer's certificate must have one. Invariant: there is one at least.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AllowedNames(Vec<String>);

impl AllowedNames {
    /// Returns true if a name is listed. A star stands for any text within one part of a host or path.
    pub fn contains(&self, name: &str) -> bool {
        // The path of a URI has case.
        let fold = |it: &str| {
            if it.contains('/') {
                it.to_owned()
            } else {
                it.to_ascii_lowercase()
            }
        };
        let name = fold(name);
        self.0
            .iter()
            .map(|it| fold(it))
            .any(|allowed| match allowed.split_once('*') {
                Some((head, tail)) => name
                    .strip_prefix(head)
                    .and_then(|it| it.strip_suffix(tail))
                    .is_some_and(|it| !it.contains(['.', '/'])),
                None => allowed == name,
            })
    }
}

impl Value for AllowedNames {
    fn parse(text: &str) -> Result<Self, String> {
        // A common name may have spaces.
        let names = Vec::from_iter(
            text.split(',')
                .map(str::trim)
                .filter(|it| !it.is_empty())
                .map(String::from),
        );
        match !names.is_empty() && names.iter().all(|it| it.matches('*').count() <= 1) {
            true => Ok(AllowedNames(names)),
            false => {
                Err("not a list of names with at most one * each, such as db-*.example.com".into())
            }
        }
    }

    fn print(&self) -> Option<String> {
        Some(quoted(self.0.join(",")))
    }
}

fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split([' ', ',']).filter(|it| !it.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_one_part_of_a_name() {
        let names = AllowedNames::parse("db-*.example.com, spiffe://example.com/db/*, Node One")
            .expect("a list");
        for name in [
            "db-1.example.com",
            "DB-22.Example.com",
            "spiffe://example.com/db/a",
            "node one",
        ] {
            assert!(names.contains(name), "{name}");
        }
        for name in [
            "db-1.web.example.com",
            "*.example.com",
            "db-1.example.com.test",
            "spiffe://example.com/db/a/b",
            "spiffe://example.com/DB/a",
            "node",
            "",
        ] {
            assert!(!names.contains(name), "{name}");
        }
    }
}
