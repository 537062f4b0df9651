//! The object store. It carries out the nodes' requests as chains of events, and it fails.
//!
//! A request that has left its node takes effect even if that node dies. A listing comes in pages and a
//! deletion in steps, so other requests take effect in between.

use std::collections::BTreeMap;

use archive::{Done, Job, Kind, Listing, Name, Object, Position, Request, RequestId, TimelineId};
use bytes::Bytes;

use crate::report::{FaultClass, TraceKind};
use crate::tape::{Site, SiteKind};
use crate::world::World;
use crate::world::archive::FIRST_NODE_SITE;
use crate::world::queue::Event;

/// The time after which a node gives up a request.
const TIMEOUT_US: u64 = 1_000_000;

/// The mean time that a slow store adds to each step.
const SLOW_US: u64 = 700_000;

/// The mean time after which a late request takes effect.
const LATE_US: u64 = 10_000_000;

/// The most objects that a neighbour writes at once.
const NEIGHBOUR_OBJECTS_MAX: usize = 20;

/// The requests under way, and the faults in effect.
#[derive(Default)]
pub(super) struct Store {
    calls: BTreeMap<u32, Call>,
    count: u32,
    /// By class, the end of the fault.
    faults_until_us: BTreeMap<FaultClass, u64>,
}

/// A request under way.
struct Call {
    node: usize,
    life: u32,
    /// `None` if the node has given it up.
    id: Option<RequestId>,
    stage: Stage,
}

/// The next step of a request.
enum Stage {
    /// The node opens its snapshot.
    Open(TimelineId, Position),
    Put(Name, Bytes),
    /// The store lists the page after this path.
    List(Listing, String, Vec<Object>),
    Delete(Vec<Name>),
    /// The node learns the result.
    Answer(Result<Done, String>),
}

impl Store {
    /// Returns true if an object is on its way, or the answer about one.
    pub(super) fn is_uploading(&self) -> bool {
        self.calls.values().any(|call| {
            matches!(
                call.stage,
                Stage::Open(..) | Stage::Put(..) | Stage::Answer(Err(_) | Ok(Done::Stored(_)))
            )
        })
    }
}

impl World {
    /// Begins a fault of the store.
    pub(in crate::world) fn inject_in_store(&mut self, class: FaultClass) {
        if class == FaultClass::StoreShared {
            return self.inject_neighbour();
        }
        let lasts_us = self.lasts_us(class, 100_000, 3_000_000);
        self.struck(class, &[], || format!("for {lasts_us} us"));
        if let Some(archive) = &mut self.archive {
            (archive.store.faults_until_us).insert(class, self.now_us + lasts_us);
        }
    }

    /// Another cluster, history or shard writes to the same address. Its objects are copies of the
    /// cluster's, so that they look as old.
    fn inject_neighbour(&mut self) {
        let class = FaultClass::StoreShared;
        let choice = self.below(class, 4);
        let Some(archive) = &mut self.archive else {
            return;
        };
        let own = archive.judge.origin();
        let mut origin = own;
        match choice {
            0 => origin.cluster += 1,
            1 => origin.history ^= 1,
            // The name of this shard's folder begins with that of ours.
            _ => origin.shard *= 10,
        }
        let names = archive.contents.names(own).take(NEIGHBOUR_OBJECTS_MAX);
        for name in names.collect::<Vec<Name>>() {
            let bytes = archive.contents.get(&name).cloned().unwrap_or_default();
            let number = !name.timeline.number;
            let timeline = TimelineId { origin, number };
            archive.contents.put(Name { timeline, ..name }, bytes);
        }
        self.struck(class, &[], || origin.folder());
    }

    /// Sends a node's request.
    pub(in crate::world) fn send_to_store(&mut self, node: usize, request: Request) {
        let (id, life) = (Some(request.id), self.nodes[node].life);
        let stage = match request.job {
            // The judges know nothing of such a node, so they could not tell what it may write.
            _ if self.nodes[node].wrong_directory.is_some() => failure("access is denied"),
            Job::PutSegment(segment) => {
                let (name, bytes) = segment.encode();
                self.begin_put(name, bytes)
            }
            Job::PutSnapshot { timeline, last } => Stage::Open(timeline, last),
            Job::List(listing) if listing.is_of_tail() => {
                Stage::List(listing, String::new(), Vec::new())
            }
            Job::List(listing) => {
                if let Some(archive) = &mut self.archive {
                    let id = self.nodes[node].id;
                    (archive.judge).note_listing(id, listing.origin, &archive.contents);
                }
                Stage::List(listing, String::new(), Vec::new())
            }
            Job::Delete(names) => Stage::Delete(names),
        };
        self.travel(Call {
            node,
            life,
            id,
            stage,
        });
    }

