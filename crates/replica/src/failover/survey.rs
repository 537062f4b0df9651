//! The one check before a drill, a switchover and a failover. It finds the nodes of a region that can take over.

use std::collections::{BTreeMap, BTreeSet};

use gateway::RegionReport;
use group::RegionRole;

use super::{Failover, Region};

/// The pauses for which the check waits for links, and for the silence of a leader that has just died.
const SETTLING_PAUSES: u32 = 40;

/// The same after a move. A dial to the old address may have to time out first.
const MEETING_PAUSES: u32 = 200;

/// While the old leader lives, each question costs a round trip to its region.
const PAUSES_PER_SURVEY: u32 = 4;

/// The last answers of the nodes.
#[derive(Default)]
pub(super) struct Survey {
    /// The nodes that take part.
    pub(super) reports: BTreeMap<u64, RegionReport>,
    /// The other nodes that answer. They may still hear the old leader.
    pub(super) bystanders: BTreeMap<u64, RegionReport>,
    /// The reason why each other node takes no part.
    pub(super) absent: BTreeMap<u64, String>,
}

impl Survey {
    pub(super) fn of(region: &mut impl Region) -> Survey {
        let mut survey = Survey::default();
        for id in region.ids() {
            survey.note(id, region.ask(id, "STATE"));
        }
        survey
    }

    /// Keeps the nodes that can store a log and elect a leader. Fails unless they are a majority.
    pub(super) fn check(region: &mut impl Region, awaits_silence: bool) -> Result<Survey, String> {
        let mut survey = Survey::of(region);
        let pause_count = match survey.introduce(region) {
            true => MEETING_PAUSES,
            false => SETTLING_PAUSES,
        };
        for paused in (0..pause_count).step_by(PAUSES_PER_SURVEY as usize) {
            let is_settling = survey.outlook().is_ok_and(|it| {
                let is_led = awaits_silence && paused < SETTLING_PAUSES && it.old_leader.is_some();
                is_led || (!survey.has_own_leader() && survey.lacks_link())
            });
            if !is_settling || !(0..PAUSES_PER_SURVEY).all(|_| region.pause()) {
                break;
            }
            for id in Vec::from_iter(survey.answers().map(|it| it.node)) {
                survey.note(id, region.ask(id, "STATE"));
            }
        }
        if !survey.has_own_leader() {
            survey.must_have_ports()?;
            survey.exclude_unfit()?;
        }
        survey.greatest()?;
        Ok(survey)
    }

    pub(super) fn note(&mut self, id: u64, answer: Result<RegionReport, String>) {
        self.reports.remove(&id);
        self.bystanders.remove(&id);
        self.absent.remove(&id);
        match answer {
            Ok(report) if report.node == id => {
                let obstacle = report.obstacle.clone();
                self.reports.insert(id, report);
                obstacle.into_iter().for_each(|it| self.exclude(id, it));
            }
            Ok(report) => self.exclude(id, format!("node {} has its address", report.node)),
            Err(reason) => self.exclude(id, reason),
        }
    }

    pub(super) fn ask_all(&mut self, region: &mut impl Region, words: &str) {
        for id in Vec::from_iter(self.reports.keys().copied()) {
            self.note(id, region.ask(id, words));
        }
    }

    fn exclude(&mut self, id: u64, reason: String) {
        self.bystanders.extend(self.reports.remove_entry(&id));
        self.absent.insert(id, reason);
    }

    /// Tells the nodes the new addresses that no leader has recorded. Returns false if there are none.
    fn introduce(&self, region: &mut impl Region) -> bool {
        let moved = (self.reports.values())
            .filter_map(|it| Some(format!(" {} {}", it.node, it.new_address.as_ref()?)));
        let words = String::from_iter(moved);
        for report in self.reports.values().filter(|_| !words.is_empty()) {
            // The links show the outcome.
            let _ = region.ask(report.node, &format!("MEET{words}"));
        }
        !words.is_empty()
    }

    fn exclude_unfit(&mut self) -> Result<(), String> {
        let mut faults = Vec::from_iter(self.reports.values().filter_map(|it| {
            let fault = match () {
                () if it.is_overfull => {
                    "it lacks memory, so give it more or stop it: as a voter, it would make the cluster evict or refuse writes"
                },
                () if it.has_hung_disk => "its disk hangs",
                () => return None,
            };
            Some((it.node, fault.to_owned()))
        }));
        loop {
            (faults.into_iter()).for_each(|(id, fault)| self.exclude(id, fault));
            // Any node may have the greatest log when the time comes, and must then win an election.
            let greatest = self.greatest()?;
            faults = Vec::from_iter(self.reports.values().filter_map(|node| {
                let unreached = self.unreached_by(node);
                let votes = |id: &u64| self.reports.contains_key(id) && !unreached.contains(id);
                minority(greatest, votes)?;
                let list = Vec::from_iter(unreached.iter().map(u64::to_string)).join(" or ");
                let fault = format!("it has no link to node {list}, so check their peer ports");
                Some((node.node, fault))
            }));
            if faults.is_empty() {
                return Ok(());
            }
        }
    }

