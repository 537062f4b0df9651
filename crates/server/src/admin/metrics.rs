//! The metrics behind /metrics.
//!
//! The disk thread fills histograms, and the reactor publishes a snapshot a few times per second.
//! That costs the reactor one lock. The admin thread formats the latest snapshot on request.

/// Writes metrics that are listed as `Kind name: value`. The doc comment of each is its help text.
macro_rules! figures {
    ($encoder:ident, $(#[doc = $help:literal] $kind:ident $name:ident: $value:expr,)*) => {
        $(Kind::$kind.write($encoder, stringify!($name), $help.trim_start(), $value as i128)?;)*
    };
}

/// Writes metrics with a label, which are listed as `Kind name[label]: pairs of a label and a value`.
macro_rules! families {
    ($encoder:ident, $(#[doc = $help:literal] $kind:ident $name:ident[$label:ident]: $pairs:expr,)*) => {$(
        let pairs = $pairs.into_iter().map(|(label, value)| (label.to_string(), value as i128));
        let (name, label) = (stringify!($name), stringify!($label));
        Kind::$kind.write_family($encoder, name, $help.trim_start(), label, pairs.collect())?;
    )*};
}

mod archive;
mod cluster;
mod links;
mod process;
mod shards;
mod sidecar;
mod traffic;

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _, MetricEncoder};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::registry::Registry;
use raft::Role;

pub(crate) use self::sidecar::sidecar_registry;
use crate::disk::DiskMetrics;
use crate::peer::PeerStatistics;
use crate::ports::tls::CertificateMetrics;
use crate::status::{Published, Snapshot};

/// Builds the registry behind /metrics.
pub(crate) fn registry(
    published: &Arc<Published>,
    disk: &DiskMetrics,
    certificates: &CertificateMetrics,
) -> Registry {
    let mut root = Registry::default();
    root.register_collector(Box::new(process::ProcessCollector::new()));
    let registry = root.sub_registry_with_prefix("quorate");
    disk.register(registry);
    certificates.register(registry);
    registry.register_collector(Box::new(SnapshotCollector(Arc::clone(published))));
    root
}

/// Writes the last snapshot out at every scrape.
#[derive(Debug)]
struct SnapshotCollector(Arc<Published>);

impl Collector for SnapshotCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (Some(snapshot), encoder) = (self.0.snapshot(), &mut encoder) else {
            return Ok(());
        };
        gauges(encoder, &snapshot)?;
        counters(encoder, &snapshot)?;
        cluster::encode(encoder, &snapshot)?;
        if let Some(own) = &snapshot.own {
            traffic::encode_splits(encoder, own)?;
            archive::encode(encoder, own)?;
            shards::encode(encoder, own)?;
            if own.is_sharded() {
                links::encode(encoder, &snapshot.links)?;
            }
        }
        traffic::encode(encoder, &snapshot.traffic)?;
        role_and_peers(encoder, snapshot.replica.role, &snapshot.peers)
    }
}

/// Leaves out the figures of the relay, of loans and of outboxes, unless the cluster has shards.
fn exported<'a>(
    mut figures: Vec<(&'a str, &'a str, u64)>,
    snapshot: &Snapshot,
) -> Vec<(&'a str, &'a str, u64)> {
    if !snapshot.own.as_ref().is_some_and(|own| own.is_sharded()) {
        let starts = ["relay_", "loan", "feed_outbox_entries"];
        figures.retain(|(name, ..)| !starts.iter().any(|it| name.starts_with(it)));
    }
    figures
}

fn gauges(encoder: &mut DescriptorEncoder<'_>, snapshot: &Snapshot) -> fmt::Result {
    let (replica, host, snapshots) = (&snapshot.replica, &snapshot.host, &snapshot.snapshots);
    for (name, help, value) in exported(replica.gauges(), snapshot) {
        Kind::Gauge.write(encoder, name, help, value.into())?;
    }
    figures! { encoder,
        /// Peak of the resident memory
        Gauge resident_memory_peak_bytes: host.rss_peak_bytes,
    }
    if let Some(memory) = snapshot
        .own
        .as_ref()
        .and_then(|it| it.status.memory.as_ref())
    {
        families! { encoder,
            /// Memory of this node: data, indexes, log, clients, scripts, other and waste
            Gauge memory_account_bytes[account]: memory.accounts(),
        }
        figures! { encoder,
            /// Number of the last step that this node takes against a lack of memory, 0 for none
            Gauge memory_pressure: memory.pressure_step,
        }
    }
    if let Some(bytes) = replica.memory_room_bytes {
        figures! { encoder,
            /// Bytes by which the data may still grow on the member with the least free memory
            Gauge memory_room_bytes: bytes,
        }
    }
    figures! { encoder,
        /// 1 while a snapshot is being written
        Gauge snapshot_writing: snapshots.is_writing,
        /// Size of the last snapshot written
        Gauge snapshot_last_bytes: snapshots.last_bytes,
        /// Size of the newest snapshot before compression
        Gauge snapshot_uncompressed_bytes: snapshots.uncompressed_bytes,
        /// Last entry of the newest snapshot
        Gauge snapshot_last_index: snapshots.last_index,
        /// Bytes that snapshots take on disk
        Gauge snapshot_disk_bytes: snapshots.disk_bytes,
        /// Peers that are being sent a snapshot
        Gauge snapshots_sending: snapshots.sending,
    }
    Ok(())
}

