//! A document that a write is changing.
//!
//! Every change is an [`Action`] that passes through [`Draft::change`]. So no command can change a
//! document without paying for its copies, or without telling the replicas that run Redis.

use std::ops::Range;

use super::effects::Effects;
use super::job;
use crate::data::values::json::{ChildKey, Json, Stop, Text};
use crate::data::{DataType, JsonValue, KeyEvent};
use crate::runtime::WriteContext;
use crate::runtime::json_path::Rules;
use crate::work::meter;

/// A change of one value.
#[derive(Debug)]
pub(super) enum Action {
    Keep,
    Replace(Json),
    /// Sets a member of an object.
    SetMember(Text, Json),
    RemoveChild(ChildKey),
    /// Inserts an element into an array.
    Insert(usize, Json),
    /// Removes the elements of an array that lie outside of a range.
    Trim(Range<usize>),
    /// Appends to a string.
    Append(Text),
}

/// A clone of a key's document, with the changes so far.
#[derive(Debug, Default)]
pub(super) struct Draft {
    is_loaded: bool,
    exists: bool,
    root: Json,
    /// See [`Draft::search_original`].
    original: Option<Json>,
    rules: Rules,
    /// The bytes of the stored document that no copy has paid for yet.
    uncopied_bytes: usize,
    effects: Effects,
}

impl Draft {
    /// Returns true if there is a document. Only the first call looks the key up.
    pub(super) fn load(&mut self, context: &WriteContext<'_>, key: &[u8]) -> Result<bool, Stop> {
        if !std::mem::replace(&mut self.is_loaded, true) {
            self.rules = Rules::of(context.state());
            if let Some(value) = context.get(key) {
                (self.exists, self.root) = (true, job::root_of(value)?);
                if self.rules != Rules::Level5 {
                    self.uncopied_bytes = self.root.bytes();
                }
                if context.is_recording() {
                    self.effects = Effects::none();
                }
            }
        }
        Ok(self.exists)
    }

    /// Makes later paths find their places in the present document, whatever changes come between.
    pub(super) fn search_original(&mut self) {
        self.original.get_or_insert_with(|| self.root.clone());
    }

    pub(super) fn set_root(&mut self, root: Json) {
        (self.exists, self.root, self.effects) = (true, root, Effects::default());
    }

    /// Applies the action that `plan` chooses for the value at a place. Returns `None` if there is
    /// no such value.
    pub(super) fn change<R>(
        &mut self,
        place: &[ChildKey],
        plan: impl FnOnce(&Json) -> Result<(Action, R), Stop>,
    ) -> Result<Option<R>, Stop> {
        let outcome = self.root.update(place, |value, path_bytes| {
            let (action, result) = plan(value)?;
            // A charge must not depend on sharing. So each change counts as a copy, until the
            // whole document is paid for.
            let bytes = (path_bytes + action.copied_bytes(value)).min(self.uncopied_bytes);
            self.uncopied_bytes -= bytes;
            meter::charge_bytes(bytes);
            let is_changed = action.apply(value, self.rules);
            Ok::<_, Stop>((is_changed.then_some(action), result))
        });
        let Some((action, result)) = outcome.transpose()? else {
            return Ok(None);
        };
        if let Some(action) = action {
            self.effects.note(&self.root, place, action);
        }
        Ok(Some(result))
    }

    /// Does [`Draft::change`] without a result. Returns true if the place exists.
    pub(super) fn apply(&mut self, place: &[ChildKey], plan: impl FnOnce(&Json) -> Action) -> bool {
        let outcome = self.change(place, |value| Ok((plan(value), ())));
        matches!(outcome, Ok(Some(())))
    }

    /// Replaces the document of a key that has one, or creates the key. An expiry stays.
    pub(super) fn store(
        &mut self,
        context: &mut WriteContext<'_>,
        key: &[u8],
        event: &'static str,
    ) {
        self.original = None;
        let old = context.try_update(key, |value: &mut JsonValue| {
            let old = std::mem::replace(value, JsonValue::new(self.root.clone()));
            (old, Some(KeyEvent::Module(event)))
        });
        // The old document holds all that the command has removed.
        context.discard(old.unwrap_or_default().into_garbage());
        let effects = std::mem::replace(&mut self.effects, Effects::none());
        context.propagate(|changes| effects.send(key, &self.root, changes));
    }

    /// Removes the key.
    pub(super) fn delete(self, context: &mut WriteContext<'_>, key: &[u8], event: &'static str) {
        // Only the last owner of a document can free it in steps.
        drop(self);
        context.remove(KeyEvent::Module(event), key);
        context.propagate(|changes| changes.command(&[b"DEL", key]));
    }

    pub(super) fn exists(&self) -> bool {
        self.exists
    }

    pub(super) fn root(&self) -> &Json {
        &self.root
    }

    /// Returns the document in which paths find their places.
    pub(super) fn searched(&self) -> &Json {
        self.original.as_ref().unwrap_or(&self.root)
    }

    pub(super) fn rules(&self) -> Rules {
        self.rules
    }
}

impl Action {
    /// Returns about the most bytes of `target` that the action copies.
    fn copied_bytes(&self, target: &Json) -> usize {
        match self {
            Action::Keep | Action::Replace(_) => 0,
            Action::Append(_) => target.bytes(),
            Action::Insert(..) => target.changed_bytes(),
            // These change two ends, or the members and their index.
            Action::SetMember(..) | Action::RemoveChild(_) | Action::Trim(_) => {
                2 * target.changed_bytes()
            }
        }
    }

    /// Returns false if the action does nothing to this value.
    fn apply(&self, target: &mut Json, rules: Rules) -> bool {
        match (self, target) {
            (Action::Replace(value), target) => *target = value.clone(),
            (Action::SetMember(name, value), target) => return target.insert(name, value.clone()),
            (Action::RemoveChild(step), target) => {
                return target.remove(step, rules == Rules::Level5);
            }
            (Action::Insert(index, value), Json::Array(array)) => {
                array.insert(*index, value.clone());
            }
            (Action::Trim(range), Json::Array(array)) => {
                array.remove(range.end..array.len());
                array.remove(0..range.start);
            }
            (Action::Append(added), Json::String(text)) => *text = text.joined(added),
            _ => return false,
        }
        true
    }
}
