//! Turns the changes of a document into commands for replicas that run Redis.
//!
//! Releases of RedisJSON read the same request differently, and a replica drops a failed command.
//! So a replica gets one plain command for each change, whose path holds only names and indexes.
//! RedisJSON 2.8 to 8.8 read these commands alike. Sources: `grammar.pest`, `json_path.rs` and
//! `commands.rs` of those releases.

use std::cmp::Reverse;

use super::draft::Action;
use crate::data::values::json::{ChildKey, Children, Json, ObjectBuilder, Place, Text};
use crate::runtime::ChangeWriter;
use crate::work::meter;

const SET: &str = "JSON.SET";
const INSERT: &str = "JSON.ARRINSERT";

/// The bytes counted for a command, apart from its names and values.
const COMMAND_BYTES: usize = 128;

/// The bytes by which the commands may exceed their document. Beyond that, the document is sent.
const SLACK_BYTES: usize = 1 << 10;

/// The commands that repeat the changes of one document. The default sends the whole document.
#[derive(Debug, Default)]
pub(super) struct Effects {
    commands: Option<Vec<Command>>,
    bytes: usize,
}

/// `name key path [value ...]`. It shares its names and values with the document.
#[derive(Debug)]
struct Command {
    name: &'static str,
    place: Place,
    values: Vec<Json>,
}

impl Effects {
    /// Returns the effects of no change.
    pub(super) fn none() -> Effects {
        let commands = Some(Vec::new());
        Effects { commands, bytes: 0 }
    }

    /// Notes an action. `root` is the document right after it.
    pub(super) fn note(&mut self, root: &Json, place: &[ChildKey], action: Action) {
        if self.commands.is_none() {
            return;
        }
        meter::free(|| {
            let command = Command::of(root, place.into(), action);
            match command.place.iter().position(|step| !has_spelling(step)) {
                None => self.push(command),
                Some(depth) => self.push_by_merging(root, &command.place, depth),
            }
        });
        if self.bytes > SLACK_BYTES + root.bytes() {
            self.commands = None;
        }
    }

    /// Writes the commands. `root` is the document after all changes.
    pub(super) fn send(self, key: &[u8], root: &Json, changes: &mut ChangeWriter<'_>) {
        let whole = || vec![Command::set(&[], root)];
        for command in self.commands.unwrap_or_else(whole) {
            let path = spell(&command.place);
            let head = [command.name.as_bytes(), key, path.as_bytes()];
            changes.command_with_json(&head, &command.values);
        }
    }

    /// Sends the value at a place whose name at `depth` no path can spell. A merge patch can hold
    /// any name. But it reaches into no array, and cannot set a member to null.
    fn push_by_merging(&mut self, root: &Json, place: &[ChildKey], depth: usize) {
        let names = Vec::from_iter(place[depth..].iter().map_while(name_of));
        let (parent, place) = (&place[..depth], &place[..depth + names.len()]);
        let merge = |value: Json| {
            let patch = names.iter().rev().fold(value, |value, name| {
                let mut object = ObjectBuilder::default();
                object.push(Text::clone(name), value);
                Json::Object(object.finish())
            });
            Command::new("JSON.MERGE", parent.into(), vec![patch])
        };
        match root.at(place) {
            None => self.push(merge(Json::Null)),
            Some(value) if has_null_member(value) => {
                self.push(Command::set(parent, root.at(parent).expect("the parent")));
            }
            Some(value) => {
                // The patch of an object would keep the old members.
                if matches!(value, Json::Object(_)) {
                    self.push(merge(Json::Integer(0)));
                }
                self.push(merge(value.clone()));
            }
        }
    }

    fn push(&mut self, mut command: Command) {
        let Some(commands) = &mut self.commands else {
            return;
        };
        let names = command.place.iter().filter_map(name_of);
        self.bytes += command.values.iter().map(Json::bytes).sum::<usize>();
        self.bytes += names.map(Text::len).sum::<usize>();
        match commands.last_mut() {
            // RedisJSON moves the rest of the array for each command.
            Some(last) if last.is_continued_by(&command) => {
                last.values.extend(command.values.pop())
            }
            _ => {
                self.bytes += COMMAND_BYTES + size_of_val(&command.place[..]);
                commands.push(command);
            }
        }
    }
}

impl Command {
    fn new(name: &'static str, place: Place, values: Vec<Json>) -> Command {
        Command {
            name,
            place,
            values,
        }
    }

    fn set(place: &[ChildKey], value: &Json) -> Command {
        Command::new(SET, place.into(), vec![value.clone()])
    }

    fn of(root: &Json, mut place: Place, action: Action) -> Command {
        let target = root.at(&place).expect("the changed value");
        let (name, values) = match action {
            // JSON.DEL of the last child would delete a document in RedisJSON 8, but not in 2.
            _ if target.child_count() == Some(0) => (SET, vec![target.clone()]),
            Action::Keep | Action::Replace(_) => (SET, vec![target.clone()]),
            Action::SetMember(name, value) => {
                place.push(ChildKey::name(&name));
                (SET, vec![value])
            }
            Action::RemoveChild(step) => {
                place.push(step);
                ("JSON.DEL", Vec::new())
            }
            Action::Insert(index, value) => (INSERT, vec![Json::of_length(index), value]),
            Action::Trim(range) => {
                let ends = [range.start, range.end - 1].map(Json::of_length);
                ("JSON.ARRTRIM", ends.into())
            }
            Action::Append(added) => ("JSON.STRAPPEND", vec![Json::String(added)]),
        };
        Command::new(name, place, values)
    }

    /// Returns true if `next` inserts an element right behind those of this command.
    fn is_continued_by(&self, next: &Command) -> bool {
        match (&self.values[..], &next.values[..]) {
            ([Json::Integer(start), inserted @ ..], [Json::Integer(index), _]) => {
                [self.name, next.name] == [INSERT; 2]
                    && self.place == next.place
                    && index - start == inserted.len() as i64
            }
            _ => false,
        }
    }
}

fn name_of(step: &ChildKey) -> Option<&Text> {
    match step {
        ChildKey::Name(Reverse(name)) => Some(name),
        ChildKey::Index(_) => None,
    }
}

/// Returns true if every release reads this step of a path. Escapes work only from 8.6 on, and all
/// releases skip the spaces that begin a name.
fn has_spelling(step: &ChildKey) -> bool {
    name_of(step).map(Text::as_str).is_none_or(|name| {
        let has_both_quotes = name.contains('"') && name.contains('\'');
        !(has_both_quotes || name.contains('\\') || name.starts_with(' '))
    })
}

fn spell(place: &[ChildKey]) -> String {
    let mut path = String::from("$");
    for step in place {
        match step {
            ChildKey::Index(index) => path.extend(["[", itoa::Buffer::new().format(*index), "]"]),
            ChildKey::Name(Reverse(name)) => {
                let name = name.as_str();
                let quote = if name.contains('"') { "'" } else { "\"" };
                path.extend(["[", quote, name, quote, "]"]);
            }
        }
    }
    path
}

/// Returns true if a merge patch that holds this value as a member would remove something.
fn has_null_member(value: &Json) -> bool {
    let Some(mut members) = Children::of(value).filter(|_| matches!(value, Json::Object(_))) else {
        return matches!(value, Json::Null);
    };
    while let Some(member) = members.advance() {
        if has_null_member(member.value) {
            return true;
        }
    }
    false
}
