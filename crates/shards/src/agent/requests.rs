//! Carries out the operator's requests, on any node of a shard.

use crate::message::{Body, Introduction, Sender};
use crate::overview::Overview;
use crate::roster::{Contact, ShardId, Status};
use crate::space::Space;
use crate::state::{Standing, State, Step};
use crate::terms::Terms;

use super::host::Host;
use super::outbox::Output;
use super::removal::{self, Survey};
use super::resend::Resend;
use super::vetting::Vetting;
use super::{Turn, farewell, level};

const TIMEOUT_US: u64 = 10_000_000;
const ASK_US: u64 = 200_000;

/// A request of the operator. Its answer comes when the log has it, and the slots move afterwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Enrols the group of the node at a peer address. Repeating it is harmless. If the group is a
    /// leaving shard, its removal is taken back.
    Add {
        address: String,
        /// The lost shard whose place the group takes.
        replaces: Option<ShardId>,
        /// True if the group may take the slots whose data no shard has.
        accepts_loss: bool,
    },
    /// Empties and removes a shard, if its keys fit into the others.
    Remove(ShardId),
}

#[derive(Debug)]
struct Open {
    token: u64,
    request: Request,
    /// True if nobody has checked the client's rights.
    is_anonymous: bool,
    deadline_us: u64,
    ask: Resend,
    /// The last answer of the group that should be added.
    candidate: Option<(Sender, Introduction)>,
    vetting: Vetting,
    survey: Survey,
    /// The steps that carry the request out, once it has passed all checks.
    steps: Vec<Step>,
}

#[derive(Debug, Default)]
pub(super) struct Requests {
    open: Vec<Open>,
}

impl Requests {
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub(super) fn add(
        &mut self,
        token: u64,
        request: Request,
        terms: Terms,
        is_anonymous: bool,
        now_us: u64,
    ) {
        self.open.push(Open {
            token,
            request,
            is_anonymous,
            deadline_us: now_us + TIMEOUT_US,
            ask: Resend::default(),
            candidate: None,
            vetting: Vetting::new(token, terms),
            survey: Survey::default(),
            steps: Vec::new(),
        });
    }

    pub(super) fn introduce(&mut self, token: u64, sender: Sender, about: Introduction) {
        let mut open = self.open.iter_mut();
        if let Some(open) = open.find(|it| it.token == token && it.steps.is_empty()) {
            open.candidate = Some((sender, about));
        }
    }

    pub(super) fn vettings(&mut self) -> impl Iterator<Item = &mut Vetting> {
        self.open.iter_mut().map(|open| &mut open.vetting)
    }

    pub(super) fn hear_space(&mut self, token: u64, shard: ShardId, space: Space) {
        if let Some(open) = self.open.iter_mut().find(|it| it.token == token) {
            open.survey.hear(shard, space);
        }
    }

    /// `identity` is the one that this group takes if it becomes the first shard.
    pub(super) fn poll(
        &mut self,
        turn: &mut Turn<'_, impl Host>,
        overview: Option<&Overview>,
        identity: u64,
    ) {
        self.open.retain_mut(|open| {
            let result = match open.advance(turn, overview, identity) {
                Ok(Some(number)) => Ok(number),
                Ok(None) if turn.now_us < open.deadline_us => return true,
                Ok(None) => Err(open.timeout_error()),
                Err(reason) => Err(format!("ERR {reason}. Nothing was changed")),
            };
            let token = open.token;
            turn.outbox.outputs.push(Output::Answer { token, result });
            false
        });
    }
}

impl Open {
    /// Returns the shard's number once the request has taken effect. The error is the reason for a refusal.
    fn advance(
        &mut self,
        turn: &mut Turn<'_, impl Host>,
        overview: Option<&Overview>,
        own_identity: u64,
    ) -> Result<Option<ShardId>, String> {
        if let Some(number) = self.outcome(turn.state) {
            // The operator repeats a removal that the shard itself may have missed.
            let removed = turn.state.roster().get(number);
            if let Some(removed) = removed.filter(|it| it.status == Status::Removed) {
                farewell::send(turn, removed);
            }
            return Ok(Some(number));
        }
        if let [Step::Restage { shard, .. }] = self.steps[..]
            && turn.state.roster().status(shard) >= Some(Status::Drained)
        {
            return Err(removal::too_late(shard));
        }
        if self.steps.is_empty() {
            self.steps = match self.request {
                Request::Remove(shard) => {
                    let step = removal(turn.state, shard)?;
                    let fits = self.survey.poll(turn, overview, (self.token, shard))?;
                    Vec::from_iter(fits.then_some(step))
                }
                Request::Add { .. } => self.enrolment(turn, overview, own_identity)?,
            };
        }
        self.steps.iter().for_each(|step| turn.propose(step));
        Ok(None)
    }

