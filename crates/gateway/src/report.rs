//! Records of a node's state, and their text in INFO.
//!
//! [`record!`](crate::record) declares each field once: its name in the text, its type and its source.
//! The node writes the text from that declaration, and its peers and the tools read it from the same.
//!
//! | type of a field | text |
//! |---|---|
//! | a [`Value`] | `name:7`, or `name:1,2,3` for a list |
//! | `Option` | nothing for `None` |
//! | a record | `name:a=7,b=1 2 3`; under the name `""`, its fields join those of its owner |
//! | `BTreeMap<u64, _>` | `name0:…`, `name1:…`; a record reads that number as its field `"#"` |
//!
//! Releases read each other's text. So a reader skips unknown fields, a missing or invalid field gets
//! its default, and no released field changes its name or its form.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::UnwindSafe;
use std::sync::LazyLock;

use shards::{Move, SLOT_COUNT, ShardId, SlotRange, SlotSet, Standing, Status};

/// Names and values that are being read. The last of two equal names counts.
pub type Pairs<'a> = [(&'a str, &'a str)];

/// A report that is written or parsed at its first use. Most reports are replaced before that.
pub type Deferred<T> = LazyLock<T, Box<dyn FnOnce() -> T + Send + UnwindSafe>>;

/// A type with a text of one line.
pub trait Value: Sized {
    fn text(&self) -> String;
    fn parse(text: &str) -> Option<Self>;
}

