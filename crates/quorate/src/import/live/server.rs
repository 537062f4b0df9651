//! Reads what a source holds beside its keys, and notices writes during the import.

use std::collections::BTreeMap;

use kv::{CommandFlags, DATABASE_COUNT};
use rdb::SearchIndex;
use resp::Value;

use super::{Source, is_forbidden};
use crate::{
    client::{Info, text},
    failure::Failure,
    import::{
        definitions::libraries_in, indexes, tally::Tally, target::error_text, valkey_bloom::Filters,
    },
    progress::grouped,
};

impl Source {
    /// Returns the sources of the function libraries. Libraries that cannot be read are counted.
    pub(crate) fn libraries(&mut self, tally: &mut Tally) -> Result<Vec<Vec<u8>>, Failure> {
        let dump = self.ask_server(&["FUNCTION", "DUMP"])?;
        if let Some(sources) = libraries_in(&dump) {
            return Ok(sources);
        }
        // Redis before 7.0 has no functions, and a later one may refuse the command.
        let info = self.info(&["server", "memory"])?;
        let reason = match dump.as_error() {
            Some(_) => error_text(&dump),
            None => "their format is unknown".to_owned(),
        };
        let address = &self.origin.address;
        match info.number("number_of_libraries") {
            Some(0) => {}
            Some(_) => tally.omit(format!("the function libraries of {address}: {reason}")),
            None if info.release("redis_version").is_some_and(|it| it < (7, 0)) => {}
            None => eprintln!(
                "note: if {address} has function libraries, the copy lacks them: {reason}"
            ),
        }
        Ok(Vec::new())
    }

    /// Returns the search indexes. Those that cannot be read are counted.
    pub(crate) fn search_indexes(
        &mut self,
        tally: &mut Tally,
    ) -> Result<Vec<SearchIndex>, Failure> {
        let (mut indexes, mut listed_count) = (Vec::new(), 0);
        for (database, names) in self.index_names()? {
            self.select(database)?;
            for name in names {
                listed_count += 1;
                match self.search_index(database, &name)? {
                    Ok(index) => indexes.push(index),
                    Err(reason) => tally.omit(format!("{}: {reason}", SearchIndex::title(&name))),
                }
            }
        }
        // The source may refuse FT._LIST.
        let count = self.info(&["modules"])?.number("search_number_of_indexes");
        if let Some(count @ 1..) = count.map(|it| it.saturating_sub(listed_count)) {
            tally.omit(format!(
                "search indexes ({count}): FT._LIST does not show them"
            ));
        }
        Ok(indexes)
    }

    /// Returns the names of the indexes in each database that has any.
    pub(crate) fn index_names(&mut self) -> Result<BTreeMap<u32, Vec<Vec<u8>>>, Failure> {
        let is_quorate = self.info(&["server"])?.is_of_quorate();
        let mut all: BTreeMap<u32, Vec<Vec<u8>>> = BTreeMap::new();
        self.each_database(|source, database| {
            let list = source.ask(database, &[b"FT._LIST"])?;
            if database == 0 && is_forbidden(&list) {
                let (address, reason) = (&source.origin.address, error_text(&list));
                eprintln!("note: {address} does not show if it has search indexes: {reason}");
            }
            for name in indexes::names_in(&list).unwrap_or_default() {
                // RediSearch lists the indexes of database 0 in every database.
                if is_quorate
                    || all.get(&0).is_none_or(|first| !first.contains(&name))
                    || indexes::is_of_valkey(&source.ask(database, &[b"FT.INFO", &name])?)
                {
                    all.entry(database).or_default().push(name);
                }
            }
            Ok(())
        })?;
        Ok(all)
    }

