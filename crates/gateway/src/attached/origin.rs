//! The keys of a copy: this node's frozen state, or the states of all shards.

use std::ops::ControlFlow;
use std::sync::Arc;

use kv::export::{BlockKeys, Contents, Export, KeyReader, Survey};
use kv::{Frozen, Spill};

use crate::sharded::all_shards::{BLOCK_HEAD_BYTES, Cut};

/// Waits for the next bytes of the shards' states. The error is the reason why no more come.
pub(super) type Fetch<'a> = &'a mut dyn FnMut() -> Result<Vec<u8>, String>;

#[derive(Clone, Debug)]
pub(super) enum Origin {
    Own(Frozen),
    /// The spill is this node's. It takes a shard's list or stream that exceeds the memory.
    Shards(Cut, Arc<Spill>),
}

impl Origin {
    /// Makes the first pass.
    pub(super) fn survey(&self, contents: Contents, fetch: Fetch<'_>) -> Result<Survey, String> {
        let (cut, spill) = match self {
            Origin::Own(frozen) => {
                return Survey::of(contents, frozen).map_err(|it| it.to_string());
            }
            Origin::Shards(cut, spill) => (cut, spill),
        };
        let mut survey = Survey::new(contents, cut.time_ms);
        for has_departed_keys in &cut.parts {
            survey.begin_part(Some(*has_departed_keys));
            let _ = each_block(fetch, spill, |keys| {
                survey.add_block(keys);
                ControlFlow::Continue(())
            })?;
        }
        survey.end_parts().map_err(|error| error.to_string())?;
        Ok(survey)
    }

    /// Makes a further pass, until the export breaks.
    pub(super) fn export(
        self,
        export: &mut Export<'_>,
        fetch: Fetch<'_>,
    ) -> Result<ControlFlow<()>, String> {
        let (cut, spill) = match self {
            Origin::Own(frozen) => return export.add_frozen(frozen).map_err(|it| it.to_string()),
            Origin::Shards(cut, spill) => (cut, spill),
        };
        for _ in cut.parts {
            export.begin_part();
            if each_block(fetch, &spill, |keys| export.add_block(keys))?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

/// Passes the keys of the next shard to `take`, until that breaks. No piece has bytes of two shards.
fn each_block(
    fetch: Fetch<'_>,
    spill: &Arc<Spill>,
    mut take: impl FnMut(&BlockKeys) -> ControlFlow<()>,
) -> Result<ControlFlow<()>, String> {
    let unreadable = |error| format!("a shard has sent unreadable data ({error})");
    let (mut bytes, mut reader) = (Vec::new(), KeyReader::new(Arc::clone(spill)));
    loop {
        bytes.extend(fetch()?);
        let mut rest = &bytes[..];
        while let Some((head, body)) = rest.split_first_chunk::<BLOCK_HEAD_BYTES>()
            && let Ok(length) = usize::try_from(u64::from_le_bytes(*head))
            && let Some((block, after)) = body.split_at_checked(length)
        {
            if block.is_empty() {
                return reader
                    .finish()
                    .map(ControlFlow::Continue)
                    .map_err(unreadable);
            }
            if take(&reader.block(block).map_err(unreadable)?).is_break() {
                return Ok(ControlFlow::Break(()));
            }
            rest = after;
        }
        bytes.drain(..bytes.len() - rest.len());
    }
}

#[cfg(test)]
mod tests {
    use kv_testing::support::Replica;

    use super::*;

    #[test]
    fn the_long_list_of_another_shard_goes_into_the_spill() {
        let mut shard = Replica::new();
        shard.expect(&[("QUORATE SET spill yes", "+OK|")]);
        for number in 0..1_000 {
            shard.run(&format!("RPUSH jobs {number:01000}"));
        }
        let frozen = shard.store.freeze();
        let mut blocks = frozen.blocks().map(Result::unwrap);
        let mut fetch = || {
            let block = blocks.next().unwrap_or_default();
            Ok([&(block.len() as u64).to_le_bytes()[..], &block].concat())
        };
        let (spill, mut has_bales) = (Spill::with_ends(None, 0), false);
        let end = each_block(&mut fetch, &spill, |_| {
            has_bales |= spill.figures().memory_bytes > 0;
            ControlFlow::Continue(())
        });
        assert_eq!(end, Ok(ControlFlow::Continue(())));
        assert!(has_bales);
    }
}
