//! The databases: their sizes, their evictions and their hit rates, and the problems of caches.

use std::collections::BTreeMap;

use gateway::record;
use kv::{DatabaseStats, Store};
use serde_json::{Value, json};

use super::lists::{List, list};
use super::problems::{Problem, Severity};
use super::text::{Reader, counted, grouped, size_text};
use super::{NodeInfo, Status};

record! {
    /// One database at a node, in a shard, or in several shards. See [`DatabaseStats`].
    #[derive(Copy)]
    pub(super) struct DatabaseReport;
    fn of(stats: DatabaseStats, has_evicting_policy: bool);
    "db" number: u64 = stats.number.into();
    "cache" is_cache: bool = stats.is_cache;
    /// True if it is no cache, and yet `maxmemory-policy` can evict its keys.
    "exposed" is_exposed: bool = has_evicting_policy && !stats.is_cache;
    "keys" key_count: u64 = stats.keys;
    "bytes" bytes: u64 = stats.bytes;
    "hits" hit_count: u64 = stats.hits;
    "misses" miss_count: u64 = stats.misses;
    "evicted" evicted_count: u64 = stats.evicted;
    "as_cache" evicted_as_cache_count: u64 = stats.evicted_as_cache;
}

record! {
    /// The division of the data of a shard with caches.
    #[derive(Copy)]
    pub(super) struct CacheReport;
    fn of(store: &Store);
    "bytes" pub(super) cache_bytes: u64 = store.cache_bytes();
    /// The data that no eviction can remove.
    "durable" pub(super) durable_bytes: u64 = store.durable_bytes();
    /// The keys of the caches that a volatile policy cannot evict. They are part of both sizes.
    "lasting" lasting_bytes: u64 = (store.cache_bytes() + store.durable_bytes()).saturating_sub(store.data_bytes());
    /// The setting `cache-maxmemory`.
    "max" cache_bytes_max: u64 = store.setting(&kv::CACHE_MAXMEMORY);
}

/// The bytes of each database, by its number.
#[derive(Clone, Debug, Default)]
pub struct DatabaseSizes(pub BTreeMap<u64, u64>);

impl DatabaseSizes {
    /// Says how much of the data can move to other shards. Returns `None` if there is no data.
    pub fn movable_text(&self) -> Option<String> {
        let total = self
            .0
            .values()
            .fold(0, |sum: u64, it| sum.saturating_add(*it));
        let movable = self.0.get(&0).copied().unwrap_or(0);
        let fixed = self
            .0
            .range(1..)
            .map(|(number, bytes)| format!("database {number} has {}", size_text(*bytes)));
        let fixed = Vec::from_iter(fixed).join(", ");
        let percent = (u128::from(movable) * 100).checked_div(total.into())?;
        let (movable, total) = (size_text(movable), size_text(total));
        Some(match fixed.is_empty() {
            true => format!("all {total} of data can spread over shards"),
            false => format!(
                "{movable} of {total} ({percent} %) can spread over shards. Only database 0 does, and the others \
                 stay in the first shard: {fixed}"
            ),
        })
    }
}

impl DatabaseReport {
    pub(super) fn all(store: &Store) -> impl Iterator<Item = DatabaseReport> {
        let evicts = store.setting_text(&kv::MAXMEMORY_POLICY) != "noeviction";
        store
            .database_stats()
            .map(move |it| DatabaseReport::of(it, evicts))
    }

    /// Adds up the reports of different shards.
    pub(super) fn sum(reports: impl Iterator<Item = DatabaseReport>) -> Vec<DatabaseReport> {
        let mut sums: BTreeMap<u64, DatabaseReport> = BTreeMap::new();
        for report in reports {
            let add = |sum: &mut DatabaseReport| {
                sum.add_reads(&report);
                sum.key_count = sum.key_count.saturating_add(report.key_count);
                sum.bytes = sum.bytes.saturating_add(report.bytes);
                sum.evicted_count = sum.evicted_count.saturating_add(report.evicted_count);
                sum.evicted_as_cache_count = sum
                    .evicted_as_cache_count
                    .saturating_add(report.evicted_as_cache_count);
            };
            sums.entry(report.number).and_modify(add).or_insert(report);
        }
        sums.into_values().collect()
    }

    fn add_reads(&mut self, other: &DatabaseReport) {
        self.hit_count = self.hit_count.saturating_add(other.hit_count);
        self.miss_count = self.miss_count.saturating_add(other.miss_count);
    }

    /// Returns the number of keys that `maxmemory-policy` has evicted.
    fn lost_count(&self) -> u64 {
        self.evicted_count
            .saturating_sub(self.evicted_as_cache_count)
    }

    fn kind(&self) -> &'static str {
        match (self.is_cache, self.is_exposed) {
            (true, _) => "cache",
            (false, true) => "evictable",
            (false, false) => "durable",
        }
    }

    /// Returns the share of the reads that found their key, or `None` without reads.
    fn hit_rate(&self) -> Option<f64> {
        let read_count = self.hit_count.saturating_add(self.miss_count);
        (read_count > 0).then(|| self.hit_count as f64 / read_count as f64)
    }
}

