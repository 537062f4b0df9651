//! Commands on streams.
//!
//! No reply may depend on the clock. So all ids lie in the future, the idle times that commands ask
//! for are 0 or very long, and a script hides the times in replies.

use super::{Command, Generator, command};

/// The time in all ids.
const FUTURE_MS: &str = "9000000000000";

/// An idle time that only a released entry has.
const LONG_MS: &str = "900000000";

/// Runs a command, and hides its times and the sizes of Redis's radix tree.
const TIMELESS: &str = "\
    local function hide(value) \
        if type(value) == 'number' and value > 1e9 then return value > 1e18 and 'max' or 'time' end \
        if type(value) ~= 'table' then return value end \
        for at, item in ipairs(value) do \
            local name = tostring(value[at - 1]) \
            local is_idle = name == 'idle' or name == 'inactive' or (ARGV[1] == 'XPENDING' and at == 3) \
            if name:find('^radix') or (is_idle and type(item) == 'number' and item > 0) then item = 0 end \
            value[at] = hide(item) \
        end \
        return value \
    end \
    return hide(redis.pcall(unpack(ARGV)))";

impl Generator {
    pub fn stream(&mut self) -> Command {
        let key = match self.random.below(40) {
            0 => "text".to_owned(),
            _ => format!("stream:{}", self.random.below(4)),
        };
        let (line, has_times) = match self.random.below(20) {
            0..8 => (self.stream_write(&key), false),
            8..15 => (self.group_command(&key), false),
            15 | 16 => (self.stream_read(&key), false),
            _ => (self.timed_stream_command(&key), true),
        };
        let mut command: Command = line.split_whitespace().map(Vec::from).collect();
        // A spoilt number could be a time that is soon over, or an id of the past.
        match self.random.below(50) {
            0 => command.truncate(1 + self.random.below(command.len())),
            1 => command.push(b"x".to_vec()),
            2 => {
                let place = 1 + self.random.below(command.len() - 1);
                command[place] = b"x".to_vec();
            }
            _ => {}
        }
        match has_times {
            true => [command!["EVAL", TIMELESS, "0"], command].concat(),
            false => command,
        }
    }

    fn stream_write(&mut self, key: &str) -> String {
        let (id, number) = (self.entry_id(), self.random.below(12));
        let references = self.references();
        let trim = match self.random.below(2) {
            0 => format!("MAXLEN {}", 3 + number),
            _ => format!("MINID = {}", self.entry_id()),
        };
        let producer = self.random.pick(&["p", "q"]);
        match self.random.below(32) {
            0..14 => format!("XADD {key} {FUTURE_MS}-* f {number}"),
            14 => format!("XADD {key} {id} f 1 g 2"),
            15..18 => format!("XADD {key} {references} {trim} {FUTURE_MS}-* f 1"),
            18..21 => format!("XTRIM {key} {trim} {references}"),
            21 => format!("XDEL {key} {id}"),
            22 | 23 => format!("XDELEX {key} {references} {}", self.counted_ids()),
            24 => format!("XSETID {key} {id} ENTRIESADDED {}", number * 3),
            25 | 26 => format!("XADD {key} NOMKSTREAM IDMP {producer} {number} * f 1"),
            27 => format!(
                "XADD {key} NOMKSTREAM IDMPAUTO {producer} * f {} g {}",
                number % 2,
                number % 3
            ),
            28 => format!("XIDMPRECORD {key} r{number} a {id}"),
            29 => format!(
                "XCFGSET {key} IDMP-MAXSIZE {} IDMP-DURATION 500",
                number % 4 * 2
            ),
            30 => format!("XADD {key} IDMP {producer} 1 {id} f 1"),
            _ if number < 3 => format!("DEL {key}"),
            _ => "SET text 1".to_owned(),
        }
    }

    fn group_command(&mut self, key: &str) -> String {
        let (group, consumer) = (
            self.random.pick(&["g", "g", "h"]),
            self.random.pick(&["c", "d"]),
        );
        let (id, count) = (self.entry_id(), 1 + self.random.below(4));
        let idle = self.random.pick(&["0", LONG_MS]);
        let read = format!("XREADGROUP GROUP {group} {consumer} COUNT {count}");
        match self.random.below(24) {
            0..3 => format!(
                "XGROUP CREATE {key} {group} {}",
                self.random.pick(&["0", "0", "$"])
            ),
            3 => format!(
                "XGROUP SETID {key} {group} {id} ENTRIESREAD {}",
                self.random.pick(&["-1", "2", "500"])
            ),
            4..11 => format!("{read} STREAMS {key} >"),
            11 => format!(
                "{read} NOACK STREAMS {key} {}",
                self.random.pick(&[">", "0", "+"])
            ),
            12 | 13 => format!("XACK {key} {group} {id} {}", self.entry_id()),
            14..17 => format!(
                "XACKDEL {key} {group} {} {}",
                self.references(),
                self.counted_ids()
            ),
            17..20 => {
                let mode = self.random.pick(&["SILENT", "FAIL", "FATAL"]);
                let options = self.random.pick(&["", "", "FORCE", "RETRYCOUNT 3"]);
                format!(
                    "XNACK {key} {group} {mode} {} {options}",
                    self.counted_ids()
                )
            }
            20 => {
                let options = self.random.pick(&["", "FORCE", "JUSTID", "RETRYCOUNT 5"]);
                format!("XCLAIM {key} {group} {consumer} {idle} {id} {options}")
            }
            21 => format!("XAUTOCLAIM {key} {group} {consumer} {idle} 0 COUNT {count}"),
            22 => format!("XGROUP DELCONSUMER {key} {group} {consumer}"),
            _ if count == 1 => format!("XGROUP DESTROY {key} {group}"),
            _ => format!("XPENDING {key} {group}"),
        }
    }

    fn stream_read(&mut self, key: &str) -> String {
        let id = self.entry_id();
        match self.random.below(6) {
            0 => format!("XRANGE {key} - +"),
            1 => format!("XREVRANGE {key} {id} - COUNT 3"),
            2 => format!("XREAD COUNT 2 STREAMS {key} stream:0 + {id}"),
            _ => format!("XINFO GROUPS {key}"),
        }
    }

    fn timed_stream_command(&mut self, key: &str) -> String {
        match self.random.below(6) {
            0 => format!("XINFO STREAM {key}"),
            1 => format!("XINFO STREAM {key} FULL"),
            2 => format!("XINFO CONSUMERS {key} g"),
            3 => format!(
                "XPENDING {key} g IDLE {} - + 20",
                self.random.pick(&["0", LONG_MS])
            ),
            _ => format!("XREADGROUP GROUP g e COUNT 3 CLAIM {LONG_MS} STREAMS {key} >"),
        }
    }

    fn entry_id(&mut self) -> String {
        let end = if self.random.percent(50) { 10 } else { 40 };
        format!("{FUTURE_MS}-{}", self.random.below(end))
    }

    fn counted_ids(&mut self) -> String {
        let ids = Vec::from_iter((0..=self.random.below(4)).map(|_| self.entry_id()));
        format!("IDS {} {}", ids.len(), ids.join(" "))
    }

    fn references(&mut self) -> &'static str {
        self.random
            .pick(&["", "KEEPREF", "DELREF", "ACKED", "acked"])
    }
}
