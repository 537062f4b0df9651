//! Reads what a source holds beside its keys, and notices writes during the import.

use std::collections::BTreeMap;

use kv::{CommandFlags, DATABASE_COUNT};
use rdb::SearchIndex;
use resp::Value;

use super::Source;
use crate::{
    failure::Failure,
    import::{definitions::libraries_in, indexes, tally::Tally, target::error_text},
    progress::grouped,
};

/// The fields of a source's INFO at one moment.
#[derive(Debug, Default)]
pub(crate) struct Activity(BTreeMap<String, String>);

impl Source {
    /// Returns the sources of the function libraries. Libraries that cannot be read are counted.
    pub(crate) fn libraries(&mut self, tally: &mut Tally) -> Result<Vec<Vec<u8>>, Failure> {
        let dump = self.ask_server(&["FUNCTION", "DUMP"])?;
        if let Some(sources) = libraries_in(&dump) {
            return Ok(sources);
        }
        // Redis before 7.0 has no functions, and a later one may refuse the command.
        let count = self.info(&["memory"])?.number("number_of_libraries");
        if count.is_some_and(|count| count > 0) {
            let reason = match dump.as_error() {
                Some(_) => error_text(&dump),
                None => "their format is unknown".to_owned(),
            };
            let address = &self.origin.address;
            tally.omit(format!("the function libraries of {address}: {reason}"));
        }
        Ok(Vec::new())
    }

    /// Returns the search indexes. Those that cannot be read are counted.
    pub(crate) fn search_indexes(
        &mut self,
        tally: &mut Tally,
    ) -> Result<Vec<SearchIndex>, Failure> {
        // RediSearch lists the indexes of database 0 in every database.
        let is_quorate = self.info(&["server"])?.0.contains_key("quorate_version");
        let (mut indexes, mut listed_count) = (Vec::new(), 0);
        for database in 0..if is_quorate { DATABASE_COUNT } else { 1 } {
            // The user or the shard may lack a database, and a master of a cluster refuses SELECT.
            let selected = self.ask_in(database, &[b"SELECT", database.to_string().as_bytes()])?;
            if database > 0 && !selected.is_ok() {
                continue;
            }
            for name in self.index_names(database)? {
                listed_count += 1;
                match self.search_index(database, &name)? {
                    Ok(index) => indexes.push(index),
                    Err(reason) => tally.omit(format!("{}: {reason}", SearchIndex::title(&name))),
                }
            }
        }
        self.ask_server(&["SELECT", "0"])?;
        // The source may refuse FT._LIST.
        let count = self.info(&["modules"])?.number("search_number_of_indexes");
        if let Some(count @ 1..) = count.map(|it| it.saturating_sub(listed_count)) {
            tally.omit(format!(
                "search indexes ({count}): FT._LIST does not show them"
            ));
        }
        Ok(indexes)
    }

    /// Returns the names of the indexes in a database, which must be the selected one.
    pub(crate) fn index_names(&mut self, database: u8) -> Result<Vec<Vec<u8>>, Failure> {
        let list = self.ask_in(database, &[b"FT._LIST"])?;
        Ok(indexes::names_in(&list).unwrap_or_default())
    }

    fn search_index(
        &mut self,
        database: u8,
        name: &[u8],
    ) -> Result<Result<SearchIndex, String>, Failure> {
        let info = self.ask_in(database, &[b"FT.INFO", name])?;
        let Some(index) = indexes::described_by(&info) else {
            return Ok(Err(match info.as_error() {
                Some(_) => error_text(&info),
                None => "FT.INFO does not show its whole definition".to_owned(),
            }));
        };
        let synonyms = self.ask_in(database, &[b"FT.SYNDUMP", name])?;
        let aliases = indexes::names_in(&self.ask_in(database, &[b"FT.ALIASLIST", name])?);
        if aliases.is_none() {
            eprintln!(
                "note: {} does not list aliases; if {} has any, repeat their FT.ALIASADD",
                self.origin.address,
                SearchIndex::title(name)
            );
        }
        Ok(Ok(SearchIndex {
            database,
            aliases: aliases.unwrap_or_default(),
            has_synonyms: synonyms.as_slice().is_some_and(|it| !it.is_empty()),
            ..index
        }))
    }

    /// Returns the lines of ACL LIST, or the reason why there are none.
    pub(crate) fn users(&mut self) -> Result<Result<Vec<Vec<u8>>, String>, Failure> {
        let reply = self.ask_server(&["ACL", "LIST"])?;
        let Some(lines) = reply.as_slice() else {
            let (address, text) = (&self.origin.address, error_text(&reply));
            return Ok(Err(format!("{address} refused ACL LIST: {text}")));
        };
        let lines = lines.iter().filter_map(Value::as_bytes);
        Ok(Ok(lines.map(Vec::from).collect()))
    }

