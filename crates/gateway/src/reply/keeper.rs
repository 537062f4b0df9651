//! Lets the gateway's sinks stand within a [`Keeper`](crate::Keeper).

use super::Runner;
use crate::node::Gateway;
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

impl Answerer for Gateway {
    fn written(&self) -> Option<&[u8]> {
        None
    }

    fn has_client(&self) -> bool {
        false
    }
}

impl Answerer for Runner<'_> {
    fn written(&self) -> Option<&[u8]> {
        self.client.map(|_| &self.out[self.write_start..])
    }

    fn has_client(&self) -> bool {
        self.client.is_some()
    }
}
