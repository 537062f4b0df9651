//! Lists, hashes, sets and sorted sets. Each function returns `None` for a form that the model does not know.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use crate::history::Reply;
use crate::model::encoded::geohash;
use crate::model::{count, integer, natural, text};

pub(super) fn list(list: &mut VecDeque<Vec<u8>>, name: &str, args: &[&[u8]]) -> Option<Reply> {
    let pop = match name {
        "LPOP" => VecDeque::pop_front,
        _ => VecDeque::pop_back,
    };
    Some(match (name, args) {
        ("LPUSH", [_, ..]) => {
            args.iter()
                .for_each(|element| list.push_front(element.to_vec()));
            count(list.len())
        }
        ("RPUSH", [_, ..]) => {
            list.extend(args.iter().map(|element| element.to_vec()));
            count(list.len())
        }
        ("LPOP" | "RPOP", []) => pop(list).map_or(Reply::Null, Reply::Text),
        ("LPOP" | "RPOP", [most]) => match natural(most)? {
            _ if list.is_empty() => Reply::Null,
            most => texts(std::iter::from_fn(|| pop(list)).take(most)),
        },
        ("LTRIM", [first, last]) => {
            *list = list.drain(places(first, last, list.len())?).collect();
            Reply::Text(b"OK".to_vec())
        }
        ("LREM", [b"0", element]) => {
            let before = list.len();
            list.retain(|other| other != element);
            count(before - list.len())
        }
        ("LINSERT", [b"BEFORE", pivot, element]) => match list.iter().position(|it| it == pivot) {
            Some(place) => {
                list.insert(place, element.to_vec());
                count(list.len())
            }
            None if list.is_empty() => count(0),
            None => Reply::Integer(-1),
        },
        ("LRANGE", [first, last]) => texts(list.range(places(first, last, list.len())?).cloned()),
        ("LINDEX", [place]) => text(list.get(natural(place)?).map(Vec::as_slice)),
        ("LLEN", []) => count(list.len()),
        _ => return None,
    })
}

pub(super) fn hash(
    hash: &mut BTreeMap<Vec<u8>, Vec<u8>>,
    name: &str,
    args: &[&[u8]],
    told: Option<&Reply>,
) -> Option<Reply> {
    let before = hash.len();
    Some(match (name, args) {
        ("HSET", [_, ..]) if args.len().is_multiple_of(2) => {
            hash.extend(
                args.chunks(2)
                    .map(|pair| (pair[0].to_vec(), pair[1].to_vec())),
            );
            count(hash.len() - before)
        }
        ("HSETNX", [field, value]) => {
            hash.entry(field.to_vec()).or_insert_with(|| value.to_vec());
            count(hash.len() - before)
        }
        ("HDEL", [_, ..]) => count(args.iter().filter_map(|field| hash.remove(*field)).count()),
        ("HGET", [field]) => text(hash.get(*field).map(Vec::as_slice)),
        ("HLEN", []) => count(before),
        ("HGETALL", []) => texts(
            hash.iter()
                .flat_map(|(field, value)| [field, value])
                .cloned(),
        ),
        ("HSCAN", [_] | [_, b"COUNT", _]) => page(told, 2, |field| {
            Some(vec![field.to_vec(), hash.get(field)?.clone()])
        }),
        _ => return None,
    })
}

pub(super) fn set(
    set: &mut BTreeSet<Vec<u8>>,
    name: &str,
    args: &[&[u8]],
    told: Option<&Reply>,
) -> Option<Reply> {
    Some(match (name, args) {
        ("SADD", [_, ..]) => count(
            args.iter()
                .filter(|member| set.insert(member.to_vec()))
                .count(),
        ),
        ("SREM", [_, ..]) => count(args.iter().filter(|member| set.remove(**member)).count()),
        ("SPOP" | "SRANDMEMBER", []) => {
            let chosen = told
                .and_then(Reply::text)
                .and_then(|member| set.get(member));
            let chosen = chosen.or(set.first()).cloned();
            if let ("SPOP", Some(member)) = (name, &chosen) {
                set.remove(member);
            }
            chosen.map_or(Reply::Null, Reply::Text)
        }
        ("SISMEMBER", [member]) => count(set.contains(*member).into()),
        ("SCARD", []) => count(set.len()),
        ("SMEMBERS", []) => texts(set.iter().cloned()),
        ("SSCAN", [_] | [_, b"COUNT", _]) => {
            page(told, 1, |member| Some(vec![set.get(member)?.clone()]))
        }
        _ => return None,
    })
}

