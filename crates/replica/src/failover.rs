//! The operator's side of a failover: check, seal and fork, or take all that back. The tools and the simulator run it.
//!
//! It keeps no state, so it may end at any step, and two may run at once. A node grants each era once, so only one
//! of them gets a majority for an era. A repetition takes a later era.

mod survey;

use std::collections::BTreeSet;

use gateway::RegionReport;
use gateway::report::{Field, lines};
use group::RegionRole;
use raft::Term;

use self::survey::{Survey, minority};

/// The pauses for which a majority of synced seals waits for the rest. Those may have the greatest log.
const STRAGGLER_PAUSES: u32 = 40;

/// The nodes of the region that takes over.
pub trait Region {
    fn ids(&self) -> Vec<u64>;

    /// Sends `QUORATE REGION` with these words, at most once.
    fn ask(&mut self, id: u64, words: &str) -> Result<RegionReport, String>;

    /// Waits some 50 ms. Returns false if the time is up.
    fn pause(&mut self) -> bool;

    /// Shows the operator a finding that stops nothing.
    fn warn(&mut self, _: &str) {}
}

/// The result of a failover, or of its rehearsal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failover {
    /// The index and the time of the last kept entry. `None` if the region has got its votes in another way.
    pub kept: Option<(u64, u64)>,
    pub failures_tolerated: usize,
    /// True if the region had the votes before.
    pub was_active: bool,
    /// A leader of the other region that a node still hears.
    pub old_leader: Option<u64>,
}

/// The reason why a region does not serve after a failover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FailoverError {
    /// Nothing was changed.
    Refused(String),
    /// Nodes may be sealed. A repetition goes on.
    Unfinished(String),
}

/// Reads the reply to QUORATE REGION.
pub fn parse_report(reply: &resp::Value) -> Result<RegionReport, String> {
    if let Some(error) = reply.as_error() {
        return Err(String::from_utf8_lossy(error)
            .trim_start_matches("ERR ")
            .to_owned());
    }
    let text = String::from_utf8_lossy(reply.as_bytes().unwrap_or_default());
    RegionReport::read("", &lines(&text)).ok_or_else(|| "its reply is no report".to_owned())
}

/// Tells what a failover would keep now. Changes nothing.
pub fn rehearse_failover(region: &mut impl Region) -> Result<Failover, FailoverError> {
    let survey = Survey::check(region, false).map_err(FailoverError::Refused)?;
    survey.warn(region);
    survey.outlook().map_err(FailoverError::Refused)
}

/// Checks a region for a switchover. Each of its nodes gets a vote, so all must take part, and follow the leader.
pub fn check_switchover(region: &mut impl Region) -> Result<Failover, String> {
    let survey = Survey::check(region, false)?;
    for id in &survey.greatest()?.nodes {
        let fault = match survey.reports.get(id) {
            Some(report) if report.role.is_stopped() => "it is sealed, so use `quorate rejoin`",
            Some(report) if report.leader.is_none() => "it hears no leader",
            Some(_) => continue,
            None => survey.absent.get(id).map_or("it was not asked", |it| it),
        };
        return Err(format!("node {id} cannot take a vote: {fault}"));
    }
    survey.outlook()
}

/// Gives a region all votes, and waits until it has a leader.
pub fn fail_over(region: &mut impl Region) -> Result<Failover, FailoverError> {
    let mut survey = Survey::check(region, true).map_err(FailoverError::Refused)?;
    survey
        .must_hear_no_leader()
        .map_err(FailoverError::Refused)?;
    let Failover { was_active, .. } = survey.outlook().map_err(FailoverError::Refused)?;
    // Nobody asks them again, so their answers would grow old.
    survey.bystanders.clear();
    let mut finish = || {
        if !was_active {
            let era = survey.seal(region)?;
            survey.must_hear_no_leader()?;
            survey.fork(region, era)?;
        }
        survey.await_leader(region)?;
        survey.warn(region);
        Ok(Failover {
            was_active,
            ..survey.outlook()?
        })
    };
    finish().map_err(FailoverError::Unfinished)
}

/// Seals a node of an unfinished failover again, so that it can rejoin the leader of `era`, which has these `members`.
///
/// Fails if the node may hold writes that the failover has acknowledged. If a majority shows that there are none, this
/// seals the whole region, so that its fork can never commit.
pub fn take_back(
    region: &mut impl Region,
    id: u64,
    era: u64,
    members: &BTreeSet<u64>,
) -> Result<(), String> {
    let mut survey = Survey::of(region);
    let is_void = survey.is_void(id, era, members)?;
    let seal = format!("SEAL {}", survey.next_era());
    let is_due = |it: &&RegionReport| it.era > era && !it.role.is_stopped();
    let due = (survey.reports.values().filter(is_due)).map(|it| it.node);
    for other in Vec::from_iter(due.filter(|it| is_void || *it == id)) {
        survey.note(other, region.ask(other, &seal));
    }
    // An election may have ended meanwhile.
    survey.is_void(id, era, members).map(drop)
}