/// A type that a record can hold.
pub trait Field: Sized {
    /// Appends the field's names and values.
    fn write(&self, name: &str, out: &mut Vec<(String, String)>);
    /// Returns `None` if the field is missing or invalid. A record is missing if all its fields are.
    fn read(name: &str, pairs: &Pairs<'_>) -> Option<Self>;
}

/// Declares a struct, its constructor and its text.
///
/// A field is `"name in the text" name: Type = source;`. A type without `Default` names the value of a
/// missing field in brackets: `Type [value]`.
#[macro_export]
macro_rules! record {
    (
        $(#[$attribute:meta])* $vis:vis struct $record:ident;
        $of_vis:vis fn of($($argument:ident: $argument_type:ty),*);
        $($(#[$doc:meta])* $name:literal $field_vis:vis $field:ident: $type:ty $([$missing:expr])? = $source:expr;)*
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        $vis struct $record {
            $($(#[$doc])* $field_vis $field: $type,)*
        }

        impl $record {
            $of_vis fn of($($argument: $argument_type),*) -> Self {
                $record { $($field: $source,)* }
            }
        }

        impl $crate::report::Field for $record {
            fn write(&self, name: &str, out: &mut Vec<(String, String)>) {
                let mut parts = Vec::new();
                $($crate::report::Field::write(&self.$field, $name, &mut parts);)*
                $crate::report::nest(name, parts, out);
            }

            fn read(name: &str, pairs: &$crate::report::Pairs<'_>) -> Option<Self> {
                let parts = $crate::report::unnest(name, pairs)?;
                $(let $field: Option<$type> = $crate::report::Field::read($name, &parts);)*
                [$($field.is_some()),*].contains(&true).then_some($record {
                    $($field: $crate::record!(@or $field $($missing)?),)*
                })
            }
        }
    };
    (@or $field:ident) => { $field.unwrap_or_default() };
    (@or $field:ident $missing:expr) => { $field.unwrap_or($missing) };
}

/// Returns the names and values of a record.
pub fn written(record: &impl Field) -> Vec<(String, String)> {
    let mut pairs = Vec::new();
    record.write("", &mut pairs);
    pairs
}

/// Numbers the items of a list from 0, for a field.
pub fn numbered<T>(items: impl IntoIterator<Item = T>) -> BTreeMap<u64, T> {
    (0..).zip(items).collect()
}

/// Splits the text of INFO into names and values.
pub fn lines(text: &str) -> Vec<(&str, &str)> {
    let lines = text.lines();
    Vec::from_iter(lines.filter_map(|line| line.trim_end().split_once(':')))
}

/// Appends the fields of a record. Commas separate the parts of a value, so its lists get spaces.
pub fn nest(name: &str, parts: Vec<(String, String)>, out: &mut Vec<(String, String)>) {
    if name.is_empty() {
        return out.extend(parts);
    }
    let parts = parts.iter().filter(|(part, _)| part != "#");
    let parts = parts.map(|(part, value)| format!("{part}={}", value.replace(',', " ")));
    out.push((name.to_owned(), Vec::from_iter(parts).join(",")));
}

/// Returns the fields of a record.
pub fn unnest<'a>(name: &'a str, pairs: &Pairs<'a>) -> Option<Vec<(&'a str, &'a str)>> {
    if name.is_empty() {
        return Some(pairs.to_vec());
    }
    let number = name.trim_start_matches(|it: char| !it.is_ascii_digit());
    Some([parts(find(name, pairs)?), vec![("#", number)]].concat())
}

/// Splits `a=1,b=2`. The first of two equal names counts.
fn parts(value: &str) -> Vec<(&str, &str)> {
    Vec::from_iter(value.rsplit(',').filter_map(|it| it.split_once('=')))
}

fn find<'a>(name: &str, pairs: &Pairs<'a>) -> Option<&'a str> {
    Some(pairs.iter().rfind(|pair| pair.0 == name)?.1)
}

impl<T: Value> Field for T {
    fn write(&self, name: &str, out: &mut Vec<(String, String)>) {
        out.push((name.to_owned(), self.text()));
    }

    fn read(name: &str, pairs: &Pairs<'_>) -> Option<Self> {
        T::parse(find(name, pairs)?)
    }
}

impl<T: Field> Field for Option<T> {
    fn write(&self, name: &str, out: &mut Vec<(String, String)>) {
        self.iter().for_each(|it| it.write(name, out));
    }

    fn read(name: &str, pairs: &Pairs<'_>) -> Option<Self> {
        T::read(name, pairs).map(Some)
    }
}

impl<T: Field> Field for BTreeMap<u64, T> {
    fn write(&self, name: &str, out: &mut Vec<(String, String)>) {
        for (number, item) in self {
            item.write(&format!("{name}{number}"), out);
        }
    }

    fn read(name: &str, pairs: &Pairs<'_>) -> Option<Self> {
        let items = pairs.iter().filter_map(|pair| {
            let number = pair.0.strip_prefix(name)?.parse().ok()?;
            Some((number, T::read(pair.0, &[*pair])?))
        });
        Some(BTreeMap::from_iter(items)).filter(|items| !items.is_empty())
    }
}

impl<T: Value> Value for Vec<T> {
    fn text(&self) -> String {
        Vec::from_iter(self.iter().map(T::text)).join(",")
    }

    fn parse(text: &str) -> Option<Self> {
        let items = text.split([',', ' ']).filter(|item| !item.is_empty());
        Some(items.filter_map(T::parse).collect())
    }
}

/// Implements [`Value`] from two expressions. Types with `Display` and `FromStr` need none.
#[macro_export]
macro_rules! values {
    ($($type:ty),*) => {
        $crate::values! { $($type: |it| it.to_string(), |text| text.parse().ok();)* }
    };
    ($($type:ty: |$it:ident| $text:expr, |$line:ident| $parse:expr;)*) => {
        $(impl $crate::report::Value for $type {
            fn text(&self) -> String {
                let $it = self;
                $text
            }

            fn parse($line: &str) -> Option<Self> {
                $parse
            }
        })*
    };
}

values!(u64, i64, String);

values! {
    bool: |it| u8::from(*it).to_string(), |text| Some(text == "1");
    BTreeSet<u64>: |it| Vec::from_iter(it.clone()).text(), |text| Vec::<u64>::parse(text).map(Self::from_iter);
    // A node and an index of the log.
    (u64, u64): |it| format!("{}@{}", it.0, it.1), |text| numbers(text, '@');
    ShardId: |it| it.to_string(), |text| text.parse().ok().map(ShardId);
    SlotSet: |it| it.to_string().replace(',', " "), |text| Vec::<SlotRange>::parse(text).map(Self::from_iter);
    SlotRange: |it| it.to_string(), |text| {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let (first, last) = (first.parse().ok()?, last.parse().ok()?);
        (first <= last && last < SLOT_COUNT).then(|| SlotRange::new(first, last))
    };
    Standing: |it| it.name().to_owned(), |text| {
        let known = [Standing::Open, Standing::Retired].into_iter().find(|it| it.name() == text);
        known.or(Some(Standing::Closed))
    };
    Status: |it| it.name().to_owned(), |text| {
        let known = [Status::Pending, Status::Active, Status::Leaving, Status::Drained];
        known.into_iter().find(|it| it.name() == text)
    };
    Move: |it| {
        let departed = it.has_departed.text();
        format!("from={},to={},slots={},departed={departed}", it.from, it.to, it.range)
    }, |text| {
        let parts = parts(text);
        Some(Move {
            from: Field::read("from", &parts)?,
            to: Field::read("to", &parts)?,
            range: Field::read("slots", &parts)?,
            has_departed: Field::read("departed", &parts).unwrap_or(false),
        })
    };
}

/// Parses two numbers with a separator between them.
pub fn numbers(text: &str, separator: char) -> Option<(u64, u64)> {
    let (first, second) = text.split_once(separator)?;
    Some((first.parse().ok()?, second.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    record! {
        struct Part;
        fn of(of_number: u64);
        "#" number: u64 = of_number;
        "ids" ids: Vec<u64> = vec![1, 2];
    }

    record! {
        struct Whole;
        fn of();
        "ids" ids: Vec<u64> = vec![1, 2];
        "none" none: Option<u64> = None;
        "shard" shard: ShardId [ShardId(9)] = ShardId(2);
        "part_" parts: BTreeMap<u64, Part> = BTreeMap::from([(7, Part::of(7))]);
    }

    fn read(text: &str) -> Option<Whole> {
        Whole::read("", &lines(text))
    }

    #[test]
    fn a_record_reads_its_own_text() {
        let pairs = written(&Whole::of()).into_iter();
        let text = String::from_iter(pairs.map(|(name, value)| format!("{name}:{value}\r\n")));
        assert_eq!(text, "ids:1,2\r\nshard:2\r\npart_7:ids=1 2\r\n");
        assert_eq!(read(&text), Some(Whole::of()));
    }

    #[test]
    fn the_text_of_another_release_is_read() {
        let whole = read("new:1\nnone:x\npart_7:new=1,ids=1 2").expect("a known field");
        assert_eq!(whole.parts, Whole::of().parts);
        assert_eq!((whole.ids.len(), whole.none), (0, None));
        assert_eq!(whole.shard, ShardId(9));
        assert_eq!(read("new:1\npart_new:1"), None);
    }
}
