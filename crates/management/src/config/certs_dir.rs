//! Finds a node's certificate in a directory that `quorate cert` has written, or that holds a Kubernetes secret.

use std::fs;
use std::path::Path;

use super::{Config, ConfigError, Origin, Problem};

impl Config {
    /// Fills the TLS settings of each port that has no certificate of its own from `certs-dir`.
    pub(super) fn read_certs_dir(&mut self) -> Result<(), ConfigError> {
        let Some(dir) = self.certs_dir.clone() else {
            return Ok(());
        };
        let origin = self.origin("certs-dir").clone();
        // A node that joins has no id yet.
        let id = (*self.origin("node-id") != Origin::Default).then_some(self.node_id);
        let name = node_name(&dir, id).map_err(|expected| Problem::BadValue {
            key: "certs-dir",
            value: dir.display().to_string(),
            origin: origin.clone(),
            expected,
        })?;
        let files = [
            format!("{name}.crt"),
            format!("{name}.key"),
            "ca.crt".into(),
        ];
        let ports = [
            [
                ("tls-cert", &mut self.tls_cert),
                ("tls-key", &mut self.tls_key),
                ("tls-ca", &mut self.tls_ca),
            ],
            [
                ("peer-tls-cert", &mut self.peer_tls_cert),
                ("peer-tls-key", &mut self.peer_tls_key),
                ("peer-tls-ca", &mut self.peer_tls_ca),
            ],
        ];
        for port in ports.into_iter().filter(|it| it[0].1.is_none()) {
            for ((key, path), file) in port.into_iter().zip(&files).filter(|it| it.0.1.is_none()) {
                *path = Some(dir.join(file));
                self.origins.insert(key, origin.clone());
            }
        }
        Ok(())
    }
}

/// Returns the name of the node's files: `node-ID`, else `node`, else the only `node-…`, else `tls`.
fn node_name(dir: &Path, id: Option<u64>) -> Result<String, String> {
    let entries = fs::read_dir(dir).map_err(|error| error.to_string())?;
    let names = Vec::from_iter(entries.filter_map(|entry| {
        let name = entry.ok()?.file_name().into_string().ok()?;
        let name = name.strip_suffix(".crt")?;
        (name == "node" || name.starts_with("node-")).then(|| name.to_owned())
    }));
    let own = id.map(|id| format!("node-{id}"));
    let mut preferred = own.iter().cloned().chain(["node".to_owned()]);
    match (preferred.find(|it| names.contains(it)), &names[..], &own) {
        (Some(name), ..) => Ok(name),
        (None, [only], _) => Ok(only.clone()),
        (None, [], _) if dir.join("tls.crt").exists() => Ok("tls".to_owned()),
        (None, [], _) => Err("it has no node.crt, node-ID.crt or tls.crt: make them with `quorate cert`".into()),
        (None, _, Some(own)) => Err(format!("it has no {own}.crt: make it with `quorate cert`")),
        (None, _, None) => Err(
            "it has the certificates of several nodes: set node-id, or leave only this node's files there".into(),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_takes_its_own_certificate_or_the_only_one() {
        let cases: [(&[&str], _, Result<&str, &str>); 7] = [
            (&["ca", "tls"], Some(2), Ok("tls")),
            (&["node", "node-1", "node-2"], Some(2), Ok("node-2")),
            (&["node", "node-1"], None, Ok("node")),
            (&["ca", "node-4"], None, Ok("node-4")),
            (&["node-1", "node-2"], Some(3), Err("no node-3.crt")),
            (&["node-1", "node-2"], None, Err("several nodes")),
            (&["ca"], Some(1), Err("no node.crt")),
        ];
        for (names, id, expected) in cases {
            let dir = tempfile::tempdir().expect("a folder");
            for name in names {
                fs::write(dir.path().join(format!("{name}.crt")), "").expect("written");
            }
            match (node_name(dir.path(), id), expected) {
                (Err(error), Err(part)) => assert!(error.contains(part), "{error}"),
                (found, _) => assert_eq!(found.as_deref().ok(), expected.ok()),
            }
        }
    }
}
