//! Decides which of a source's search indexes the cluster gets.

use kv::following::check_definition;
use rdb::SearchIndex;
use replica::Replica;
use tracing::warn;

use super::commands::{is, shown};
use super::steps::End;

/// The commands of RediSearch for data that is neither a key nor a definition.
const LACKED: [&str; 3] = ["ft.synupdate", "ft.dictadd", "ft.dictdel"];

/// The cluster's rules for the data that modules keep beside the keys.
#[derive(Clone, Copy)]
pub(super) struct ModuleRules {
    /// The setting `follow-allow-skipped`.
    allows_skipped: bool,
}

impl ModuleRules {
    pub(super) fn of(replica: &Replica) -> ModuleRules {
        ModuleRules {
            allows_skipped: replica.source_allows_skipped(),
        }
    }

    /// Returns true if the cluster gets an index of a full copy.
    pub(super) fn takes_index(self, index: &SearchIndex) -> Result<bool, End> {
        let is_taken = self.takes_command(&index.request())?;
        if is_taken && index.has_synonyms {
            let what = format!("the synonyms of {}", SearchIndex::title(&index.name));
            self.skip(&what, "Quorate cannot hold")?;
        }
        Ok(is_taken)
    }

    /// Returns false for a command of a search module that is skipped.
    pub(super) fn takes_command(self, args: &[&[u8]]) -> Result<bool, End> {
        let [command, name, ..] = *args else {
            return Ok(true);
        };
        let bare = command.strip_prefix(b"_").unwrap_or(command);
        if !bare.get(..3).is_some_and(|it| is(it, "ft.")) {
            return Ok(true);
        }
        let title = SearchIndex::title(name);
        let (what, reason) = match check_definition(args) {
            _ if LACKED.iter().any(|it| is(bare, it)) => {
                let what = format!("the data of {} {}", shown(command), shown(name));
                (what, "Quorate cannot hold".to_owned())
            }
            // A cluster with valkey-search 1.2 replicates FT.CREATE and FT.DROPINDEX in this form.
            _ if is(command, "ft.internal_update") => (
                format!("a change of {title}"),
                "only a new full copy can bring".to_owned(),
            ),
            Ok(_) => return Ok(true),
            Err(reason) if is(command, "ft.alter") => (
                format!("new fields of {title}"),
                format!("cannot be added: {reason}"),
            ),
            Err(reason) => (title, format!("cannot be defined: {reason}")),
        };
        self.skip(&what, &reason).map(|()| false)
    }

    /// Stops the link, unless data may be skipped. `reason` follows the word "which".
    pub(super) fn skip(self, what: &str, reason: &str) -> Result<(), End> {
        if !self.allows_skipped {
            return Err(End::Stopped(format!(
                "the source has {what}, which {reason} (import --allow-skipped, or CONFIG SET \
                 follow-allow-skipped yes, accepts that loss)"
            )));
        }
        warn!("the copy leaves behind {what}, which {reason}");
        Ok(())
    }
}
