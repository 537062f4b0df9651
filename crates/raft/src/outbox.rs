//! Outgoing messages.

use crate::message::{AppendEntriesResponse, AppendOutcome, Envelope, Message};
use crate::signal::{Body, Signal};
use crate::types::{ClusterId, GroupId, NodeId, Term};

/// Messages queued since the last drain. `drain` decides which of them wait for the disk.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Outbox {
    cluster: ClusterId,
    group: GroupId,
    from: NodeId,
    pub(crate) envelopes: Vec<Envelope>,
    pub(crate) signals: Vec<(NodeId, Signal)>,
}

impl Outbox {
    pub(crate) fn new(cluster: ClusterId, group: GroupId, from: NodeId) -> Outbox {
        Outbox {
            cluster,
            group,
            from,
            envelopes: Vec::new(),
            signals: Vec::new(),
        }
    }

    pub(crate) fn send(&mut self, to: NodeId, message: impl Into<Message>) {
        let Outbox {
            cluster,
            group,
            from,
            ..
        } = *self;
        let message = message.into();
        self.envelopes.push(Envelope {
            cluster,
            group,
            from,
            to,
            message,
        });
    }

    pub(crate) fn signal(&mut self, to: NodeId, term: Term, body: Body) {
        self.signals.push((to, Signal { term, body }));
    }

    /// Queues an acceptance, merging it with one that directly precedes it.
    pub(crate) fn send_acceptance(&mut self, to: NodeId, response: AppendEntriesResponse) {
        if let Some(Envelope {
            to: last_to,
            message:
                Message::AppendEntriesResponse(AppendEntriesResponse {
                    term,
                    round,
                    session,
                    outcome: AppendOutcome::Accepted { match_index },
                }),
            ..
        }) = self.envelopes.last_mut()
            && let AppendOutcome::Accepted {
                match_index: later_match,
            } = response.outcome
            && *last_to == to
            && *term == response.term
            && *session == response.session
        {
            *round = response.round.max(*round);
            *match_index = later_match.max(*match_index);
            return;
        }
        self.send(to, response);
    }
}