    fn outcome(&self, state: &State) -> Option<ShardId> {
        let roster = state.roster();
        match self.request {
            Request::Remove(shard) => (roster.status(shard)? >= Status::Leaving).then_some(shard),
            Request::Add {
                accepts_loss,
                replaces,
                ..
            } => {
                // A recovered shard has the identity of the lost one until it has replayed its log.
                let candidate = self.candidate.as_ref();
                let (sender, _) = candidate.filter(|it| it.1.is_current || replaces.is_none())?;
                let number = roster.number_of(sender.identity)?;
                let shard = roster.get(number)?;
                let lacks_consent =
                    accepts_loss && !shard.accepts_loss && shard.status == Status::Pending;
                let is_new = number != ShardId::FIRST || shard.life > 1;
                let is_wanted = is_new && replaces.is_none_or(|lost| lost == number);
                (is_wanted && !lacks_consent && shard.status < Status::Leaving).then_some(number)
            }
        }
    }

    /// Returns the steps that enrol the group, or none while it has not answered.
    fn enrolment(
        &mut self,
        turn: &mut Turn<'_, impl Host>,
        overview: Option<&Overview>,
        own_identity: u64,
    ) -> Result<Vec<Step>, String> {
        let Request::Add {
            ref address,
            replaces,
            accepts_loss,
        } = self.request
        else {
            return Ok(Vec::new());
        };
        let (state, own_contact) = (turn.state, turn.contact());
        check_own(state, &own_contact, replaces)?;
        let is_due = self.ask.take_due((), ASK_US, turn.now_us);
        if is_due {
            let token = self.token;
            self.vetting.ask(turn, address);
            turn.send([address.as_str()], Body::Ask { token });
        }
        let Some((sender, about)) = self.candidate.as_ref().filter(|it| it.1.is_current) else {
            return Ok(Vec::new());
        };
        if about.standing == Standing::Unsharded && !about.is_meant_as_shard {
            return Err(format!(
                "{address} belongs to a cluster of its own; start the nodes of a new shard with --shard-of"
            ));
        }
        let lost = replaces.and_then(|it| state.roster().get(it));
        let continues_lost = lost.is_some_and(|it| it.contact.history == about.contact.history);
        if self.is_anonymous && !continues_lost {
            return Err(format!(
                "this shard does not have the cluster's users yet, so it cannot let the group of {address} in; \
                 start its nodes with --requirepass, and log in"
            ));
        }
        let known = state.roster().number_of(sender.identity);
        if let Some(number) = known {
            match (replaces, state.roster().status(number)) {
                (None, Some(Status::Leaving | Status::Drained)) => {
                    return removal::stay(state, number).map(|step| vec![step]);
                }
                (Some(lost), _) if lost != number => {
                    return Err(format!(
                        "the group of {address} is shard {number} of this cluster, or was; it cannot replace shard {lost}"
                    ));
                }
                _ => {}
            }
        }
        // A new group needs a moment to draw its identity, and to learn the ports of its nodes.
        let is_late = turn.now_us + TIMEOUT_US / 2 >= self.deadline_us;
        let awaits_overview = replaces.is_some() && state.cluster() != 0 && overview.is_none();
        let is_early = !is_late && lacks_port(&about.contact, replaces).is_some();
        if sender.identity == 0 || awaits_overview || is_early {
            return Ok(Vec::new());
        }
        if known.is_none() || about.standing != Standing::Closed {
            // The standbys of a new shard may have missed its enrolment, and they name no cluster.
            let is_awaited = continues_lost
                || lost.is_some_and(|it| it.identity == 0 && !about.is_meant_as_shard);
            let of_group = |reason| format!("the group of {address} {reason}");
            check_candidate(state, (sender, about), replaces).map_err(of_group)?;
            let is_fit = is_awaited
                || (self.vetting.check(turn, about, replaces.is_some(), is_late))
                    .map_err(of_group)?;
            check_lost(overview, replaces)?;
            if is_fit && is_due {
                level::name(turn, sender.identity, about);
            }
            let others = overview.filter(|_| replaces.is_some());
            if !is_fit || !level::fits(turn, about, others, is_late).map_err(of_group)? {
                return Ok(Vec::new());
            }
        }
        let found = Step::Found {
            identity: own_identity,
            contact: own_contact,
        };
        let enrol = Step::Enrol {
            identity: sender.identity,
            contact: about.contact.clone(),
            replaces,
            accepts_loss,
        };
        Ok((!state.is_sharded())
            .then_some(found)
            .into_iter()
            .chain([enrol])
            .collect())
    }

