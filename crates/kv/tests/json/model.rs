//! Random changes give the same documents as a plain model.

use serde_json::{Map, Value, json};

use super::{assert_reloads, at_level_5, call, container, run};
use crate::support::Replica;

pub(super) struct Random(pub(super) u64);

impl Random {
    /// Returns a number below `end`, by SplitMix64.
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let bits = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((bits ^ bits >> 31) % end as u64) as usize
    }

    fn name(&mut self) -> String {
        let number = self.below(60);
        let start = ["", "", "", "", "'", "\"", "'\"", "\\", " "][number % 9];
        format!("{start}{}{number}", "é".repeat(number % 12))
    }

    pub(super) fn value(&mut self, depth: usize) -> Value {
        let count = [0, 1, 3, 45][self.below(if depth == 2 { 4 } else { 3 })];
        match self.below(if depth == 0 { 5 } else { 9 }) {
            0 => Value::Null,
            1 => json!(self.below(2) == 0),
            2 => json!(self.below(1_000) as i64 - 500),
            3 => json!(self.below(1_000) as f64 / 8.0),
            4 => json!(self.name() + "\"\n"),
            5 | 6 => (0..count).map(|_| self.value(depth - 1)).collect(),
            _ => Value::Object(
                (0..count)
                    .map(|_| (self.name(), self.value(depth - 1)))
                    .collect(),
            ),
        }
    }

    /// Returns a value below `value`, and extends its path.
    pub(super) fn descend<'a>(&mut self, value: &'a mut Value, path: &mut String) -> &'a mut Value {
        let count = (value.as_array().map(Vec::len)).or(value.as_object().map(Map::len));
        let Some(count @ 1..) = count.filter(|_| self.below(3) > 0) else {
            return value;
        };
        let index = self.below(count);
        let child = match value
            .as_object()
            .and_then(|it| it.keys().nth(index))
            .cloned()
        {
            Some(name) => {
                *path += &format!("[{}]", json!(name));
                &mut value[name]
            }
            None => {
                *path += &format!("[{index}]");
                &mut value[index]
            }
        };
        self.descend(child, path)
    }
}

fn merge(target: &mut Value, patch: &Value) {
    let Value::Object(members) = patch else {
        return *target = patch.clone();
    };
    if !target.is_object() {
        *target = json!({});
    }
    for (name, patch) in members {
        match patch {
            Value::Null => drop(target.as_object_mut().expect("an object").remove(name)),
            _ => merge(&mut target[name], patch),
        }
    }
}

/// Changes a value. Returns the command that does the same, and its arguments after the key.
pub(super) fn change(random: &mut Random, target: &mut Value, path: &str) -> Vec<String> {
    let (new, name) = (random.value(2), random.name());
    let (text, member) = (new.to_string(), format!("{path}[{}]", json!(name)));
    let words = |words: &[&str]| Vec::from_iter(words.iter().map(|it| it.to_string()));
    match (random.below(8), target) {
        (0, target) => {
            merge(target, &new);
            words(&["JSON.MERGE", path, &text])
        }
        (1..=4, Value::Object(members)) => {
            members.insert(name.clone(), new);
            words(&["JSON.SET", &member, &text])
        }
        (5.., Value::Object(members)) => {
            members.remove(&name);
            words(&["JSON.DEL", &member])
        }
        (1..=4, Value::Array(elements)) => {
            let index = random.below(elements.len() + 1);
            elements.splice(index..index, [new, json!(0)]);
            words(&["JSON.ARRINSERT", path, &index.to_string(), &text, "0"])
        }
        (5, Value::Array(elements)) if !elements.is_empty() => {
            let index = random.below(elements.len());
            elements.remove(index);
            words(&["JSON.ARRPOP", path, &index.to_string()])
        }
        (6, Value::Array(elements)) => {
            elements.retain(|it| !it.as_f64().is_some_and(|number| number > 9.0));
            words(&["JSON.DEL", &format!("{path}[?(@>9)]")])
        }
        (1..=4, Value::String(string)) => {
            *string += &name;
            words(&["JSON.STRAPPEND", path, &json!(name).to_string()])
        }
        (1..=4, Value::Bool(value)) => {
            *value = !*value;
            words(&["JSON.TOGGLE", path])
        }
        (1..=4, number @ Value::Number(_)) => {
            let float = json!(number.as_f64().map(|it| it + 3.0));
            *number = number.as_i64().map_or(float, |it| json!(it + 3));
            words(&["JSON.NUMINCRBY", path, "3"])
        }
        (_, target) => {
            *target = new;
            words(&["JSON.SET", path, &text])
        }
    }
}

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).expect(text)
}

