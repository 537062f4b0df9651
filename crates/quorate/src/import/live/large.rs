//! Collections that are too large to be read at once.

use rdb::{Completeness, Decoder, Element, Kind, json, newer};
use resp::Value;

use super::{CHANGED_TYPE, Found, GONE, NO_KEY, Source, length_command, reason_to_skip, unsigned};
use crate::{
    client::Scan,
    failure::Failure,
    import::{target::Target, upload::Upload},
};

/// Bytes of elements that are read at once, about.
const PAGE_BYTES: u64 = 1 << 20;
/// Elements that are read at once.
const PAGE_ELEMENTS_MAX: u64 = 10_000;

/// The reason why reading a collection ended early.
enum Stopped {
    /// The value changed while it was read.
    Changed(&'static str),
    /// The source gave this reply to a command, instead of a part of the value.
    Refused(&'static str, Value),
    /// Only DUMP gives the value, and in a layout that is newer than this program.
    Newer(newer::UnknownType),
    Failed(Failure),
}

impl From<Failure> for Stopped {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl Source {
    /// Reads a collection page by page into the target.
    pub(super) fn copy_large(
        &mut self,
        database: u32,
        found: Found,
        target: &mut Target,
    ) -> Result<(), Failure> {
        let Found { key, kind, bytes } = found;
        let now_ms = target.now_ms();
        let command = self.expiry_command();
        let expires_at_ms = match self.ask(database, &[command.as_bytes(), &key])? {
            Value::Integer(NO_KEY) => {
                target.tally.skip_for(GONE);
                return Ok(());
            }
            Value::Integer(expiry) => self.expires_at_ms(expiry, now_ms),
            other => {
                target.tally.skip_for(&reason_to_skip(command, &other));
                return Ok(());
            }
        };
        let needs_dump = kind == Kind::Hash && self.hides_field_times;
        if needs_dump && !self.knows_dump {
            let what = "any expiries of a hash's fields: the source refuses DUMP and HPEXPIRETIME";
            target.tally.omit(what.to_owned());
        }
        let mut upload = Upload::new(target, kind, database, key.clone(), expires_at_ms);
        let read = match kind {
            Kind::Stream | Kind::Bloom => self.read_dump(database, &key, kind, &mut upload),
            _ if needs_dump && self.knows_dump => self.read_dump(database, &key, kind, &mut upload),
            Kind::Json => self.read_document(database, &key, &mut upload),
            _ => self.read_pages(database, &key, kind, bytes, &mut upload),
        };
        match read {
            Ok(()) => upload.finish(),
            Err(Stopped::Changed(reason)) => upload.give_up(reason),
            Err(Stopped::Refused(command, reply)) => {
                upload.give_up(&reason_to_skip(command, &reply))
            }
            Err(Stopped::Newer(unknown)) => {
                let (kind, advice) = (kind.name(), newer::ADVICE);
                let reason = format!("it is a {kind} with {unknown}: {advice}");
                upload.give_up(&reason)?;
                target.tally.note_example(&reason, &key);
                Ok(())
            }
            Err(Stopped::Failed(failure)) => Err(failure),
        }
    }

    fn read_pages(
        &mut self,
        database: u32,
        key: &[u8],
        kind: Kind,
        bytes: u64,
        upload: &mut Upload<'_>,
    ) -> Result<(), Stopped> {
        let command = length_command(kind);
        let reply = self.ask(database, &[command.as_bytes(), key])?;
        let size = unsigned(&reply).ok_or(Stopped::Refused(command, reply))?;
        let count = (PAGE_BYTES.saturating_mul(size) / bytes.max(1)).clamp(1, PAGE_ELEMENTS_MAX);
        let page = match kind {
            _ if size == 0 => return Err(Stopped::Changed(GONE)),
            Kind::List => return self.read_list(database, key, count, upload),
            Kind::Set => "SSCAN",
            Kind::SortedSet => "ZSCAN",
            _ => "HSCAN",
        };
        let mut scan = Scan::new(None, count);
        while let Some(request) = scan.request_with(&[page.as_bytes(), key]) {
            match scan.advance(self.ask(database, &request)?) {
                Ok(elements) => self.hand_on(database, key, kind, &elements, upload)?,
                Err(reply @ Value::Error(_)) => return Err(Stopped::Refused(page, reply)),
                Err(_) => return Err(Stopped::Changed("the source gives no page of its elements")),
            }
        }
        Ok(())
    }

    fn read_list(
        &mut self,
        database: u32,
        key: &[u8],
        count: u64,
        upload: &mut Upload<'_>,
    ) -> Result<(), Stopped> {
        for first in (0..).step_by(count as usize) {
            let (first, last) = (first.to_string(), (first + count - 1).to_string());
            let words = [b"LRANGE".as_slice(), key, first.as_bytes(), last.as_bytes()];
            let elements = match self.ask(database, &words)? {
                Value::Array(elements) => elements,
                other => return Err(Stopped::Refused("LRANGE", other)),
            };
            if elements.is_empty() {
                break;
            }
            for element in &elements {
                upload.push(Element::Item(element.as_bytes().unwrap_or_default()))?;
            }
        }
        Ok(())
    }

    /// Uploads one page of a scan. Scans may return an element twice.
    fn hand_on(
        &mut self,
        database: u32,
        key: &[u8],
        kind: Kind,
        elements: &[Vec<u8>],
        upload: &mut Upload<'_>,
    ) -> Result<(), Stopped> {
        if kind == Kind::Set {
            for member in elements {
                upload.push(Element::Member(member))?;
            }
            return Ok(());
        }
        let times = match kind {
            Kind::Hash if self.knows_field_times => self.field_times(database, key, elements)?,
            _ => Vec::new(),
        };
        for (place, pair) in elements.as_chunks::<2>().0.iter().enumerate() {
            let (name, value) = (&pair[0], &pair[1]);
            upload.push(match kind {
                Kind::Hash => Element::Field {
                    name,
                    value,
                    expires_at_ms: times.get(place).copied().flatten(),
                },
                _ => {
                    let score = std::str::from_utf8(value)
                        .ok()
                        .and_then(|it| it.parse().ok());
                    Element::Scored(
                        name,
                        score.ok_or(Stopped::Changed("one of its scores is not a number"))?,
                    )
                }
            })?;
        }
        Ok(())
    }

    /// Fetches the expiries of fields. A deleted field has none.
    fn field_times(
        &mut self,
        database: u32,
        key: &[u8],
        elements: &[Vec<u8>],
    ) -> Result<Vec<Option<u64>>, Stopped> {
        let count = (elements.len() / 2).to_string();
        let mut words: Vec<&[u8]> = vec![b"HPEXPIRETIME", key, b"FIELDS", count.as_bytes()];
        words.extend(elements.as_chunks::<2>().0.iter().map(|pair| &pair[0][..]));
        if words.len() == 4 {
            return Ok(Vec::new());
        }
        match self.ask(database, &words)? {
            Value::Array(times) => Ok(times
                .iter()
                .map(|time| u64::try_from(time.as_integer()?).ok())
                .collect()),
            other => Err(Stopped::Refused("HPEXPIRETIME", other)),
        }
    }

    /// Reads the text of a JSON document at once.
    fn read_document(
        &mut self,
        database: u32,
        key: &[u8],
        upload: &mut Upload<'_>,
    ) -> Result<(), Stopped> {
        const UNREADABLE: &str = "it is a JSON document, and the source refuses JSON.GET";
        match self.ask(database, &[b"JSON.GET", key])? {
            Value::Bulk(text) => Ok(json::elements(&text).try_for_each(|it| upload.push(it))?),
            Value::Null => Err(Stopped::Changed(GONE)),
            _ => Err(Stopped::Changed(UNREADABLE)),
        }
    }

    /// Reads a value with DUMP. No other command tells all that belongs to the groups of a stream, or
    /// reads a Bloom filter at one moment.
    fn read_dump(
        &mut self,
        database: u32,
        key: &[u8],
        kind: Kind,
        upload: &mut Upload<'_>,
    ) -> Result<(), Stopped> {
        let unreadable = match kind {
            Kind::Stream => "it is a stream, and its DUMP has an unknown format",
            Kind::Hash => {
                "it is a hash, and the source gives neither HPEXPIRETIME nor a readable DUMP"
            }
            _ => "it is a Bloom filter, and the source gives no DUMP that Quorate can read",
        };
        let dumped = match self.ask(database, &[b"DUMP", key])? {
            Value::Bulk(dumped) => dumped,
            Value::Null => return Err(Stopped::Changed(GONE)),
            _ if kind == Kind::Stream => {
                return Err(Stopped::Changed(
                    "it is a stream, and the source refuses DUMP",
                ));
            }
            _ => return Err(Stopped::Changed(unreadable)),
        };
        let opened = newer::open(&dumped);
        let Some((payload, (number, mut contents))) =
            opened.and_then(|payload| Some((payload, payload.contents.split_first()?)))
        else {
            return Err(Stopped::Changed(unreadable));
        };
        if let Some(unknown) = newer::unknown_type(&dumped) {
            return Err(Stopped::Newer(unknown));
        }
        let mut decoder = Decoder::new(payload.dialect);
        match payload.kind() {
            None | Some(Kind::Module) => return Err(Stopped::Changed(unreadable)),
            Some(other) if other != kind => return Err(Stopped::Changed(CHANGED_TYPE)),
            Some(_) => {}
        }
        let read = decoder.value::<_, Broken>(*number, &mut contents, &mut |element| {
            upload.push(element).map_err(Broken::Failed)
        });
        match read {
            Ok(Completeness::Whole) if !newer::has_unread_part(&dumped, contents) => Ok(()),
            Ok(_) | Err(Broken::Malformed) => Err(Stopped::Changed(unreadable)),
            Err(Broken::Failed(failure)) => Err(Stopped::Failed(failure)),
        }
    }
}

/// The reason why reading a payload ended early.
enum Broken {
    Malformed,
    Failed(Failure),
}

impl From<rdb::Malformed> for Broken {
    fn from(_: rdb::Malformed) -> Self {
        Self::Malformed
    }
}
