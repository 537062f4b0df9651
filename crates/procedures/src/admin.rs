//! Sends administrative commands to the leader.
//!
//! Other nodes redirect to it. A refused request had no effect and can be retried. An unanswered
//! one may have taken effect, so the user is told.

pub(crate) mod charter;

use std::time::Duration;

use group::ChangeRefusal;
use management::config::Address;
use resp::Value;

use crate::console::{CallError, Console};
use crate::outcome::Failure;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// It exceeds a node's default `request-timeout`.
const PATIENCE: Duration = Duration::from_secs(30);
/// The delay between attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// The error if nodes answer but none leads. It explains more than a failure to reach the others.
const NO_LEADER: &str = "no leader answers: a majority of the voters must run; `quorate status` names the missing nodes";

/// A client for administrative commands.
pub struct Admin<'a> {
    /// Known client addresses, with the likely leader first.
    addresses: Vec<Address>,
    console: &'a dyn Console,
    /// The time limit for an answer, for finding a leader, and for waiting on another change.
    patience: Duration,
}

/// The reason why a request was refused. It had no effect.
enum Refusal {
    /// Retry at the leader, whose address may be known.
    Elsewhere(Option<Address>),
    /// Retry after a moment.
    NotNow(String),
    /// Do not retry.
    Never(String),
}

/// A member, as the leader describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub id: u64,
    pub peer_addr: String,
    pub client_addr: Option<Address>,
    pub is_voter: bool,
    pub is_alive: bool,
    pub matched: u64,
    /// The member's pending change, or empty.
    pub intent: String,
}

/// The reply of QUORATE MEMBERS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Members {
    pub node: u64,
    pub leader: u64,
    pub commit: u64,
    /// True while a membership change is in progress.
    pub is_changing: bool,
    pub members: Vec<Member>,
}

impl Members {
    /// Reads the reply; `None` if it is something else.
    pub fn parse(value: &Value) -> Option<Members> {
        let number = |name: &str| u64::try_from(field(value, name)?.as_integer()?).ok();
        let members = field(value, "members")?.as_slice()?;
        Some(Members {
            node: number("node")?,
            leader: number("leader")?,
            commit: number("commit")?,
            is_changing: !text(value, "change")?.is_empty(),
            members: members.iter().map(member).collect::<Option<_>>()?,
        })
    }

    pub fn find(&self, id: u64) -> Option<&Member> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Formats the voters' ids.
    pub fn voters(&self) -> String {
        let voters = self.members.iter().filter(|member| member.is_voter);
        let ids: Vec<String> = voters.map(|member| member.id.to_string()).collect();
        ids.join(", ")
    }
}

fn member(value: &Value) -> Option<Member> {
    let number = |name: &str| u64::try_from(field(value, name)?.as_integer()?).ok();
    Some(Member {
        id: number("id")?,
        peer_addr: text(value, "peer-address")?,
        client_addr: text(value, "client-address")?.parse().ok(),
        is_voter: text(value, "role")? == "voter",
        is_alive: text(value, "alive")? == "yes",
        matched: number("matched")?,
        intent: text(value, "intent")?,
    })
}

/// A field of a map, which RESP2 sends as a flat array.
pub fn field<'a>(value: &'a Value, name: &str) -> Option<&'a Value> {
    let mut pairs = value.as_slice()?.as_chunks::<2>().0.iter();
    let pair = pairs.find(|pair| pair[0].as_bytes() == Some(name.as_bytes()))?;
    Some(&pair[1])
}

pub fn text(value: &Value, name: &str) -> Option<String> {
    let bytes = field(value, name)?.as_bytes()?;
    Some(String::from_utf8_lossy(bytes).into_owned())
}

impl<'a> Admin<'a> {
    /// A cluster with nodes at these addresses. There is at least one.
    pub fn new(addresses: Vec<Address>, console: &'a dyn Console) -> Self {
        Admin {
            addresses,
            console,
            patience: PATIENCE,
        }
    }

    /// Lets requests give up earlier.
    pub fn limit_patience(&mut self, most: Duration) {
        self.patience = most.min(PATIENCE);
    }

    /// Sends a request to the leader and returns its reply. Retries temporary refusals, and lost
    /// connections if `is_repeatable`.
    pub fn ask(&mut self, args: &[&str], is_repeatable: bool) -> Result<Value, Failure> {
        let started = self.console.now();
        let mut at = 0;
        let mut last_refusal = None;
        loop {
            let address = self.addresses[at % self.addresses.len()].clone();
            let problem = match self.call(&address, args) {
                Ok(value) => match refusal(&value) {
                    None => {
                        self.prefer(address);
                        return Ok(value);
                    }
                    Some(Refusal::Never(text)) if text.starts_with("NOAUTH") => {
                        return Err(Failure::running(format!(
                            "{address} answers {text} Give the password with --pass-file"
                        )));
                    }
                    Some(Refusal::Never(text)) => return Err(Failure::running(text)),
                    Some(Refusal::NotNow(text)) => last_refusal.insert(text).clone(),
                    Some(Refusal::Elsewhere(leader)) => {
                        at += 1;
                        if let Some(leader) = leader {
                            self.prefer(leader);
                            at = 0;
                        }
                        last_refusal.insert(NO_LEADER.to_owned()).clone()
                    }
                },
                Err(CallError::BeforeSent(error)) => {
                    if error.is_of_the_login() {
                        return Err(Failure::usage(error));
                    }
                    at += 1;
                    error.to_string()
                }
                Err(CallError::AfterSent(error)) if !is_repeatable => {
                    return Err(Failure::running(format!(
                        "{error}: the change may or may not have been made; check with `quorate status`"
                    )));
                }
                Err(CallError::AfterSent(error)) => {
                    at += 1;
                    error.to_string()
                }
            };
            if self.console.now() - started > self.patience {
                return Err(Failure::running(last_refusal.unwrap_or(problem)));
            }
            self.console.sleep(PAUSE);
        }
    }

