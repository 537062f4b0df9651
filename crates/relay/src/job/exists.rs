//! SCRIPT EXISTS. EVAL stores its script in one shard, but a client that gets 1 sends EVALSHA for any key.
//!
//! So the first round asks all shards, and a second one fetches the sources that only some of them have. The answer is 1
//! if every shard has the script, or if one has it and the relay can supply it to the others.

use std::collections::BTreeMap;

use kv::ScriptDigest;
use kv::users::supplied::MARKED_SCRIPT;
use resp::{Encoder, Protocol};
use shards::ShardId;
use smallvec::SmallVec;

use crate::replies::{contents, elements};
use crate::scripts::{SCRIPTS_MAX, Scripts};

use super::join::failure;
use super::{Part, Target};

#[derive(Debug)]
pub(crate) struct Exists {
    asked: Vec<Asked>,
    /// The scripts of the second round, each with a shard that has it.
    fetched: BTreeMap<ScriptDigest, ShardId>,
}

#[derive(Debug)]
struct Asked {
    digest: ScriptDigest,
    holder: Option<ShardId>,
    is_everywhere: bool,
}

impl Exists {
    pub(super) fn new(digests: &[&[u8]]) -> Exists {
        let asked = digests.iter().map(|it| Asked {
            digest: kv::digest_of(it),
            holder: None,
            is_everywhere: true,
        });
        Exists {
            asked: asked.collect(),
            fetched: BTreeMap::new(),
        }
    }

    /// Takes the replies of a round. Returns the client's reply, unless another round must follow.
    pub(crate) fn end_round(&mut self, parts: &[Part], scripts: &mut Scripts) -> Option<Vec<u8>> {
        if self.fetched.is_empty() {
            if let Some(error) = failure(parts, false, false) {
                return Some(error);
            }
            self.find_holders(parts, scripts);
            return self.fetched.is_empty().then(|| self.reply(scripts));
        }
        // After an error the answer is 0, and the client loads the script again.
        for (digest, part) in self.fetched.keys().zip(parts) {
            if part.reply().starts_with(b"$") {
                scripts.note_shown(*digest, contents(part.reply()));
            }
        }
        Some(self.reply(scripts))
    }

    pub(crate) fn next_round(&self) -> SmallVec<Part, 1> {
        let show = |(digest, shard): (&ScriptDigest, &ShardId)| {
            Part::new(Target::Shard(*shard), &[MARKED_SCRIPT, b"SHOW", digest])
        };
        self.fetched.iter().map(show).collect()
    }

    fn find_holders(&mut self, parts: &[Part], scripts: &mut Scripts) {
        for part in parts {
            let Target::Shard(shard) = part.target else {
                continue;
            };
            for (asked, answer) in self.asked.iter_mut().zip(elements(part.reply())) {
                let has_script = answer == b":1\r\n";
                asked.holder = asked.holder.or(has_script.then_some(shard));
                asked.is_everywhere &= has_script;
                scripts.set_loaded(&asked.digest, shard, has_script);
            }
        }
        for asked in self.asked.iter().filter(|it| !it.is_everywhere) {
            // A known source counts as used, so that the fetched ones do not push it out.
            scripts.note(asked.digest, || None);
            if scripts.source(&asked.digest).is_none() && self.fetched.len() < SCRIPTS_MAX {
                self.fetched
                    .extend(asked.holder.map(|it| (asked.digest, it)));
            }
        }
    }

    fn reply(&self, scripts: &Scripts) -> Vec<u8> {
        let mut reply = Vec::new();
        let out = &mut Encoder::new(&mut reply, Protocol::Resp2);
        out.array(self.asked.len());
        for asked in &self.asked {
            let runs_anywhere = asked.is_everywhere || scripts.source(&asked.digest).is_some();
            out.integer(i64::from(asked.holder.is_some() && runs_anywhere));
        }
        reply
    }
}
