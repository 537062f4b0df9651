//! Requests for search, JSON and Bloom filters, from the templates of `modules.txt`.
//!
//! Unlike those of `grammar.txt`, these templates also expand within a word, because a query is one word.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::{Command, Random};

/// Beyond this depth, each name takes its first alternative.
const DEPTH_MAX: usize = 9;

static TEMPLATES: LazyLock<BTreeMap<&str, Vec<&str>>> = LazyLock::new(|| {
    let mut templates = BTreeMap::<_, Vec<_>>::new();
    let lines = include_str!("modules.txt").lines();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (name, alternatives) = line.split_once(" = ").expect("a name and a template");
        templates
            .entry(name)
            .or_default()
            .extend(alternatives.split(" / "));
    }
    templates
});

/// Returns the requests that empty a server, and give it indexes and documents.
pub fn beginning(random: &mut Random) -> Vec<Command> {
    let documents = std::iter::repeat_n(&"<document>", 30);
    let templates = TEMPLATES["beginning"].iter().chain(documents);
    templates.map(|it| words(&expand(it, 0, random))).collect()
}

pub fn request(random: &mut Random) -> Command {
    words(&expand("<request>", 0, random))
}

fn expand(template: &str, depth: usize, random: &mut Random) -> String {
    let mut pieces = template.split('<');
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let is_name = |it: &(&str, &str)| it.0.starts_with(|it: char| it.is_ascii_lowercase());
        let Some((reference, rest)) = piece.split_once('>').filter(is_name) else {
            text.extend(["<", piece]);
            continue;
        };
        let name = reference.trim_end_matches(['?', '*']);
        let count = match &reference[name.len()..] {
            "?" => random.below(2),
            "*" => random.below(4),
            _ => 1,
        };
        let parts = Vec::from_iter((0..count).map(|_| match depth < DEPTH_MAX {
            true => expand(random.pick(&TEMPLATES[name]), depth + 1, random),
            false => expand(TEMPLATES[name][0], depth + 1, random),
        }));
        text.extend([&parts.join(" "), rest]);
    }
    text
}

fn words(line: &str) -> Command {
    let (mut command, mut count_at) = (Command::new(), 0);
    for (position, part) in line.split('`').enumerate() {
        if position % 2 == 1 {
            command.push(part.into());
            continue;
        }
        for word in part.split_whitespace() {
            if word == "#(" {
                count_at = command.len();
            } else if word == ")#" {
                command.insert(count_at, (command.len() - count_at).to_string().into());
            } else if let Some(numbers) = word.strip_prefix("floats:") {
                let float = |it: &str| it.parse::<f32>().expect("a number").to_le_bytes();
                command.push(numbers.split(',').flat_map(float).collect());
            } else {
                command.push(word.into());
            }
        }
    }
    command
}
