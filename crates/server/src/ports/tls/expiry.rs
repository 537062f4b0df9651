//! The end of certificates, seen in time.

use std::collections::BTreeMap;

use management::status::Validity;

const DAY_SECONDS: u64 = 86_400;

/// Days before the end at which a certificate is logged, once it needs a warning.
const DAYS_OF_WARNING: [u64; 7] = [0, 1, 2, 3, 7, 14, 21];

/// Remembers which warnings were given.
#[derive(Debug, Default)]
pub(super) struct Expiry {
    /// The days of the last warning, and the end that it was about, by the port and the place in its chain.
    warned: BTreeMap<(&'static str, usize), (u64, u64)>,
}

impl Expiry {
    /// Returns a warning about one certificate in the chain of a port if one is due.
    pub(super) fn judge(
        &mut self,
        (port, place): (&'static str, usize),
        validity: Validity,
        now_seconds: u64,
    ) -> Option<String> {
        if now_seconds < validity.warning_seconds() {
            return None;
        }
        let left_seconds = validity.end_seconds.saturating_sub(now_seconds);
        let mut steps = DAYS_OF_WARNING.into_iter();
        let step = (
            steps.find(|days| left_seconds <= days * DAY_SECONDS)?,
            validity.end_seconds,
        );
        if self.warned.insert((port, place), step) == Some(step) {
            return None;
        }
        let left = match left_seconds {
            0 => {
                return Some(format!(
                    "a certificate in the chain for {port} has expired: new connections may fail until the file is replaced"
                ));
            }
            1..7_200 => format!("{} minutes", left_seconds / 60),
            // A part of the current second has passed.
            _ => format!("{} hours", (left_seconds - 1) / 3_600),
        };
        Some(format!(
            "a certificate in the chain for {port} expires in {left}: replace the file, no restart is needed"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns true if a warning is due some days before day 1,000, for a certificate with this end and life in days.
    fn warns(expiry: &mut Expiry, days: f64, [end, life]: [u64; 2]) -> bool {
        let validity = Validity {
            end_seconds: end * DAY_SECONDS,
            lifetime_seconds: life * DAY_SECONDS,
        };
        let now_seconds = ((1_000.0 - days) * DAY_SECONDS as f64) as u64;
        expiry
            .judge(("clients", 0), validity, now_seconds)
            .is_some()
    }

    #[test]
    fn warnings_come_more_often_towards_the_end_and_stop_with_a_new_certificate() {
        let mut expiry = Expiry::default();
        let mut at = |days: f64, end| warns(&mut expiry, days, [end, 90]);
        assert!(!at(30.0, 1_000));
        assert!(at(21.0, 1_000));
        assert!(!at(20.0, 1_000));
        assert!(at(14.0, 1_000));
        assert!(at(2.5, 1_000));
        assert!(at(0.5, 1_000));
        assert!(!at(0.4, 1_000));
        assert!(at(-1.0, 1_000));
        assert!(!at(-2.0, 1_000));
        assert!(!at(-2.0, 1_090));
    }

    #[test]
    fn a_short_certificate_is_logged_only_in_its_last_quarter() {
        let mut expiry = Expiry::default();
        let logged = [0.9, 0.3, 0.2, 0.1, 0.0].map(|days| warns(&mut expiry, days, [1_000, 1]));
        assert_eq!(logged, [false, false, true, false, true]);
    }
}
