//! Refuses a point if the archive may lack writes from before it.

use archive::{Plan, Point, SEGMENTS_IN_FLIGHT_MAX, Span, Timeline};

use super::{Archive, PointArguments, position_text};
use crate::{backup::stored, failure::Failure};

impl Archive {
    /// Returns the point that the flags choose, in the log's time. Fails unless the archive reaches it.
    pub(crate) fn reached(&self, arguments: &PointArguments) -> Result<Point, Failure> {
        let point = self.in_log(arguments.point(), arguments.timeline());
        self.check_end(point, arguments.timeline()).map(|()| point)
    }

    /// Fails if the archive ends before a time, or if its latest state is known to be outdated.
    pub(crate) fn check_end(&self, point: Point, timeline: Option<u64>) -> Result<(), Failure> {
        let plan = self.plan(point, timeline)?;
        let doubt = match point {
            Point::Latest => self.later_data(&plan, timeline.is_some()),
            _ if plan.ends_early => Some(
                "before the requested time, so it may lack writes; if the cluster still runs, try again in a minute"
                    .to_owned(),
            ),
            _ => None,
        };
        let (end, address) = (self.shown_span(&plan.span).to, self.address());
        doubt.map_or(Ok(()), |doubt| {
            Err(Failure::usage(format!(
                "{address} ends at {}, {doubt}; for the state at that end, use --before {}",
                position_text(end),
                end.index().next()
            )))
        })
    }

    /// Describes the data that shows writes after the end of a plan.
    fn later_data(&self, plan: &Plan, is_chosen: bool) -> Option<String> {
        let end = plan.span.to.index();
        let timeline = self.catalog.timeline(plan.span.timeline);
        let segments = timeline.into_iter().flat_map(Timeline::segments);
        // A killed leader leaves fewer segments after a hole.
        if segments.filter(|it| it.name.last.index() > end).count() >= SEGMENTS_IN_FLIGHT_MAX {
            return Some("because its log has a hole there".to_owned());
        }
        let backup = self.newer_backup(&plan.span, is_chosen)?;
        Some(format!(
            "and the backup {backup} is newer; name that backup to use it"
        ))
    }

    /// Returns the newest backup beside the archive, if it was taken after the end of a span. With `is_chosen`,
    /// other clusters do not count. A backup that cannot be read is no alternative.
    fn newer_backup(&self, span: &Span, is_chosen: bool) -> Option<bucket::Address> {
        let origin = span.timeline.origin;
        let shard = shards::ShardId(origin.shard.try_into().ok()?);
        let (address, meta) = stored::last_head(self.address(), shard)?;
        let counts = !is_chosen || meta.cluster == origin.cluster;
        (counts && meta.time_ms > span.to.time_ms).then_some(address)
    }
}
