//! Tests every encoding byte by byte, intact and damaged.

use rdb::{Completeness, Decoder, Dialect, Element, Kind, Malformed, Writer, payload};

/// A value: its number, its bytes, and its elements as text.
struct Case {
    dialect: Dialect,
    number: u8,
    bytes: Vec<u8>,
    expected: &'static str,
}

fn redis(number: u8, parts: &[&[u8]], expected: &'static str) -> Case {
    Case {
        dialect: Dialect::Redis,
        number,
        bytes: parts.concat(),
        expected,
    }
}

fn valkey(number: u8, parts: &[&[u8]], expected: &'static str) -> Case {
    Case {
        dialect: Dialect::Valkey,
        ..redis(number, parts, expected)
    }
}

/// A length-prefixed string.
fn text(bytes: &[u8]) -> Vec<u8> {
    assert!(bytes.len() < 64);
    [&[bytes.len() as u8], bytes].concat()
}

/// A listpack, in a string. An element is a small integer or a short text.
fn listpack(elements: &[&str]) -> Vec<u8> {
    let mut body = Vec::new();
    for element in elements {
        match element.parse::<u8>() {
            Ok(integer) => body.extend([integer, 1]),
            Err(_) => {
                body.push(0x80 | element.len() as u8);
                body.extend(element.bytes());
                body.push(element.len() as u8 + 1);
            }
        }
    }
    let length = (body.len() + 7) as u8;
    let header = [length, 0, 0, 0, elements.len() as u8, 0];
    let bytes = [&header[..], &body, &[0xff]].concat();
    [&[0x40, length][..], &bytes].concat()
}

/// A ziplist of short texts, in a string.
fn ziplist(elements: &[&str]) -> Vec<u8> {
    let mut body = Vec::new();
    let mut before = 0;
    for element in elements {
        body.extend([before, element.len() as u8]);
        body.extend(element.bytes());
        before = element.len() as u8 + 2;
    }
    let length = (body.len() + 11) as u8;
    let header = [length, 0, 0, 0, 0, 0, 0, 0, elements.len() as u8, 0];
    let bytes = [&header[..], &body, &[0xff]].concat();
    [&[0x40, length][..], &bytes].concat()
}

/// An id of 16 bytes.
fn id(ms: u64, sequence: u64) -> Vec<u8> {
    [ms.to_be_bytes(), sequence.to_be_bytes()].concat()
}

/// A stream of two entries, one of which is deleted, in the layout of a version.
fn stream(version: u8) -> Vec<u8> {
    let node = [
        // One entry, one deleted; the shared field "f".
        "1", "1", "1", "f", "0", // Shared fields: 5-1.
        "2", "0", "0", "v", "4", // Own fields, deleted: 6-1.
        "1", "1", "0", "1", "a", "b", "6",
    ];
    let mut bytes = [&[1][..], &text(&id(5, 1)), &listpack(&node)].concat();
    // Length and last id.
    bytes.extend([1, 6, 1]);
    if version >= 2 {
        // First id, greatest deleted id, entries ever added.
        bytes.extend([5, 1, 6, 1, 2]);
    }
    // A group that has read 5-1.
    bytes.push(1);
    bytes.extend(text(b"group"));
    bytes.extend([5, 1]);
    if version >= 2 {
        bytes.push(1);
    }
    let time = 9_u64.to_le_bytes();
    let pending = if version >= 5 { vec![5, 4] } else { vec![5] };
    bytes.push(pending.len() as u8);
    for ms in &pending {
        bytes.extend([&id(*ms, 1)[..], &time, &[3]].concat());
    }
    bytes.push(1);
    bytes.extend(text(b"consumer"));
    bytes.extend(time);
    if version >= 3 {
        bytes.extend(time);
    }
    bytes.push(1);
    bytes.extend(id(5, 1));
    if version >= 5 {
        // The consumer has given 4-1 back.
        bytes.push(1);
        bytes.extend(id(4, 1));
    }
    if version >= 4 {
        bytes.extend([10, 20, 1, 1, b'p', 1, 1, b'i', 4, 5, 6, 7]);
    }
    bytes
}

