//! `quorate largest`: the prefixes and keys that take the most memory, in all shards and databases.
//!
//! It sends ordinary reads in short batches, so the node serves other clients in between and checks the user's rights.

mod ranking;
mod report;
mod walk;

use std::{ffi::OsString, os::unix::ffi::OsStrExt, process::ExitCode};

use clap::{Args, value_parser};

use self::{ranking::Ranking, report::Omitted, walk::Walk};
use crate::{
    client::Scan,
    failure::Failure,
    outcome::Format,
    progress::{Progress, bytes_text, grouped},
    target::ClusterArguments,
};

#[derive(Debug, Args)]
pub(crate) struct LargestArguments {
    #[command(flatten)]
    cluster: ClusterArguments,
    /// Number of prefixes, and of keys, to list.
    #[arg(long, value_name = "COUNT", default_value_t = 10, value_parser = value_parser!(u16).range(1..=10_000))]
    top: u16,
    /// Measure only the keys that match, as in SCAN.
    #[arg(long = "match", value_name = "PATTERN", default_value = "*")]
    pattern: OsString,
    /// End each prefix at this colon, or at the key's last [default: before the first id].
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u8).range(1..))]
    depth: Option<u8>,
    #[command(flatten)]
    format: Format,
}

pub(crate) fn run(arguments: &LargestArguments) -> Result<ExitCode, Failure> {
    let (addresses, login) = arguments.cluster.resolve_for_keys()?;
    let mut walk = Walk::new(addresses, login)?;
    let mut ranking = Ranking::new(arguments.top.into(), arguments.depth);
    let (mut omitted, mut progress) = (Omitted::default(), Progress::new());
    for database in 0..kv::DATABASE_COUNT {
        if !walk.begin(database)? {
            omitted.has_databases = true;
            break;
        }
        let mut scan = Scan::new(Some(arguments.pattern.as_bytes().into()), walk::PAGE_KEYS);
        while let Some(page) = walk.next_page(&mut scan)? {
            omitted.key_count += page.forbidden_count;
            page.keys.into_iter().for_each(|it| ranking.add(it));
            progress.show(|| {
                let (count, bytes) = (
                    grouped(ranking.total.key_count),
                    bytes_text(ranking.total.bytes),
                );
                format!("measured {count} keys with {bytes}, now in database {database}")
            });
        }
    }
    progress.clear();
    (arguments.format).print(
        report::text(&ranking, omitted),
        report::json(&ranking, omitted),
    )
}