pub(super) fn sorted_set(
    scores: &mut BTreeMap<Vec<u8>, i64>,
    name: &str,
    args: &[&[u8]],
    told: Option<&Reply>,
) -> Option<Reply> {
    let before = scores.len();
    let digits = |score: i64| score.to_string().into_bytes();
    let with_scores = |ranked: &[(i64, Vec<u8>)]| {
        texts(
            ranked
                .iter()
                .flat_map(|(score, member)| [member.clone(), digits(*score)]),
        )
    };
    Some(match (name, args) {
        ("ZADD", [_, ..]) if args.len().is_multiple_of(2) => {
            for pair in args.chunks(2) {
                scores.insert(pair[1].to_vec(), integer(pair[0])?);
            }
            count(scores.len() - before)
        }
        ("GEOADD", [longitude, latitude, member]) => {
            scores.insert(member.to_vec(), geohash(longitude, latitude)?);
            count(scores.len() - before)
        }
        ("ZINCRBY", [amount, member]) => {
            let score = scores.entry(member.to_vec()).or_default();
            *score = score.saturating_add(integer(amount)?);
            Reply::Text(digits(*score))
        }
        ("ZREM", [_, ..]) => count(
            args.iter()
                .filter_map(|member| scores.remove(*member))
                .count(),
        ),
        ("ZPOPMIN" | "ZPOPMAX", [] | [_]) => {
            let mut taken = ranked(scores);
            if name == "ZPOPMAX" {
                taken.reverse();
            }
            taken.truncate(args.first().map_or(Some(1), |most| natural(most))?);
            for (_, member) in &taken {
                scores.remove(member);
            }
            with_scores(&taken)
        }
        ("ZSCORE", [member]) => text(scores.get(*member).copied().map(digits).as_deref()),
        ("ZRANK", [member]) => {
            let rank = ranked(scores).iter().position(|(_, other)| other == member);
            rank.map_or(Reply::Null, count)
        }
        ("ZCARD", []) => count(before),
        ("ZRANGE", [first, last, b"WITHSCORES"]) => {
            with_scores(&ranked(scores)[places(first, last, before)?])
        }
        ("ZSCAN", [_] | [_, b"COUNT", _]) => page(told, 2, |member| {
            Some(vec![member.to_vec(), digits(*scores.get(member)?)])
        }),
        _ => return None,
    })
}

fn ranked(scores: &BTreeMap<Vec<u8>, i64>) -> Vec<(i64, Vec<u8>)> {
    let mut ranked: Vec<_> = scores
        .iter()
        .map(|(member, score)| (*score, member.clone()))
        .collect();
    ranked.sort_unstable();
    ranked
}

/// Returns a page of a scan. The server chooses the cursor and the members; `look_up` gives the `width` items of each.
fn page(
    told: Option<&Reply>,
    width: usize,
    look_up: impl Fn(&[u8]) -> Option<Vec<Vec<u8>>>,
) -> Reply {
    let mut told = told.into_iter().flat_map(Reply::texts);
    let cursor = told.next().unwrap_or(b"0").to_vec();
    texts(std::iter::once(cursor).chain(told.step_by(width).filter_map(look_up).flatten()))
}

/// Returns the places from `first` to `last`. Negative ones count from the end.
fn places(first: &[u8], last: &[u8], length: usize) -> Option<Range<usize>> {
    let length = length as i64;
    let from_start = |place: i64| if place < 0 { place + length } else { place };
    let start = from_start(integer(first)?).clamp(0, length);
    let end = from_start(integer(last)?)
        .saturating_add(1)
        .clamp(start, length);
    Some(start as usize..end as usize)
}

fn texts(texts: impl Iterator<Item = Vec<u8>>) -> Reply {
    Reply::List(texts.map(Reply::Text).collect())
}
