//! Lets the gateway's sinks stand within a [`Keeper`](crate::Keeper).

use group::Group;
use kv::ReadOutcome;

use super::Runner;
use crate::node::Gateway;
use crate::relayed_replies::RelayedReplies;
use crate::sidecars::{Answerer, Keeps, Sidecars};

impl Keeps for Gateway {
    #[inline]
    fn sidecars(&mut self) -> &mut Sidecars {
        &mut self.sidecars
    }

    fn kept_bytes_max(&self) -> usize {
        self.connections.account.kept_bytes_max()
    }

    fn next_seed(&mut self) -> u64 {
        self.random.next_u64()
    }
}

impl Answerer for Gateway {}

impl Answerer for Runner<'_> {
    fn written(&self) -> Option<&[u8]> {
        self.client.map(|_| &self.out[self.write_start..])
    }

    fn has_client(&self) -> bool {
        self.client.is_some()
    }

    fn answer_read(&mut self, group: &Group, copy: &mut RelayedReplies) -> Option<bool> {
        if self.client.is_none() || self.is_silent {
            return None;
        }
        let (start, earlier_bytes) = (self.out.len(), self.partial.command_bytes);
        let outcome = self.read(group, self.plan.steps[self.step]);
        if self.partial.command_bytes < earlier_bytes {
            // An error has replaced the parts of earlier turns.
            copy.drop_command();
        }
        copy.is_cut |= self.partial.is_cut;
        copy.extend(&self.out[start..]);
        match outcome {
            ReadOutcome::Paused => self.partial.command_bytes += self.out.len() - start,
            _ => self.end_command(group),
        }
        Some(outcome != ReadOutcome::Paused)
    }
}
