//! A reader that goes on from its last id gets every entry that the feed keeps, or a later event `lost`.

use super::broken;
use crate::judges::Violation;

/// An entry of a change feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub id: String,
    pub key: String,
    pub event: String,
}

/// Compares the entries that a reader has got with those of the feed in the end.
///
/// # Errors
/// If the property is broken.
pub fn check(read: &[Change], kept: &[Change]) -> Result<(), Violation> {
    for change in kept.iter().rev() {
        if !read.contains(change) {
            return broken(
                "feed",
                format!("the reader has missed {change:?}, and has got no event `lost` since"),
            );
        }
        if change.event == "lost" {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_event_excuses_a_gap() {
        let kept = [("1-1", "set"), ("2-2", "lost"), ("3-3", "set")].map(|(id, event)| Change {
            id: id.to_owned(),
            key: String::new(),
            event: event.to_owned(),
        });
        assert_eq!(check(&kept[1..], &kept), Ok(()));
        assert!(check(&kept[2..], &kept).is_err());
        assert!(check(&kept[..2], &kept).is_err());
    }
}