fn cases() -> Vec<Case> {
    let time = 1_000_u64.to_le_bytes();
    let never = (-1_i64).to_le_bytes();
    let (ab, ab1) = (listpack(&["a", "b"]), listpack(&["a", "1"]));
    let timed = listpack(&["f", "v", "99", "g", "w", "0"]);
    vec![
        redis(0, &[&[0xc0, 0x85]], "\"-123\""),
        redis(0, &[&[0xc3, 4, 6, 0, b'a', 0x60, 0]], "\"aaaaaa\""),
        redis(1, &[&[2, 1, b'a', 0xc0, 5]], "item a, item 5"),
        redis(2, &[&[1, 1, b'a']], "member a"),
        redis(3, &[b"\x02\x01a\x031.5\x01b\xfe"], "a 1.5, b inf"),
        redis(4, &[&[1, 1, b'f', 1, b'v']], "f=v"),
        redis(5, &[&[1, 1, b'a'], &1.5_f64.to_le_bytes()], "a 1.5"),
        redis(
            7,
            &[
                &[0x81],
                // "ReJSON-RL", in a version that does not exist.
                &0x45e2_5238_df91_2c09_u64.to_be_bytes(),
                &[1, 5, 2, 6, 3, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0],
                &[5, 1, b's', 0],
            ],
            "module ReJSON-RL",
        ),
        redis(9, &[&text(b"\x01\x01f\x01\x00v\xff")], "f=v"),
        redis(10, &[&ziplist(&["a", "b"])], "item a, item b"),
        redis(
            11,
            &[&text(&[2, 0, 0, 0, 2, 0, 0, 0, 0xff, 0xff, 7, 0])],
            "member -1, member 7",
        ),
        redis(12, &[&ziplist(&["a", "-0.5"])], "a -0.5"),
        redis(13, &[&ziplist(&["f", "v"])], "f=v"),
        redis(
            14,
            &[&[2], &ziplist(&["a"]), &ziplist(&["b"])],
            "item a, item b",
        ),
        redis(16, &[&ab], "a=b"),
        redis(17, &[&ab1], "a 1"),
        redis(18, &[&[2, 2], &ab, &[1, 1, b'p']], "item a, item b, item p"),
        redis(20, &[&ab], "member a, member b"),
        redis(22, &[&[2, 9, 1, b'f', 1, b'v', 0, 1, b'g', 0]], "f=v@9, g="),
        redis(23, &[&timed], "f=v@99, g=w"),
        redis(
            24,
            &[&time, &[2, 5, 1, b'f', 1, b'v', 0, 1, b'g', 0]],
            "f=v@1004, g=",
        ),
        redis(25, &[&time, &timed], "f=v@99, g=w"),
        redis(28, &[b"\x02\x01\x09\x05\x03\x01a\x06\x01", &time], ""),
        // Names in a listpack or one by one, values likewise.
        redis(29, &[&[0], &ab, &listpack(&["7", "v", "w"])], "a=v, b=w"),
        redis(31, &[b"\x01\x02\x01a\x01b\x01v\x01w"], "a=v, b=w"),
        redis(15, &[&stream(1)], STREAM_1),
        redis(19, &[&stream(2)], STREAM_2),
        redis(21, &[&stream(3)], STREAM_3),
        redis(26, &[&stream(4)], STREAM_4),
        redis(27, &[&stream(5)], STREAM_5),
        valkey(
            22,
            &[b"\x02\x01f\x01v", &time, b"\x01g\x00", &never],
            "f=v@1000, g=",
        ),
        valkey(23, &[b"\x01\x04path\x01\x01f\x01v"], ""),
        valkey(
            24,
            &[b"\x02\x01a", &time, b"\x01b", &never],
            "member a, member b",
        ),
    ]
}

const STREAM_1: &str = "5-1 [f v], last 6-1 deleted 0-0 added 1, group 5-1 Some(1), \
    group/consumer 9 None, group/consumer 5-1 9 3";
const STREAM_2: &str = "5-1 [f v], last 6-1 deleted 6-1 added 2, group 5-1 Some(1), \
    group/consumer 9 None, group/consumer 5-1 9 3";
const STREAM_3: &str = "5-1 [f v], last 6-1 deleted 6-1 added 2, group 5-1 Some(1), \
    group/consumer 9 Some(9), group/consumer 5-1 9 3";
const STREAM_4: &str = "5-1 [f v], last 6-1 deleted 6-1 added 2, group 5-1 Some(1), \
    group/consumer 9 Some(9), group/consumer 5-1 9 3, p/i 4-5, 10 s 20 ids 6 added 7 duplicates";
const STREAM_5: &str = "5-1 [f v], last 6-1 deleted 6-1 added 2, group 5-1 Some(1), \
    group/consumer 9 Some(9), group/consumer 5-1 9 3, group released 4-1 3, p/i 4-5, \
    10 s 20 ids 6 added 7 duplicates";

