//! Commands on lists, hashes, sets, sorted sets, streams, bitmaps, HyperLogLogs, positions and JSON.
//!
//! Key 0 of each type has long elements, so it becomes a tree of several leaves. The others stay small.

use crate::clients::commands::{Author, Command, words};

/// The width of a long element: more than a small hash, set or sorted set holds.
const LONG_BYTES: usize = 66;

/// A key and the size of its elements.
struct Target {
    key: String,
    number: u16,
}

impl Target {
    fn is_large(&self) -> bool {
        self.number == 0
    }
}

impl Author<'_> {
    /// Returns a command on one of the types of this run.
    pub(super) fn typed(&mut self) -> Command {
        let prefix = self.dice.pick(&self.workload.types);
        let key = self.database_key(prefix);
        let target = Target {
            key: key.text(),
            number: key.number(),
        };
        let reads = self.reads();
        match self.dice.below(100) {
            0 if !reads => return words(&format!("DEL {}", target.key)),
            0..12 if reads => return key.read_whole(),
            _ => {}
        }
        words(&match prefix {
            b'L' => self.list(&target, reads),
            b'H' => self.hash(&target, reads),
            b'S' => self.set(&target, reads),
            b'U' => self.popped_set(&target, reads),
            b'Z' => self.sorted_set(&target, reads),
            b'X' => self.stream(&target, reads),
            b'B' => self.bitmap(&target, reads),
            b'P' => self.sketch(&target, reads),
            b'J' => self.document(&target, reads),
            _ => self.position(&target, reads),
        })
    }

    /// Returns a command on a list that only grows at its end, for the judge `list_append`.
    pub(super) fn list_append(&mut self) -> Command {
        let key = self.database_key(b'l');
        if self.reads() {
            return key.read_whole();
        }
        let width = if key.number() == 1 { LONG_BYTES } else { 0 };
        words(&format!(
            "RPUSH {} {:x<width$}",
            key.text(),
            self.token_text()
        ))
    }

    fn list(&mut self, target: &Target, reads: bool) -> String {
        let (key, member, place) = (&target.key, self.member(target), self.dice.below(60));
        let side = self.dice.pick(&["L", "R"]);
        match (reads, self.dice.below(8)) {
            (true, 0..2) => format!("LLEN {key}"),
            (true, 2..5) => format!("LINDEX {key} {place}"),
            (true, _) => format!("LRANGE {key} {place} {}", place + 5),
            (false, 0) => format!("{side}POP {key}"),
            (false, 1) => format!("{side}POP {key} {}", place / 8),
            (false, 2) => format!("LTRIM {key} 2 {}", place + 30),
            (false, 3) => format!("LREM {key} 0 {member}"),
            (false, 4) => format!("LINSERT {key} BEFORE {member} {}", self.member(target)),
            (false, _) => format!(
                "{side}PUSH {key} {}",
                self.members(target, |_, member| member)
            ),
        }
    }

    fn hash(&mut self, target: &Target, reads: bool) -> String {
        let (key, field) = (&target.key, self.member(target));
        let with_value = |author: &mut Self, field| format!("{field} {}", author.token_text());
        match (reads, self.dice.below(6)) {
            (true, 0) => format!("HLEN {key}"),
            (true, 1..3) => format!("HGET {key} {field}"),
            (true, _) => self.scan("HSCAN", key),
            (false, 0) => format!("HSETNX {key} {field} {}", self.token_text()),
            (false, 1..3) => format!("HDEL {key} {}", self.members(target, |_, field| field)),
            (false, _) => format!("HSET {key} {}", self.members(target, with_value)),
        }
    }

    fn set(&mut self, target: &Target, reads: bool) -> String {
        let key = &target.key;
        match (reads, self.dice.below(6)) {
            (true, 0) => format!("SCARD {key}"),
            (true, 1) => format!("SISMEMBER {key} {}", self.member(target)),
            (true, 2) => format!("SRANDMEMBER {key}"),
            (true, _) => self.scan("SSCAN", key),
            (false, 0..2) => format!("SREM {key} {}", self.members(target, |_, member| member)),
            (false, _) => format!("SADD {key} {}", self.members(target, |_, member| member)),
        }
    }

    /// SPOP has keys of its own, because the model loses track of a set when a reply to it is lost.
    fn popped_set(&mut self, target: &Target, reads: bool) -> String {
        let key = &target.key;
        match (reads, self.dice.below(4)) {
            (true, _) => format!("SMEMBERS {key}"),
            (false, 0) => format!("SADD {key} {}", self.members(target, |_, member| member)),
            (false, _) => format!("SPOP {key}"),
        }
    }

    fn sorted_set(&mut self, target: &Target, reads: bool) -> String {
        let (key, member, number) = (&target.key, self.member(target), self.dice.below(40));
        let with_score = |author: &mut Self, member| format!("{} {member}", author.dice.below(40));
        match (reads, self.dice.below(8)) {
            (true, 0) => format!("ZCARD {key}"),
            (true, 1) => format!("ZSCORE {key} {member}"),
            (true, 2) => format!("ZRANK {key} {member}"),
            (true, 3) => format!("ZRANGE {key} {number} {} WITHSCORES", number + 5),
            (true, _) => self.scan("ZSCAN", key),
            (false, 0) => format!("ZINCRBY {key} {} {member}", number as i64 - 20),
            (false, 1) => format!("ZPOPMIN {key}"),
            (false, 2) => format!("ZPOPMAX {key} 3"),
            (false, 3) => format!("ZREM {key} {}", self.members(target, |_, member| member)),
            (false, _) => format!("ZADD {key} {}", self.members(target, with_score)),
        }
    }

    fn stream(&mut self, target: &Target, reads: bool) -> String {
        let (key, field) = (&target.key, self.member(target));
        match (reads, self.dice.below(6)) {
            (true, _) => format!("XLEN {key}"),
            (false, 0) => format!("XDEL {key} 1-{}", self.dice.below(60)),
            (false, _) => format!(
                "XADD {key} MAXLEN 30 1-* {field} {field}{}",
                self.token_text()
            ),
        }
    }

    fn bitmap(&mut self, target: &Target, reads: bool) -> String {
        let stride = if target.is_large() { 301 } else { 1 };
        let (key, offset) = (&target.key, stride * self.dice.below(64));
        match (reads, self.dice.below(2)) {
            (true, 0) => format!("BITCOUNT {key}"),
            (true, _) => format!("GETBIT {key} {offset}"),
            (false, bit) => format!("SETBIT {key} {offset} {bit}"),
        }
    }

    /// The large HyperLogLog gets enough elements to become dense.
    fn sketch(&mut self, target: &Target, reads: bool) -> String {
        if reads {
            return format!("PFCOUNT {}", target.key);
        }
        let count = if target.is_large() { 80 } else { 1 };
        let first = count * self.dice.below(30);
        let elements: Vec<String> = (first..first + count).map(|it| it.to_string()).collect();
        format!("PFADD {} {}", target.key, elements.join(" "))
    }

    fn position(&mut self, target: &Target, reads: bool) -> String {
        let (key, member) = (&target.key, self.member(target));
        let (east, north) = (
            self.dice.below(359) as i64 - 179,
            self.dice.below(169) as i64 - 84,
        );
        match reads {
            true => format!("ZSCORE {key} {member}"),
            false => format!("GEOADD {key} {east}.3 {north}.7 {member}"),
        }
    }

    /// The document has a number `n`, an array `a` and an object `o`.
    fn document(&mut self, target: &Target, reads: bool) -> String {
        let (key, name, number) = (&target.key, self.member(target), self.dice.between(1, 9));
        let empty = format!(r#"{{"n":{number},"a":[],"o":{{}}}}"#);
        let quoted = |author: &mut Self, item| format!(r#""{item}{}""#, author.token_text());
        match (reads, self.dice.below(40)) {
            (true, 0..10) => format!("JSON.ARRLEN {key} .a"),
            (true, 10..20) => format!("JSON.OBJLEN {key} .o"),
            (true, _) => format!("JSON.GET {key} $.o.k{name}"),
            (false, 0) => format!("JSON.SET {key} $ {empty}"),
            (false, 1..7) => format!("JSON.SET {key} $ {empty} NX"),
            (false, 7..11) => format!("JSON.NUMINCRBY {key} $.n {number}"),
            (false, 11..15) => format!("JSON.DEL {key} $.o.k{name}"),
            (false, 15..21) => format!("JSON.ARRPOP {key} $.a 0"),
            (false, 21..26) => format!("JSON.ARRAPPEND {key} $.a {}", self.members(target, quoted)),
            (false, _) => format!("JSON.SET {key} $.o.k{name} {}", quoted(self, String::new())),
        }
    }

    /// Goes on where any client's last page of this key ended, so that a scan moves between nodes.
    fn scan(&mut self, name: &str, key: &str) -> String {
        let cursor = self.workload.cursors.get(key).map_or("0", String::as_str);
        format!("{name} {key} {cursor} COUNT {}", self.dice.between(5, 40))
    }

    /// Returns one of a bounded number of elements. Key 2 has integers, which sets keep in a form of their own.
    fn member(&mut self, target: &Target) -> String {
        match target.number {
            0 => format!("{:x<LONG_BYTES$}", self.dice.below(100)),
            1 => format!("m{}", self.dice.below(12)),
            _ => self.dice.below(12).to_string(),
        }
    }

    fn members(&mut self, target: &Target, write: impl Fn(&mut Self, String) -> String) -> String {
        let mut members = Vec::new();
        for _ in 0..self.dice.between(1, if target.is_large() { 12 } else { 3 }) {
            let member = self.member(target);
            members.push(write(self, member));
        }
        members.join(" ")
    }
}
