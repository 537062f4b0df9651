//! Writes the cluster's settings from the leader's configuration into the log.

use kv::CONFIGURED_PREFIX;

use crate::audit::AuditKind;
use crate::node::Node;
use crate::setting_checks::{HELD_TOGETHER, Refusal};
use crate::settings::QUORATE_SET;
use crate::users::shards::owns_common_state;

impl Node<'_> {
    /// As the leader, writes the changed values that pass their check. Until they are applied, each tick tries again.
    pub(super) fn write_configured_settings(&mut self) {
        self.log_waiting_settings();
        if !self.is_ready() {
            return;
        }
        self.resolve_share();
        self.write_lines();
        let refusal = self.check_configured_settings();
        refusal.into_iter().for_each(|it| self.log_refusal(it));
        let may_write = self.group.raft().is_leader() && !self.group.consensus().disk_full;
        if !may_write
            || !self.group.raft().has_applied_current_term()
            || !owns_common_state(self.group)
        {
            return;
        }
        let settings = self.gateway.changed_settings(self.group);
        let settings = settings.filter(|it| self.gateway.awaited_level(self.group, it).is_none());
        let settings =
            settings.filter(|it| refusal.is_none() || !HELD_TOGETHER.contains(&it.setting.name));
        let pairs = settings.flat_map(|it| {
            [
                format!("{CONFIGURED_PREFIX}{}", it.setting.name),
                it.text.clone(),
            ]
        });
        let pairs: Vec<String> = pairs.collect();
        if !pairs.is_empty() {
            // The empty name marks a write of the node itself, which needs no user's rights.
            let mut args: Vec<&[u8]> = vec![b"", b"SET"];
            args.extend(pairs.iter().map(String::as_bytes));
            self.gateway.outbox.push_own(QUORATE_SET, args.into_iter());
            let names = Vec::from_iter(
                pairs
                    .iter()
                    .step_by(2)
                    .map(|it| it[CONFIGURED_PREFIX.len()..].to_owned()),
            );
            if names != self.gateway.audit.configured {
                self.gateway.audit.configured.clone_from(&names);
                self.gateway
                    .audit_file(AuditKind::Settings, "config", names);
            }
        }
    }

    /// Logs each kind of refusal once, because its figures change with the data.
    fn log_refusal(&mut self, refusal: Refusal) {
        let (.., remedy) = refusal.parts();
        if !self.gateway.logged_refusals.contains(&remedy) {
            self.gateway.logged_refusals.push(remedy);
            tracing::warn!("{}", refusal.of_configuration());
        }
    }

    /// Logs once which configured values wait for the end of an upgrade.
    fn log_waiting_settings(&mut self) {
        if self.gateway.has_logged_waiting_settings || !self.is_ready() {
            return;
        }
        self.gateway.has_logged_waiting_settings = true;
        for line in self.waiting_settings() {
            tracing::warn!("{line}; see: quorate status");
        }
    }
}
