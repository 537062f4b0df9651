//! Reads an archive for the tools: lists it, fetches its objects, and rebuilds the state at a point.

mod arguments;
mod ending;
mod fetch;
mod rebuild;

use std::collections::BTreeMap;

use archive::{Catalog, Name, Object, Origin, Plan, PlanError, Point, Position, Span, Timeline};
use bucket::{Address, Bucket};
use server::{Clocks, inspect::time_text};
use shards::ShardId;

use crate::{
    failure::Failure,
    local,
    progress::{Progress, grouped},
};

pub(crate) use self::{
    arguments::PointArguments,
    fetch::Unreadable,
    rebuild::{Cause, Replayed, Stopped},
};

/// The most spans that an error names.
const SPANS_SHOWN_MAX: usize = 3;

/// An archive, as of one listing.
pub(crate) struct Archive {
    bucket: Bucket,
    catalog: Catalog,
    /// The clocks of each origin, if they were ever set.
    clocks: BTreeMap<Origin, Clocks>,
}

impl Archive {
    /// Lists an address. Objects that belong to no archive are ignored.
    pub(crate) fn open(address: &Address) -> Result<Archive, Failure> {
        let bucket = local::open_bucket(address)?;
        let (mut objects, mut progress) = (Vec::new(), Progress::new());
        for object in bucket.list_matching("", Name::may_be_below) {
            let object = object.map_err(Failure::running)?;
            let bytes = object.size;
            objects.extend(Name::parse(&object.path).map(|name| Object { name, bytes }));
            progress.show(|| format!("listing: {} objects", grouped(objects.len() as u64)));
        }
        Archive::of(bucket, objects.into_iter().collect())
    }

    /// Lists only the objects of the clusters that have a node's name and first members.
    pub(crate) fn of_node(address: &Address, config: &server::Config) -> Result<Archive, Failure> {
        let bucket = local::open_bucket(address)?;
        let catalog = server::own_objects(&bucket, config).and_then(Iterator::collect);
        Archive::of(bucket, catalog.map_err(Failure::running)?)
    }

    /// A marker precedes its segment, so this lists the markers after the catalog.
    fn of(bucket: Bucket, catalog: Catalog) -> Result<Archive, Failure> {
        let mut clocks = Clocks::list(&bucket).map_err(Failure::running)?;
        let spans = catalog.spans();
        let (first, others): (Vec<&Span>, Vec<&Span>) =
            spans.iter().partition(|it| it.timeline.origin.shard == 1);
        // A further shard belongs to the first shard beside which it ran longest.
        for span in others {
            let overlap_ms = |it: &&&Span| {
                (it.to.time_ms.min(span.to.time_ms))
                    .checked_sub(it.from.time_ms.max(span.from.time_ms))
            };
            let beside = first.iter().max_by_key(overlap_ms);
            if let Some(own) = beside
                .and_then(|it| clocks.get(&it.timeline.origin))
                .cloned()
            {
                clocks.insert(span.timeline.origin, own);
            }
        }
        Ok(Archive {
            bucket,
            catalog,
            clocks,
        })
    }

    /// Leaves out the objects of all other shards.
    pub(crate) fn of_shard(&self, number: ShardId) -> Archive {
        let timelines = self.catalog.timelines();
        let own = timelines.filter(|it| it.id().origin.shard == u64::from(number.0));
        let catalog = own.flat_map(Timeline::objects).copied().collect();
        let (bucket, clocks) = (self.bucket.clone(), self.clocks.clone());
        Archive {
            bucket,
            catalog,
            clocks,
        }
    }

    /// Returns true if any object belongs to a shard beside the first.
    pub(crate) fn has_shards(&self) -> bool {
        (self.catalog.timelines()).any(|timeline| timeline.id().origin.shard != 1)
    }

    /// Returns true if it has objects of the first shard and of another.
    pub(crate) fn has_several_shards(&self) -> bool {
        let mut timelines = self.catalog.timelines();
        self.has_shards() && timelines.any(|timeline| timeline.id().origin.shard == 1)
    }

    pub(crate) fn address(&self) -> &Address {
        self.bucket.address()
    }

    pub(crate) fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    pub(crate) fn clocks(&self, origin: Origin) -> Clocks {
        self.clocks.get(&origin).cloned().unwrap_or_default()
    }

    /// Gives an entry the time that the clocks showed. People see only such times, because `--time` takes them.
    pub(crate) fn shown(&self, origin: Origin, position: Position) -> Position {
        let clocks = self.clocks.get(&origin);
        let time_ms = clocks.map_or(position.time_ms, |it| it.to_wall(position.time_ms));
        Position {
            time_ms,
            ..position
        }
    }

