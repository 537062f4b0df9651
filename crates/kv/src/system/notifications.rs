//! Keyspace notifications: messages about what happens to keys, in the channels of Redis.
//!
//! Every node applies every entry and tells its own subscribers, in one order with PUBLISH.
//! `notify-keyspace-events` is a setting of the cluster, so all nodes publish the same events.

use std::fmt;

use crate::data::KeyEvent;

/// The letters of `notify-keyspace-events`. The state stores one bit for each, so the order must not change.
const LETTERS: &str = "g$lshzxetdnKEmoca";
/// The same letters in the order in which Redis shows them.
const SHOWN: &str = "g$lshzxetdanocKEm";
/// The bits of `o` and `c`.
const REPLACEMENTS: u64 = 0b11 << 14;
/// The letters that `A` stands for.
const ALL: &str = "g$lshzxetd";

/// The event classes and channels that `notify-keyspace-events` selects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Notifications {
    /// One bit for each of [`LETTERS`].
    pub(crate) bits: u64,
}

impl Notifications {
    /// Parses the letters. There are no arrays, so `a` selects nothing.
    ///
    /// # Errors
    /// Returns Redis's reason if a letter is unknown.
    pub fn parse(letters: &[u8]) -> Result<Self, &'static str> {
        let mut bits = 0;
        for letter in letters {
            bits |= match letter {
                b'A' => bits_of(ALL),
                _ => match LETTERS.bytes().position(|known| known == *letter) {
                    Some(place) => 1 << place,
                    None => return Err("Invalid event class character. Use 'Ag$lshzxeKEtmdn'."),
                },
            };
        }
        Ok(Notifications { bits })
    }

    /// Returns true if messages about this event go to anybody.
    #[inline]
    pub fn selects(self, event: KeyEvent) -> bool {
        self.bits != 0 && self.has(class(event)) && (self.has("K") || self.has("E"))
    }

    /// The messages about an event: channel and text of each.
    pub fn messages(
        self,
        event: KeyEvent,
        database: u8,
        key: &[u8],
    ) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let name = event.name().as_bytes();
        let channel = |kind: &str, of: &[u8]| {
            let mut channel = format!("__{kind}@{database}__:").into_bytes();
            channel.extend_from_slice(of);
            channel
        };
        let of_key = self
            .has("K")
            .then(|| (channel("keyspace", key), name.to_vec()));
        let of_event = self
            .has("E")
            .then(|| (channel("keyevent", name), key.to_vec()));
        of_key.into_iter().chain(of_event)
    }

    /// Returns true if writes must report the values that they replace.
    #[inline]
    pub(crate) fn has_replacements(self) -> bool {
        self.bits & REPLACEMENTS != 0
    }

    /// Returns true if release 0.2.0 lacks one of the letters.
    pub(super) fn has_newer_letters(self) -> bool {
        self.bits & bits_of("oca") != 0
    }

    pub(super) fn has_class_of(self, event: KeyEvent) -> bool {
        self.has(class(event))
    }

    fn has(self, letter: &str) -> bool {
        self.bits & bits_of(letter) != 0
    }
}

/// The letters as CONFIG GET shows them.
impl fmt::Display for Notifications {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let has_all = self.bits & bits_of(ALL) == bits_of(ALL);
        if has_all {
            formatter.write_str("A")?;
        }
        // As in Redis, `A` leaves `n`, `o` and `c` out.
        let hidden = if has_all { "g$lshzxetdanoc" } else { "" };
        for letter in SHOWN.chars().filter(|letter| !hidden.contains(*letter)) {
            if self.has(letter.encode_utf8(&mut [0; 4])) {
                write!(formatter, "{letter}")?;
            }
        }
        Ok(())
    }
}

fn bits_of(letters: &str) -> u64 {
    let places = letters.chars().filter_map(|letter| LETTERS.find(letter));
    places.fold(0, |bits, place| bits | 1 << place)
}

fn class(event: KeyEvent) -> &'static str {
    match event {
        KeyEvent::Generic(_) => "g",
        KeyEvent::String(_) => "$",
        KeyEvent::List(_) => "l",
        KeyEvent::Set(_) => "s",
        KeyEvent::Hash(_) => "h",
        KeyEvent::SortedSet(_) => "z",
        KeyEvent::Stream(_) => "t",
        KeyEvent::Module(_) => "d",
        KeyEvent::Expired => "x",
        KeyEvent::New => "n",
        KeyEvent::Overwritten => "o",
        KeyEvent::TypeChanged => "c",
        KeyEvent::Evicted => "e",
        KeyEvent::Miss => "m",
        KeyEvent::Hidden | KeyEvent::Databases => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(letters: &str) -> String {
        let selected = Notifications::parse(letters.as_bytes()).expect("known letters");
        selected.to_string()
    }

    #[test]
    fn letters_are_shown_as_redis_shows_them() {
        for (letters, expected) in [
            ("", ""),
            ("gKE", "gKE"),
            ("KEg", "gKE"),
            ("$lshzxeKE", "$lshzxeKE"),
            ("KA", "AK"),
            ("g$lshzxetdE", "AE"),
            ("AnKE", "AKE"),
            ("En", "nE"),
            ("KEg$xn", "g$xnKE"),
            ("mAK", "AKm"),
        ] {
            assert_eq!(shown(letters), expected, "{letters}");
        }
        assert!(Notifications::parse(b"Kq").is_err());
    }

    #[test]
    fn an_event_has_one_message_for_its_key_and_one_for_its_name() {
        let event = KeyEvent::List("lpush");
        let messages = |letters: &[u8]| {
            let selected = Notifications::parse(letters).expect("known letters");
            let messages = selected.messages(event, 3, b"k");
            let texts =
                messages.map(|(channel, text)| String::from_utf8([channel, text].join(&b' ')));
            (
                selected.selects(event),
                texts.collect::<Result<Vec<_>, _>>().expect("text"),
            )
        };
        let (of_key, of_event) = ("__keyspace@3__:k lpush", "__keyevent@3__:lpush k");
        assert_eq!(
            messages(b"KEl"),
            (true, vec![of_key.into(), of_event.into()])
        );
        assert_eq!(messages(b"EA"), (true, vec![of_event.into()]));
        assert!(!messages(b"KEs").0);
        assert!(!messages(b"l").0);
        assert!(!messages(b"").0);
    }
}