#[test]
fn random_changes_match_serde_json() {
    let seeds = std::env::var("QUORATE_TEST_SEEDS").map_or(8, |it| it.parse().expect("a number"));
    for seed in 0..seeds {
        let (mut random, mut replica) = (Random(seed), Replica::new());
        replica.steps_per_turn = 300;
        let mut model = json!({"top": random.value(2)});
        call(&mut replica, &["JSON.SET", "k", "$", &model.to_string()]);
        for round in 1..=150 {
            let mut path = String::from(["$.top", "top"][round % 2]);
            let target = random.descend(&mut model["top"], &mut path);
            let mut words = change(&mut random, target, &path);
            words.insert(1, "k".into());
            let reply = call(
                &mut replica,
                &Vec::from_iter(words.iter().map(String::as_str)),
            );
            // A reply may be a negative number.
            assert!(
                !reply.starts_with('-') || reply.parse::<f64>().is_ok(),
                "{words:?}: {reply}"
            );
            let found = parsed(&call(&mut replica, &["JSON.GET", "k", &path]));
            let expected = [json!([target]), target.clone()];
            assert_eq!(found, expected[round % 2], "seed {seed}: {words:?}");
            if round % 50 == 0 {
                replica = assert_reloads(&replica);
                assert_eq!(
                    parsed(&run(&mut replica, "JSON.GET k")),
                    model,
                    "seed {seed}"
                );
            }
        }
    }
}

#[test]
fn a_wide_object_keeps_the_order_of_insertion_at_level_5() {
    let (mut random, mut replica) = (Random(1), at_level_5());
    let mut names = Vec::from_iter((0..1_500).map(|number| number * 7 % 1_500));
    let text =
        |names: &[usize]| container("{}", names.len(), |at| format!("\"{0}\":{0}", names[at]));
    call(&mut replica, &["JSON.SET", "k", "$", &text(&names)]);
    // It shrinks below the size that needs an index, and grows again.
    for length in [1_000, 20, 40, 3, 1_100] {
        while names.len() != length {
            if names.len() > length {
                let removed = Vec::from_iter(
                    (0..(names.len() - length).min(9))
                        .map(|_| format!("'{}'", names.remove(random.below(names.len())))),
                );
                let reply = run(
                    &mut replica,
                    &format!("JSON.DEL k $[{}]", removed.join(",")),
                );
                assert_eq!(reply, format!(":{}", removed.len()));
            } else {
                let name = random.below(5_000);
                run(&mut replica, &format!("JSON.SET k $.{name} {name}"));
                names.extend((!names.contains(&name)).then_some(name));
            }
        }
        assert_eq!(run(&mut replica, "JSON.GET k"), text(&names));
        assert_reloads(&replica);
    }
}

#[test]
fn a_wide_object_finds_the_members_that_removals_have_moved() {
    let (mut random, mut replica) = (Random(3), Replica::new());
    let mut names = Vec::from_iter((0..1_200).map(|number| number * 7 % 1_200));
    let text =
        |names: &[usize]| container("{}", names.len(), |at| format!("\"{0}\":{0}", names[at]));
    call(&mut replica, &["JSON.SET", "k", "$", &text(&names)]);
    while names.len() > 1 {
        let name = names.swap_remove(random.below(names.len()));
        assert_eq!(run(&mut replica, &format!("JSON.DEL k {name}")), ":1");
        if names.len() % 200 == 10 {
            replica = assert_reloads(&replica);
            assert_eq!(run(&mut replica, "JSON.GET k"), text(&names));
        }
    }
}

#[test]
fn a_long_array_keeps_its_elements_through_insertions_and_trims() {
    let (mut random, mut replica) = (Random(2), Replica::new());
    let mut model = Vec::new();
    run(&mut replica, "JSON.SET k $ []");
    for round in 0..40 {
        let (index, added) = (
            random.below(model.len() + 1),
            round * 200..round * 200 + 200,
        );
        let words = Vec::from_iter(added.clone().map(|it| it.to_string())).join(" ");
        run(&mut replica, &format!("JSON.ARRINSERT k $ {index} {words}"));
        model.splice(index..index, added);
        if round % 13 == 12 {
            let (start, stop) = (random.below(model.len() / 2), model.len() / 2 + round);
            run(&mut replica, &format!("JSON.ARRTRIM k $ {start} {stop}"));
            run(&mut replica, "JSON.DEL k $[::2]");
            model = model[start..=stop]
                .iter()
                .skip(1)
                .step_by(2)
                .copied()
                .collect();
            assert_reloads(&replica);
        }
        assert_eq!(parsed(&run(&mut replica, "JSON.GET k")), json!(model));
    }
}
