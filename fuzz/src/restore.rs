//! Fuzzes RESTORE. The input is a type byte and a value, and the target adds a valid footer.

use kv::{Effects, ReadEnv, ReadOutcome, Store, WriteOutcome};
use resp::{Encoder, Protocol};

/// The newest format versions of Redis and of Valkey, which number types differently.
const VERSIONS: [u16; 2] = [15, 82];

/// Checks that pauses do not change the result, and that an accepted value can be restored again.
pub fn restore(data: &[u8]) {
    for version in VERSIONS {
        let mut payload = [data, &version.to_le_bytes()].concat();
        payload.extend(rdb::crc64(0, &payload).to_le_bytes());
        let dumped = round_trip(&payload, u64::MAX);
        assert_eq!(round_trip(&payload, 7), dumped);
        if let Some(dumped) = dumped {
            assert!(round_trip(&dumped, u64::MAX).is_some());
        }
    }
}

/// Restores a payload into an empty store, and dumps the key if it exists then.
fn round_trip(payload: &[u8], steps_per_turn: u64) -> Option<Vec<u8>> {
    let mut store = Store::new();
    store.bootstrap([0; 16]);
    store.begin_entry(1, 1);
    let mut run = |args: &[&[u8]]| {
        let spec = kv::lookup_request(args).expect("a known command");
        let env = ReadEnv {
            wall_ms: 0,
            seed: 0,
        };
        let mut reply = Vec::new();
        loop {
            store.begin_turn(steps_per_turn);
            let out = &mut Encoder::new(&mut reply, Protocol::Resp2);
            let is_paused = match spec.is_write() {
                true => store.write(spec, 0, args, &mut NoEffects, out) == WriteOutcome::Paused,
                false => store.read(spec, 0, args, &env, out) == ReadOutcome::Paused,
            };
            if !is_paused {
                return reply;
            }
        }
    };
    let reply = run(&[b"restore", b"key", b"0", payload]);
    assert!(reply == b"+OK\r\n" || reply == b"-ERR Bad data format\r\n");
    let reply = run(&[b"dump", b"key"]);
    let start = reply.iter().position(|byte| *byte == b'\n')? + 1;
    reply[start..].strip_suffix(b"\r\n").map(<[u8]>::to_vec)
}

struct NoEffects;

impl Effects for NoEffects {
    fn publish(&mut self, _: bool, _: &[u8], _: &[u8]) -> i64 {
        0
    }
}