    /// Lets all requests that their nodes have given up take effect now.
    pub(in crate::world) fn land_late_requests(&mut self) {
        let calls = self.archive.iter().flat_map(|it| &it.store.calls);
        let late = calls.filter(|(_, call)| call.id.is_none());
        for number in late.map(|(number, _)| *number).collect::<Vec<u32>>() {
            self.store_step(number);
        }
    }

    /// Takes the next step of a request.
    pub(in crate::world) fn store_step(&mut self, number: u32) {
        let call = (self.archive.as_mut()).and_then(|it| it.store.calls.remove(&number));
        let Some(mut call) = call else {
            return;
        };
        let node = call.node;
        let is_awaited = call.id.is_some() && self.process(node, call.life).is_some();
        let paused_us = self.nodes[node].paused_until_us.saturating_sub(self.now_us);
        call.stage = match call.stage {
            Stage::Open(..) | Stage::List(..) | Stage::Answer(_) if !is_awaited => return,
            Stage::Open(..) | Stage::Answer(_) if paused_us > 0 => {
                return self.schedule(call, paused_us);
            }
            Stage::Answer(result) => return self.answer(node, call.id, result),
            Stage::Open(timeline, last) => match self.open_snapshot(node, timeline, last) {
                Ok((name, bytes)) => self.begin_put(name, bytes),
                Err(reason) => failure(&reason),
            },
            _ if self.has_fault(FaultClass::StoreAbsent) => failure("the store is absent"),
            Stage::Put(..) if self.has_fault(FaultClass::StoreFull) => failure("the store is full"),
            Stage::Put(name, bytes) => self.put(node, name, bytes),
            Stage::List(listing, after, found) => self.list_page(listing, &after, found),
            Stage::Delete(names) => self.delete_page(node, names),
        };
        if is_awaited {
            self.travel(call);
        } else {
            self.report.archive.late += 1;
        }
    }

    /// Sends a request or its answer on its way.
    fn travel(&mut self, mut call: Call) {
        let site = Site::new(SiteKind::Archive, FIRST_NODE_SITE + call.node);
        let is_late = matches!(call.stage, Stage::Put(..) | Stage::Delete(_))
            && self.has_fault(FaultClass::StoreLate)
            && self.tape.chance(site, 500_000);
        if is_late {
            let late = Call {
                id: None,
                stage: std::mem::replace(&mut call.stage, failure("the request timed out")),
                ..call
            };
            let late_us = TIMEOUT_US + self.tape.exponential_us(site, LATE_US);
            self.schedule(late, late_us);
            return self.schedule(call, TIMEOUT_US);
        }
        if matches!(call.stage, Stage::Answer(Ok(_)))
            && self.has_fault(FaultClass::StoreAnswerLost)
            && self.tape.chance(site, 500_000)
        {
            call.stage = failure("the connection was reset");
        }
        let mut mean_us = self.archive.as_ref().map_or(0, |it| it.options.latency_us);
        if self.has_fault(FaultClass::StoreSlow) {
            mean_us += SLOW_US;
        }
        let takes_us = 100 + self.tape.exponential_us(site, mean_us);
        self.schedule(call, takes_us);
    }

    fn schedule(&mut self, call: Call, after_us: u64) {
        if let Some(archive) = &mut self.archive {
            let request = archive.store.count;
            archive.store.count += 1;
            archive.store.calls.insert(request, call);
            self.queue
                .push(self.now_us + after_us, Event::Store { request });
        }
    }

    fn has_fault(&self, class: FaultClass) -> bool {
        let until_us = (self.archive.as_ref()).and_then(|it| it.store.faults_until_us.get(&class));
        !self.is_healing && until_us.is_some_and(|&until_us| self.now_us < until_us)
    }

