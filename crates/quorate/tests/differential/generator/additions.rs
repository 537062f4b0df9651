//! The options that Redis 8.8 and Valkey 9.1 have added to commands on the older types.

use super::{Command, Generator, command};

/// Digests of `hello` and `123`, and texts that are none.
const DIGESTS: &[&str] = &[
    "9555e8555c62dcfd",
    "9555E8555C62DCFD",
    "404a763b3f4c8c9a",
    "000000000000000g",
];

impl Generator {
    /// Returns a command that only Redis has in this form.
    pub fn redis_addition(&mut self) -> Command {
        let key = self.random.pick(&["a", "b", "c", "d", "z0"]);
        let sorted = self.random.pick(&["z0", "z1", "z2"]);
        let text = self.random.pick(&["hello", "123"]);
        match self.random.below(12) {
            0 => command!["SET", key, text],
            1 => command!["SET", key, self.value()],
            2 => command!["DIGEST", key],
            3 => {
                let name = self.random.pick(&["IFDEQ", "ifdne"]);
                let mut command = command!["SET", key, text, name, self.random.pick(DIGESTS)];
                command.extend(self.random.percent(30).then(|| b"GET".to_vec()));
                command
            }
            4 => {
                let name = self.random.pick(&["IFEQ", "IFNE", "IFDEQ", "ifdne", "IF"]);
                let operands = [text, self.random.pick(DIGESTS)];
                let mut command = command!["DELEX", key, name, self.random.pick(&operands)];
                command.truncate([2, 3, 4, 4, 4, 4][self.random.below(6)]);
                command
            }
            5 | 6 => {
                let name = self.random.pick(&["DIFF", "DIFF1", "andor", "ONE", "AND"]);
                let mut command = command!["BITOP", name, "d"];
                for _ in 0..=self.random.below(4) {
                    command.push(self.random.pick(&["a", "b", "c", "d", "absent"]).into());
                }
                command
            }
            7 => command!["GET", "d"],
            8 | 9 => command![
                "ZADD",
                sorted,
                self.random.pick(&["1", "-3", "inf"]),
                self.random.pick(&["m", "n", "o"])
            ],
            _ => {
                let mut command =
                    match self
                        .random
                        .pick(&["ZUNION", "ZINTER", "ZUNIONSTORE", "ZINTERSTORE"])
                    {
                        name @ ("ZUNION" | "ZINTER") => {
                            command![name, "2", sorted, "z1", "WITHSCORES"]
                        }
                        name => command![name, "z2", "2", sorted, "z1"],
                    };
                if self.random.percent(50) {
                    command.extend(command![
                        "WEIGHTS",
                        self.random.pick(&["2", "0.5", "0", "inf"]),
                        "-3"
                    ]);
                }
                command.extend(command!["AGGREGATE", "COUNT"]);
                command
            }
        }
    }

    /// Returns a command that only Valkey has in this form.
    pub fn valkey_addition(&mut self) -> Command {
        let hash = self.random.pick(&["h0", "h1"]);
        let member = format!("m{}", self.random.below(30));
        match self.random.below(10) {
            0 => command!["DEL", hash],
            1 | 2 => {
                let (of_key, of_fields) = (
                    self.random.pick(&["NX", "xx"]),
                    self.random.pick(&["FNX", "FXX", "KEEPTTL"]),
                );
                command![
                    "HSETEX",
                    hash,
                    of_key,
                    of_fields,
                    "FIELDS",
                    "1",
                    self.random.pick(&["f", "g"]),
                    member
                ]
            }
            3 => command!["HMGET", hash, "f", "g"],
            4 => command!["ZADD", "z", self.random.below(9).to_string(), member],
            5 => command!["ZSCAN", "z", "0", "NOSCORES", "MATCH", member],
            6 | 7 => [command!["GEOADD", "g"], self.vertex(), command![member]].concat(),
            _ => {
                let count = 2 + self.random.below(6);
                let mut command = command!["GEOSEARCH", "g", "BYPOLYGON", count.to_string()];
                for _ in 0..count {
                    command.extend(self.vertex());
                }
                command.extend(command!["ASC", "WITHDIST"]);
                command
            }
        }
    }

    fn vertex(&mut self) -> Command {
        let mut degrees = |least: usize| {
            format!(
                "{}.{:04}",
                least + self.random.below(4),
                self.random.below(10_000)
            )
        };
        command![degrees(12), degrees(36)]
    }
}
