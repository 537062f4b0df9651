//! Reads that wait: XREAD with BLOCK.

use resp::Encoder;

use crate::commands::lookup_request;
use crate::runtime::{Budget, ReadContext, ReadEnv, ReadWait, Rejection};
use crate::store::Store;
use crate::types::stream;
use crate::work::{Meter, meter};

impl Store {
    /// Runs a waiting read again. Returns false if it keeps waiting, and writes nothing then.
    ///
    /// # Errors
    /// Fails without a reply if this shard no longer serves the read.
    pub fn read_again_for(
        &self,
        is_relayed: bool,
        wait: &ReadWait,
        out: &mut Encoder<'_>,
    ) -> Result<bool, Rejection> {
        if self.state.is_loading() {
            return Ok(false);
        }
        let args: Vec<&[u8]> = wait.args.iter().map(Vec::as_slice).collect();
        let spec = lookup_request(&args);
        if let Some(rejection) =
            spec.and_then(|spec| self.route_error_for(is_relayed, spec, wait.database, &args))
        {
            return Err(rejection);
        }
        let env = ReadEnv {
            wall_ms: self.time_ms(),
            seed: 0,
        };
        let budget = Budget::of_read(&self.state, false);
        let start = budget.as_ref().map(|budget| budget.begin_command());
        let context = ReadContext::new(&self.state, wait.database, env, budget.as_ref(), false);
        let (mut reply, mut has_found) = (Vec::new(), false);
        let ended = meter::run(start.unwrap_or(Meter::UNLIMITED), || {
            let out = &mut Encoder::new(&mut reply, out.protocol());
            has_found = stream::read_again(&context, &args, out);
        });
        match (ended, &budget) {
            (Err(resource), Some(budget)) => out.error(budget.limit(resource).error("the command")),
            _ if has_found => out.raw(&reply),
            _ => return Ok(false),
        }
        Ok(true)
    }
}