fn shown(element: Element<'_>) -> String {
    let text = |bytes: &[u8]| bytes.escape_ascii().to_string();
    match element {
        Element::String(bytes) => format!("{:?}", text(bytes)),
        Element::Item(bytes) => format!("item {}", text(bytes)),
        Element::Member(bytes) => format!("member {}", text(bytes)),
        Element::Scored(bytes, score) => format!("{} {score}", text(bytes)),
        Element::Field {
            name,
            value,
            expires_at_ms,
        } => {
            let time = expires_at_ms.map_or(String::new(), |time| format!("@{time}"));
            format!("{}={}{time}", text(name), text(value))
        }
        Element::Entry { id, fields } => {
            let fields: Vec<String> = fields.iter().map(|bytes| text(bytes)).collect();
            format!("{id} [{}]", fields.join(" "))
        }
        Element::Stream(state) => format!(
            "last {} deleted {} added {}",
            state.last_id, state.max_deleted_id, state.entries_added
        ),
        Element::Group {
            name,
            last_id,
            entries_read,
        } => format!("{} {last_id} {entries_read:?}", text(name)),
        Element::Consumer {
            group,
            name,
            seen_ms,
            active_ms,
        } => format!("{}/{} {seen_ms} {active_ms:?}", text(group), text(name)),
        Element::Pending {
            group,
            consumer,
            id,
            delivered_ms,
            deliveries,
        } => {
            let owner = format!("{}/{}", text(group), text(consumer));
            format!("{owner} {id} {delivered_ms} {deliveries}")
        }
        Element::Json { text: part, .. } => format!("json {}", text(part)),
        Element::BloomBits(part) | Element::BloomHeader(part) => format!("bloom {}", text(part)),
        Element::Released {
            group,
            id,
            deliveries,
        } => format!("{} released {id} {deliveries}", text(group)),
        Element::Receipt {
            producer,
            own_id,
            id,
        } => format!("{}/{} {id}", text(producer), text(own_id)),
        Element::Producers(state) => format!(
            "{} s {} ids {} added {} duplicates",
            state.duration_seconds, state.count_max, state.added, state.duplicates
        ),
        Element::Module(name) => format!("module {name}"),
    }
}

/// The elements of a value, and what is left of the bytes.
fn read(
    dialect: Dialect,
    number: u8,
    mut bytes: &[u8],
) -> Result<(Completeness, String, usize), Malformed> {
    let mut elements = Vec::new();
    let mut decoder = Decoder::new(dialect);
    let completeness = decoder.value::<_, Malformed>(number, &mut bytes, &mut |element| {
        elements.push(shown(element));
        Ok(())
    })?;
    Ok((completeness, elements.join(", "), bytes.len()))
}

#[test]
fn elements_of_every_encoding() {
    for case in cases() {
        let (number, dialect) = (case.number, case.dialect);
        let read = read(dialect, number, &case.bytes);
        let (completeness, elements, left) =
            read.unwrap_or_else(|error| panic!("{dialect:?} {number}: {error}"));
        assert_eq!(elements, case.expected, "{dialect:?} {number}");
        assert_eq!(left, 0, "{dialect:?} {number}");
        let expected = match (dialect, number) {
            (Dialect::Redis, 7 | 28) | (Dialect::Valkey, 23) => Completeness::Nothing,
            (Dialect::Valkey, 24) => Completeness::WithoutTimes,
            _ => Completeness::Whole,
        };
        assert_eq!(completeness, expected, "{dialect:?} {number}");
    }
}

#[test]
fn names_of_fields_that_stand_apart() {
    let mut decoder = Decoder::new(Dialect::Redis);
    let mut template = b"\x07\x02\x01a\x01b".as_slice();
    assert_eq!(decoder.template(&mut template), Ok(()));
    let by_number = b"\x07\x01v\x01w".to_vec();
    for (number, bytes) in [(30, listpack(&["7", "v", "w"])), (32, by_number)] {
        let mut elements = Vec::new();
        let read = decoder.value::<_, Malformed>(number, &mut &bytes[..], &mut |element| {
            elements.push(shown(element));
            Ok(())
        });
        assert_eq!(read, Ok(Completeness::Whole));
        assert_eq!(elements, ["a=v", "b=w"]);
    }
    for bytes in [listpack(&["8", "v", "w"]), listpack(&["7", "v"])] {
        assert!(read(Dialect::Redis, 30, &bytes).is_err());
    }
}

