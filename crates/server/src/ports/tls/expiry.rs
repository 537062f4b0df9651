//! The end of certificates, seen in time.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

const DAY: Duration = Duration::from_secs(24 * 3_600);

/// Days before the end at which it is logged.
const DAYS_OF_WARNING: [u64; 6] = [21, 14, 7, 3, 2, 1];

/// Remembers which warnings were given.
#[derive(Debug, Default)]
pub(super) struct Expiry {
    /// The days of the last warning, and the end that it was about.
    warned: BTreeMap<&'static str, (u64, SystemTime)>,
}

impl Expiry {
    /// Returns a warning about the certificate of a port if one is due.
    pub(super) fn judge(
        &mut self,
        port: &'static str,
        ends_at: SystemTime,
        now: SystemTime,
    ) -> Option<String> {
        let left = ends_at.duration_since(now).unwrap_or_default();
        let days = if left.is_zero() {
            0
        } else {
            let mut days = DAYS_OF_WARNING.into_iter().rev();
            days.find(|days| left <= DAY * *days as u32)?
        };
        if self.warned.insert(port, (days, ends_at)) == Some((days, ends_at)) {
            return None;
        }
        Some(match days {
            0 => format!(
                "a certificate in the chain for {port} has expired: new connections may fail until the file is replaced"
            ),
            _ => format!(
                "a certificate in the chain for {port} expires in {} hours: replace the file, no restart is needed",
                left.as_secs() / 3_600
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_come_more_often_towards_the_end_and_stop_with_a_new_certificate() {
        let mut expiry = Expiry::default();
        let end = SystemTime::UNIX_EPOCH + 1_000 * DAY;
        let mut at = |days: f64, ends_at| {
            let now = SystemTime::UNIX_EPOCH + DAY.mul_f64(1_000.0 - days);
            expiry.judge("clients", ends_at, now).is_some()
        };
        assert!(!at(30.0, end));
        assert!(at(21.0, end));
        assert!(!at(20.0, end));
        assert!(at(14.0, end));
        assert!(at(2.5, end));
        assert!(at(0.5, end));
        assert!(!at(0.4, end));
        assert!(at(-1.0, end));
        assert!(!at(-2.0, end));
        assert!(!at(-2.0, end + 90 * DAY));
    }
}
