//! Tests with files built byte by byte: damage, and formats that the installed Redis cannot write.

use std::io::{BufReader, Read};

use super::*;
use crate::crc64;

/// A file under construction.
struct Builder(Vec<u8>);

impl Builder {
    fn new(version: u32) -> Builder {
        Builder(format!("REDIS{version:04}").into_bytes())
    }

    fn raw(mut self, bytes: &[u8]) -> Builder {
        self.0.extend_from_slice(bytes);
        self
    }

    /// A short string.
    fn text(self, text: &str) -> Builder {
        let length = u8::try_from(text.len()).expect("short");
        assert!(length < 64);
        self.raw(&[length]).raw(text.as_bytes())
    }

    fn key(self, kind: u8, name: &str) -> Builder {
        self.raw(&[kind]).text(name)
    }

    /// The end mark and the checksum.
    fn end(mut self) -> Vec<u8> {
        self.0.push(255);
        let sum = crc64(0, &self.0);
        self.0.extend(sum.to_le_bytes());
        self.0
    }
}

/// A file's keys by database and name, with their elements and expiries.
#[derive(Debug, PartialEq)]
enum Seen {
    Key(u32, String, String, Option<i64>),
    Library(String),
    Skipped(&'static str),
}

fn read(bytes: &[u8]) -> Result<Vec<Seen>, RdbError> {
    let mut reader = Reader::new(bytes, Some(bytes.len() as u64))?;
    let seen = items(&mut reader)?;
    reader.expect_no_more().map(|()| seen)
}

fn items(reader: &mut Reader<impl BufRead>) -> Result<Vec<Seen>, RdbError> {
    let mut seen = Vec::new();
    while let Some(item) = reader.next_item()? {
        let key = match item {
            Item::Key(key) => key,
            Item::Library(source) => {
                seen.push(Seen::Library(String::from_utf8_lossy(&source).into_owned()));
                continue;
            }
            Item::Skipped(what) => {
                seen.push(Seen::Skipped(what));
                continue;
            }
        };
        let mut elements = Vec::new();
        let _ = reader.value::<RdbError>(&key, &mut |element| {
            elements.push(match element {
                Element::String(text) => String::from_utf8_lossy(text).into_owned(),
                other => format!("{other:?}"),
            });
            Ok(())
        })?;
        let name = String::from_utf8_lossy(&key.name).into_owned();
        let (database, expires_at_ms) = (key.database, key.expires_at_ms);
        let elements = elements.join(", ");
        seen.push(Seen::Key(database, name, elements, expires_at_ms));
    }
    Ok(seen)
}

fn string(database: u32, key: &str, value: &str, expires_at_ms: Option<i64>) -> Seen {
    Seen::Key(database, key.to_owned(), value.to_owned(), expires_at_ms)
}

/// A file with every kind of item that is about keys, and strings in every encoding.
fn strings() -> Vec<u8> {
    Builder::new(10)
        .raw(&[250])
        .text("redis-ver")
        .text("7.0.15")
        .raw(&[254, 3, 251, 10, 2])
        .key(0, "plain")
        .text("value")
        // Integers of 8, 16 and 32 bits.
        .key(0, "i8")
        .raw(&[0xc0, 0x85])
        .key(0, "i16")
        .raw(&[0xc1, 0x00, 0x80])
        .key(0, "i32")
        .raw(&[0xc2, 0xff, 0xff, 0xff, 0x7f])
        // Compressed: one byte and five from one back.
        .key(0, "lzf")
        .raw(&[0xc3, 4, 6, 0, b'a', 0x60, 0])
        // Lengths of 14, 32 and 64 bits.
        .key(0, "l14")
        .raw(&[0x40, 1, b'x'])
        .key(0, "l32")
        .raw(&[0x80, 0, 0, 0, 1, b'y'])
        .key(0, "l64")
        .raw(&[0x81, 0, 0, 0, 0, 0, 0, 0, 1, b'z'])
        // Expiries in seconds and milliseconds, and usage statistics of the next key.
        .raw(&[253, 10, 0, 0, 0])
        .key(0, "seconds")
        .text("s")
        .raw(&[252, 1, 2, 0, 0, 0, 0, 0, 0, 249, 7, 248, 9])
        .key(0, "milliseconds")
        .text("m")
        .raw(&[254, 0])
        .key(0, "")
        .text("")
        .end()
}

#[test]
fn strings_of_every_encoding() {
    let expected = vec![
        string(3, "plain", "value", None),
        string(3, "i8", "-123", None),
        string(3, "i16", "-32768", None),
        string(3, "i32", "2147483647", None),
        string(3, "lzf", "aaaaaa", None),
        string(3, "l14", "x", None),
        string(3, "l32", "y", None),
        string(3, "l64", "z", None),
        string(3, "seconds", "s", Some(10_000)),
        string(3, "milliseconds", "m", Some(513)),
        string(0, "", "", None),
    ];
    assert_eq!(read(&strings()).unwrap(), expected);
}

/// Lists, a hash that refers to an earlier template, and key metadata.
fn others() -> Vec<u8> {
    Builder::new(15)
        .raw(&[242, 7, 2, 1, b'a', 1, b'b'])
        .key(1, "list")
        .raw(&[2, 1, b'a', 0xc0, 5])
        .key(32, "hash")
        .raw(&[7, 1, b'v', 1, b'w'])
        .key(2, "empty")
        .raw(&[0])
        .end()
}

#[test]
fn keys_of_other_types() {
    let list = "Item([97]), Item([53])";
    let field = |name: u8, value: u8| {
        format!("Field {{ name: [{name}], value: [{value}], expires_at_ms: None }}")
    };
    let hash = [field(b'a', b'v'), field(b'b', b'w')].join(", ");
    let expected = [
        string(0, "list", list, None),
        string(0, "hash", &hash, None),
        string(0, "empty", "", None),
    ];
    assert_eq!(read(&others()).unwrap(), expected);
}

#[test]
fn libraries_are_items_and_data_of_modules_is_skipped() {
    let file = Builder::new(13)
        // A function, a module's data, a slot's sizes, and a module's key metadata.
        .raw(&[245])
        .text("#!lua name=f")
        .raw(&[247, 0x40, 200, 2, 1, 5, 1, b's', 0])
        .raw(&[244, 5, 1, 0])
        .raw(&[252, 1, 0, 0, 0, 0, 0, 0, 0, 243, 1, 1, 2, 3, 4, 1, 9, 0])
        .key(0, "s")
        .text("v")
        .end();
    let expected = vec![
        Seen::Library("#!lua name=f".to_owned()),
        Seen::Skipped("module data"),
        Seen::Skipped("module metadata"),
        string(0, "s", "v", Some(1)),
    ];
    assert_eq!(read(&file).unwrap(), expected);
}

#[test]
fn the_record_of_a_module_is_described_unless_it_is_empty() {
    let search = b"\x81\x7e\xdf\xe2\x9d\xd7\xb1\xd0\x17";
    let cases: [(&[u8], &[u8], Option<&str>); 6] = [
        (search, b"", None),
        (search, b"\x02\x00", None),
        (
            search,
            b"\x02\x01\x05\x02a\0\x02\x00",
            Some("the search index \"a\""),
        ),
        (
            search,
            b"\x02\x03\x05\x02a\0\x05\x01b",
            Some("3 search indexes, such as \"a\""),
        ),
        (b"\x01", b"\x02\x00\x02\x00", None),
        (
            b"\x01",
            b"\x02\x00\x02\x07",
            Some("data of the module type AAAAAAAAA"),
        ),
    ];
    for (id, parts, expected) in cases {
        let record = [&[247], id, &[2, 1], parts, &[0]].concat();
        let file = Builder::new(11).raw(&record).end();
        let mut reader = Reader::new(&file[..], None).unwrap();
        let item = reader.next_item().unwrap();
        assert_eq!(item.map(|_| reader.module_data()), expected);
    }
}

#[test]
fn every_truncation_is_an_error_with_an_offset() {
    for file in [strings(), others()] {
        for length in 0..file.len() {
            let error = read(&file[..length]).expect_err("it is not whole");
            assert!(error.offset <= length as u64, "{error} in {length} bytes");
        }
    }
}

#[test]
fn a_stream_of_unknown_length_is_read_exactly_to_the_end_of_the_file() {
    let file = strings();
    let stream = [&file[..], b"*1\r\n$4\r\nPING\r\n"].concat();
    for capacity in 1..=stream.len() {
        let mut source = BufReader::with_capacity(capacity, stream.as_slice());
        let mut reader = Reader::new(&mut source, None).unwrap();
        assert_eq!(items(&mut reader), read(&file));
        assert_eq!(reader.position(), file.len() as u64);
        assert_eq!(reader.property("redis-ver"), Some(b"7.0.15".as_slice()));
        let mut rest = Vec::new();
        source.read_to_end(&mut rest).unwrap();
        assert_eq!(rest, stream[file.len()..]);
    }
    for length in 0..file.len() {
        let reader = Reader::new(&file[..length], None);
        assert!(reader.and_then(|mut reader| items(&mut reader)).is_err());
    }
}

#[test]
fn every_flipped_bit_is_an_error() {
    for file in [strings(), others()] {
        for bit in 0..8 * file.len() {
            let mut damaged = file.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            let error = read(&damaged).expect_err("it is damaged");
            assert!(error.offset <= file.len() as u64, "{error}, bit {bit}");
        }
    }
}

#[test]
fn a_file_that_is_none_is_refused_by_name() {
    let damage = |bytes: &[u8]| read(bytes).unwrap_err().to_string();
    assert!(damage(b"").starts_with("at byte 0: not an RDB file"));
    assert!(damage(b"VCS\x01\x01\x00\x01..").contains("the whole file is compressed"));
    assert!(damage(b"REDIS00x0").starts_with("at byte 0: not an RDB file"));
    for (header, version) in [
        (b"REDIS0080", "at byte 5: RDB version 80 is unknown"),
        (b"REDIS0000", "version 0"),
        (b"VALKEY011", "at byte 6: RDB version 11 is unknown"),
    ] {
        assert!(damage(header).contains(version), "{version}");
    }
    let unknown = Builder::new(10).key(33, "k").end();
    assert!(damage(&unknown).starts_with("at byte 9: damaged, or made by a newer server"));
    let mut trailing = Builder::new(10).end();
    trailing.extend(b"*2\r\n");
    assert!(damage(&trailing).starts_with("at byte 18: damaged: 4 bytes follow the end"));
}

#[test]
fn files_of_valkey_give_numbers_other_meanings() {
    let mut file = b"VALKEY082".to_vec();
    file.extend(b"\x16\x01h\x01\x01f\x01v");
    file.extend((-1_i64).to_le_bytes());
    let whole = Builder(file.clone()).end();
    let field = "Field { name: [102], value: [118], expires_at_ms: None }";
    assert_eq!(read(&whole).unwrap(), [string(0, "h", field, None)]);
    // Slots 1 to 2 are on their way to the server.
    file.extend(b"\xf3\x03job\x01\x01\x02");
    let moving = read(&Builder(file).end()).unwrap_err();
    assert!(moving.to_string().contains("slots were being moved"));
}

#[test]
fn a_newer_file_is_read_in_the_dialect_of_its_header() {
    let field = "Field { name: [102], value: [118], expires_at_ms: None }";
    for (header, hash) in [
        (b"REDIS0017", &b"\x01\x00\x01f\x01v"[..]),
        (
            b"VALKEY083",
            b"\x01\x01f\x01v\xff\xff\xff\xff\xff\xff\xff\xff",
        ),
    ] {
        let file = Builder(header.to_vec()).key(22, "h").raw(hash).end();
        assert_eq!(read(&file).unwrap(), [string(0, "h", field, None)]);
    }
}

#[test]
fn an_unknown_item_of_a_newer_file_is_named() {
    for (header, number, part) in [
        (
            b"REDIS0017",
            40,
            "the key \"new\" has the unknown type 40 of Redis's RDB version 17",
        ),
        (
            b"VALKEY083",
            25,
            "the key \"new\" has the unknown type 25 of Valkey's RDB version 83",
        ),
        (
            b"REDIS0017",
            241,
            "the opcode 241 of RDB version 17 is unknown",
        ),
        (
            b"VALKEY083",
            242,
            "the opcode 242 of RDB version 83 is unknown",
        ),
    ] {
        let known = Builder(header.to_vec()).key(0, "k").text("v");
        let error = read(&known.key(number, "new").end())
            .unwrap_err()
            .to_string();
        let start = format!("at byte 14: {part}: upgrade Quorate");
        assert!(error.starts_with(&start), "{error}");
    }
}

#[test]
fn the_mark_behind_a_file_from_replication_is_no_damage() {
    let mut file = Builder::new(10).key(0, "k").text("v").end();
    file.extend(b"0123456789abcdef0123456789abcdef01234567");
    assert_eq!(read(&file).unwrap(), [string(0, "k", "v", None)]);
    *file.last_mut().unwrap() = b'\n';
    assert!(read(&file).unwrap_err().to_string().contains("40 bytes"));
}

#[test]
fn old_files_have_no_checksum() {
    let mut file = Builder::new(3).key(0, "k").text("v").0;
    file.push(255);
    assert_eq!(read(&file).unwrap(), [string(0, "k", "v", None)]);
    let mut file = Builder::new(9).key(0, "k").text("v").0;
    file.extend([255, 0, 0, 0, 0, 0, 0, 0, 0]);
    let mut reader = Reader::new(file.as_slice(), None).unwrap();
    while let Some(item) = reader.next_item().unwrap() {
        if let Item::Key(key) = item {
            let _ = reader.value::<RdbError>(&key, &mut |_| Ok(())).unwrap();
        }
    }
    assert!(!reader.has_checksum());
}