impl CacheReport {
    /// Returns `None` if no database is a cache.
    pub(super) fn if_any(store: &Store) -> Option<CacheReport> {
        (store.setting(&kv::CACHE_DATABASES) != 0).then(|| CacheReport::of(store))
    }
}

impl Status {
    /// Returns the databases of this shard. Each node counts its own reads, but every node counts each eviction.
    pub(super) fn own_databases(&self) -> Vec<DatabaseReport> {
        let mut nodes = Vec::from_iter(self.nodes().filter(|it| !it.shell.databases.is_empty()));
        nodes.sort_by_key(|it| std::cmp::Reverse(it.raft.applied));
        let mut sums: BTreeMap<u64, DatabaseReport> = BTreeMap::new();
        for (at, node) in nodes.iter().enumerate() {
            for report in node.shell.databases.values() {
                let add = |sum: &mut DatabaseReport| {
                    sum.add_reads(report);
                    sum.evicted_count = sum.evicted_count.max(report.evicted_count);
                    sum.evicted_as_cache_count = sum
                        .evicted_as_cache_count
                        .max(report.evicted_as_cache_count);
                };
                // The newest node lists every database that has keys.
                let first = match at {
                    0 => *report,
                    _ => DatabaseReport {
                        key_count: 0,
                        bytes: 0,
                        ..*report
                    },
                };
                sums.entry(report.number).and_modify(add).or_insert(first);
            }
        }
        sums.into_values().collect()
    }

    pub(super) fn database_problems(&self) -> impl Iterator<Item = Problem> {
        let unbounded = self.authority().and_then(unbounded_caches);
        let lasting = self.authority().and_then(lasting_keys);
        self.evictions().into_iter().chain(unbounded).chain(lasting)
    }

    pub(super) fn databases_list(&self, reader: Reader) -> List {
        let databases = self.databases();
        let rows = databases.iter().map(|it| {
            vec![
                it.number.to_string(),
                it.kind().to_owned(),
                grouped(it.key_count),
                size_text(it.bytes),
                grouped(it.evicted_count),
                it.hit_rate()
                    .map_or("-".to_owned(), |it| format!("{:.1} %", it * 100.0)),
            ]
        });
        let columns = &["Database", "Kind", "Keys", "Size", "Evicted", "Hit rate"];
        let note = "Evictions and hits count since each node's start.";
        List {
            note: (reader == Reader::Person).then(|| note.to_owned()),
            ..list("Databases", columns, rows.collect())
        }
    }

    pub(super) fn databases_json(&self) -> Value {
        let databases = self.databases().into_iter().map(|it| {
            json!({
                "db": it.number,
                "kind": it.kind(),
                "keys": it.key_count,
                "bytes": it.bytes,
                "evicted_keys": it.evicted_count,
                "hits": it.hit_count,
                "misses": it.miss_count,
                "hit_rate": it.hit_rate(),
            })
        });
        databases.collect()
    }

    /// Returns the size of each database that has data. It is empty if the nodes do not report that.
    pub fn database_sizes(&self) -> DatabaseSizes {
        let databases = self.databases().into_iter().filter(|it| it.bytes > 0);
        DatabaseSizes(databases.map(|it| (it.number, it.bytes)).collect())
    }

    fn databases(&self) -> Vec<DatabaseReport> {
        let others = self.shard_table().into_iter();
        let others = others.flat_map(|it| it.databases.values().copied());
        DatabaseReport::sum(self.own_databases().into_iter().chain(others))
    }

    /// Warns for as long as the policy stays, because lost jobs matter long after their eviction. Nothing tells a pure
    /// cache from a queue, so the operator must name it.
    fn evictions(&self) -> Option<Problem> {
        let mut databases = self.databases();
        databases.retain(|it| it.is_exposed && it.lost_count() > 0);
        let numbers = Vec::from_iter(databases.iter().map(|it| it.number.to_string()));
        let place = match numbers.as_slice() {
            [] => return None,
            [number] => format!("database {number}, which is no cache"),
            _ => format!("databases {}, which are no caches", numbers.join(", ")),
        };
        let count = (databases.iter().map(DatabaseReport::lost_count)).fold(0, u64::saturating_add);
        Some(Severity::Warning.problem(
            format!("maxmemory-policy has evicted {} from {place}", counted(count, "key")),
            "That policy also deletes jobs, sessions and locks. Name the databases that hold only a cache, even if \
             all do. Only those lose keys then",
            "quorate cli config set cache-databases NUMBERS",
        ))
    }
}