#[test]
fn what_ends_too_early_is_an_error() {
    for case in cases() {
        for length in 0..case.bytes.len() {
            let read = read(case.dialect, case.number, &case.bytes[..length]);
            assert!(read.is_err(), "{} in {length} bytes", case.number);
        }
    }
}

/// Corrupts random bytes. Decoding must not panic, and its output must stay bounded by the input.
#[test]
fn damage_does_no_harm() {
    let mut state = 7_u64;
    let mut random = move |below: usize| {
        // Steps of a linear generator, of which the upper bits are good.
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        ((state >> 33) as usize) % below
    };
    for case in cases() {
        for _ in 0..2_000 {
            let mut bytes = case.bytes.clone();
            for _ in 0..=random(4) {
                let at = random(bytes.len());
                bytes[at] = match random(3) {
                    0 => bytes[at] ^ 1 << random(8),
                    1 => [0, 1, 0x7f, 0x80, 0x81, 0xc3, 0xfe, 0xff][random(8)],
                    _ => random(256) as u8,
                };
            }
            for dialect in [Dialect::Redis, Dialect::Valkey] {
                if let Ok((_, elements, _)) = read(dialect, case.number, &bytes) {
                    // A compressed string stands for 264 bytes in 3, and each is shown as 4.
                    assert!(elements.len() < 2_000 * bytes.len(), "{}", case.number);
                }
            }
        }
    }
}

#[test]
fn lengths_reserve_nothing() {
    let huge = [&[0x81][..], &(1_u64 << 40).to_be_bytes()].concat();
    let many = [&[0x80][..], &u32::MAX.to_be_bytes()].concat();
    let packed = [&[0xc3, 2, 0x80][..], &(400_u32 << 20).to_be_bytes(), b"\0a"].concat();
    for number in (0..=32).filter(|number| ![6, 8].contains(number)) {
        for bytes in [&huge, &many, &packed] {
            let read = read(Dialect::Redis, number, bytes);
            let is_empty = read.is_ok_and(|(_, elements, _)| elements.is_empty());
            // Eight bytes of a time may stand in front.
            assert_eq!(is_empty, number == 24 && bytes == &huge, "{number}");
        }
    }
}

#[test]
fn what_is_written_is_read() {
    for case in cases() {
        let Some(kind) = Decoder::new(case.dialect).kind(case.number) else {
            panic!("{} has no type", case.number);
        };
        if matches!(kind, Kind::Module | Kind::Array | Kind::PathHash) {
            continue;
        }
        let mut writer = match kind {
            Kind::Hash => Writer::hash_with_times(50),
            Kind::Stream if case.number > 19 => Writer::stream_with_active_times(),
            _ => Writer::new(kind),
        };
        // A small time is before the earliest one, and so becomes that.
        let expected = case.expected.replace("@9,", "@50,");
        let mut decoder = Decoder::new(case.dialect);
        let read_first = decoder.value::<_, Malformed>(
            case.number,
            &mut case.bytes.as_slice(),
            &mut |element| {
                writer.push(element);
                Ok(())
            },
        );
        assert!(read_first.is_ok());
        let payload = writer.finish();
        let payload = payload::open(&payload).expect("a payload");
        let (number, contents) = payload.contents.split_first().expect("a type");
        let (_, elements, left) = read(payload.dialect, *number, contents).expect("a value");
        assert_eq!(elements, expected, "{}", case.number);
        assert_eq!(left, 0);
    }
}

#[test]
fn a_payload_is_not_opened_if_version_or_sum_are_wrong() {
    let payload = Writer::new(Kind::List).finish();
    assert!(payload::open(&payload).is_some());
    for at in 0..payload.len() {
        let mut damaged = payload.clone();
        damaged[at] ^= 1;
        assert!(payload::open(&damaged).is_none(), "{at}");
    }
    let contents = &payload[..payload.len() - 10];
    for (version, dialect) in [
        (15, Some(Dialect::Redis)),
        (16, None),
        (79, None),
        (80, Some(Dialect::Valkey)),
        (82, Some(Dialect::Valkey)),
        (83, None),
    ] {
        let mut payload = [contents, &[version, 0]].concat();
        payload.extend(rdb::crc64(0, &payload).to_le_bytes());
        let opened = payload::open(&payload).map(|payload| payload.dialect);
        assert_eq!(opened, dialect, "{version}");
    }
}