    /// Reads and verifies a node's snapshot.
    fn open_snapshot(
        &mut self,
        node: usize,
        timeline: TimelineId,
        last: Position,
    ) -> Result<(Name, Bytes), String> {
        if let Some(process) = &self.nodes[node].process {
            process.snapshots.checked.clear();
        }
        let source = self.choose_source(node, last.index())?;
        let id = source.file().id();
        if (id.term, id.index) != (last.id.term.0, last.index().0) {
            return Err("a newer snapshot has replaced it".to_owned());
        }
        let bytes = source.file().read(0, usize::MAX).map_err(|error| {
            self.crashed_in_file(node);
            error.to_string()
        })?;
        let name = Name {
            timeline,
            kind: Kind::Snapshot,
            last,
            checksum: id.checksum,
        };
        Ok((name, bytes.into()))
    }

    fn begin_put(&mut self, name: Name, bytes: Bytes) -> Stage {
        if let Some(archive) = &mut self.archive {
            let result = match &mut self.branches {
                Some(branches) => branches.object_sent(name, &bytes),
                None => archive.judge.object_sent(name, &bytes, &self.shadow),
            };
            self.judged(result);
        }
        Stage::Put(name, bytes)
    }

    fn put(&mut self, node: usize, name: Name, bytes: Bytes) -> Stage {
        let object = Object {
            name,
            bytes: bytes.len() as u64,
        };
        if let Some(archive) = &mut self.archive {
            archive.judge.note_stored(&name);
            archive.contents.put(name, bytes);
        }
        match name.kind {
            Kind::Snapshot => self.report.archive.snapshots += 1,
            Kind::Segment { .. } => self.report.archive.segments += 1,
        }
        self.note(0x400, name.checksum.into());
        self.show_in_store(node, || format!("archived {name}"));
        Stage::Answer(Ok(Done::Stored(object)))
    }

    fn list_page(&self, listing: Listing, after: &str, mut found: Vec<Object>) -> Stage {
        let Some(archive) = &self.archive else {
            return failure("there is no store");
        };
        // As in S3, a prefix need not end at a slash.
        let prefix = listing.origin.folder();
        if listing.is_of_tail() {
            let (folder, count) = (prefix + "/", archive.options.page_objects);
            let tail = listing.tail(|after| {
                let page = archive.contents.list(&folder, after).take(count);
                let paths: Vec<String> = page.map(|(path, _)| path.to_owned()).collect();
                let has_more = paths.len() == count;
                Ok((paths, has_more))
            });
            return Stage::Answer(tail.map(|tail| Done::Listed(listing.survey(&tail))));
        }
        let page = archive.contents.list(&prefix, after);
        let page: Vec<(&str, u64)> = page.take(archive.options.page_objects).collect();
        found.extend(page.iter().filter_map(|&(path, bytes)| {
            let name = Name::parse(path)?;
            Some(Object { name, bytes })
        }));
        match page.get(archive.options.page_objects - 1) {
            Some((last, _)) => Stage::List(listing, (*last).to_owned(), found),
            None => {
                let survey = listing.survey(&found.into_iter().collect());
                Stage::Answer(Ok(Done::Listed(survey)))
            }
        }
    }

    fn delete_page(&mut self, node: usize, mut names: Vec<Name>) -> Stage {
        let Some(archive) = &mut self.archive else {
            return failure("there is no store");
        };
        let rest = names.split_off(names.len().min(archive.options.page_objects));
        let result = match self.branches {
            Some(_) => Ok(names
                .iter()
                .filter(|it| archive.contents.delete(it))
                .count() as u64),
            None => (archive.judge).delete(&names, &mut archive.contents, &self.shadow),
        };
        let count = self.judged(result).unwrap_or(0);
        self.report.archive.deleted += count;
        self.note(0x401, count);
        self.show_in_store(node, || format!("deleted {count} archived objects"));
        match rest.is_empty() {
            true => Stage::Answer(Ok(Done::Deleted)),
            false => Stage::Delete(rest),
        }
    }

    fn answer(&mut self, node: usize, id: Option<RequestId>, result: Result<Done, String>) {
        if let Err(reason) = &result {
            self.report.archive.failed += 1;
            self.show_in_store(node, || format!("the archive fails: {reason}"));
        }
        if let Some(id) = id {
            self.input(node, |replica, now| {
                replica.at(now).group_mut().archive_done(id, result)
            });
        }
    }

    fn show_in_store(&mut self, node: usize, text: impl FnOnce() -> String) {
        let node = self.nodes[node].id;
        self.show(|| TraceKind::Persisted { node, text: text() });
    }
}

fn failure(reason: &str) -> Stage {
    Stage::Answer(Err(reason.to_owned()))
}
