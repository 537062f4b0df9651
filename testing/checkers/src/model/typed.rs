//! Commands on one key of a type other than plain strings.
//!
//! Replies are compared in a flat form without nested lists, which is the same for RESP2 and RESP3.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::history::Reply;
use crate::model::json::{self, Document};
use crate::model::stream::Stream;
use crate::model::{Contents, WRONG_TYPE, collections, encoded};

/// The type that a command works on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Type {
    List,
    Hash,
    Set,
    SortedSet,
    Stream,
    Bitmap,
    Sketch,
    Json,
}

/// Each type with its writes and its reads.
#[rustfmt::skip]
const COMMANDS: [(Type, &[&str], &[&str]); 8] = [
    (Type::List, &["LPUSH", "RPUSH", "LPOP", "RPOP", "LTRIM", "LREM", "LINSERT"], &["LRANGE", "LLEN", "LINDEX"]),
    (Type::Hash, &["HSET", "HSETNX", "HDEL"], &["HGET", "HLEN", "HGETALL", "HSCAN"]),
    (Type::Set, &["SADD", "SREM", "SPOP"], &["SISMEMBER", "SCARD", "SMEMBERS", "SRANDMEMBER", "SSCAN"]),
    (Type::SortedSet, &["ZADD", "ZINCRBY", "ZREM", "ZPOPMIN", "ZPOPMAX", "GEOADD"], &["ZSCORE", "ZRANK", "ZCARD", "ZRANGE", "ZSCAN"]),
    (Type::Stream, &["XADD", "XDEL", "XGROUP", "XREADGROUP", "XACK"], &["XLEN", "XRANGE", "XPENDING"]),
    (Type::Bitmap, &["SETBIT"], &["GETBIT", "BITCOUNT"]),
    (Type::Sketch, &["PFADD"], &["PFCOUNT"]),
    (Type::Json, &["JSON.SET", "JSON.DEL", "JSON.ARRAPPEND", "JSON.ARRPOP", "JSON.NUMINCRBY"], &["JSON.GET", "JSON.ARRLEN", "JSON.OBJLEN"]),
];

/// A value with elements.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Collection {
    List(VecDeque<Vec<u8>>),
    Hash(BTreeMap<Vec<u8>, Vec<u8>>),
    Set(BTreeSet<Vec<u8>>),
    /// A set after an SPOP with a lost reply. Every reply fits until SMEMBERS shows the members again.
    UnknownSet,
    /// Members and their scores. The model knows only whole scores.
    SortedSet(BTreeMap<Vec<u8>, i64>),
    Stream(Stream),
    /// A HyperLogLog, as the exact set that it estimates.
    Sketch(BTreeSet<Vec<u8>>),
    /// `None` stands for a missing key, while a command runs.
    Json(Option<Document>),
}

impl Collection {
    /// Returns the number of elements.
    #[expect(clippy::len_without_is_empty, reason = "callers need only the count")]
    pub fn len(&self) -> usize {
        match self {
            Collection::List(list) => list.len(),
            Collection::Hash(hash) => hash.len(),
            Collection::Set(set) | Collection::Sketch(set) => set.len(),
            Collection::UnknownSet => 0,
            Collection::SortedSet(scores) => scores.len(),
            Collection::Stream(stream) => stream.len(),
            Collection::Json(document) => document.as_ref().map_or(0, Document::len),
        }
    }

    /// Returns the fields or members that a scan walks through.
    pub fn members(&self) -> BTreeSet<Vec<u8>> {
        match self {
            Collection::Hash(hash) => hash.keys().cloned().collect(),
            Collection::Set(set) => set.clone(),
            Collection::SortedSet(scores) => scores.keys().cloned().collect(),
            _ => BTreeSet::new(),
        }
    }

    /// Returns true if a key with this value exists.
    fn exists(&self) -> bool {
        match self {
            Collection::UnknownSet => true,
            Collection::Stream(stream) => *stream != Stream::default(),
            Collection::Json(document) => document.is_some(),
            other => other.len() > 0,
        }
    }
}

/// A command without its key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Typed {
    pub name: &'static str,
    pub args: Vec<Vec<u8>>,
    pub is_read: bool,
    of: Type,
}

impl Typed {
    /// Returns the command of a name in any case, without arguments.
    pub fn named(name: &[u8]) -> Option<Typed> {
        COMMANDS.iter().find_map(|&(of, writes, reads)| {
            let mut names = writes.iter().chain(reads);
            let name = names.find(|known| known.as_bytes().eq_ignore_ascii_case(name))?;
            Some(Typed {
                name,
                args: Vec::new(),
                is_read: reads.contains(name),
                of,
            })
        })
    }

