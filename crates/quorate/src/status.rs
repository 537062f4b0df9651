//! `quorate status`: asks the nodes of a cluster, and prints the verdict of `server::status`.

use std::{
    io::{IsTerminal, Write, stdout},
    process::ExitCode,
    thread,
    time::{Duration, Instant},
};

use clap::{Args, ValueEnum};
pub(crate) use procedures::survey::{ask, survey};
pub(crate) use server::status::aligned;
use server::{
    config::{Address, Config, value::Value},
    status::{Absence, Status},
};

use crate::{
    client::CONNECT_TIMEOUT,
    failure::Failure,
    health,
    login::Login,
    progress::{CLEAR_SCREEN, Progress, terminal_width},
    target::ClusterArguments,
};

const WATCH_INTERVAL: Duration = Duration::from_secs(1);
const WAIT_INTERVAL: Duration = Duration::from_millis(200);
/// The time within which a node hears each peer that runs, and reports that.
const HEARING_PATIENCE: Duration = Duration::from_secs(5);

/// The flags of `quorate status`.
#[derive(Debug, Args)]
#[command(
    after_help = "The exit code is 0 if one leader exists, a majority of the voters answers, and no full disk stops writes, else 1. \
                  In a sharded cluster, every shard with slots must serve too. With --wait it is 1 if the time runs out."
)]
pub(crate) struct StatusArguments {
    #[command(flatten)]
    cluster: ClusterArguments,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// In a terminal, print everything instead of one screen: memory, latency, clients, and more events. A pipe always
    /// gets everything.
    #[arg(long)]
    all: bool,
    /// Print the status every second. With --json, print one line each time.
    #[arg(long, conflicts_with = "wait")]
    watch: bool,
    /// Wait for a condition, then print the status.
    #[arg(long, value_name = "CONDITION")]
    wait: Option<Condition>,
    /// Give up --wait after this time.
    #[arg(long, value_name = "DURATION", default_value = "60s", requires = "wait", value_parser = Duration::parse)]
    timeout: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Condition {
    /// A node leads, and a majority of the voters answers.
    Ready,
    /// Every node has caught up, and the voters reach each other, so the next one may be restarted.
    CaughtUp,
    /// Every standby answers and has caught up. The other conditions ignore standbys.
    Standby,
    /// The shards have finished moving slots, even if their sizes still differ. Use this after add-shard.
    Resting,
    /// Like `resting`, but the shards must also have about the same size. A few large keys can prevent that for good.
    Even,
}

/// Prints the status of a cluster.
pub(crate) fn run(arguments: &StatusArguments) -> Result<ExitCode, Failure> {
    let (seeds, login) = arguments.cluster.resolve()?;
    let local = arguments.cluster.local_settings();
    let local_address = local.as_ref().map(Config::client_address);
    let mut addresses = seeds.clone();
    let mut look = || {
        let mut rows = survey(&addresses, &login);
        // A starting node serves only its admin port.
        if let Some(row) = rows.iter_mut().find(|it| it.address == local_address)
            && matches!(row.node, Err(Absence::Unreachable(_)))
            && let Some(admin) = local.as_ref().and_then(|it| it.admin_bind.as_ref())
            && health::get(admin, "/readyz", None).is_ok_and(|(_, why)| why.contains("starting: "))
        {
            row.node = Err(Absence::Unwilling {
                wish: "is starting",
                advice: "its log and `quorate health` say why it is waiting",
            });
        }
        // The next look must find the cluster even if the seeds have died.
        let alive = rows.iter().filter(|row| row.node.is_ok());
        addresses = alive
            .filter_map(|row| row.address.clone())
            .chain(seeds.clone())
            .collect();
        let mut status = Status::new(rows).showing_keys();
        status.trust(heard_voters(&status, &login));
        status
    };
    if arguments.watch {
        return watch(look, arguments);
    }
    let (status, is_late) = match arguments.wait {
        Some(condition) => {
            let local = local_address.as_ref();
            wait(look, condition, arguments.timeout, &login, local)
        }
        None => (look(), false),
    };
    let text = match arguments.json {
        true => format!("{:#}\n", status.to_json()),
        false => text_of(&status, arguments.all),
    };
    stdout().write_all(text.as_bytes())?;
    if is_late {
        return Err(Failure::running(format!(
            "gave up waiting after {:?}; the status says why, and --timeout allows more time",
            arguments.timeout
        )));
    }
    let is_good =
        arguments.wait.is_some() || (status.serves_all_slots() && !status.lacks_disk_space());
    Ok(ExitCode::from(u8::from(!is_good)))
}

/// Returns the voters that only the cluster reaches, if the status would otherwise deny the quorum.
fn heard_voters(status: &Status, login: &Login) -> Vec<u64> {
    let Some((address, first)) = status.witness() else {
        return Vec::new();
    };
    let (started, asked_ms) = (Instant::now(), first.server.wall_us / 1_000);
    loop {
        thread::sleep(WAIT_INTERVAL);
        let node = ask(address, login, CONNECT_TIMEOUT).ok();
        let Some(node) = node.filter(|it| it.leader.is_some()) else {
            return Vec::new();
        };
        let (heard, connected) = (status.heard_by(&node, asked_ms), status.heard_by(&node, 0));
        if heard == connected || started.elapsed() >= HEARING_PATIENCE {
            return heard;
        }
    }
}

/// A terminal gets one screen, or else the columns that fit. A pipe gets all.
fn text_of(status: &Status, shows_all: bool) -> String {
    let width = terminal_width(stdout()).unwrap_or(usize::MAX);
    match stdout().is_terminal() && !shows_all {
        true => status.to_screen(width),
        false => status.to_text_within(width),
    }
}

fn watch(
    mut look: impl FnMut() -> Status,
    arguments: &StatusArguments,
) -> Result<ExitCode, Failure> {
    loop {
        let status = look();
        let text = match (arguments.json, stdout().is_terminal()) {
            (true, _) => status.to_json().to_string(),
            (false, true) => format!("{CLEAR_SCREEN}{}", text_of(&status, arguments.all)),
            (false, false) => status.to_text(),
        };
        writeln!(stdout(), "{text}")?;
        thread::sleep(WATCH_INTERVAL);
    }
}

/// Returns the first reason why the standbys of another shard are not all ready.
fn other_standby_obstacle(status: &Status, login: &Login) -> Option<String> {
    status.other_leaders().find_map(|(number, leader)| {
        let obstacle = match leader.parse() {
            Ok(leader) => Status::new(survey(&[leader], login)).standby_obstacle(0)?,
            Err(_) => "no leader is known".to_owned(),
        };
        Some(format!("shard {number}: {obstacle}"))
    })
}

/// Scripts wait for these conditions after a start of the local node, so the other members cannot meet them alone.
fn local_obstacle(local: &Address, condition: Condition, login: &Login) -> Option<String> {
    if !matches!(condition, Condition::Ready | Condition::CaughtUp) {
        return None;
    }
    let error = ask(local, login, CONNECT_TIMEOUT).err()?;
    Some(format!("the node of this machine does not answer: {error}"))
}

/// Returns the last status, and true if the time ran out.
fn wait(
    mut look: impl FnMut() -> Status,
    condition: Condition,
    timeout: Duration,
    login: &Login,
    local: Option<&Address>,
) -> (Status, bool) {
    let started = Instant::now();
    // Under load no follower is ever level with the leader. A node has caught up if it has applied
    // everything that was committed at the previous look.
    let mut goal = None;
    let mut progress = Progress::new();
    loop {
        let status = look();
        let obstacle = match (status.is_healthy(), condition) {
            (false, _) => Some(status.sentence()),
            (true, Condition::Ready) => None,
            (true, Condition::Resting) => status.unrest(),
            (true, Condition::Even) => status.imbalance(),
            (true, Condition::Standby) => status
                .standby_obstacle(goal.unwrap_or(status.commit()))
                .or_else(|| other_standby_obstacle(&status, login)),
            (true, Condition::CaughtUp) => status.obstacle(goal.unwrap_or(status.commit())),
        };
        let Some(obstacle) = obstacle.or_else(|| local_obstacle(local?, condition, login)) else {
            return (status, false);
        };
        if started.elapsed() >= timeout {
            return (status, true);
        }
        let (spent, allowed) = (started.elapsed().as_secs(), timeout.as_secs());
        progress.show(|| format!("waiting, {spent} of {allowed} s: {obstacle}"));
        goal = status.is_healthy().then(|| status.commit());
        thread::sleep(WAIT_INTERVAL);
    }
}
