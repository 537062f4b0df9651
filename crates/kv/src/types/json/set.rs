//! The writes that set, merge, delete and clear values of any type.

use std::collections::BTreeMap;

use resp::Encoder;

use super::draft::{Action, Draft};
use super::edit::{Edit, Order, Progress, Targets, Update};
use super::job::{self, NO_KEY, Values, or_stop};
use super::reply::Part;
use crate::data::values::json::{Array, ChildKey, Children, Json, Object, Place, Stop};
use crate::runtime::json_path::{Path, Segment};
use crate::runtime::{WriteContext, gate};
use crate::syntax::errors;
use crate::work::{Quantum, meter};

const DONE: Progress = Progress::Done(Part::NULL);

/// The types of FPHA, each with its name in errors and its largest number.
const FLOAT_TYPES: [(&str, &str, f64); 4] = [
    ("FP16", "F16", 65_504.0),
    ("BF16", "BF16", 3.389_531_389_251_535_5e38),
    ("FP32", "F32", f32::MAX as f64),
    ("FP64", "F64", f64::MAX),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Always,
    /// NX
    IfAbsent,
    /// XX
    IfPresent,
    Merge,
}

struct Options {
    mode: Mode,
    /// One of the [`FLOAT_TYPES`]. It limits the floats in arrays, but they keep their precision.
    float_type: (&'static str, &'static str, f64),
}

impl Options {
    fn parse(mut mode: Mode, name: &str, args: &[&[u8]]) -> Result<Options, Stop> {
        let mut float_type = FLOAT_TYPES[3];
        let mut args = args.iter().copied();
        while let Some(arg) = args.next() {
            let is = |name: &str| arg.eq_ignore_ascii_case(name.as_bytes());
            let mut value = || {
                args.next()
                    .ok_or_else(|| errors::wrong_number_of_arguments(name))
            };
            match mode {
                Mode::Always if is("nx") => mode = Mode::IfAbsent,
                Mode::Always if is("xx") => mode = Mode::IfPresent,
                _ if is("format") => match value()? {
                    b"JSON" | b"STRING" => {}
                    _ => return Err("ERR wrong format".into()),
                },
                _ if is("fpha") && mode != Mode::Merge => {
                    let name = value()?;
                    let mut types = FLOAT_TYPES.into_iter();
                    let found = types.find(|it| name.eq_ignore_ascii_case(it.0.as_bytes()));
                    float_type = found.ok_or("ERR invalid FPHA type")?;
                }
                _ => return Err(errors::SYNTAX.into()),
            }
        }
        Ok(Options { mode, float_type })
    }
}

/// Puts one value at one path of one document.
#[derive(Debug, Default)]
struct Put {
    values: Values,
    draft: Draft,
    /// Changes the values that exist.
    matches: Edit,
    /// Adds a member if the path has no match.
    parent: Edit,
    /// The objects of a patch that are being merged, each with the place of its target.
    patches: Vec<(Place, Children)>,
}

impl Put {
    /// Returns true if it has changed the draft. The value must be parsed, and the draft loaded.
    fn run(&mut self, path: &Path, mode: Mode, quantum: &Quantum) -> Result<bool, Stop> {
        let (value, draft) = (&self.values.run(&[], quantum)?[0], &mut self.draft);
        match (draft.exists(), mode) {
            (false, Mode::IfPresent) => return Ok(false),
            (true, Mode::IfAbsent) if path.is_root() => return Ok(false),
            (false, _) | (true, Mode::Always | Mode::IfPresent) if path.is_root() => {
                draft.set_root(value.clone());
                return Ok(true);
            }
            (false, _) => return Err("ERR new objects must be created at the root".into()),
            (true, _) => {}
        }
        let mut targets = Targets {
            path: &path.segments,
            accepts: |_| true,
            order: if mode == Mode::Merge {
                Order::Found
            } else {
                Order::Outermost
            },
        };
        if mode == Mode::IfAbsent {
            targets.accepts = |_| false;
        }
        self.matches
            .run(draft, targets, quantum, |draft, place, round| {
                if mode == Mode::Merge {
                    return Ok(merge_next(
                        draft,
                        (round == 0).then_some((place, value)),
                        &mut self.patches,
                    ));
                }
                draft.apply(place, |_| Action::Replace(value.clone()));
                Ok(DONE)
            })?;
        if self.matches.count > 0 || mode == Mode::IfPresent {
            return Ok(self.matches.count > 0);
        }
        let (name, parent) = match path.segments.split_last() {
            _ if !path.is_static() => return Err("Err wrong static path".into()),
            _ if !self.matches.results.is_empty() => return Ok(false),
            Some((Segment::Names(names), parent)) => (&names[0], parent),
            _ => return Err("ERR array index out of range".into()),
        };
        targets.path = parent;
        targets.accepts = |it| matches!(it, Json::Object(_));
        let is_source = draft.rules().is_source();
        self.parent
            .run(draft, targets, quantum, |draft, place, _| {
                draft.apply(place, |parent| match parent {
                    // An earlier triple of JSON.MSET has added the member, and RedisJSON keeps it.
                    Json::Object(object) if is_source && object.get(name).is_some() => Action::Keep,
                    _ => Action::SetMember(name.clone(), value.clone()),
                });
                Ok(DONE)
            })?;
        Ok(self.parent.count > 0)
    }
}