/// Warns once keys that `cache-policy` cannot evict take half of the caches' limit.
fn lasting_keys(node: &NodeInfo) -> Option<Problem> {
    let caches = node.shell.caches?;
    let own_limit = Some(caches.cache_bytes_max).filter(|it| *it > 0);
    let limit = own_limit
        .into_iter()
        .chain(node.shell.memory_limit())
        .min()?;
    (caches.lasting_bytes > limit / 2).then(|| {
        Severity::Warning.problem(
            format!(
                "the caches hold {} of keys without a time to live, which cache-policy cannot evict, and refuse writes at {}",
                size_text(caches.lasting_bytes),
                size_text(limit)
            ),
            "Delete those keys, give them a time to live, or choose a policy for all keys",
            "quorate cli config set cache-policy allkeys-lru",
        )
    })
}

fn unbounded_caches(node: &NodeInfo) -> Option<Problem> {
    let has_limit = node.shell.caches?.cache_bytes_max > 0 || node.shell.memory_limit().is_some();
    let spills = node.status.memory.as_ref()?.spill.is_on();
    (spills && !has_limit).then(|| {
        Severity::Warning.problem(
            "the caches have no limit, so they will fill the spill disk".to_owned(),
            "Limit their size in each shard",
            "quorate cli config set cache-maxmemory SIZE",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::three;
    use super::*;

    fn texts(status: &Status) -> Vec<String> {
        status.problems().into_iter().map(|it| it.text).collect()
    }

    #[test]
    fn only_database_0_counts_as_movable() {
        let text = |fields| three(fields, "").database_sizes().movable_text();
        let first = "raft_applied_index:11\nnode_database_0:db=0,keys=4,bytes=1048576";
        let both = format!("{first}\nnode_database_1:db=3,keys=9,bytes=3145728");
        assert_eq!(text("raft_applied_index:11"), None);
        assert_eq!(
            text(first).as_deref(),
            Some("all 1.0MiB of data can spread over shards")
        );
        assert_eq!(
            text(&both).as_deref(),
            Some(
                "1.0MiB of 4.0MiB (25 %) can spread over shards. Only database 0 does, and the others stay in the \
                 first shard: database 3 has 3.0MiB"
            )
        );
    }

    #[test]
    fn reads_add_up_over_nodes_and_everything_adds_up_over_shards() {
        let leader = "raft_applied_index:11\nnode_database_0:db=1,cache=1,keys=10,bytes=2048,hits=1,misses=1,evicted=7\n\
                      shard_1:status=active\nshards_database_0:db=1,cache=1,keys=5,bytes=1024,hits=3,evicted=2";
        let follower = "node_database_0:db=0,keys=4,misses=2\n\
                        node_database_1:db=1,cache=1,keys=99,bytes=9,hits=2,misses=1,evicted=6";
        let status = three(leader, follower);
        let rows = status.databases_list(Reader::Pipe).rows;
        assert_eq!(rows[0], ["0", "durable", "0", "0B", "0", "0.0 %"]);
        assert_eq!(rows[1], ["1", "cache", "15", "3.0KiB", "9", "75.0 %"]);
        assert_eq!(status.database_problems().count(), 0);
    }

    #[test]
    fn evictions_outside_a_cache_cause_a_warning_while_the_policy_stays() {
        let status = three(
            "node_database_0:db=0,exposed=1,evicted=600\nnode_database_1:db=1,exposed=1",
            "",
        );
        let text = "maxmemory-policy has evicted 600 keys from database 0, which is no cache";
        assert_eq!(texts(&status), [text]);
        assert!(status.serves_all_slots() && status.is_writable());
        assert!(texts(&three("node_database_0:db=0,evicted=600", "")).is_empty());
        assert!(
            texts(&three(
                "node_database_0:db=1,exposed=1,evicted=600,as_cache=600",
                ""
            ))
            .is_empty()
        );
    }

    #[test]
    fn keys_that_the_caches_cannot_evict_cause_a_warning_before_they_fill_them() {
        let count =
            |bytes| texts(&three(&format!("node_caches:max=100,lasting={bytes}"), "")).len();
        assert_eq!([50, 51].map(count), [0, 1]);
    }

    #[test]
    fn a_backlog_does_not_hide_behind_a_full_cache() {
        let status = |durable_bytes: u64| {
            let fields = "node_data_bytes:100\nnode_max_memory_bytes:100\nnode_keys_evicted:1\nnode_can_evict:1";
            let caches = format!(
                "node_caches:bytes={},durable={durable_bytes}",
                100 - durable_bytes
            );
            three(&format!("{fields}\n{caches}"), "")
        };
        assert!(texts(&status(80)).is_empty());
        assert_eq!(
            texts(&status(90)),
            ["the durable data takes 90B, and maxmemory is 100B"]
        );
    }

    #[test]
    fn caches_that_spill_need_a_limit() {
        let spills = "memory_accounts:spill_state=on";
        for (fields, count) in [
            ("node_caches:max=0", 1),
            ("node_caches:max=9", 0),
            ("node_caches:max=0\nnode_max_memory_bytes:9", 0),
            ("", 0),
        ] {
            let status = three(&format!("{spills}\n{fields}"), "");
            assert_eq!(status.database_problems().count(), count, "{fields}");
        }
        assert!(texts(&three("node_caches:max=0", "")).is_empty());
    }
}