    /// A shard is enrolled only if all its running nodes have a direct port.
    fn must_have_ports(&self) -> Result<(), String> {
        let mut members = self.answers().filter(|it| it.nodes.contains(&it.node));
        match members.find(|it| it.lacks_port && it.role != RegionRole::Superseded) {
            Some(it) => Err(format!(
                "node {} has no direct port, which each node of a shard needs: restart it with --direct-bind",
                it.node
            )),
            None => Ok(()),
        }
    }

    fn lacks_link(&self) -> bool {
        (self.reports.values()).any(|it| !self.unreached_by(it).is_empty())
    }

    /// Returns the other nodes that take part, and lack a link with this one in some direction.
    fn unreached_by(&self, node: &RegionReport) -> BTreeSet<u64> {
        let reaches = |from: &RegionReport, to: &RegionReport| {
            (from.links.as_ref()).is_none_or(|it| it.contains(&to.node))
        };
        let others = self.reports.values().filter(|it| it.node != node.node);
        let unreached = others.filter(|it| !reaches(node, it) || !reaches(it, node));
        unreached.map(|it| it.node).collect()
    }

    pub(super) fn answers(&self) -> impl Iterator<Item = &RegionReport> {
        self.reports.values().chain(self.bystanders.values())
    }

    /// Tells the operator of the nodes that take no part, or that have moved.
    pub(super) fn warn(&self, region: &mut impl Region) {
        for (id, reason) in &self.absent {
            region.warn(&format!("node {id} takes no part: {reason}"));
        }
        for report in self.reports.values() {
            if let Some(address) = &report.new_address {
                region.warn(&format!(
                    "node {} has moved to {address}; if it runs on a copy, keep its original stopped",
                    report.node
                ));
            }
        }
    }

    pub(super) fn outlook(&self) -> Result<Failover, String> {
        let greatest = self.greatest()?;
        let is_unfinished = (self.reports.values()).any(|it| it.era > greatest.committed_era());
        let was_active = self.has_own_leader() || (has_all_votes(greatest) && !is_unfinished);
        let seats = if was_active {
            &greatest.voters
        } else {
            &greatest.nodes
        };
        let is_usable =
            |it: &&RegionReport| seats.contains(&it.node) && !(was_active && it.era > greatest.era);
        let is_old = |id: &u64| !(was_active || (is_unfinished && greatest.nodes.contains(id)));
        Ok(Failover {
            kept: match has_all_votes(greatest) {
                true => greatest.kept,
                false => Some((greatest.last.index.0, greatest.last_time_ms)),
            },
            failures_tolerated: (self.reports.values().filter(is_usable).count())
                .saturating_sub(seats.len() / 2 + 1),
            was_active,
            old_leader: self.leaders().find(is_old),
        })
    }

    /// Returns the leaders that any node hears, unless a committed fork has ended their era.
    fn leaders(&self) -> impl Iterator<Item = u64> {
        let least_era = self.answers().map(RegionReport::committed_era).max();
        let heard =
            (self.answers()).flat_map(|it| [it.leader.map(|id| (id, it.era)), it.old_leader]);
        (heard.flatten()).filter_map(move |(id, era)| (Some(era) >= least_era).then_some(id))
    }

    /// A follower's word counts too, because the leader may be a node that was absent at first.
    pub(super) fn has_own_leader(&self) -> bool {
        self.reports.values().any(|it| {
            let is_settled =
                it.committed.term == it.last.term && it.era == u64::from(it.last.term.era());
            is_settled && has_all_votes(it) && it.leader.is_some_and(|id| it.nodes.contains(&id))
        })
    }

    /// Returns the node with the greatest log, by term and then index. A fork counts only once a leader has continued
    /// it: the old region may have written much more since.
    pub(super) fn greatest(&self) -> Result<&RegionReport, String> {
        let greatest =
            (self.reports.values()).max_by_key(|it| (it.last_led(), it.last, it.committed));
        let greatest =
            greatest.ok_or_else(|| self.shortage("no node of the region can take over"))?;
        self.check_majority(greatest).map(|()| greatest)
    }

    pub(super) fn check_majority(&self, log: &RegionReport) -> Result<(), String> {
        match minority(log, |id| self.reports.contains_key(id)) {
            Some((count, all)) => Err(self.shortage(&format!(
                "only {count} of {all} nodes can take over, which is no majority"
            ))),
            None => Ok(()),
        }
    }

    pub(super) fn shortage(&self, finding: &str) -> String {
        let reasons = (self.absent.iter()).map(|(id, reason)| format!("; node {id}: {reason}"));
        finding.to_owned() + &String::from_iter(reasons)
    }
}

/// Returns the numbers of counted and of all nodes, unless they are a majority of the region as one log has it. If the
/// region votes, a majority of those votes is needed too, because it has all that the region has committed.
pub(super) fn minority(
    log: &RegionReport,
    counts: impl Fn(&u64) -> bool,
) -> Option<(usize, usize)> {
    let sets: [BTreeSet<u64>; 2] = [log.nodes.clone(), &log.nodes & &log.voters];
    let sizes = sets.map(|ids| (ids.iter().filter(|id| counts(id)).count(), ids.len()));
    (sizes.into_iter()).find(|(count, all)| *all > 0 && *count <= all / 2)
}

fn has_all_votes(report: &RegionReport) -> bool {
    report.voters.is_subset(&report.nodes)
}
