//! `quorate archive list`: shows the ranges that an archive can restore, and the backups beside it.

use std::process::ExitCode;

use archive::{Catalog, Object, Origin, Timeline};
use serde_json::{Value, json};

use super::ranges::{self, NO_SNAPSHOT, counted, range_json, range_text};
use crate::archived::Archive;
use crate::backup::stored;
use crate::failure::Failure;
use crate::outcome::{Format, cluster_id};
use crate::progress::bytes_text;

pub(super) fn run(archive: &Archive, format: Format) -> Result<ExitCode, Failure> {
    let (address, catalog) = (archive.address(), archive.catalog());
    let (origins, backups) = (ranges::origins(catalog), stored::list(address)?);
    if origins.is_empty() && backups.is_empty() {
        return Err(Failure::running(format!(
            "{address} holds no archive and no backup; give the address of the setting `archive`"
        )));
    }
    let clusters = origins.iter().flat_map(|it| cluster_lines(archive, *it));
    let mut lines: Vec<String> = clusters.collect();
    for backup in &backups {
        let size = bytes_text(backup.bytes);
        lines.push(format!("backup {}: {size}", backup.address));
    }
    let clusters = origins.iter().map(|it| cluster_json(archive, *it));
    let backups = backups.iter();
    let backups = backups.map(|it| json!({"address": it.address.to_string(), "bytes": it.bytes}));
    let json = json!({
        "clusters": clusters.collect::<Value>(),
        "backups": backups.collect::<Value>(),
    });
    format.print(lines.join("\n"), json)
}

fn timelines(catalog: &Catalog, origin: Origin) -> Vec<&Timeline> {
    let mut timelines = ranges::timelines(catalog);
    timelines.retain(|timeline| timeline.id().origin == origin);
    timelines
}

/// Describes a cluster's objects, and then its spans and gaps in the order of the log.
fn cluster_lines(archive: &Archive, origin: Origin) -> Vec<String> {
    let catalog = archive.catalog();
    let shard = archive
        .has_shards()
        .then(|| format!(", shard {}", origin.shard));
    let timelines = timelines(catalog, origin);
    let sizes = |objects: fn(&Timeline) -> &[Object], one, several| {
        let count: usize = timelines.iter().map(|it| objects(it).len()).sum();
        let size = bytes_text(timelines.iter().map(|it| bytes(objects(it))).sum());
        format!("{} ({size})", counted(count as u64, one, several))
    };
    let mut lines = vec![format!(
        "cluster {}{}: {}, {}",
        cluster_id(origin.cluster),
        shard.unwrap_or_default(),
        sizes(Timeline::snapshots, "snapshot", "snapshots"),
        sizes(Timeline::segments, "log segment", "log segments"),
    )];
    let shown = |position| archive.shown(origin, position);
    for (gap, span) in ranges::spans_and_gaps(catalog, origin) {
        if let Some(gap) = gap {
            let range = range_text(shown(gap.from), shown(gap.to));
            lines.push(format!("  {:26} {range}", "gap:"));
        }
        let range = range_text(shown(span.from), shown(span.to));
        lines.push(format!("  timeline {}: {range}", span.timeline));
    }
    for timeline in timelines {
        let holes = ranges::holes(timeline);
        let empty = (timeline.snapshots().is_empty()).then(|| NO_SNAPSHOT.to_owned());
        for remark in holes.iter().map(ranges::Hole::text).chain(empty) {
            lines.push(format!("  timeline {}: {remark}", timeline.id()));
        }
    }
    lines
}

fn cluster_json(archive: &Archive, origin: Origin) -> Value {
    let catalog = archive.catalog();
    let range_json = |from, to| range_json(archive.shown(origin, from), archive.shown(origin, to));
    let timelines = timelines(catalog, origin).into_iter().map(|timeline| {
        let spans = timeline.spans().into_iter();
        json!({
            "timeline": timeline.id().to_string(),
            "ranges": spans.map(|it| range_json(it.from, it.to)).collect::<Value>(),
            "snapshots": timeline.snapshots().len(),
            "snapshot_bytes": bytes(timeline.snapshots()),
            "segments": timeline.segments().len(),
            "segment_bytes": bytes(timeline.segments()),
        })
    });
    let gaps = ranges::spans_and_gaps(catalog, origin).into_iter();
    let gaps = gaps.filter_map(|(gap, _)| gap);
    json!({
        "cluster": cluster_id(origin.cluster),
        "shard": origin.shard,
        "folder": origin.folder(),
        "timelines": timelines.collect::<Value>(),
        "gaps": gaps.map(|gap| range_json(gap.from, gap.to)).collect::<Value>(),
    })
}

fn bytes(objects: &[Object]) -> u64 {
    objects.iter().map(|object| object.bytes).sum()
}
