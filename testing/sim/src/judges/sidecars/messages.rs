//! A subscriber gets each message once until its connection closes, and nobody gets a message without the right to it.

use std::collections::{BTreeMap, BTreeSet};

use super::{Moment, broken};
use crate::judges::Violation;

const PROPERTY: &str = "messages";

/// The messages of one publisher. The text of each is its number.
#[derive(Debug, Default)]
pub struct Messages {
    all: Vec<Message>,
    /// The group that has the key of the publishing script, unless that key is moving.
    far_origin: Option<usize>,
}

#[derive(Debug)]
struct Message {
    connection: u32,
    sent: Moment,
    acknowledged_us: Option<u64>,
    is_far: bool,
    /// The group whose log has it, if that is certain. Only the messages of one log keep their order.
    origin: Option<usize>,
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
    /// Notes the group through which far messages pass now.
    pub fn note_far_origin(&mut self, origin: Option<usize>) {
        if std::mem::replace(&mut self.far_origin, origin) != origin {
            let open = self
                .all
                .iter_mut()
                .filter(|it| it.is_far && it.acknowledged_us.is_none());
            open.for_each(|it| it.origin = None);
        }
    }

    /// Returns the number of a new message. Unless it `is_far`, it passes through the first group.
    pub fn publish(&mut self, connection: u32, is_far: bool, sent: Moment) -> usize {
        self.all.push(Message {
            connection,
            sent,
            acknowledged_us: None,
            is_far,
            origin: if is_far { self.far_origin } else { Some(0) },
        });
        self.all.len() - 1
    }

    pub fn acknowledge(&mut self, number: usize, now_us: u64) {
        self.all[number].acknowledged_us = Some(now_us);
    }

    /// Checks a message that arrives, and returns the moment of its publication.
    ///
    /// # Errors
    /// If the subscriber has got it before.
    pub fn receive(&self, at: &mut Subscription, number: usize) -> Result<Moment, Violation> {
        if !at.received.insert(number) {
            broken(PROPERTY, format!("message {number} arrives twice"))?;
        }
        Ok(self.all[number].sent)
    }

    /// Checks that a subscriber has all messages that were published before its last one of the same log. With
    /// `is_complete`, it must have the later ones too.
    ///
    /// # Errors
    /// If it has a gap.
    pub fn check(&self, at: &Subscription, is_complete: bool) -> Result<(), Violation> {
        let received = at.received.iter().map(|it| (*it, &self.all[*it]));
        let lasts = BTreeMap::from_iter(received.filter_map(|it| Some((it.1.origin?, it))));
        for (number, message) in self.all.iter().enumerate() {
            let Some(acknowledged_us) = message.acknowledged_us else {
                continue;
            };
            let last = message.origin.and_then(|it| lasts.get(&it).copied());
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
        match self.all[number].acknowledged_us {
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
            let number = messages.publish(1, false, Moment { us, commit: 0 });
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
