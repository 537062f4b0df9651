//! The leader's change to the map of hot keys, as the log holds it.

/// The word that follows QUORATE SET in these entries.
const NAME: &[u8] = b"memory-heat";

/// New cells for some parts of the map. The log holds each as `u8 part | u16 length | cells`,
/// little-endian.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HeatChange {
    pub(crate) parts: Vec<(u8, Vec<u8>)>,
}

impl HeatChange {
    /// The bytes that precede the cells of a part.
    pub(crate) const HEADER_BYTES: usize = 3;

    /// Returns the arguments of the QUORATE SET that makes this change. No client can send its
    /// empty command name.
    pub fn to_args(&self) -> [Vec<u8>; 4] {
        let mut value = Vec::new();
        for (part, cells) in &self.parts {
            value.push(*part);
            value.extend((cells.len() as u16).to_le_bytes());
            value.extend(cells);
        }
        [Vec::new(), b"SET".into(), NAME.into(), value]
    }

    /// Reverses [`HeatChange::to_args`]. Returns `None` for any other QUORATE SET.
    pub(crate) fn of_args(args: &[&[u8]]) -> Option<HeatChange> {
        let [b"", _, NAME, mut value] = *args else {
            return None;
        };
        let mut parts = Vec::new();
        while !value.is_empty() {
            let (&[part, low, high], rest) = value.split_first_chunk()?;
            let (cells, rest) = rest.split_at_checked(u16::from_le_bytes([low, high]).into())?;
            parts.push((part, cells.to_vec()));
            value = rest;
        }
        Some(HeatChange { parts })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_has_its_stored_form_and_a_cut_one_is_refused() {
        let parts = vec![(7, vec![]), (255, vec![1, 2])];
        let (change, value) = (HeatChange { parts }, [7, 0, 0, 255, 2, 0, 1, 2]);
        assert_eq!(change.to_args()[2..], [&b"memory-heat"[..], &value]);
        let parse = |value| HeatChange::of_args(&[b"", b"SET", NAME, value]);
        assert_eq!(parse(&value), Some(change));
        assert!((4..value.len()).all(|length| parse(&value[..length]).is_none()));
    }
}
