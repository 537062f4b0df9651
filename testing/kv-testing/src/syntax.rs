//! Parses the syntax in a row of the command table, such as `key [NX | XX] member [member ...]`.

/// A part of a command's syntax.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// A keyword, or the name of an argument.
    Word(&'static str),
    /// Exactly one of these sequences.
    Choice(Vec<Vec<Part>>),
    /// One of these sequences, or nothing.
    Optional(Vec<Vec<Part>>),
    /// Any number of these sequences.
    Repeated(Vec<Vec<Part>>),
}

pub fn parse(syntax: &'static str) -> Vec<Part> {
    let mut rest = syntax;
    let (mut sequences, _) = alternatives(&mut rest);
    assert!(rest.is_empty() && sequences.len() == 1, "{syntax}");
    sequences.remove(0)
}

/// Reads up to the closing bracket. Returns true if the sequences end with `...`.
fn alternatives(rest: &mut &'static str) -> (Vec<Vec<Part>>, bool) {
    let (mut sequences, mut is_repeated) = (vec![Vec::new()], false);
    loop {
        *rest = rest.trim_start();
        let length = match rest.find([' ', '[', ']', '<', '>']) {
            Some(0) => 1,
            found => found.unwrap_or(rest.len()),
        };
        let token;
        (token, *rest) = rest.split_at(length);
        let part = match token {
            "" | "]" | ">" => return (sequences, is_repeated),
            "|" => {
                sequences.push(Vec::new());
                continue;
            }
            "..." => {
                is_repeated = true;
                continue;
            }
            "<" => Part::Choice(alternatives(rest).0),
            "[" => match alternatives(rest) {
                (inner, true) => Part::Repeated(inner),
                (inner, false) => Part::Optional(inner),
            },
            _ if token.contains('|') => {
                Part::Choice(token.split('|').map(|it| vec![Part::Word(it)]).collect())
            }
            _ => Part::Word(token),
        };
        sequences.last_mut().expect("a sequence").push(part);
    }
}
