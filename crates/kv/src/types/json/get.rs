//! JSON.GET and JSON.MGET.

use resp::{Encoder, Protocol};

use super::job::{self, Document, NO_PATH, or_stop};
use super::reply::{Part, Reply, Style};
use crate::data::values::json::{Array, Format, Json, ObjectBuilder, Stop, Text};
use crate::runtime::json_path::{Path, Rules, Search};
use crate::runtime::{ReadContext, gate};
use crate::syntax::errors;
use crate::work::meter;

struct Options<'a> {
    paths: Vec<&'a [u8]>,
    format: Format<'a>,
    style: Style,
}

impl<'a> Options<'a> {
    fn parse(args: &[&'a [u8]], protocol: Protocol, rules: Rules) -> Result<Self, Stop> {
        let (mut paths, mut format, mut style) = (Vec::new(), Format::default(), Style::Text);
        let mut args = args.iter().copied();
        while let Some(arg) = args.next() {
            let is = |name: &str| arg.eq_ignore_ascii_case(name.as_bytes());
            let mut value = || {
                let missing = || errors::wrong_number_of_arguments("json.get");
                args.next().ok_or_else(missing)
            };
            match () {
                () if is("indent") => format.indent = value()?,
                () if is("newline") => format.newline = value()?,
                () if is("space") => format.space = value()?,
                () if is("noescape") => {}
                () if is("format") && protocol == Protocol::Resp2 => {
                    if paths.is_empty() || rules == Rules::Level5 {
                        return Err("ERR FORMAT argument is not supported on RESP2".into());
                    }
                    // After a path, RedisJSON checks the format and ignores it.
                    Style::parse(value()?, b"STRING")?;
                }
                () if is("format") => style = Style::parse(value()?, b"STRING")?,
                () => paths.push(arg),
            }
        }
        if paths.is_empty() {
            paths.push(b".");
        }
        Ok(Options {
            paths,
            format,
            style,
        })
    }
}

#[derive(Default)]
struct Get {
    document: Document,
    /// The number of finished searches.
    done_count: usize,
    path: Option<Path>,
    search: Search,
    /// The matches of each path, if there are several.
    by_path: Option<ObjectBuilder>,
    reply: Reply,
}

/// `JSON.GET key [INDENT indent] [NEWLINE newline] [SPACE space] [path [path ...]]`
pub(super) fn get(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let rules = Rules::of(context.state());
    let options = or_stop!(out, Options::parse(&args[2..], out.protocol(), rules));
    let (paths, style) = (&options.paths, options.style);
    let is_legacy = paths.iter().all(|path| Path::is_legacy(path));
    job::read(context, out, |state: &mut Get, quantum, out| {
        let Some(root) = state.document.load(|| context.get(args[1]))? else {
            out.null();
            return Ok(());
        };
        let parts = &mut state.reply.parts;
        while let Some(text) = paths.get(state.done_count) {
            Stop::check(quantum)?;
            let path = match &mut state.path {
                Some(path) => path,
                none => none.insert(Path::parse(context.state(), text)?),
            };
            state.search.run(root, &path.segments, quantum)?;
            let mut search = std::mem::take(&mut state.search);
            if style != Style::Text {
                parts.extend((state.done_count == 0).then_some(Part::Array(paths.len())));
                parts.push_back(Part::Array(search.found.len()));
                parts.extend(search.found.drain(..).map(|value| style.part(value)));
            } else if paths.len() == 1 {
                parts.push_back(Part::Text(shown(search, is_legacy).ok_or(NO_PATH)?));
            } else {
                let name = Text::new(&String::from_utf8_lossy(text));
                let value = shown(search, is_legacy).ok_or(NO_PATH)?;
                state.by_path.get_or_insert_default().push(name, value);
            }
            (state.done_count, state.path) = (state.done_count + 1, None);
        }
        let by_path = state.by_path.take().map(ObjectBuilder::finish);
        parts.extend(by_path.map(|object| Part::Text(Json::Object(object))));
        state.reply.run(options.format, quantum, out)
    });
}

/// `JSON.MGET key [key ...] path`
pub(super) fn mget(context: &ReadContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let keys = &args[1..args.len() - 1];
    let path = or_stop!(out, Path::parse(context.state(), args[args.len() - 1]));
    job::read(context, out, |state: &mut Get, quantum, out| {
        let parts = &mut state.reply.parts;
        while let Some(key) = keys.get(state.done_count) {
            Stop::check(quantum)?;
            let rest = &keys[state.done_count..];
            if gate::waits_for_values(quantum, context.database(), rest.len(), |at| rest[at]) {
                return Err(Stop::Paused);
            }
            let value = match state.document.load(|| context.get(key)) {
                Ok(Some(root)) => {
                    state.search.run(root, &path.segments, quantum)?;
                    shown(std::mem::take(&mut state.search), path.is_legacy)
                }
                _ => None,
            };
            parts.extend((state.done_count == 0).then_some(Part::Array(keys.len())));
            parts.push_back(value.map_or(Part::NULL, Part::Text));
            (state.done_count, state.document) = (state.done_count + 1, Document::default());
        }
        state.reply.run(Format::default(), quantum, out)
    });
}

/// Returns the first match of a legacy path, or else an array of all matches.
fn shown(search: Search, is_legacy: bool) -> Option<Json> {
    meter::charge(4);
    match is_legacy {
        true => search.found.first().cloned(),
        false => Some(Json::Array(Array::new(search.found.into_vec()))),
    }
}
