//! Commands from the templates of `grammar.txt`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::{Command, Generator};

/// The start of the year 2100, in seconds.
const FAR_DATE: u64 = 4_102_444_800;

/// The alternatives of each name, as lists of words.
static GRAMMAR: LazyLock<BTreeMap<&str, Vec<Vec<&str>>>> = LazyLock::new(|| {
    let mut grammar = BTreeMap::<_, Vec<_>>::new();
    let lines = include_str!("grammar.txt").lines();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (name, template) = line.split_once(" = ").expect("a name and a template");
        let words = template.split(' ').collect();
        grammar.entry(name).or_default().push(words);
    }
    grammar
});

impl Generator {
    /// Returns a command of a family of `grammar.txt`. A few are invalid.
    pub fn of_family(&mut self, family: &str) -> Command {
        let mut command = Command::new();
        self.expand_name(family, &mut command);
        self.spoil(&mut command);
        command
    }

    fn expand_name(&mut self, name: &str, command: &mut Command) {
        let word = match name {
            "value" => self.value(),
            "number" => self.number(),
            "float" => self.float(),
            "small" => self.small_number(),
            "offset" => self.offset(),
            "seconds" => self.seconds().to_string().into(),
            "milliseconds" => (self.seconds() * 1000).to_string().into(),
            "date" => (FAR_DATE + self.seconds()).to_string().into(),
            "date_ms" => ((FAR_DATE + self.seconds()) * 1000).to_string().into(),
            _ => {
                let templates = &GRAMMAR[name];
                let template = &templates[self.random.below(templates.len())];
                return self.expand(template, command);
            }
        };
        command.push(word);
    }

    fn expand(&mut self, mut template: &[&str], command: &mut Command) {
        while let [word, rest @ ..] = template {
            template = rest;
            if is_opening(word) {
                let length = group_length(rest);
                for _ in 0..self.repetitions(word, command) {
                    self.expand(&rest[..length], command);
                }
                template = &rest[length + 1..];
            } else if let Some(name) = word.strip_prefix('<') {
                self.expand_name(name.trim_end_matches('>'), command);
            } else {
                let choices = Vec::from_iter(word.split('|'));
                command.push(self.random.pick(&choices).into());
            }
        }
    }

    /// Draws how often a group appears, and adds the count if the group has one.
    fn repetitions(&mut self, opening: &str, command: &mut Command) -> usize {
        if opening == "[" {
            return self.random.below(2);
        }
        let count = 1 + self.random.below(3);
        if opening == "#{" {
            command.push(match self.random.percent(8) {
                true => self.random.pick(&["0", "-1", "1", "4", "abc"]).into(),
                false => count.to_string().into(),
            });
        }
        count
    }
}

fn is_opening(word: &str) -> bool {
    matches!(word, "[" | "{" | "#{")
}

/// Counts the words before the bracket that closes an open group.
fn group_length(words: &[&str]) -> usize {
    let mut depth = 1;
    let end = words.iter().position(|word| {
        depth += i32::from(is_opening(word)) - i32::from(matches!(*word, "]" | "}"));
        depth == 0
    });
    end.expect("a closing bracket")
}
