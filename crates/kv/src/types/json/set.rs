//! The writes that set, merge, delete and clear values of any type.

use std::collections::BTreeMap;

use resp::Encoder;

use super::edit::{Edit, Order, Progress, Targets, Update};
use super::job::{self, Document, NO_KEY, Values, or_stop};
use super::path::{Path, Segment};
use super::reply::Part;
use crate::data::KeyEvent;
use crate::data::values::json::{Array, ChildKey, Children, Json, Object, Place, Stop};
use crate::runtime::WriteContext;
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
    document: Document,
    /// Changes the values that exist.
    matches: Edit,
    /// Adds a member if the path has no match.
    parent: Edit,
    /// The objects of a patch that are being merged, each with the place of its target.
    patches: Vec<(Place, Children)>,
}

impl Put {
    /// Returns the changed document, or `None` if nothing was set. The value must be parsed, and the
    /// document loaded.
    fn run(&mut self, path: &Path, mode: Mode, quantum: &Quantum) -> Result<Option<Json>, Stop> {
        let value = &self.values.run(&[], quantum)?[0];
        let root = match (self.document.load(|| None)?, mode) {
            (None, Mode::IfPresent) => return Ok(None),
            (Some(_), Mode::IfAbsent) if path.is_root() => return Ok(None),
            (None, _) | (Some(_), Mode::Always | Mode::IfPresent) if path.is_root() => {
                return Ok(Some(value.clone()));
            }
            (None, _) => return Err("ERR new objects must be created at the root".into()),
            (Some(root), _) => root,
        };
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
            .run(root, targets, quantum, |root, place, round| {
                if mode == Mode::Merge {
                    return Ok(merge_next(
                        root,
                        (round == 0).then_some((place, value)),
                        &mut self.patches,
                    ));
                }
                root.update(place, |old| *old = value.clone());
                Ok(DONE)
            })?;
        if self.matches.count > 0 || mode == Mode::IfPresent {
            return Ok((self.matches.count > 0).then(|| root.clone()));
        }
        let (name, parent) = match path.segments.split_last() {
            _ if !path.is_static() => return Err("Err wrong static path".into()),
            _ if !self.matches.results.is_empty() => return Ok(None),
            Some((Segment::Names(names), parent)) => (&names[0], parent),
            _ => return Err("ERR array index out of range".into()),
        };
        targets.path = parent;
        targets.accepts = |it| matches!(it, Json::Object(_));
        self.parent.run(root, targets, quantum, |root, place, _| {
            root.update(place, |parent| parent.insert(name, value.clone()));
            Ok(DONE)
        })?;
        Ok((self.parent.count > 0).then(|| root.clone()))
    }
}

/// Does one step of a merge patch (RFC 7396). `start` is the target and the patch of the first step.
fn merge_next(
    root: &mut Json,
    start: Option<(&[ChildKey], &Json)>,
    patches: &mut Vec<(Place, Children)>,
) -> Progress {
    let mut entered = start.map(|(place, patch)| (Place::from(place), patch.clone()));
    if let Some((place, members)) = patches.last_mut() {
        match members.advance().and_then(|it| Some((it.name?, it.value))) {
            Some((name, patch)) => {
                root.update(place, |target| match (patch, &*target) {
                    (Json::Null, _) => {
                        target.remove(&ChildKey::name(name));
                    }
                    (Json::Object(_), Json::Object(object)) if object.get(name).is_some() => {}
                    (Json::Object(_), _) => target.insert(name, Json::Null),
                    _ => target.insert(name, patch.clone()),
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
        let is_there = root.update(&place, |target| match target {
            Json::Object(_) if is_object => {}
            _ if is_object => *target = Json::Object(Object::default()),
            _ => *target = patch.clone(),
        });
        let members = Children::of(&patch).filter(|_| is_object && is_there.is_some());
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
    let path = or_stop!(out, Path::parse(args[2]));
    job::write(context, out, |context, put: &mut Put, quantum, out| {
        put.document.load(|| context.get(args[1]))?;
        put.values.run(&args[3..4], quantum)?;
        let (_, type_name, float_max) = options.float_type;
        if put.values.element_float_max > float_max {
            return Err(format!("value out of range for {type_name}").into());
        }
        match put.run(&path, options.mode, quantum)? {
            Some(root) => {
                job::store(context, args[1], root, name);
                out.ok();
            }
            None => out.null(),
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
    /// The changed documents, by key.
    roots: BTreeMap<Vec<u8>, Json>,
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
                let (path, put) = match &mut state.next {
                    Some(next) => next,
                    none => {
                        meter::charge_search(state.roots.len());
                        meter::charge_stored(2 * key.len() + 64);
                        let mut put = Put::default();
                        put.document =
                            (state.roots.get(key).cloned()).map_or(put.document, Document::of);
                        none.insert((Path::parse(path)?, put))
                    }
                };
                put.document.load(|| context.get(key))?;
                put.values.run(&[text], quantum)?;
                if let Some(root) = put.run(path, Mode::Always, quantum)? {
                    state.roots.insert(key.to_vec(), root);
                    state.changed.push(state.done_count);
                }
                (state.done_count, state.next) = (state.done_count + 1, None);
            }
            while let Some(&number) = state.changed.get(state.stored_count) {
                Stop::check(quantum)?;
                let [key, ..] = triples[number];
                job::store(context, key, state.roots[key].clone(), "json.mset");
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
    let path = or_stop!(out, Path::parse_or_root(args.get(2)));
    let targets = Targets {
        path: &path.segments,
        accepts: |_| true,
        order: Order::Outermost,
    };
    job::write(context, out, |context, state: &mut Update, quantum, out| {
        if let Some(root) = state.document.load(|| context.get(args[1]))? {
            state.edit.run(root, targets, quantum, |root, place, _| {
                if let Some((step, parent)) = place.split_last() {
                    root.update(parent, |parent| parent.remove(step));
                }
                Ok(DONE)
            })?;
            let root = std::mem::take(root);
            if path.is_root() || (state.edit.count > 0 && root.child_count() == Some(0)) {
                drop(root);
                context.remove(KeyEvent::Module(EVENT), args[1]);
            } else if state.edit.count > 0 {
                job::store(context, args[1], root, EVENT);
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
    let path = or_stop!(out, Path::parse_or_root(args.get(2)));
    let targets = Targets {
        path: &path.segments,
        accepts: |it| it.child_count() > Some(0) || it.as_float().is_some_and(|it| it != 0.0),
        order: Order::Outermost,
    };
    job::write(context, out, |context, state: &mut Update, quantum, out| {
        let root = state.document.load(|| context.get(args[1]))?;
        let root = root.ok_or(NO_KEY)?;
        state.edit.run(root, targets, quantum, |root, place, _| {
            root.update(place, |value| {
                *value = match value {
                    Json::Array(_) => Json::Array(Array::default()),
                    Json::Object(_) => Json::Object(Object::default()),
                    _ => Json::Integer(0),
                }
            });
            Ok(DONE)
        })?;
        if state.edit.count > 0 {
            job::store(context, args[1], root.clone(), "json.clear");
        }
        out.integer(state.edit.count as i64);
        Ok(())
    });
}
