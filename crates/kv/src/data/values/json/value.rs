//! The JSON type.

use std::hash::Hasher;

use rdb::Writer;

use super::encoding::{self, JsonDecoder};
use super::garbage;
use super::node::Json;
use super::print::{Format, print};
use super::sequence::Element;
use super::walk::{Event, Walk};
use crate::data::defrag::defrag_fields;
use crate::data::values::piece::Output;
use crate::data::values::{DataType, piece};
use crate::data::{Garbage, Pool, Skew};
use crate::work::{Task, meter, steps};

/// A document. The default stands for an absent key.
#[derive(Clone, Debug, Default)]
pub(crate) struct JsonValue(Option<Json>);

impl JsonValue {
    pub(crate) fn new(root: Json) -> JsonValue {
        JsonValue(Some(root))
    }

    /// Parses a whole text without a pause. The error is the text of a reply.
    #[cfg(test)]
    pub(crate) fn parse(text: &[u8]) -> Result<JsonValue, std::borrow::Cow<'static, str>> {
        use super::{Parser, Stop};
        use crate::work::Quantum;

        match Parser::default().run(text, &Quantum::new(u64::MAX)) {
            Ok(root) => Ok(JsonValue::new(root)),
            Err(Stop::Error(error)) => Err(error),
            Err(Stop::Paused) => unreachable!("the quantum has no end"),
        }
    }

    pub(crate) fn root(&self) -> &Json {
        self.0.as_ref().unwrap_or(&Json::Null)
    }

    /// Returns the compact text, without a pause.
    pub(super) fn text(&self) -> Vec<u8> {
        let (root, mut text) = (self.root(), Vec::new());
        root.write_text(&mut |part| text.extend_from_slice(part));
        text
    }

    /// Passes the compact text to `add` in parts, as one loop of a task.
    fn print(&self, task: &mut Task, mut add: impl FnMut(&[u8])) {
        let mut text = Vec::new();
        task.repeat(0..self.steps(), steps::VISIT, |part| {
            let mut walk = Walk::skipping(self.root(), part.start);
            for _ in part {
                walk.step_value(|event, depth| print(event, depth, Format::default(), &mut text));
            }
            add(&text);
            text.clear();
        });
    }
}

impl DataType for JsonValue {
    const NAME: &'static str = "ReJSON-RL";
    const NUMBER: u8 = 7;

    fn encoding(&self) -> &'static str {
        "raw"
    }

    fn is_absent(&self) -> bool {
        self.0.is_none()
    }

    fn length(&self) -> usize {
        self.data_bytes()
    }

    fn steps(&self) -> usize {
        self.root().sum().value_count
    }

    fn data_bytes(&self) -> usize {
        self.root().bytes()
    }

    fn heap_bytes(&self) -> usize {
        self.data_bytes()
    }

    fn rolling_hash(&self) -> u64 {
        self.root().sum().hash
    }

    fn digest(&self, hasher: &mut impl Hasher) {
        let (mut walk, mut bytes) = (Walk::new(self.root().clone()), Vec::new());
        while !walk.is_done() {
            meter::charge(1);
            walk.step(|event, _| {
                let Event::Value(child) = event else { return };
                if let Some(name) = child.name {
                    piece::put_bytes(name.as_bytes(), &mut bytes);
                }
                encoding::put_value(child.value, &mut bytes);
            });
            hasher.write(&bytes);
            bytes.clear();
        }
    }

    fn into_garbage(self) -> Garbage {
        self.0.map_or_else(Garbage::default, garbage::of)
    }

    fn share(&mut self, pool: &mut Pool) {
        if let (Some(root), Some(known)) = (&mut self.0, &mut pool.json) {
            root.share(known);
        }
    }

    type Decoder = JsonDecoder;

    fn form(&self) -> u8 {
        0
    }

    fn encode(&self, mark: u64, bytes_max: usize, out: &mut impl Output) -> Option<u64> {
        encoding::encode(self.root(), mark, bytes_max, out)
    }

    fn element_count(&self) -> usize {
        1
    }

    fn dump(&self, task: &mut Task, _: Skew, writer: &mut Writer) {
        task.once(|| *writer = Writer::new(rdb::Kind::Json));
        let mut add = |text: &[u8], is_last| writer.push(rdb::Element::Json { text, is_last });
        self.print(task, |text| add(text, false));
        task.once(|| add(b"", true));
    }

    /// RESTORE parses a document itself, because that must pause.
    fn restore(&mut self, _element: rdb::Element<'_>) -> bool {
        false
    }
}

impl PartialEq for JsonValue {
    fn eq(&self, other: &JsonValue) -> bool {
        self.is_absent() == other.is_absent() && self.text() == other.text()
    }
}

impl Eq for JsonValue {}

defrag_fields!(JsonValue: 0);
