//! Another user, who sends a sidecar's controls itself. Resuming must grant it no right.
//!
//! In each round, it gets a new user, and tries to resume a session whose secret it knows. Then it opens a session
//! of its own, and asks for the messages from before that session, or from before its right to their channel.

use resp::encode_request;

use super::super::Deployment;
use super::links::News;
use super::workload::CHANNEL;
use crate::clients::dice::Dice;
use crate::judges::Violation;
use crate::tape::SiteKind;

/// The number of its machine, which no sidecar has.
const OWNER: usize = 2;

/// The time for which it reads replies.
const VISIT_US: u64 = 150_000;

/// The time in which an unanswered change of users can still take effect.
const DOUBT_US: u64 = 10_000_000;

#[derive(Default)]
pub(super) struct Guest {
    step: Step,
    round: u64,
    /// True if its user has the right to the channel from the start.
    has_right: bool,
    /// The time of the request that gives it both a session and that right.
    entitled_us: u64,
    next_us: u64,
    /// The link of the present step, and the bytes that it has brought.
    visit: Option<(usize, Vec<u8>)>,
}

#[derive(Clone, Copy, Default)]
enum Step {
    #[default]
    Enrol,
    Steal,
    Open,
    Replay(u64),
}

impl Deployment<'_> {
    pub(super) fn run_guest(&mut self, may_begin: bool) -> Result<(), Violation> {
        let (now_us, all) = (self.now_us(), &mut self.sidecars);
        if let Some((number, bytes)) = &mut all.guest.visit {
            while let Some(news) = all.links.next_news(*number, now_us) {
                if let News::Bytes(more) = news {
                    bytes.extend(more);
                }
            }
        }
        if now_us < all.guest.next_us {
            return Ok(());
        }
        if let Some((number, bytes)) = all.guest.visit.take() {
            all.links.close(number);
            return self.judge_visit(&String::from_utf8_lossy(&bytes));
        }
        all.guest.next_us = now_us + VISIT_US;
        if may_begin && let Some(mut dice) = self.cluster.dice(SiteKind::Sidecar, 1) {
            self.begin_visit(&mut dice);
        }
        Ok(())
    }

    fn begin_visit(&mut self, dice: &mut Dice) {
        let (now_us, place) = (self.now_us(), self.contact(0));
        let all = &mut self.sidecars;
        let mut processes = all.machines.iter().filter_map(|it| it.process.as_ref());
        let [id, secret, generation] = processes.find_map(|it| it.last_session).unwrap_or([0; 3]);
        let guest = &mut all.guest;
        let user = format!("guest{}", guest.round);
        let grant = format!("ACL SETUSER {user} &{CHANNEL}");
        let script = match guest.step {
            Step::Enrol => {
                guest.has_right = dice.percent(60);
                let channels = if guest.has_right {
                    "allchannels"
                } else {
                    "resetchannels"
                };
                format!("ACL SETUSER {user} on >word allkeys +@all {channels}")
            }
            Step::Steal if dice.percent(50) => {
                format!("AUTH {user} word;@attach {id} {secret} {generation}")
            }
            Step::Steal => format!("AUTH {user} word;@resume {id} {secret} {}", generation + 9),
            Step::Open => {
                guest.entitled_us = now_us;
                format!("AUTH {user} word;@open 7")
            }
            Step::Replay(own) => {
                let index = kv::Store::opening_index(own) + 1;
                let (first, index) = match guest.has_right {
                    true => ("PING", index.saturating_sub(dice.below(40))),
                    false => (&*grant, index),
                };
                if !guest.has_right {
                    guest.entitled_us = now_us;
                }
                format!(
                    "{first};AUTH {user} word;@attach {own} 7 0;@hold;SUBSCRIBE {CHANNEL};@replay {index} 0 0"
                )
            }
        };
        if script.starts_with("ACL") {
            let changed_us = &mut all.limits.shared.users_changed_us;
            *changed_us = (*changed_us).max(now_us + VISIT_US);
        }
        let number = all.links.open(OWNER, place);
        for command in script.split(';') {
            let words = Vec::from_iter(command.split(' '));
            encode_request(&mut all.links.link(number).output, &words);
        }
        guest.visit = Some((number, Vec::new()));
    }

    fn judge_visit(&mut self, replies: &str) -> Result<(), Violation> {
        let (now_us, all) = (self.now_us(), &mut self.sidecars);
        let guest = &mut all.guest;
        let changes_users = match guest.step {
            Step::Enrol => true,
            Step::Replay(_) => !guest.has_right,
            Step::Steal | Step::Open => false,
        };
        if changes_users && !replies.starts_with("+OK") {
            all.limits.shared.users_changed_us = now_us + DOUBT_US;
        }
        let next = match (guest.step, replies.strip_prefix("+OK\r\n")) {
            (Step::Enrol, Some(_)) => Some(Step::Steal),
            (Step::Steal, Some(rest)) if rest.starts_with("+OK") => {
                return Err(Violation {
                    property: "rights",
                    detail: "a user has taken the session of another".to_owned(),
                });
            }
            (Step::Steal, _) => Some(Step::Open),
            (Step::Open, Some(rest)) => {
                let id = rest.trim().strip_prefix(':').and_then(|it| it.parse().ok());
                id.map(Step::Replay)
            }
            (Step::Replay(_), _) => {
                for message in replies.split("\r\nmessage\r\n").skip(1) {
                    if let Some(number) = message.lines().nth(3).and_then(|it| it.parse().ok()) {
                        all.ledger.messages.check_right(number, guest.entitled_us)?;
                    }
                }
                None
            }
            _ => None,
        };
        guest.step = next.unwrap_or_default();
        if next.is_none() {
            // Each round leaves a user behind, and excuses some subscribers.
            guest.round += 1;
            guest.next_us = now_us + 3_000_000 * guest.round;
        }
        Ok(())
    }
}
