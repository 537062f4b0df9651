//! The reactor's part of the status: it completes this node's report and reads those of the peers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use replica::{BackupAnswer, ClientId, Now, Replica};
use tracing::warn;

use super::archive_info::ArchiveSettings;
use super::archive_report::Reminder;
use super::events::EventLog;
use super::load::Sampler;
use super::shards::ShardWatch;
use super::text::clock_text;
use super::{Absence, NodeInfo, Row};
use crate::config::{Address, Config};
use crate::peer::Peers;
use crate::ports::tls::CertificateMetrics;
use crate::status::Snapshot;

/// Keeps this node's view of the cluster.
#[derive(Debug)]
pub(crate) struct Observer {
    data_dir: PathBuf,
    admin_address: Option<Address>,
    has_peer_tls: bool,
    certificates: CertificateMetrics,
    archive: Option<ArchiveSettings>,
    archive_reminder: Reminder,
    events: EventLog,
    sampler: Sampler,
    shards: ShardWatch,
    /// The wall-clock time when each peer was last heard.
    heard_ms: BTreeMap<u64, u64>,
    /// The client that began a backup last, and the bytes that it has not fetched yet.
    backup: Option<(ClientId, u64)>,
    last_backup_seconds: Option<u64>,
}

impl Observer {
    pub(crate) fn new(
        config: &Config,
        admin: &[SocketAddr],
        certificates: &CertificateMetrics,
    ) -> Observer {
        Observer {
            data_dir: config.data_dir.clone(),
            admin_address: admin.first().and_then(|bound| page_address(config, *bound)),
            has_peer_tls: config.has_peer_tls(),
            certificates: certificates.clone(),
            archive: ArchiveSettings::of(config),
            archive_reminder: Reminder::default(),
            events: EventLog::default(),
            sampler: Sampler::default(),
            shards: ShardWatch::default(),
            heard_ms: BTreeMap::new(),
            backup: None,
            last_backup_seconds: None,
        }
    }

    /// Refreshes this node's report for INFO and the peers, and adds the cluster's rows to `snapshot`.
    pub(crate) fn observe(
        &mut self,
        now: Now,
        replica: &mut Replica,
        peers: &mut Peers,
        snapshot: &mut Snapshot,
    ) {
        snapshot.traffic = replica.traffic();
        self.sampler.observe(now.mono_us, &snapshot.traffic);
        let mut fields = self.fields(snapshot);
        if let Some((settings, status)) = self.archive.as_ref().zip(replica.archive_status()) {
            fields.extend(settings.fields(&status));
        }
        fields.extend(ShardWatch::own_fields(replica));
        snapshot.own = self.report(now, fields, replica, peers);
        let Some(own) = &snapshot.own else { return };
        if let Some(line) = self.archive_reminder.due(now.mono_us, own) {
            warn!("{line}");
        }
        let mut rows = vec![Row {
            id: Some(own.id),
            address: replica.config().client_addr.parse().ok(),
            node: Ok(own.clone()),
        }];
        for (&id, member) in own.members.iter().filter(|(id, _)| **id != own.id) {
            rows.push(Row {
                id: Some(id),
                address: member.address.clone(),
                node: self.peer(now, own, peers, id),
            });
        }
        rows.sort_by_key(|row| row.id);
        self.events.observe(now.wall_ms, own, &rows);
        snapshot.rows = rows;
    }

    /// Follows the answers to QUORATE BACKUP, to notice when a client has fetched a whole file.
    pub(crate) fn note_backup(
        &mut self,
        now: Now,
        client: ClientId,
        answer: &Result<BackupAnswer, String>,
    ) {
        match (answer, &mut self.backup) {
            (Ok(BackupAnswer::File { bytes, .. }), _) => self.backup = Some((client, *bytes)),
            (Ok(BackupAnswer::Piece(piece)), Some((reader, left))) if *reader == client => {
                *left = left.saturating_sub(piece.len() as u64);
                if *left == 0 {
                    self.last_backup_seconds = Some(now.wall_ms / 1_000);
                }
            }
            _ => {}
        }
    }

    /// Gives the fields to INFO and to the peers, and returns them parsed.
    fn report(
        &mut self,
        now: Now,
        fields: Vec<(String, String)>,
        replica: &mut Replica,
        peers: &mut Peers,
    ) -> Option<NodeInfo> {
        let (state, overview) = (replica.shards(), replica.shards_overview());
        let table = self.shards.table_fields(state, overview, now.mono_us);
        // The table of the shards can be long, and the peers have their own.
        let with_table = (!table.is_empty()).then(|| [fields.clone(), table].concat());
        replica.set_status_fields(fields);
        let mut report = replica.status_report();
        peers.set_report(report.clone().into());
        if let Some(fields) = with_table {
            replica.set_status_fields(fields);
            report = replica.status_report();
        }
        NodeInfo::parse(&report)
    }

