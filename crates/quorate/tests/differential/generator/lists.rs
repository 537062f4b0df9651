//! Commands on lists.

use super::{Command, Generator, command};

impl Generator {
    /// Returns a key that usually holds a list.
    fn list_key(&mut self) -> Vec<u8> {
        match self.random.below(10) {
            0 => self.key(),
            _ => format!("list:{}", self.random.below(6)).into(),
        }
    }

    /// Picks from a few elements, so that lists contain duplicates.
    fn element(&mut self) -> Vec<u8> {
        match self.random.below(8) {
            0 => self.value(),
            _ => format!("e{}", self.random.below(6)).into(),
        }
    }

    fn end(&mut self) -> Vec<u8> {
        self.random.pick(&["LEFT", "RIGHT", "left", "Right"]).into()
    }

    pub fn list(&mut self) -> Command {
        let key = self.list_key();
        match self.random.below(24) {
            0..6 => {
                let names = ["LPUSH", "RPUSH", "RPUSH", "LPUSHX", "RPUSHX"];
                let mut command = command![self.random.pick(&names), key];
                let count = if self.random.percent(3) { 300 } else { 6 };
                for _ in 0..=self.random.below(count) {
                    command.push(self.element());
                }
                command
            }
            6 | 7 => command![self.random.pick(&["LPOP", "RPOP"]), key],
            8 => command![self.random.pick(&["LPOP", "RPOP"]), key, self.offset()],
            9 => command!["LLEN", key],
            10 => command!["LINDEX", key, self.offset()],
            11 => command!["LSET", key, self.offset(), self.element()],
            12 | 13 => command!["LRANGE", key, self.offset(), self.offset()],
            14 => command!["LTRIM", key, self.offset(), self.offset()],
            15 => command!["LREM", key, self.offset(), self.element()],
            16 => {
                let place = self.random.pick(&["BEFORE", "AFTER", "after"]);
                command!["LINSERT", key, place, self.element(), self.element()]
            }
            17 | 18 => {
                let mut command = command!["LPOS", key, self.element()];
                for _ in 0..self.random.below(4) {
                    let option = self.random.pick(&["RANK", "COUNT", "MAXLEN"]);
                    command.extend([option.into(), self.small_number()]);
                }
                command
            }
            19 | 20 => {
                let destination = self.list_key();
                command!["LMOVE", key, destination, self.end(), self.end()]
            }
            21 => command!["RPOPLPUSH", key, self.list_key()],
            22 => {
                let mut command = command!["LMPOP", "2", key, self.list_key(), self.end()];
                if self.random.percent(50) {
                    command.extend(["COUNT".into(), self.small_number()]);
                }
                command
            }
            _ => command!["LRANGE", key, "0", "-1"],
        }
    }
}