fn counters(encoder: &mut DescriptorEncoder<'_>, snapshot: &Snapshot) -> fmt::Result {
    let (replica, host, snapshots) = (&snapshot.replica, &snapshot.host, &snapshot.snapshots);
    for (name, help, value) in exported(replica.counters(), snapshot) {
        Kind::Counter.write(encoder, name, help, value.into())?;
    }
    figures! { encoder,
        /// Bytes read from clients
        Counter client_received_bytes: host.net_input_bytes,
        /// Bytes written to clients
        Counter client_sent_bytes: host.net_output_bytes,
        /// Turns of the reactor
        Counter reactor_turns: snapshot.turns,
        /// Snapshots written
        Counter snapshots_written: snapshots.written,
        /// Snapshots that could not be written
        Counter snapshot_write_failures: snapshots.write_failures,
        /// Damaged snapshot files that were found and rewritten; check the disk
        Counter snapshot_damage_found: snapshots.damage_found,
        /// Bytes of snapshots read again to find damage
        Counter snapshot_scrubbed_bytes: snapshots.scrubbed_bytes,
        /// Snapshots that a peer has installed
        Counter snapshots_sent: snapshots.sent,
        /// Abandoned snapshot transfers to peers
        Counter snapshot_send_failures: snapshots.send_failures,
        /// Bytes of snapshots sent
        Counter snapshot_sent_bytes: snapshots.sent_bytes,
        /// Snapshots received and loaded
        Counter snapshots_received: snapshots.received,
        /// Bytes of snapshots received
        Counter snapshot_received_bytes: snapshots.received_bytes,
    }
    families! { encoder,
        /// Logins and commands that were refused
        Counter acl_denied[reason]: gateway::ACL_REASONS.into_iter().zip(replica.acl_denied),
    }
    Ok(())
}

fn role_and_peers(
    encoder: &mut DescriptorEncoder<'_>,
    own: Role,
    peers: &[PeerStatistics],
) -> fmt::Result {
    let roles = [
        Role::Follower,
        Role::PreCandidate,
        Role::Candidate,
        Role::Leader,
    ];
    let each = |read: fn(&PeerStatistics) -> u64| peers.iter().map(move |it| (it.node, read(it)));
    families! { encoder,
        /// Role of this node
        Gauge raft_role[role]: roles.map(|role| (role, role == own)),
        /// 1 while the peer is connected
        Gauge peer_connected[peer]: each(|it| it.is_connected.into()),
        /// Bytes queued for the peer
        Gauge peer_queue_bytes[peer]: each(|it| it.queued_bytes),
        /// Bytes sent to the peer, counted before compression
        Counter peer_sent_uncompressed_bytes[peer]: each(|it| it.sent_uncompressed_bytes),
        /// Bytes sent to the peer
        Counter peer_sent_bytes[peer]: each(|it| it.sent_bytes),
        /// Bytes received from the peer
        Counter peer_received_bytes[peer]: each(|it| it.received_bytes),
        /// Messages sent to the peer
        Counter peer_messages_sent[peer]: each(|it| it.messages_sent),
        /// Messages received from the peer
        Counter peer_messages_received[peer]: each(|it| it.messages_received),
        /// Messages not sent: not connected, or queue full
        Counter peer_messages_dropped[peer]: each(|it| it.messages_dropped),
    }
    Ok(())
}

/// The type of a metric. Kinds with a unit take values in that unit, and show them as seconds.
#[derive(Clone, Copy)]
enum Kind {
    Gauge,
    GaugeMs,
    GaugeUs,
    Counter,
    CounterUs,
}

impl Kind {
    fn write(
        self,
        encoder: &mut DescriptorEncoder<'_>,
        name: &str,
        help: &str,
        value: i128,
    ) -> fmt::Result {
        self.sample(
            encoder.encode_descriptor(name, help, None, self.metric_type())?,
            value,
        )
    }

    fn write_family(
        self,
        encoder: &mut DescriptorEncoder<'_>,
        name: &str,
        help: &str,
        label: &str,
        samples: Vec<(String, i128)>,
    ) -> fmt::Result {
        let mut family = encoder.encode_descriptor(name, help, None, self.metric_type())?;
        for (text, value) in samples {
            self.sample(family.encode_family(&[(label, text)])?, value)?;
        }
        Ok(())
    }

    fn metric_type(self) -> MetricType {
        match self {
            Kind::Gauge | Kind::GaugeMs | Kind::GaugeUs => MetricType::Gauge,
            Kind::Counter | Kind::CounterUs => MetricType::Counter,
        }
    }

    fn sample(self, mut encoder: MetricEncoder<'_>, value: i128) -> fmt::Result {
        match self {
            Kind::Gauge => encoder.encode_gauge(&i64::try_from(value).unwrap_or(i64::MAX)),
            Kind::GaugeMs => encoder.encode_gauge(&(value as f64 / 1e3)),
            Kind::GaugeUs => encoder.encode_gauge(&(value as f64 / 1e6)),
            Kind::Counter => ConstCounter::new(value as u64).encode(encoder),
            Kind::CounterUs => ConstCounter::new(value as f64 / 1e6).encode(encoder),
        }
    }
}

#[cfg(test)]
mod tests;