    fn timeout_error(&self) -> String {
        match (&self.request, &self.candidate) {
            (Request::Add { address, .. }, None) => format!(
                "ERR no node answers at the peer address {address}; check the address, the version and the \
                 certificates. Nothing was changed"
            ),
            (Request::Add { address, .. }, Some(_)) if self.steps.is_empty() => format!(
                "ERR the group of {address} has no leader or holds keys, or this shard has no leader; see \
                 \"quorate status\" of both. Nothing was changed"
            ),
            (Request::Remove(_), _) if self.steps.is_empty() => {
                "ERR this shard has no leader; see \"quorate status\". Nothing was changed".to_owned()
            }
            _ => "UNCERTAIN the change has not reached the log in time, and may still take effect; repeat \
                  the command"
                .to_owned(),
        }
    }
}

fn removal(state: &State, shard: ShardId) -> Result<Step, String> {
    let listed = state.roster().get(shard);
    let listed = listed.ok_or_else(|| format!("this cluster has no shard {shard}"))?;
    if shard == ShardId::FIRST {
        return Err("the first shard cannot leave, because it holds databases 1 to 15".to_owned());
    }
    if !state.is_first() || state.standing() != Standing::Open {
        return Err(ask_first(state));
    }
    if listed.status == Status::Pending {
        return Err(format!(
            "shard {shard} still waits for its slots; see \"quorate status\""
        ));
    }
    Ok(Step::restage(shard, listed, Status::Leaving))
}

fn check_own(state: &State, contact: &Contact, replaces: Option<ShardId>) -> Result<(), String> {
    if let Some(lost) = replaces
        && state.roster().shards().all(|(number, _)| number != lost)
    {
        return Err(format!("this cluster has no shard {lost}"));
    }
    if state.is_sharded() && !state.may_enrol(replaces) {
        return Err(match state.is_first() && replaces.is_some() {
            true => "the first shard still runs; it is the one that got this command".to_owned(),
            false if state.is_drained() => {
                "this shard is being removed; send the command to another shard".to_owned()
            }
            false => ask_first(state),
        });
    }
    match lacks_port(contact, None).filter(|_| !state.is_sharded()) {
        Some(id) => Err(format!(
            "node {id} of this cluster is down or has no direct port; start it with --direct-bind"
        )),
        None => Ok(()),
    }
}

/// The error continues a sentence about the group.
fn check_candidate(
    state: &State,
    (sender, about): (&Sender, &Introduction),
    replaces: Option<ShardId>,
) -> Result<(), String> {
    // A restored first shard that began a cluster of its own by mistake must be restored again.
    if about.standing != Standing::Closed || sender.cluster != 0 {
        let number = sender.number;
        return Err(format!(
            "is or was shard {number} of a cluster; start a new shard on empty disks"
        ));
    }
    match about.number {
        Some(_) if about.origin != state.origin() => {
            return Err("holds a shard of another cluster".to_owned());
        }
        Some(number) if replaces != Some(number) => {
            return Err(format!(
                "holds the data of shard {number}; enrol it with --replace {number}"
            ));
        }
        _ => {}
    }
    match lacks_port(&about.contact, replaces) {
        Some(id) => Err(format!(
            "has node {id} down or without a direct port; start it with --direct-bind"
        )),
        None => Ok(()),
    }
}

fn check_lost(overview: Option<&Overview>, replaces: Option<ShardId>) -> Result<(), String> {
    let mut views = overview.iter().flat_map(|it| &it.shards);
    match views.find(|it| Some(it.number) == replaces && it.is_heard()) {
        Some(view) => Err(format!(
            "shard {} still runs; stop all its nodes before you replace it",
            view.number
        )),
        None => Ok(()),
    }
}

/// Returns the id of a member whose direct address is unknown. A replacement's slots are down until it joins, so it
/// does not wait for members that are down.
fn lacks_port(contact: &Contact, replaces: Option<ShardId>) -> Option<u64> {
    let mut members = contact.members.iter();
    members
        .find(|it| it.direct_address.is_empty() && !(it.is_down && replaces.is_some()))
        .map(|it| it.id)
}

fn ask_first(state: &State) -> String {
    let first = state.roster().get(ShardId::FIRST);
    match first.and_then(|first| first.contact.leader()) {
        Some(node) if !state.is_first() && state.standing() != Standing::Closed => {
            format!(
                "only the first shard does this; send the command to {}",
                node.client_address
            )
        }
        _ if state.is_first() => {
            "the first shard is closed; \"quorate status\" says how to open it".to_owned()
        }
        _ => "this shard is closed; enrol it with \"quorate add-shard\" at the first shard"
            .to_owned(),
    }
}
