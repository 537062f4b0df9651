//! JSON documents of the form `{"n":7,"a":["x"],"o":{"m":"y"}}`, and commands on their three members.

use crate::history::Reply;
use crate::model::size::Size;
use crate::model::{count, integer, text};

/// The code of the error for a change within a missing key.
pub(super) const NO_DOCUMENT: &str = "ERR";

/// More than the three containers and their names take.
const HEAD_BYTES_MAX: usize = 1 << 10;

/// More than a value or a name takes beside its text.
const VALUE_BYTES_MAX: usize = 96;

/// Names and values are JSON texts, with their quotes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Document {
    number: i64,
    items: Vec<String>,
    /// In the order of their insertion, except that the last one takes the place of a removed one.
    members: Vec<(String, String)>,
}

impl Document {
    /// Returns the compact text.
    pub fn text(&self) -> String {
        let members = self.members.iter().map(|(name, it)| format!("{name}:{it}"));
        let (items, members) = (self.items.join(","), Vec::from_iter(members).join(","));
        format!(r#"{{"n":{},"a":[{items}],"o":{{{members}}}}}"#, self.number)
    }

    pub(super) fn len(&self) -> usize {
        self.items.len() + self.members.len()
    }

    pub(super) fn size(&self) -> Size {
        let texts = self.items.len() + 2 * self.members.len();
        let most = HEAD_BYTES_MAX + texts * VALUE_BYTES_MAX + self.text().len();
        Size::at_most(self.len(), most)
    }

    /// Reads a document without items and members.
    fn parse(text: &str) -> Option<Document> {
        let number = text.strip_prefix(r#"{"n":"#)?;
        let number = number.strip_suffix(r#","a":[],"o":{}}"#)?;
        Some(Document {
            number: integer(number.as_bytes())?,
            ..Document::default()
        })
    }

    fn execute(&mut self, name: &str, args: &[&str]) -> Option<Reply> {
        let whole = |it: &str| text(Some(it.as_bytes()));
        let list = |reply| Reply::List(vec![reply]);
        let member = args.first().and_then(|path| path.strip_prefix("$.o."));
        let member = member.map(|name| format!("\"{name}\""));
        let place = (self.members.iter()).position(|(name, _)| Some(name) == member.as_ref());
        Some(match (name, args, member) {
            ("JSON.GET", [], _) => whole(&self.text()),
            ("JSON.GET", [_], Some(_)) => {
                let value = place.map_or("", |place| &self.members[place].1);
                whole(&format!("[{value}]"))
            }
            ("JSON.SET", [_, value], Some(member)) => {
                match place {
                    Some(place) => self.members[place].1 = (*value).to_owned(),
                    None => self.members.push((member, (*value).to_owned())),
                }
                whole("OK")
            }
            ("JSON.DEL", [_], Some(_)) => count(usize::from(
                place.map(|it| self.members.swap_remove(it)).is_some(),
            )),
            ("JSON.OBJLEN", [".o"], _) => count(self.members.len()),
            ("JSON.ARRLEN", [".a"], _) => count(self.items.len()),
            ("JSON.ARRAPPEND", ["$.a", items @ ..], _) => {
                self.items.extend(items.iter().map(|it| (*it).to_owned()));
                list(count(self.items.len()))
            }
            ("JSON.ARRPOP", ["$.a", "0"], _) => list(match self.items.is_empty() {
                true => Reply::Null,
                false => whole(&self.items.remove(0)),
            }),
            ("JSON.NUMINCRBY", ["$.n", amount], _) => {
                self.number += integer(amount.as_bytes())?;
                list(Reply::Integer(self.number))
            }
            _ => return None,
        })
    }
}

/// Executes a command on a document or on a missing key.
pub(super) fn execute(
    document: &mut Option<Document>,
    name: &str,
    args: &[&[u8]],
) -> Option<Reply> {
    let args = args.iter().map(|arg| std::str::from_utf8(arg).ok());
    let args: Vec<&str> = args.collect::<Option<_>>()?;
    if let ("JSON.SET", ["$", text, condition @ ..]) = (name, &args[..]) {
        let new = Document::parse(text)?;
        return match (condition, &document) {
            (["NX"], Some(_)) => Some(Reply::Null),
            ([] | ["NX"], _) => {
                *document = Some(new);
                Some(Reply::Text(b"OK".to_vec()))
            }
            _ => None,
        };
    }
    if let Some(document) = document {
        return document.execute(name, &args);
    }
    Document::default().execute(name, &args)?;
    Some(match name {
        "JSON.GET" | "JSON.OBJLEN" | "JSON.ARRLEN" => Reply::Null,
        "JSON.DEL" => Reply::Integer(0),
        _ => Reply::Error(NO_DOCUMENT.to_owned()),
    })
}

/// Returns the reply to JSON.NUMINCRBY in its form of RESP3. RESP2 has the text of that list.
pub(super) fn numbers(reply: &[u8]) -> Option<Reply> {
    let number = integer(reply.strip_prefix(b"[")?.strip_suffix(b"]")?)?;
    Some(Reply::List(vec![Reply::Integer(number)]))
}
