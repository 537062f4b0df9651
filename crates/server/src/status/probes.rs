//! Reads the disk, the certificates and the peers for this node's report.

use std::net::SocketAddr;
use std::sync::Arc;

use gateway::report::Deferred;
use gateway::{BackupAnswer, ClientId};
use group::Now;
use management::status::{self as model, Network, PeerLink, Readings};
use replica::Replica;

use super::known_members::MembersFile;
use super::{NodeInfo, Snapshot};
use crate::archive::Rehearsal;
use crate::config::Config;
use crate::data_dir::free_space::FreeSpace;
use crate::data_dir::growth::GrowthNote;
use crate::data_dir::last_backup::LastBackup;
use crate::disk::DiskMetrics;
use crate::peer::Peers;
use crate::ports::tls::CertificateMetrics;
use crate::space::Space;

/// The model's observer, with the sources of its [`Readings`].
#[derive(Debug)]
pub(crate) struct Observer {
    model: model::Observer,
    free_space: FreeSpace,
    last_backup: LastBackup,
    members: MembersFile,
    growth: GrowthNote,
    rehearsal: Option<Rehearsal>,
    certificates: CertificateMetrics,
    disk: DiskMetrics,
}

impl Observer {
    pub(crate) fn new(
        config: &Config,
        admin: &[SocketAddr],
        certificates: &CertificateMetrics,
        disk: &DiskMetrics,
        space: &Arc<Space>,
    ) -> Observer {
        let mut model = model::Observer::new(config, admin);
        let last_backup = LastBackup::read(&config.data_dir);
        model.recall_backup(last_backup.seconds());
        Observer {
            model,
            last_backup,
            members: MembersFile::open(&config.data_dir),
            growth: GrowthNote::new(config),
            rehearsal: Rehearsal::new(config),
            free_space: FreeSpace::watch(space),
            certificates: certificates.clone(),
            disk: disk.clone(),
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
        snapshot.traffic = replica.gateway.traffic();
        let links = snapshot.peers.iter().map(|peer| PeerLink {
            node: peer.node,
            is_connected: peer.is_connected,
            round_trip_us: peer.round_trip_us,
        });
        // The leader's uploads speak for themselves.
        let follows = ![0, replica.config().node.0].contains(&snapshot.replica.leader);
        let rehearsal = self.rehearsal.as_mut().filter(|_| follows);
        let readings = Readings {
            archive_fault: rehearsal.and_then(|it| it.poll(now.mono_us)),
            refused_peer: peers.refused_peer(now.mono_us).map(String::from),
            replica: &snapshot.replica,
            traffic: &snapshot.traffic,
            peers: links.collect(),
            resident_bytes: snapshot.host.rss_bytes,
            disk_free_bytes: self.free_space.bytes(),
            damage_count: snapshot.snapshots.damage_found + self.disk.damage_found(),
            certificates: self.certificates.report(),
            is_stopping: snapshot.is_stopping,
            has_bad_certificates: self.certificates.has_renewal_failed(),
            has_bad_users: snapshot.has_bad_users,
            has_bad_settings: snapshot.has_bad_settings,
            has_audit_failed: snapshot.has_audit_failed,
        };
        let (own, rows) = self.model.observe(now, replica, peers, &readings);
        if snapshot.replica.ready {
            self.members.record(&own);
            self.growth.record(own.members.len() > 1);
        }
        (snapshot.own, snapshot.rows) = (Some(own), rows);
        self.last_backup.record(self.model.backup_seconds());
    }

    pub(crate) fn reload(&mut self, config: &Config) {
        self.model.reload(config);
    }

    pub(crate) fn disk_free_bytes(&self) -> Option<u64> {
        self.free_space.bytes()
    }

    pub(crate) fn note_times(&mut self, now: Now, replica: &mut Replica, disk: (u64, u64)) {
        self.model.note_times(now, replica, disk);
    }

    pub(crate) fn note_backup(
        &mut self,
        now: Now,
        client: ClientId,
        answer: &Result<BackupAnswer, String>,
    ) {
        self.model.note_backup(now, client, answer);
        self.last_backup.record(self.model.backup_seconds());
    }
}

impl Network for Peers {
    fn set_report(&mut self, report: Deferred<String>) {
        Peers::set_report(self, report);
    }

    fn report_of(&self, id: u64) -> Option<(Option<&NodeInfo>, u64)> {
        Peers::report_of(self, id)
    }

    fn is_link_down(&self, address: &str, now_us: u64) -> bool {
        Peers::is_link_down(self, address, now_us)
    }
}