/// Does one step of a merge patch (RFC 7396). `start` is the target and the patch of the first step.
fn merge_next(
    draft: &mut Draft,
    start: Option<(&[ChildKey], &Json)>,
    patches: &mut Vec<(Place, Children)>,
) -> Progress {
    let empty = || Json::Object(Object::default());
    let mut entered = start.map(|(place, patch)| (Place::from(place), patch.clone()));
    if let Some((place, members)) = patches.last_mut() {
        match members.advance().and_then(|it| Some((it.name?, it.value))) {
            Some((name, patch)) => {
                draft.apply(place, |target| match (patch, target) {
                    (Json::Null, _) => Action::RemoveChild(ChildKey::name(name)),
                    (Json::Object(_), Json::Object(it)) if it.get(name).is_some() => Action::Keep,
                    (Json::Object(_), _) => Action::SetMember(name.clone(), empty()),
                    _ => Action::SetMember(name.clone(), patch.clone()),
                });
                if let Json::Object(_) = patch {
                    let place = place.iter().cloned().chain([ChildKey::name(name)]);
                    entered = Some((place.collect(), patch.clone()));
                }
            }
            None => drop(patches.pop()),
        }
    }
    if let Some((place, patch)) = entered {
        let is_object = matches!(patch, Json::Object(_));
        let is_there = draft.apply(&place, |target| match target {
            Json::Object(_) if is_object => Action::Keep,
            _ if is_object => Action::Replace(empty()),
            _ => Action::Replace(patch.clone()),
        });
        let members = Children::of(&patch).filter(|_| is_object && is_there);
        patches.extend(members.map(|members| (place, members)));
    }
    if patches.is_empty() {
        DONE
    } else {
        Progress::Continue
    }
}

/// `JSON.SET key path value [NX | XX] [FPHA type]`
pub(super) fn set(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    put(context, args, out, Mode::Always, "json.set");
}

/// `JSON.MERGE key path value`
pub(super) fn merge(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    put(context, args, out, Mode::Merge, "json.merge");
}

fn put(
    context: &mut WriteContext<'_>,
    args: &[&[u8]],
    out: &mut Encoder<'_>,
    mode: Mode,
    name: &'static str,
) {
    let options = or_stop!(out, Options::parse(mode, name, &args[4..]));
    let path = or_stop!(out, Path::parse(context.state(), args[2]));
    job::write(context, out, |context, put: &mut Put, quantum, out| {
        put.draft.load(context, args[1])?;
        put.values.run(&args[3..4], quantum)?;
        let (_, type_name, float_max) = options.float_type;
        if put.values.element_float_max > float_max {
            return Err(format!("value out of range for {type_name}").into());
        }
        match put.run(&path, options.mode, quantum)? {
            true => {
                put.draft.store(context, args[1], name);
                out.ok();
            }
            false => out.null(),
        }
        Ok(())
    });
}

#[derive(Default)]
struct MultiSet {
    /// The number of triples that are prepared.
    done_count: usize,
    /// The path and the state of the next triple.
    next: Option<(Path, Put)>,
    /// The changed documents, by key. The next triple takes its own out, and leaves the default.
    drafts: BTreeMap<Vec<u8>, Draft>,
    /// The places of the keys of the triples that have set something.
    changed: Vec<usize>,
    stored_count: usize,
}