/// Returns true if the leader of a later era than `era` may have written to a node's log.
fn may_have_followed(report: &RegionReport, era: u64) -> bool {
    let last = report.last_led();
    let last_era = last.term.era();
    // Release 0.6.0 reports the entry of a fork too.
    let ends_with_fork = last.term == Term::first_of(last_era)
        && (report.kept).is_some_and(|(index, _)| index + 1 == last.index.0);
    u64::from(last_era) > era && !ends_with_fork
}

impl Survey {
    fn must_hear_no_leader(&self) -> Result<(), String> {
        let Some(leader) = self.outlook()?.old_leader else {
            return Ok(());
        };
        let remedy = match self.answers().any(RegionReport::awaits_commit) {
            true => "take the unfinished failover back with `quorate rejoin`",
            false => "use `quorate switchover`",
        };
        Err(format!(
            "node {leader} still leads, and this region hears it: {remedy}, or stop the other region first"
        ))
    }

    /// Returns true if a majority shows that no era after `era` has a commit. Fails if node `id` may have one.
    fn is_void(&self, id: u64, era: u64, members: &BTreeSet<u64>) -> Result<bool, String> {
        let running = || {
            self.answers()
                .filter(|it| it.role != RegionRole::Superseded)
        };
        if let Some(node) = running().find(|it| it.committed_era() > era) {
            return Err(format!(
                "node {} knows that the failover has taken effect, so name it with --cluster",
                node.node
            ));
        }
        let Some(named) = self.answers().find(|it| it.node == id) else {
            return Err(self.shortage("it cannot be sealed"));
        };
        let is_untouched = |id: &u64| match self.answers().find(|it| it.node == *id) {
            Some(report) => !may_have_followed(report, era),
            None => !members.contains(id),
        };
        match minority(named, is_untouched) {
            None => Ok(true),
            Some(_) if is_untouched(&id) => Ok(false),
            Some(_) => Err(self.shortage(
                "its failover may have taken effect, so start all nodes of its region and mend their links",
            ) + "; if that does not help, replace the nodes that cannot rejoin like lost machines, which drops \
                 any writes that the failover has accepted"),
        }
    }

    fn next_era(&self) -> u64 {
        let eras = self.reports.values().map(|it| it.next_era);
        eras.max().unwrap_or(0)
    }

    /// Seals the nodes, and keeps those whose seals are durable. Returns the era.
    fn seal(&mut self, region: &mut impl Region) -> Result<u64, String> {
        let era = self.next_era();
        self.ask_all(region, &format!("SEAL {era}"));
        let mut unsynced = std::mem::take(&mut self.reports);
        let mut pauses_left = STRAGGLER_PAUSES;
        while !unsynced.is_empty() && pauses_left > 0 && region.pause() {
            for (id, granted) in std::mem::take(&mut unsynced) {
                match region.ask(id, "STATE") {
                    // A restart may have lost this seal, and granted the same era to another failover.
                    Ok(it) if (it.incarnation, it.era) != (granted.incarnation, era) => {
                        self.note(id, Err("it has restarted or was sealed again".to_owned()));
                    }
                    Ok(it) if !it.is_synced => drop(unsynced.insert(id, granted)),
                    answer => self.note(id, answer),
                }
            }
            pauses_left -= u32::from(self.greatest().is_ok());
        }
        (self.absent).extend(
            unsynced
                .into_keys()
                .map(|id| (id, "its disk has not stored the seal".to_owned())),
        );
        Ok(era)
    }

    fn fork(&self, region: &mut impl Region, era: u64) -> Result<(), String> {
        let greatest = self.greatest()?;
        // The end of the greatest log may be stale, and in place of a committed entry (Raft paper, figure 8).
        // A commit in an earlier era proves nothing, because a fork may have abandoned it.
        let of_era = self
            .reports
            .values()
            .filter(|it| it.committed.term.era() == greatest.last_led().term.era());
        let surest = of_era.max_by_key(|it| it.committed).unwrap_or(greatest);
        let words = format!(
            "FORK {era} {} {}",
            surest.committed.term.0, surest.committed.index.0
        );
        for holder in [greatest, surest] {
            self.check_majority(holder)?;
            let answer = region.ask(holder.node, &words);
            if answer
                .map_err(|reason| format!("node {}: {reason}", holder.node))?
                .role
                != RegionRole::Sealed
            {
                return Ok(());
            }
        }
        Err("no sealed node has begun the new era".to_owned())
    }

    fn await_leader(&mut self, region: &mut impl Region) -> Result<(), String> {
        while !self.has_own_leader() || self.greatest().is_err() {
            if !region.pause() {
                self.must_hear_no_leader()?;
                return Err(self.shortage("the region has elected no leader in time"));
            }
            // A node may refuse requests while it catches up.
            match self.greatest() {
                Ok(_) => self.ask_all(region, "STATE"),
                Err(_) => *self = Survey::of(region),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
