//! The keys of a copy: this node's frozen state, or the states of all shards.

use std::ops::ControlFlow;

use kv::Frozen;
use kv::export::{BlockKeys, Contents, Export, KeyReader, Survey};

use crate::all_shards::{BLOCK_HEAD_BYTES, Cut};

/// Waits for the next bytes of the shards' states. The error is the reason why no more come.
pub(super) type Fetch<'a> = &'a mut dyn FnMut() -> Result<Vec<u8>, String>;

#[derive(Clone, Debug)]
pub(super) enum Origin {
    Own(Frozen),
    Shards(Cut),
}

impl Origin {
    /// Makes the first pass.
    pub(super) fn survey(&self, contents: Contents, fetch: Fetch<'_>) -> Result<Survey, String> {
        let cut = match self {
            Origin::Own(frozen) => return Ok(Survey::of(contents, frozen)),
            Origin::Shards(cut) => cut,
        };
        let mut survey = Survey::new(contents, cut.time_ms);
        for has_departed_keys in &cut.parts {
            survey.begin_part(Some(*has_departed_keys));
            let _ = each_block(fetch, |keys| {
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
        let cut = match self {
            Origin::Own(frozen) => return Ok(export.add_frozen(frozen)),
            Origin::Shards(cut) => cut,
        };
        for _ in cut.parts {
            export.begin_part();
            if each_block(fetch, |keys| export.add_block(keys))?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

/// Passes the keys of the next shard to `take`, until that breaks. No piece has bytes of two shards.
fn each_block(
    fetch: Fetch<'_>,
    mut take: impl FnMut(&BlockKeys) -> ControlFlow<()>,
) -> Result<ControlFlow<()>, String> {
    let unreadable = |error| format!("a shard has sent unreadable data ({error})");
    let (mut bytes, mut reader) = (Vec::new(), KeyReader::default());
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