    /// Returns the leader's view of the members.
    pub fn members(&mut self) -> Result<Members, Failure> {
        let started = self.console.now();
        loop {
            let mut problem = NO_LEADER.to_owned();
            let mut has_answer = false;
            for address in self.addresses.clone() {
                match self.call(&address, &["QUORATE", "MEMBERS"]) {
                    Ok(value) => {
                        if let Some(members) = Members::parse(&value) {
                            has_answer = true;
                            self.learn(&members);
                            if members.node == members.leader {
                                self.prefer(address);
                                return Ok(members);
                            }
                        } else if let Some(error) = value.as_error() {
                            problem = String::from_utf8_lossy(error).into_owned();
                        }
                    }
                    Err(CallError::BeforeSent(error)) if error.is_of_the_login() => {
                        return Err(Failure::usage(error));
                    }
                    Err(CallError::BeforeSent(error) | CallError::AfterSent(error)) => {
                        problem = error.to_string();
                    }
                }
            }
            if self.console.now() - started > self.patience {
                return Err(Failure::running(if has_answer {
                    NO_LEADER
                } else {
                    &problem
                }));
            }
            self.console.sleep(PAUSE);
        }
    }

    /// The first address, to be shown to people.
    pub fn seed(&self) -> &Address {
        &self.addresses[0]
    }

    pub fn console(&self) -> &'a dyn Console {
        self.console
    }

    fn call(&self, address: &Address, args: &[&str]) -> Result<Value, CallError> {
        self.console
            .exchange(address, args, CONNECT_TIMEOUT, self.patience)
    }

    fn prefer(&mut self, address: Address) {
        self.addresses.retain(|other| *other != address);
        self.addresses.insert(0, address);
    }

    /// Remembers the members' addresses, with the leader first.
    fn learn(&mut self, members: &Members) {
        for member in &members.members {
            let Some(address) = &member.client_addr else {
                continue;
            };
            if member.id == members.leader {
                self.prefer(address.clone());
            } else if !self.addresses.contains(address) {
                self.addresses.push(address.clone());
            }
        }
    }
}

/// Classifies an error reply by whether a retry can help.
fn refusal(value: &Value) -> Option<Refusal> {
    let text = String::from_utf8_lossy(value.as_error()?).into_owned();
    if let Some(rest) = text.strip_prefix("NOTLEADER ") {
        let leader = rest.rsplit_once(" at ").and_then(|(_, at)| at.parse().ok());
        return Some(Refusal::Elsewhere(leader));
    }
    let plain = text.strip_prefix("ERR ").unwrap_or(&text).to_owned();
    Some(match ChangeRefusal::recognize(&text) {
        Some(it) if it.is_passing() => Refusal::NotNow(plain),
        Some(ChangeRefusal::NeedsForce { .. }) => Refusal::Never(plain.replace("FORCE", "--force")),
        _ => Refusal::Never(plain),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_say_where_or_when_to_ask_again() {
        let of = |text: &str| refusal(&Value::Error(text.into()));
        assert!(
            of("NOTLEADER the leader is n2 at 127.0.0.1:7002").is_some_and(
                |refusal| matches!(refusal, Refusal::Elsewhere(Some(at)) if at.port == 7002)
            )
        );
        assert!(matches!(
            of("NOTLEADER no leader is known at the moment, nothing was changed; try again"),
            Some(Refusal::Elsewhere(None))
        ));
        assert!(matches!(
            of(&ChangeRefusal::Unsettled.to_string()),
            Some(Refusal::NotNow(_))
        ));
        assert!(matches!(
            of(&ChangeRefusal::NeedsForce { alive: 2 }.to_string()),
            Some(Refusal::Never(text)) if text.ends_with("--force does it all the same")
        ));
        assert!(refusal(&Value::Integer(4)).is_none());
    }

    #[test]
    fn members_are_read_from_a_flat_array() {
        let word = |text: &str| Value::Bulk(text.into());
        let member = Value::Array(vec![
            word("id"),
            Value::Integer(4),
            word("peer-address"),
            word("h:8004"),
            word("client-address"),
            word(""),
            word("role"),
            word("learner"),
            word("alive"),
            word("no"),
            word("matched"),
            Value::Integer(7),
            word("intent"),
            word("votes when it has caught up"),
        ]);
        let reply = Value::Array(vec![
            word("node"),
            Value::Integer(1),
            word("leader"),
            Value::Integer(1),
            word("term"),
            Value::Integer(3),
            word("commit"),
            Value::Integer(9),
            word("change"),
            word(""),
            word("members"),
            Value::Array(vec![member]),
        ]);
        let members = Members::parse(&reply).expect("a reply");
        assert_eq!((members.commit, members.is_changing), (9, false));
        let fourth = members.find(4).expect("a member");
        assert_eq!((fourth.matched, fourth.is_voter), (7, false));
        assert_eq!(fourth.client_addr, None);
        assert!(Members::parse(&Value::Null).is_none());
    }
}
