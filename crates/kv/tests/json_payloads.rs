//! JSON documents in DUMP, RESTORE and QUORATE UPLOAD. The payloads are built by hand from
//! RedisJSON's source, RFC 8949 and RFC 8746.

use rdb::{Element, Kind, Pieces};

use crate::dump::dump;
use crate::support::Replica;

const BAD_FORMAT: &str = "-ERR Bad data format|";

/// Returns a payload of the type `ReJSON-RL` with these parts.
fn payload(version: u8, parts: &[u8]) -> Vec<u8> {
    let id = [0x81, 0x45, 0xe2, 0x52, 0x38, 0xdf, 0x91, 0x2c, version];
    let mut payload = [&[7][..], &id, parts, &[0, 10, 0]].concat();
    payload.extend(rdb::crc64(0, &payload).to_le_bytes());
    payload
}

fn string(bytes: &[u8]) -> Vec<u8> {
    [&[5, 0x80][..], &(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

fn bytes(hex: &str) -> Vec<u8> {
    let digits = hex.replace(' ', "");
    let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).expect("hex");
    (0..digits.len()).step_by(2).map(byte).collect()
}

fn cbor(hex: &str) -> Vec<u8> {
    payload(4, &string(&bytes(hex)))
}

/// Returns the text of the restored document, or the error.
fn restored(replica: &mut Replica, payload: &[u8]) -> String {
    match replica.run_args(&[b"restore", b"k", b"0", payload, b"replace"]) {
        reply if reply == "+OK|" => text(replica, "k"),
        error => error,
    }
}

fn text(replica: &mut Replica, key: &str) -> String {
    let reply = replica.run(&format!("JSON.GET {key}"));
    reply.split('|').nth(1).expect("a text").to_owned()
}

fn long_text() -> String {
    let items = (0..2_000).map(|number| format!(r#"{{"é{number}":[{number}.5,null]}}"#));
    format!("[{}]", Vec::from_iter(items).join(","))
}

fn samples() -> Vec<(Vec<u8>, &'static str)> {
    let tree = "0220 0202 024080 050161 024040 0204 0208 0281ffffffffffffffff 0204 04000000000000f83f \
        0210 05c001 0201 024080 050122 0202 05020a5c";
    let with_index = [string(b"[1]"), vec![2, 1], string(b"index"), string(b"$")].concat();
    vec![
        (
            payload(0, &bytes(tree)),
            r#"{"a":[-1,1.5,true,null],"\"":"\n\\"}"#,
        ),
        (payload(2, &[string(b"{}"), vec![2, 0]].concat()), "{}"),
        (payload(2, &with_index), "[1]"),
        (
            payload(3, &string(br#"{"b":1.0,"a":"x"}"#)),
            r#"{"b":1.0,"a":"x"}"#,
        ),
        // Redis stores a short number as an integer.
        (payload(3, &[5, 0xc0, 17]), "17"),
        (
            cbor("a2 6162 83f4f5f6 62c3bc 6122"),
            r#"{"b":[false,true,null],"ü":"\""}"#,
        ),
        (
            cbor("83 1903e8 3863 1bffffffffffffffff"),
            "[1000,-100,18446744073709551615]",
        ),
        (
            cbor("84 f93c00 f934cd fa47c35000 fb3ff199999999999a"),
            "[1.0,0.300048828125,100000.0,1.1]",
        ),
        (cbor("82 f90001 f97c00"), "[5.960464477539063e-8,null]"),
        (
            cbor("84 d840 42ff01 d845 42ffff d846 44ffffffff d847 480100000000000000"),
            "[[255,1],[65535],[4294967295],[1]]",
        ),
        (
            cbor("84 d848 41ff d84d 42feff d84e 44fdffffff d84f 48fcffffffffffffff"),
            "[[-1],[-2],[-3],[-4]]",
        ),
        (
            cbor("d854 48 cd34 48c2 ff7b 0000"),
            "[0.3,-3.14,65504.0,0.0]",
        ),
        (
            cbor("83 da00010000 42cd3d d855 449a99993e d856 48000000000000f83f"),
            "[[0.1],[0.3],[1.5]]",
        ),
    ]
}

#[test]
fn every_version_of_the_format_is_restored_and_version_3_is_dumped() {
    let mut replica = Replica::new();
    for (sample, expected) in samples() {
        assert_eq!(restored(&mut replica, &sample), expected);
        assert_eq!(
            dump(&replica, "k"),
            payload(3, &string(expected.as_bytes()))
        );
    }
}

#[test]
fn damaged_documents_are_refused() {
    let mut replica = Replica::new();
    let mut wrong = vec![
        payload(1, &string(b"1")),
        payload(5, &string(b"1")),
        payload(3, &string(b"")),
        payload(3, &string(b"{\"a\":")),
        payload(0, &bytes(&"024040 0201".repeat(10_000))),
        cbor(&"81".repeat(10_000)),
    ];
    let layouts = [
        "9bffffffffffffffff",
        "0101",
        "a10101",
        "9f01ff",
        "61ff",
        "d84541ff",
        "c14100",
    ];
    wrong.extend(layouts.map(cbor));
    for payload in wrong {
        assert_eq!(restored(&mut replica, &payload), BAD_FORMAT, "{payload:x?}");
    }
    assert_eq!(replica.run("EXISTS k"), ":0|");
    for (sample, _) in samples() {
        let (version, parts) = (sample[9], &sample[10..sample.len() - 11]);
        for at in 0..parts.len() {
            assert_eq!(
                restored(&mut replica, &payload(version, &parts[..at])),
                BAD_FORMAT
            );
            for bit in 0..8 {
                let mut changed = parts.to_vec();
                changed[at] ^= 1 << bit;
                restored(&mut replica, &payload(version, &changed));
            }
        }
    }
}

#[test]
fn a_large_document_is_dumped_and_restored_with_pauses() {
    let (mut replica, long) = (Replica::new(), long_text());
    replica.steps_per_turn = 500;
    let sample = payload(3, &string(long.as_bytes()));
    assert_eq!(replica.run_args(&[b"restore", b"k", b"0", &sample]), "+OK|");
    assert!(replica.pause_count > 3, "{}", replica.pause_count);
    assert_eq!(text(&mut replica, "k"), long);
    replica.store.begin_turn(u64::MAX);
    assert_eq!(dump(&replica, "k"), sample);
}

#[test]
fn a_piece_that_arrives_twice_changes_nothing() {
    let (mut replica, long) = (Replica::new(), long_text());
    replica.steps_per_turn = 500;
    let (mut pieces, mut count) = (Pieces::new(Kind::Json), "0".to_owned());
    for element in rdb::json::elements(long.as_bytes()) {
        pieces.push(element);
        let piece = pieces.next_piece();
        assert_eq!(restored(&mut replica, &piece), BAD_FORMAT);
        let words: [&[u8]; 5] = [b"quorate", b"upload", b"t", count.as_bytes(), &piece];
        let reply = replica.run_args(&words);
        assert_eq!(replica.run_args(&words), reply);
        count = reply.trim_matches([':', '|']).to_owned();
    }
    assert_eq!(text(&mut replica, "t"), long);
}

#[test]
fn level_4_refuses_a_document_as_any_module_value() {
    let mut replica = Replica::new();
    replica.store.set_feature_level(4);
    for is_last in [false, true] {
        let mut pieces = Pieces::new(Kind::Json);
        pieces.push(Element::Json {
            text: b"1",
            is_last,
        });
        let piece = pieces.next_piece();
        assert_eq!(restored(&mut replica, &piece), BAD_FORMAT);
        assert_eq!(
            replica.run_args(&[b"quorate", b"upload", b"k", b"0", &piece]),
            BAD_FORMAT
        );
    }
}