    /// Does that for both ends of a span.
    pub(crate) fn shown_span(&self, span: &Span) -> Span {
        let [from, to] = [span.from, span.to].map(|it| self.shown(span.timeline.origin, it));
        Span { from, to, ..*span }
    }

    /// Converts a point that a user has given to the log's time.
    pub(crate) fn in_log(&self, point: Point, timeline: Option<u64>) -> Point {
        match point {
            Point::TimeMs(wall_ms) => Point::TimeMs(self.clocks_in(timeline).to_log(wall_ms)),
            other => other,
        }
    }

    /// Returns the clocks of a timeline, or else of the newest.
    fn clocks_in(&self, number: Option<u64>) -> Clocks {
        let mut timelines = self.catalog.spans().into_iter().map(|it| it.timeline);
        let chosen = timelines.rfind(|it| number.is_none_or(|number| it.number == number));
        chosen.map(|it| self.clocks(it.origin)).unwrap_or_default()
    }

    /// Returns true if a failover has begun a later timeline, which may lack the last writes of this one.
    pub(crate) fn is_abandoned(&self, id: archive::TimelineId) -> bool {
        let own = || {
            self.catalog
                .timelines()
                .filter(|it| it.id().origin == id.origin)
        };
        own().any(|old| old.id() == id && own().any(|new| new.era() > old.era()))
    }

    /// Chooses the objects that lead to a point, or says which points the archive has.
    pub(crate) fn plan(&self, point: Point, timeline: Option<u64>) -> Result<Plan, Failure> {
        let address = self.address();
        let line = match (self.catalog.plan(point, timeline), timeline) {
            (Ok(plan), _) => return Ok(plan),
            (Err(PlanError::Empty), None) => {
                format!("{address} has no archived snapshot; check the address")
            }
            (Err(PlanError::Empty), Some(number)) => format!(
                "{address} has no snapshot of timeline {number:016x}; `quorate archive list \
                 {address}` shows the timelines"
            ),
            (Err(PlanError::Ambiguous(spans)), _)
                if (spans.windows(2))
                    .any(|it| it[0].timeline.origin.shard != it[1].timeline.origin.shard) =>
            {
                format!(
                    "{address} has several shards, so choose one with --shard; `quorate archive list \
                     {address}` shows them"
                )
            }
            (Err(PlanError::Ambiguous(spans)), _) => format!(
                "{address} has several timelines, so choose one with --timeline: {}",
                self.spans_text(&spans)
            ),
            (Err(PlanError::Outside(spans)), _) => format!(
                "{address} does not have {}; choose a point within {}{}",
                point_text(point, &self.clocks_in(timeline)),
                self.spans_text(&spans),
                if spans.iter().any(|it| self.is_abandoned(it.timeline)) {
                    "; a timeline from before a failover may need --timeline"
                } else {
                    ""
                }
            ),
        };
        Err(Failure::usage(line))
    }

    /// Describes the newest of these spans.
    pub(crate) fn spans_text(&self, spans: &[Span]) -> String {
        let (older, newest) = spans.split_at(spans.len().saturating_sub(SPANS_SHOWN_MAX));
        let mut texts: Vec<String> = (newest.iter().rev())
            .map(|it| span_text(&self.shown_span(it)))
            .collect();
        if !older.is_empty() {
            let (count, address) = (older.len(), self.address());
            texts.push(format!("{count} more in `quorate archive list {address}`"));
        }
        texts.join("; or ")
    }

    /// Returns the address of an object.
    fn address_of(&self, object: &Object) -> Address {
        self.address().join(&object.name.to_string())
    }
}

pub(crate) fn span_text(span: &Span) -> String {
    format!(
        "timeline {} of cluster {:016x}, from {} to {}",
        span.timeline,
        span.timeline.origin.cluster,
        position_text(span.from),
        position_text(span.to)
    )
}

/// Formats a position: `2025-06-01T12:30:05.000Z (entry 4711)`.
pub(crate) fn position_text(position: Position) -> String {
    let (time, index) = (time_text(position.time_ms), position.index());
    format!("{time} (entry {index})")
}

fn point_text(point: Point, clocks: &Clocks) -> String {
    match point {
        Point::Latest => "the latest state".to_owned(),
        Point::Before(index) => format!("the state before entry {index}"),
        Point::TimeMs(time_ms) => format!("the state at {}", time_text(clocks.to_wall(time_ms))),
    }
}
