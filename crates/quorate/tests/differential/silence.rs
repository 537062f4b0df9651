//! Compares which replies CLIENT REPLY suppresses.

use super::generator::Random;
use super::pair::Servers;
use super::{Report, seed, sharded, without_version};

/// Commands that may follow CLIENT REPLY OFF and SKIP.
const BEHIND: &[&str] = &[
    "SUBSCRIBE a",
    "SUBSCRIBE a b a",
    "SUBSCRIBE",
    "PSUBSCRIBE a*",
    "SSUBSCRIBE a",
    "UNSUBSCRIBE",
    "UNSUBSCRIBE a",
    "PUNSUBSCRIBE",
    "PUNSUBSCRIBE a*",
    "SUNSUBSCRIBE",
    "SUNSUBSCRIBE a",
    "SUBSCRIBE a\nUNSUBSCRIBE a",
    "SUBSCRIBE a\nPUBLISH b x",
    "SUBSCRIBE a\nGET x",
    "SUBSCRIBE a\nRESET",
    "RESET",
    "HELLO 3\nSUBSCRIBE a",
    "HELLO 2\nSUBSCRIBE a",
    "CLIENT REPLY ON",
    "CLIENT REPLY OFF",
    "CLIENT REPLY SKIP",
    "CLIENT REPLY bogus",
    "NOSUCH",
    "SET x 1\nGET x",
    "WATCH x",
    "MULTI\nSET x 1\nEXEC",
    "MULTI\nSUBSCRIBE a\nPING\nEXEC",
    "MULTI\nCLIENT REPLY ON\nGET x\nPING\nEXEC",
    "MULTI\nNOSUCH\nEXEC",
];

/// Commands that are allowed in a transaction.
const INSIDE: &[&str] = &[
    "CLIENT REPLY OFF",
    "CLIENT REPLY OFF\nSUBSCRIBE a\nGET x",
    "CLIENT REPLY OFF\nSET x 1\nCLIENT REPLY ON\nGET x",
    "CLIENT REPLY SKIP",
    "CLIENT REPLY SKIP\nSET x 1\nGET x",
    "CLIENT REPLY SKIP\nUNSUBSCRIBE\nPING",
];

#[test]
fn client_reply_silences_what_it_does_in_redis_and_no_confirmation() {
    let Some(servers) = Servers::start() else {
        return;
    };
    let mut random = Random::new(seed());
    let mut report = Report::new();
    let after_mode = BEHIND.iter().flat_map(|behind| {
        let modes = ["OFF", "SKIP"].into_iter();
        modes.map(move |mode| format!("CLIENT REPLY {mode}\n{behind}"))
    });
    let in_transaction = INSIDE.iter().map(|inside| format!("MULTI\n{inside}\nEXEC"));
    for commands in after_mode.chain(in_transaction) {
        if servers.is_sharded() && sharded::bars_transaction(&commands) {
            continue;
        }
        for protocol in ["2", "3"] {
            let input = format!("HELLO {protocol}\n{commands}\nPING\nPING last\n").into_bytes();
            let (redis, quorate) = servers.raw(&input, &mut random);
            let (redis, quorate) = (without_version(&redis), without_version(&quorate));
            if redis != quorate {
                // Use distinct names, because the report keeps one difference per name.
                let name = vec![commands.clone().into_bytes(), protocol.into()];
                report.add("raw", &name, &redis, &quorate);
            }
        }
    }
    report.finish();
}