    fn peer(
        &mut self,
        now: Now,
        own: &NodeInfo,
        peers: &Peers,
        id: u64,
    ) -> Result<NodeInfo, Absence> {
        let Some((report, heard_us)) = peers.report_of(id) else {
            return Err(Absence::Unreachable(match self.heard_ms.get(&id) {
                Some(wall_ms) => format!("last heard {}", clock_text(*wall_ms)),
                None => format!("not heard since node {} started", own.id),
            }));
        };
        let silence_ms = now.mono_us.saturating_sub(heard_us) / 1_000;
        self.heard_ms
            .insert(id, now.wall_ms.saturating_sub(silence_ms));
        // A report from before the last election would show two leaders, or none.
        let is_current =
            |node: &NodeInfo| node.term > own.term || node.is_leader() == (own.leader == Some(id));
        let node = NodeInfo::parse(&String::from_utf8_lossy(report));
        node.filter(|node| node.id == id && is_current(node))
            .ok_or(Absence::Unreported)
    }

    fn fields(&self, snapshot: &Snapshot) -> Vec<(String, String)> {
        let metrics = &snapshot.replica;
        let disk = rustix::fs::statvfs(&self.data_dir).ok();
        // The kernel marks the name of a running program whose file was replaced.
        let program = std::env::current_exe().ok();
        let is_replaced = program.map(|path| path.to_string_lossy().ends_with(" (deleted)"));
        let numbers = [
            (
                "node_disk_free_bytes",
                disk.map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize)),
            ),
            ("node_disk_full", Some(metrics.disk_full.into())),
            ("node_snapshot_failed", Some(metrics.snapshot_failed.into())),
            (
                "node_reload_failed_certificates",
                Some(self.certificates.has_renewal_failed().into()),
            ),
            (
                "node_reload_failed_users",
                Some(snapshot.has_bad_users.into()),
            ),
            (
                "node_reload_failed_settings",
                Some(snapshot.has_bad_settings.into()),
            ),
            ("node_damage_found", Some(snapshot.snapshots.damage_found)),
            ("node_memory_bytes", Some(snapshot.host.rss_bytes)),
            ("node_memory_full", Some(metrics.memory_full.into())),
            ("node_keys", Some(metrics.keys)),
            ("node_clients", Some(metrics.clients)),
            ("node_peer_tls", Some(self.has_peer_tls.into())),
            ("node_data_bytes", Some(metrics.data_bytes)),
            ("node_max_memory_bytes", Some(metrics.max_memory_bytes)),
            ("node_keys_evicted", Some(metrics.keys_evicted)),
            ("node_can_evict", Some(metrics.can_evict.into())),
            ("node_certificate_expiry", self.certificates.first_expiry()),
            ("node_last_backup", self.last_backup_seconds),
            ("node_program_replaced", is_replaced.map(u64::from)),
        ];
        let texts = [
            ("node_state", Some(state(snapshot).to_owned())),
            (
                "node_admin_address",
                self.admin_address.as_ref().map(Address::to_string),
            ),
        ];
        let numbers = numbers.map(|(name, value)| (name, value.map(|it| it.to_string())));
        let known = texts.into_iter().chain(numbers);
        let known = known.filter_map(|(name, value)| Some((name.to_owned(), value?)));
        known
            .chain(self.sampler.fields())
            .chain(self.events.fields())
            .collect()
    }
}

fn state(snapshot: &Snapshot) -> &'static str {
    let metrics = &snapshot.replica;
    if snapshot.is_stopping {
        "stopping"
    } else if metrics.disk_full {
        "disk full"
    } else if metrics.ready {
        "ready"
    } else if metrics.leader == 0 {
        "no leader"
    } else {
        "catching up"
    }
}

/// Returns the address of this node's page, unless a link from another node's page would mislead.
fn page_address(config: &Config, bound: SocketAddr) -> Option<Address> {
    let client = config.client_address();
    match bound.ip() {
        ip if ip.is_unspecified() => Some(Address::new(&client.host, bound.port())),
        ip if ip.is_loopback() && !client.is_loopback() => None,
        ip => Some(Address::new(&ip.to_string(), bound.port())),
    }
}
