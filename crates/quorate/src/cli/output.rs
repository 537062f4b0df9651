//! The formats in which replies are written.

use resp::{RenderMode, Value};

/// A way to write a reply down. Each is that of redis-cli, except that JSON is always valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    /// For people: types named, strings quoted.
    Terminal,
    /// Bytes as they are.
    Raw,
    Csv,
    /// Bytes that are not UTF-8 become U+FFFD.
    Json,
    /// Strings hold the escapes of a terminal, so that no byte is lost.
    QuotedJson,
}

/// The look of the output.
#[derive(Debug, Clone)]
pub(super) struct Style {
    pub(super) format: Format,
    /// Stands between the elements of a raw reply.
    pub(super) element_delimiter: Vec<u8>,
    /// Ends a raw reply.
    pub(super) reply_delimiter: Vec<u8>,
    /// Messages that RESP3 pushes between replies are written.
    pub(super) shows_pushes: bool,
    /// Escape sequences are welcome.
    pub(super) has_colours: bool,
    /// A missing reply is reported on standard error, not in its place: there is only one command.
    pub(super) has_failures_apart: bool,
}

impl Style {
    /// A reply as it is written, with its end of line.
    pub(super) fn render(&self, value: &Value) -> Vec<u8> {
        let (text, end) = match self.format {
            Format::Terminal => (line(value, RenderMode::Terminal), &b"\n"[..]),
            Format::Raw => (self.raw(value), &self.reply_delimiter[..]),
            Format::Csv => (csv(value), &b"\n"[..]),
            Format::Json | Format::QuotedJson => (self.json(value).into(), &b"\n"[..]),
        };
        [&text, end].concat()
    }

    fn raw(&self, value: &Value) -> Vec<u8> {
        let elements: Vec<Vec<u8>> = match value {
            Value::Array(all) | Value::Set(all) | Value::Push(all) => {
                all.iter().map(|one| self.raw(one)).collect()
            }
            Value::Map(pairs) => pairs
                .iter()
                .map(|(key, value)| [self.raw(key), self.raw(value)].join(&b' '))
                .collect(),
            _ => return line(value, RenderMode::Raw),
        };
        elements.join(&self.element_delimiter[..])
    }

    fn json(&self, value: &Value) -> String {
        let raw = |value| line(value, RenderMode::Raw);
        match value {
            Value::Array(all) | Value::Set(all) | Value::Push(all) => {
                format!(
                    "[{}]",
                    Vec::from_iter(all.iter().map(|one| self.json(one))).join(",")
                )
            }
            Value::Map(pairs) => {
                let fields = pairs.iter().map(|(key, value)| {
                    format!("{}:{}", self.json_string(&raw(key)), self.json(value))
                });
                format!("{{{}}}", Vec::from_iter(fields).join(","))
            }
            Value::Attributed { value, .. } => self.json(value),
            Value::Error(text) => format!("{{\"error\":{}}}", self.json_string(text)),
            Value::Null | Value::NullArray => "null".into(),
            Value::Boolean(truth) => truth.to_string(),
            Value::Integer(number) => number.to_string(),
            Value::Double(number) if number.is_finite() => {
                String::from_utf8_lossy(&raw(value)).into()
            }
            _ => self.json_string(&raw(value)),
        }
    }

    fn json_string(&self, bytes: &[u8]) -> String {
        let escaped = (self.format == Format::QuotedJson).then(|| quoted(bytes));
        let text = match &escaped {
            Some(escaped) => escaped[1..escaped.len() - 1].into(),
            None => String::from_utf8_lossy(bytes),
        };
        serde_json::Value::from(text).to_string()
    }
}

fn csv(value: &Value) -> Vec<u8> {
    match value {
        Value::Array(all) | Value::Set(all) | Value::Push(all) => {
            Vec::from_iter(all.iter().map(csv)).join(&b',')
        }
        Value::Map(pairs) => {
            Vec::from_iter(pairs.iter().flat_map(|(key, value)| [csv(key), csv(value)])).join(&b',')
        }
        Value::Attributed { value, .. } => csv(value),
        Value::Error(text) => format!("ERROR,{}", quoted(text)).into(),
        Value::Simple(text) | Value::Bulk(text) | Value::Verbatim { text, .. } => {
            quoted(text).into()
        }
        Value::Null | Value::NullArray => b"NULL".into(),
        Value::Boolean(truth) => truth.to_string().into(),
        _ => line(value, RenderMode::Raw),
    }
}

/// Bytes in double quotes, with escapes for those that cannot be printed.
pub(super) fn quoted(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&line(&Value::Bulk(bytes.into()), RenderMode::Terminal)).into()
}

/// A rendered value without its last line feed.
fn line(value: &Value, mode: RenderMode) -> Vec<u8> {
    let mut text = Vec::new();
    value.render(&mut text, mode);
    text.pop();
    text
}