    pub(crate) fn activity(&mut self) -> Result<Activity, Failure> {
        self.info(&["server", "persistence", "stats", "commandstats"])
    }

    /// Tells the tally if the source has changed since `before`.
    pub(crate) fn report_writes(
        &mut self,
        before: &Activity,
        tally: &mut Tally,
    ) -> Result<(), Failure> {
        let now = self.activity()?;
        let address = &self.origin.address;
        if now.0.get("run_id") != before.0.get("run_id") {
            tally.note_writes(format!("{address} restarted during the import"));
            return Ok(());
        }
        let evicted = now
            .number("evicted_keys")
            .zip(before.number("evicted_keys"));
        if let Some(count @ 1..) = evicted.map(|(now, before)| now.saturating_sub(before)) {
            let count = grouped(count);
            tally.note_writes(format!(
                "{address} evicted keys during the import ({count})"
            ));
        }
        match now.writes_since(before) {
            Some(0) => {}
            Some(count) => tally.note_writes(format!(
                "{address} received writes during the import (about {})",
                grouped(count)
            )),
            None => eprintln!("note: {address} does not show if it was written to meanwhile"),
        }
        Ok(())
    }

    /// Redis before 7.0 takes only one section at a time.
    fn info(&mut self, sections: &[&str]) -> Result<Activity, Failure> {
        let mut activity = Activity::default();
        for section in sections {
            let reply = self.ask_server(&["INFO", section])?;
            activity.add(&String::from_utf8_lossy(
                reply.as_bytes().unwrap_or_default(),
            ));
        }
        Ok(activity)
    }

    fn ask_in(&mut self, database: u8, words: &[&[u8]]) -> Result<Value, Failure> {
        self.insist(database.into(), |source| {
            Ok(source.connection.call(words, super::REPLY_TIMEOUT)?)
        })
    }

    fn ask_server(&mut self, words: &[&str]) -> Result<Value, Failure> {
        self.insist(0, |source| {
            Ok(source.connection.call(words, super::REPLY_TIMEOUT)?)
        })
    }
}

impl Activity {
    fn add(&mut self, info: &str) {
        let fields = info.lines().filter_map(|line| line.split_once(':'));
        let fields = fields.map(|(name, value)| (name.to_owned(), value.to_owned()));
        self.0.extend(fields);
    }

    /// Counts the changes. A save resets Redis's own count, and then the calls of write commands
    /// stand in for it. These include calls that changed nothing. Neither counts expired keys.
    fn writes_since(&self, before: &Activity) -> Option<u64> {
        let saves = ["rdb_saves", "rdb_last_save_time", "rdb_bgsave_in_progress"];
        let has_saved = saves.iter().any(|it| self.0.get(*it) != before.0.get(*it));
        let changes = |activity: &Activity| activity.number("rdb_changes_since_last_save");
        let counted = changes(self).zip(changes(before)).filter(|_| !has_saved);
        counted
            .and_then(|(now, before)| now.checked_sub(before))
            .or_else(|| Some(self.write_calls()?.abs_diff(before.write_calls()?)))
    }

    /// Sums lines such as `cmdstat_set:calls=12,usec=40`. Commands of modules count as writes.
    fn write_calls(&self) -> Option<u64> {
        let lines = self.0.iter().filter_map(|(name, fields)| {
            let name = name.strip_prefix("cmdstat_")?;
            let calls = fields.strip_prefix("calls=")?.split(',').next()?;
            let is_write = match replica::COMMANDS.lookup_full_name(name.as_bytes()) {
                Some(spec) => spec.flags.contains(CommandFlags::WRITE),
                None => name != "replconf" && !name.contains('|'),
            };
            calls
                .parse()
                .ok()
                .map(|calls| if is_write { calls } else { 0 })
        });
        lines.reduce(u64::saturating_add)
    }

    fn number(&self, name: &str) -> Option<u64> {
        self.0.get(name)?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn activity(changes: u64, saves: u64, sets: u64, gets: u64) -> Activity {
        let mut activity = Activity::default();
        activity.add(&format!(
            "rdb_changes_since_last_save:{changes}\r\nrdb_saves:{saves}\r\n\
             cmdstat_set:calls={sets},usec=1\r\ncmdstat_get:calls={gets},usec=1\r\n"
        ));
        activity
    }

    #[test]
    fn a_save_hides_no_write_and_is_none() {
        let before = activity(5, 1, 10, 0);
        assert_eq!(activity(5, 1, 12, 9).writes_since(&before), Some(0));
        assert_eq!(activity(8, 1, 12, 9).writes_since(&before), Some(3));
        assert_eq!(activity(5, 2, 17, 9).writes_since(&before), Some(7));
        assert_eq!(activity(0, 2, 10, 9).writes_since(&before), Some(0));
        assert_eq!(Activity::default().writes_since(&before), None);
    }
}