    /// Returns `None` if the model does not know the command in this form.
    pub fn new(name: &str, args: &[&[u8]]) -> Option<Typed> {
        let mut command = Typed::named(name.as_bytes())?;
        command.args = args.iter().map(|arg| arg.to_vec()).collect();
        // Every command reads all of its arguments, also on a missing key.
        command.execute(&mut Contents::default(), None)?;
        Some(command)
    }

    /// Executes the command. See [`Kind::apply`](super::Kind::apply).
    pub fn apply(&self, contents: &mut Contents, told: Option<&Reply>) -> Reply {
        self.execute(contents, told)
            .expect("the arguments were checked when the command was made")
    }

    /// Returns a server's reply in the model's form: flat, and sorted where the order is the server's choice.
    pub fn normalize(&self, reply: &Reply) -> Reply {
        let (width, items) = match (self.name, flatten(reply)) {
            ("SMEMBERS", Reply::List(items)) => (1, items),
            ("HGETALL", Reply::List(items)) => (2, items),
            ("JSON.NUMINCRBY", Reply::Text(text)) => {
                return json::numbers(&text).unwrap_or(Reply::Text(text));
            }
            (_, flat) => return flat,
        };
        let mut groups: Vec<&[Reply]> = items.chunks(width).collect();
        groups.sort_by_key(|group| group[0].text());
        Reply::List(groups.concat())
    }

    fn execute(&self, contents: &mut Contents, told: Option<&Reply>) -> Option<Reply> {
        let args: Vec<&[u8]> = self.args.iter().map(Vec::as_slice).collect();
        let (name, args) = (self.name, &args[..]);
        let wrong_type = || Some(Reply::Error(WRONG_TYPE.to_owned()));
        let empty = match self.of {
            Type::Bitmap if contents.collection.is_some() => return wrong_type(),
            Type::Bitmap => return encoded::bitmap(&mut contents.value, name, args),
            _ if contents.value.is_some() => return wrong_type(),
            Type::List => Collection::List(VecDeque::new()),
            Type::Hash => Collection::Hash(BTreeMap::new()),
            Type::Set => Collection::Set(BTreeSet::new()),
            Type::SortedSet => Collection::SortedSet(BTreeMap::new()),
            Type::Stream => Collection::Stream(Stream::default()),
            Type::Sketch => Collection::Sketch(BTreeSet::new()),
            Type::Json => Collection::Json(None),
        };
        let collection = contents.collection.get_or_insert(empty);
        let reply = match (self.of, &mut *collection) {
            (Type::List, Collection::List(list)) => collections::list(list, name, args),
            (Type::Hash, Collection::Hash(hash)) => collections::hash(hash, name, args, told),
            (Type::Set, Collection::Set(set))
                if name == "SPOP" && told.is_none() && set.len() > 1 =>
            {
                *collection = Collection::UnknownSet;
                Some(Reply::Null)
            }
            (Type::Set, Collection::Set(set)) => collections::set(set, name, args, told),
            (Type::Set, Collection::UnknownSet) => {
                if let ("SMEMBERS", Some(told)) = (name, told) {
                    *collection = Collection::Set(told.texts().map(<[u8]>::to_vec).collect());
                }
                Some(told.cloned().unwrap_or(Reply::Null))
            }
            (Type::SortedSet, Collection::SortedSet(scores)) => {
                collections::sorted_set(scores, name, args, told)
            }
            (Type::Stream, Collection::Stream(stream)) => stream.execute(name, args),
            (Type::Sketch, Collection::Sketch(set)) => encoded::sketch(set, name, args, told),
            (Type::Json, Collection::Json(document)) => json::execute(document, name, args),
            _ => wrong_type(),
        };
        if !collection.exists() {
            *contents = Contents::default();
        }
        reply
    }
}

/// Dissolves the lists within a list, and cuts an error down to its code.
pub fn flatten(reply: &Reply) -> Reply {
    match reply {
        Reply::List(items) => {
            let mut flat = Vec::with_capacity(items.len());
            for item in items {
                match flatten(item) {
                    Reply::List(inner) => flat.extend(inner),
                    other => flat.push(other),
                }
            }
            Reply::List(flat)
        }
        Reply::Error(text) => Reply::Error(text.split(' ').take(1).collect()),
        other => other.clone(),
    }
}
