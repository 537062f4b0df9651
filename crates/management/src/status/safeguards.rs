//! The settings for TLS and audit that a node has and lacks.
//!
//! Any node reaches all keys, so a cluster is only as safe as its weakest shard. A node names the settings that it
//! lacks, so a release that reports none, or fewer, causes no warning.

use gateway::record;

use crate::config::{Config, PeerTlsMode, TlsClientAuth};

record! {
    /// The names of settings with their strict values, and of those with weaker ones. A shard can have a name in both.
    #[derive(Default)]
    pub(super) struct Safeguards;
    fn of(strict: Vec<String>, weak: Vec<String>);
    "safeguards_on" on: Vec<String> = strict;
    "safeguards_off" pub(super) off: Vec<String> = weak;
}

impl Safeguards {
    /// Leaves out each setting that has no effect without another.
    pub(super) fn of_config(config: &Config) -> Safeguards {
        let (clients, peers) = (config.has_client_tls(), config.has_peer_tls());
        let has_admin = clients && config.admin_bind.is_some();
        let needs_certificates = config.tls_client_auth == TlsClientAuth::Required;
        let refuses_old = config.tls_protocols.is_some_and(|it| !it.has_1_2);
        let refuses_plain = config.peer_tls_mode == PeerTlsMode::Require;
        let has_names = config.peer_tls_allowed_names.is_some();
        let settings = [
            ("tls-cert", Some(clients)),
            ("tls-mode", clients.then_some(config.requires_client_tls())),
            ("tls-client-auth", clients.then_some(needs_certificates)),
            ("tls-protocols", (clients || peers).then_some(refuses_old)),
            ("admin-tls", has_admin.then_some(config.admin_tls)),
            ("peer-tls-cert", Some(peers)),
            ("peer-tls-mode", peers.then_some(refuses_plain)),
            ("peer-tls-allowed-names", peers.then_some(has_names)),
            ("audit-log", Some(config.audit_log.is_some())),
        ];
        let names = |is_strict: bool| {
            let chosen = settings.iter().filter(|it| it.1 == Some(is_strict));
            Vec::from_iter(chosen.map(|it| it.0.to_owned()))
        };
        Safeguards::of(names(true), names(false))
    }

    /// Joins the settings of a shard's nodes.
    pub(super) fn union<'a>(nodes: impl Iterator<Item = &'a Safeguards>) -> Safeguards {
        let mut sum = Safeguards::default();
        for node in nodes {
            sum.on.extend_from_slice(&node.on);
            sum.off.extend_from_slice(&node.off);
        }
        for names in [&mut sum.on, &mut sum.off] {
            names.sort();
            names.dedup();
        }
        sum
    }

    /// Returns true if a setting is strict on some node, and weak on none.
    pub(super) fn enforces(&self, setting: &str) -> bool {
        self.on.iter().any(|it| it == setting) && self.off.iter().all(|it| it != setting)
    }
}
