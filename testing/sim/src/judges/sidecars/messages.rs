//! A subscriber gets each message once until its connection closes, and nobody gets a message without the right to it.

use std::collections::BTreeSet;

use super::{Moment, broken};
use crate::judges::Violation;

const PROPERTY: &str = "messages";

/// The messages of one publisher. The text of each is its number.
#[derive(Debug, Default)]
pub struct Messages(Vec<Message>);

#[derive(Debug)]
struct Message {
    connection: u32,
    sent: Moment,
    acknowledged_us: Option<u64>,
}

/// One channel or pattern of one connection.
#[derive(Debug)]
pub struct Subscription {
    confirmed_us: u64,
    received: BTreeSet<usize>,
}

impl Subscription {
    pub fn new(confirmed_us: u64) -> Subscription {
        Subscription {
            confirmed_us,
            received: BTreeSet::new(),
        }
    }
}

impl Messages {
    /// Returns the number of a new message.
    pub fn publish(&mut self, connection: u32, sent: Moment) -> usize {
        self.0.push(Message {
            connection,
            sent,
            acknowledged_us: None,
        });
        self.0.len() - 1
    }

    pub fn acknowledge(&mut self, number: usize, now_us: u64) {
        self.0[number].acknowledged_us = Some(now_us);
    }

    /// Checks a message that arrives, and returns the moment of its publication.
    ///
    /// # Errors
    /// If the subscriber has got it before.
    pub fn receive(&self, at: &mut Subscription, number: usize) -> Result<Moment, Violation> {
        if !at.received.insert(number) {
            broken(PROPERTY, format!("message {number} arrives twice"))?;
        }
        Ok(self.0[number].sent)
    }

    /// Checks that a subscriber has all messages that were published before its last one. With `is_complete`, it
    /// must have the later ones too.
    ///
    /// # Errors
    /// If it has a gap.
    pub fn check(&self, at: &Subscription, is_complete: bool) -> Result<(), Violation> {
        let last = at.received.last().map(|it| (*it, &self.0[*it]));
        for (number, message) in self.0.iter().enumerate() {
            let Some(acknowledged_us) = message.acknowledged_us else {
                continue;
            };
            let precedes = |(last, it): (usize, &Message)| {
                acknowledged_us < it.sent.us
                    || (number < last && message.connection == it.connection)
            };
            if message.sent.us > at.confirmed_us
                && (is_complete || last.is_some_and(precedes))
                && !at.received.contains(&number)
            {
                let (sent_us, since_us) = (message.sent.us, at.confirmed_us);
                return broken(
                    PROPERTY,
                    format!(
                        "a subscriber since {since_us} us lacks message {number} of {sent_us} us"
                    ),
                );
            }
        }
        Ok(())
    }

    /// Checks a message for a user who had no session, or no right to the channel, before `entitled_us`.
    ///
    /// # Errors
    /// If the message is older.
    pub fn check_right(&self, number: usize, entitled_us: u64) -> Result<(), Violation> {
        match self.0[number].acknowledged_us {
            Some(at_us) if at_us < entitled_us => broken(
                "rights",
                format!(
                    "a user gets message {number} of {at_us} us, but may listen only from {entitled_us} us"
                ),
            ),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscriber_may_miss_only_early_uncertain_and_last_messages() {
        let mut messages = Messages::default();
        for (us, is_acknowledged) in [(1, true), (3, false), (5, true), (7, true), (9, true)] {
            let number = messages.publish(1, Moment { us, commit: 0 });
            if is_acknowledged {
                messages.acknowledge(number, us + 1);
            }
        }
        let mut subscription = Subscription::new(2);
        assert!(messages.receive(&mut subscription, 3).is_ok());
        assert!(messages.check(&subscription, false).is_err());
        assert!(messages.receive(&mut subscription, 2).is_ok());
        assert_eq!(messages.check(&subscription, false), Ok(()));
        assert!(messages.check(&subscription, true).is_err());
        assert!(messages.receive(&mut subscription, 2).is_err());
        assert!(messages.check_right(2, 7).is_err());
        assert_eq!(messages.check_right(3, 7), Ok(()));
    }
}
