//! Tests the Levenshtein distance of terms from a word, and finds the next term that can be near.
//!
//! The automaton keeps only the diagonals of the table of distances that can be small enough, as bits. So a letter
//! costs the same for any word.

/// The greatest distance that a query can name.
const DISTANCE_MAX: usize = 3;

const DIAGONAL_COUNT: usize = 2 * DISTANCE_MAX + 1;

/// Pads the word. No term has this letter.
const NO_LETTER: u32 = u32::MAX;

/// The most letters that a leap adds to a term's start. More letters would rarely skip another term.
const LEAP_LETTERS_MAX: usize = 4;

/// One byte for each number of edits. After `at` letters of a term, bit `k` is set if those edits can turn them into
/// the first `at + k - DISTANCE_MAX` letters of the word.
type State = [u8; DISTANCE_MAX + 1];

pub(super) struct Automaton {
    /// The word, with [`DISTANCE_MAX`] pads before it and [`DIAGONAL_COUNT`] behind it.
    padded: Vec<u32>,
    distance: usize,
    is_utf8: bool,
    /// The state before each letter of the last term, up to the first letter that failed.
    states: Vec<State>,
}

impl Automaton {
    pub(super) fn new(word: impl Iterator<Item = u32>, distance: u8) -> Automaton {
        let mut padded = vec![NO_LETTER; DISTANCE_MAX];
        padded.extend(word);
        let is_utf8 = are_utf8(&padded[DISTANCE_MAX..]);
        padded.extend([NO_LETTER; DIAGONAL_COUNT]);
        Automaton {
            padded,
            distance: usize::from(distance).min(DISTANCE_MAX),
            is_utf8,
            states: Vec::new(),
        }
    }

    /// Returns true if a term is near. Otherwise it may write a lower bound for the next near term.
    pub(super) fn accepts(&mut self, term: &[u32], next: &mut Vec<u8>) -> bool {
        let mut state = [0b1, 0b11, 0b111, 0b1111].map(|it| (it << DISTANCE_MAX) & self.inside(0));
        self.states.clear();
        for (at, &letter) in term.iter().enumerate() {
            self.states.push(state);
            state = self.step(state, at, letter);
            if state[self.distance] == 0 {
                // Only UTF-8 has its bytes in the order of its letters.
                if self.is_utf8 && are_utf8(&term[..=at]) {
                    self.write_next(term, next);
                }
                return false;
            }
        }
        self.is_final(state, term.len())
    }

    /// Returns the letters of the longest near term.
    pub(super) fn letter_count_max(&self) -> usize {
        self.end() - DISTANCE_MAX + self.distance
    }

    /// Goes back from the failed letter to the last one that a greater letter can replace.
    fn write_next(&self, term: &[u32], next: &mut Vec<u8>) {
        for (at, mut state) in self.states.iter().copied().enumerate().rev() {
            let has_spare_edit = self.distance > 0 && state[self.distance - 1] != 0;
            if has_spare_edit {
                term[..=at].iter().for_each(|it| push(next, *it));
                return next.push(u8::MAX);
            }
            let mut letter = self.least_letter(state, at, term[at] + 1);
            if letter == NO_LETTER {
                continue;
            }
            term[..at].iter().for_each(|it| push(next, *it));
            for at in at..at + LEAP_LETTERS_MAX {
                push(next, letter);
                state = self.step(state, at, letter);
                if self.is_final(state, at + 1) {
                    break;
                }
                letter = self.least_letter(state, at + 1, 0);
            }
            return;
        }
    }

    /// Returns the least letter from `least` on that needs no further edit, or [`NO_LETTER`].
    #[inline]
    fn least_letter(&self, state: State, at: usize, least: u32) -> u32 {
        let (mut diagonals, mut found) = (state[self.distance], NO_LETTER);
        while diagonals != 0 {
            let letter = self.padded[at + diagonals.trailing_zeros() as usize];
            found = found.min(if letter < least { NO_LETTER } else { letter });
            diagonals &= diagonals - 1;
        }
        found
    }

    #[inline]
    fn step(&self, state: State, at: usize, letter: u32) -> State {
        let nearby = self.padded[at..][..DIAGONAL_COUNT].iter();
        let equal = nearby.rfold(0, |bits, it| bits << 1 | u8::from(*it == letter));
        let (mut next, inside) = (state.map(|it| it & equal), self.inside(at + 1));
        for edits in 0..DISTANCE_MAX {
            // One more edit replaces, inserts or deletes a letter.
            next[edits + 1] |= (state[edits] | state[edits] >> 1 | next[edits] << 1) & inside;
        }
        next
    }

    #[inline]
    fn is_final(&self, state: State, at: usize) -> bool {
        let diagonal = self.end() - at;
        diagonal < DIAGONAL_COUNT && state[self.distance] >> diagonal != 0
    }

    /// Returns the diagonals that have not passed the word's end.
    #[inline]
    fn inside(&self, at: usize) -> u8 {
        (1 << (self.end() + 1 - at).min(DIAGONAL_COUNT)) - 1
    }

    /// Returns the position behind the word's last letter.
    #[inline]
    fn end(&self) -> usize {
        self.padded.len() - DIAGONAL_COUNT
    }
}

fn are_utf8(letters: &[u32]) -> bool {
    letters.iter().all(|it| *it <= char::MAX.into())
}

#[inline]
fn push(text: &mut Vec<u8>, letter: u32) {
    let letter = char::from_u32(letter).expect("a letter of UTF-8");
    (letter.encode_utf8(&mut [0; 4]).bytes()).for_each(|it| text.push(it));
}