    fn search_index(
        &mut self,
        database: u32,
        name: &[u8],
    ) -> Result<Result<SearchIndex, String>, Failure> {
        let Ok(number @ ..DATABASE_COUNT) = u8::try_from(database) else {
            return Ok(Err(format!(
                "there is no database {database} in the cluster"
            )));
        };
        let info = self.ask(database, &[b"FT.INFO", name])?;
        let Some((index, unknown)) = indexes::described_by(&info) else {
            return Ok(Err(match info.as_error() {
                Some(_) => error_text(&info),
                None => "FT.INFO does not show its whole definition".to_owned(),
            }));
        };
        let synonyms = self.ask(database, &[b"FT.SYNDUMP", name])?;
        let aliases = indexes::names_in(&self.ask(database, &[b"FT.ALIASLIST", name])?);
        let (address, title) = (&self.origin.address, SearchIndex::title(name));
        if aliases.is_none() && !indexes::is_of_valkey(&info) {
            eprintln!(
                "note: {address} does not list aliases; if {title} has any, repeat their FT.ALIASADD"
            );
        }
        if is_forbidden(&synonyms) {
            eprintln!(
                "note: {address} refuses FT.SYNDUMP; if {title} has synonyms, the copy lacks them"
            );
        }
        if !unknown.is_empty() {
            let options = unknown.join(", ");
            eprintln!(
                "quorate: warning: the copy of {title} lacks these unknown options: {options}"
            );
        }
        Ok(Ok(SearchIndex {
            database: number,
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

    pub(crate) fn valkey_filters(&mut self) -> Result<Filters, Failure> {
        Ok(
            match self.info(&["modules"])?.number("bf_bloom_num_objects") {
                Some(0) => Filters::Absent,
                Some(_) => Filters::Present,
                // RedisBloom lacks this command.
                None => match self.ask_server(&["COMMAND", "INFO", "BF.LOAD"])?.as_slice() {
                    Some([Value::Array(_)]) => Filters::Uncounted,
                    _ => Filters::NoModule,
                },
            },
        )
    }

    /// Reads the counters of the whole server. `database` is the selected one, and stays so.
    pub(crate) fn activity(&mut self, database: u32) -> Result<Info, Failure> {
        self.info_in(
            database,
            &["server", "persistence", "stats", "commandstats"],
        )
    }

    /// Tells the tally if the source has changed since `before`.
    pub(crate) fn report_writes(
        &mut self,
        before: &Info,
        tally: &mut Tally,
    ) -> Result<(), Failure> {
        let now = self.activity(0)?;
        let address = &self.origin.address;
        if now.field("run_id") != before.field("run_id") {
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

    /// Returns the fields of these sections. A refused section has none.
    pub(super) fn info(&mut self, sections: &[&str]) -> Result<Info, Failure> {
        self.info_in(0, sections)
    }

    /// Like [`Source::info`], but selects `database` again if the connection breaks.
    pub(super) fn info_in(&mut self, database: u32, sections: &[&str]) -> Result<Info, Failure> {
        let mut activity = Info::default();
        // Redis before 7.0 takes only one section at a time.
        for section in sections {
            let reply = self.ask(database, &[b"INFO", section.as_bytes()])?;
            activity.add(&text(&reply));
        }
        Ok(activity)
    }

    pub(super) fn ask_server(&mut self, words: &[&str]) -> Result<Value, Failure> {
        self.insist(0, |source| {
            Ok(source.connection.call(words, super::REPLY_TIMEOUT)?)
        })
    }
}

impl Info {
    /// Counts the changes. A save resets Redis's own count, and then the calls of write commands
    /// stand in for it. These include calls that changed nothing. Neither counts expired keys.
    pub(super) fn writes_since(&self, before: &Info) -> Option<u64> {
        let saves = ["rdb_saves", "rdb_last_save_time", "rdb_bgsave_in_progress"];
        let has_saved = saves.iter().any(|it| self.field(it) != before.field(it));
        let changes = |activity: &Info| activity.number("rdb_changes_since_last_save");
        let counted = changes(self).zip(changes(before)).filter(|_| !has_saved);
        counted
            .and_then(|(now, before)| now.checked_sub(before))
            .or_else(|| Some(self.write_calls()?.abs_diff(before.write_calls()?)))
    }

    /// Sums lines such as `cmdstat_set:calls=12,usec=40`. Commands of modules count as writes.
    fn write_calls(&self) -> Option<u64> {
        let lines = self.fields().filter_map(|(name, fields)| {
            let name = name.strip_prefix("cmdstat_")?;
            let calls = fields.strip_prefix("calls=")?.split(',').next()?;
            let is_write = match gateway::COMMANDS.lookup_full_name(name.as_bytes()) {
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
}

#[cfg(test)]
mod tests {
    use super::*;

    fn activity(changes: u64, saves: u64, sets: u64, gets: u64) -> Info {
        let mut activity = Info::default();
        activity.add(&format!(
            "rdb_changes_since_last_save:{changes}\r\nrdb_saves:{saves}\r\n\
             cmdstat_set:calls={sets},usec=1\r\ncmdstat_get:calls={gets},usec=1\r\n"
        ));
        activity
    }

    #[test]
    fn the_keyspace_names_the_databases() {
        let mut info = Info::default();
        info.add("# Keyspace\r\ndb0:keys=12,expires=0\r\ndb9:keys=2,expires=1,subexpiry=0\r\n");
        assert_eq!(info.keyspace("keys"), BTreeMap::from([(0, 12), (9, 2)]));
        assert_eq!(info.keyspace("expires"), BTreeMap::from([(0, 0), (9, 1)]));
    }

    #[test]
    fn a_save_hides_no_write_and_is_none() {
        let before = activity(5, 1, 10, 0);
        assert_eq!(activity(5, 1, 12, 9).writes_since(&before), Some(0));
        assert_eq!(activity(8, 1, 12, 9).writes_since(&before), Some(3));
        assert_eq!(activity(5, 2, 17, 9).writes_since(&before), Some(7));
        assert_eq!(activity(0, 2, 10, 9).writes_since(&before), Some(0));
        assert_eq!(Info::default().writes_since(&before), None);
    }
}
