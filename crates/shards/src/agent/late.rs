//! Carries the notices of a removed shard, which exchanges no more reports.

use crate::message::{Body, Removal};
use crate::roster::ShardId;
use crate::state::{Partner, Posting, Step};

use super::host::Host;
use super::leader::NOTICE_US;
use super::resend::Resend;
use super::{Turn, farewell};

/// The removed shard's side.
#[derive(Debug, Default)]
pub(super) struct LateNotices {
    /// Its subject is the number of the notice.
    resend: Resend<u64>,
}

impl LateNotices {
    pub(super) fn poll(&mut self, turn: &mut Turn<'_, impl Host>) {
        let state = turn.state;
        if !is_due(turn) {
            return;
        }
        let to = state.posted_to().and_then(|to| state.roster().get(to));
        let (Some(to), Some(posting)) = (to, state.posting()) else {
            let number = state.last_notice() + 1;
            return turn.propose(&Step::Post { number });
        };
        if self.resend.take_due(posting.number, NOTICE_US, turn.now_us) {
            let members = to.contact.members.iter();
            let addresses = members.map(|it| it.peer_address.as_str());
            // Another shard may have these addresses by now, and must not take the notice too.
            let body = Body::Notice(posting);
            (turn.outbox).send_sealed(turn.host, addresses, body, to.identity);
        }
    }
}

/// Takes the answer of a shard to the posted notice.
pub(super) fn settle(turn: &mut Turn<'_, impl Host>, from: ShardId, answer: Partner) {
    let (state, number, is_taken) = (turn.state, answer.notice, answer.is_taken);
    let posted = (state.posted_to(), state.life(), state.last_notice());
    if is_due(turn) && posted == (Some(from), answer.life, number) {
        turn.propose(&Step::Settle { number, is_taken });
    }
}

/// Takes the notice of a removed shard, or answers its repetition. The sender's node is at `address`.
pub(super) fn take(turn: &mut Turn<'_, impl Host>, posting: Posting, address: &str) {
    let state = turn.state;
    let mut answer = state.partner(posting.from, posting.life);
    if turn.local.leads_in.is_none() {
        return;
    }
    if state.answers(&posting, turn.local.figures.level) {
        return turn.propose(&Step::Deliver(posting));
    }
    // A receiver that was removed as well takes nothing more.
    if state.is_removed() && answer.notice < posting.number {
        (answer.notice, answer.is_taken) = (posting.number, false);
    }
    turn.send([address], Body::Removal(Removal::Answer(answer)));
}

/// Returns true if this node leads a removed shard that has notices.
fn is_due(turn: &Turn<'_, impl Host>) -> bool {
    turn.state.late_notice_count() > 0 && farewell::is_following(turn)
}