/// `JSON.MSET key path value [key path value ...]`. Each triple sees the earlier ones.
pub(super) fn mset(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let (triples, []) = args[1..].as_chunks::<3>() else {
        return out.error(errors::wrong_number_of_arguments("json.mset"));
    };
    job::write(
        context,
        out,
        |context, state: &mut MultiSet, quantum, out| {
            while let Some(&[key, path, text]) = triples.get(state.done_count) {
                Stop::check(quantum)?;
                let rest = &triples[state.done_count..];
                wait_for_documents(context, quantum, rest.len(), |at| rest[at][0])?;
                let (path, put) = match &mut state.next {
                    Some(next) => next,
                    none => {
                        meter::charge_search(state.drafts.len());
                        meter::charge_stored(2 * key.len() + 64);
                        let mut put = Put::default();
                        if let Some(draft) = state.drafts.get_mut(key) {
                            put.draft = std::mem::take(draft);
                        }
                        none.insert((Path::parse(context.state(), path)?, put))
                    }
                };
                // RedisJSON finds the places of all triples before it changes any.
                if put.draft.load(context, key)? && put.draft.rules().is_source() {
                    put.draft.search_original();
                }
                put.values.run(&[text], quantum)?;
                let is_changed = put.run(path, Mode::Always, quantum)?;
                state.changed.extend(is_changed.then_some(state.done_count));
                if is_changed || state.drafts.contains_key(key) {
                    let draft = std::mem::take(&mut put.draft);
                    state.drafts.insert(key.to_vec(), draft);
                }
                (state.done_count, state.next) = (state.done_count + 1, None);
            }
            while let Some(&number) = state.changed.get(state.stored_count) {
                Stop::check(quantum)?;
                let rest = &state.changed[state.stored_count..];
                wait_for_documents(context, quantum, rest.len(), |at| triples[rest[at]][0])?;
                let [key, ..] = triples[number];
                let draft = state.drafts.get_mut(key).expect("a changed document");
                draft.store(context, key, "json.mset");
                state.stored_count += 1;
            }
            out.ok();
            Ok(())
        },
    );
}

/// `JSON.DEL key [path]` and `JSON.FORGET`. A root that loses its last child is deleted too.
pub(super) fn del(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    const EVENT: &str = "json.del";
    let path = or_stop!(out, Path::parse_or_root(context.state(), args.get(2)));
    let targets = Targets {
        path: &path.segments,
        accepts: |_| true,
        order: Order::Outermost,
    };
    job::write(context, out, |context, state: &mut Update, quantum, out| {
        let (draft, edit) = (&mut state.draft, &mut state.edit);
        if draft.load(context, args[1])? {
            edit.run(draft, targets, quantum, |draft, place, _| {
                if let Some((step, parent)) = place.split_last() {
                    draft.apply(parent, |_| Action::RemoveChild(step.clone()));
                }
                Ok(DONE)
            })?;
            let is_emptied = edit.count > 0 && draft.root().child_count() == Some(0);
            if path.is_root() || (is_emptied && draft.rules().deletes_emptied()?) {
                std::mem::take(draft).delete(context, args[1], EVENT);
            } else if edit.count > 0 {
                draft.store(context, args[1], EVENT);
            }
        }
        out.integer(state.edit.count as i64);
        Ok(())
    });
}

/// `JSON.CLEAR key [path]`: empties arrays and objects, and sets numbers to 0.
pub(super) fn clear(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    if args.len() > 3 {
        return out.error(errors::wrong_number_of_arguments("json.clear"));
    }
    let path = or_stop!(out, Path::parse_or_root(context.state(), args.get(2)));
    let targets = Targets {
        path: &path.segments,
        accepts: |it| it.child_count() > Some(0) || it.as_float().is_some_and(|it| it != 0.0),
        order: Order::Outermost,
    };
    job::write(context, out, |context, state: &mut Update, quantum, out| {
        let draft = &mut state.draft;
        if !draft.load(context, args[1])? {
            return Err(NO_KEY.into());
        }
        state.edit.run(draft, targets, quantum, |draft, place, _| {
            draft.apply(place, |value| {
                Action::Replace(match value {
                    Json::Array(_) => Json::Array(Array::default()),
                    Json::Object(_) => Json::Object(Object::default()),
                    _ => Json::Integer(0),
                })
            });
            Ok(DONE)
        })?;
        if state.edit.count > 0 {
            draft.store(context, args[1], "json.clear");
        }
        out.integer(state.edit.count as i64);
        Ok(())
    });
}

/// See [`gate::waits_for_values`].
fn wait_for_documents<'a>(
    context: &WriteContext<'_>,
    quantum: &Quantum,
    count: usize,
    key_at: impl Fn(usize) -> &'a [u8],
) -> Result<(), Stop> {
    let database = context.state().database(context.database_number());
    match gate::waits_for_values(quantum, database, count, key_at) {
        true => Err(Stop::Paused),
        false => Ok(()),
    }
}
