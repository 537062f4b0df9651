//! Random requests: none panics, and no reply depends on the sharding.

use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng};
use resp::Protocol;
use search::Budget;

use super::{Shards, Table, words};
use crate::common::Plain;

const STEPS: &str = "LOAD *|LOAD 2 x __key|LOAD 3 @ AS k|ADDSCORES|APPLY ? AS k|APPLY ? AS t|APPLY ? AS k|FILTER ?|LIMIT # #|SORTBY 1 @\
    |SORTBY 3 @ DESC @ MAX #|GROUPBY 1 @|GROUPBY 2 @ @ REDUCE COUNT 0 AS n|GROUPBY 1 @ REDUCE TOLIST 1 @ AS k REDUCE STDDEV 1 @ AS n\
    |GROUPBY 0 REDUCE QUANTILE 2 @ # AS n REDUCE RANDOM_SAMPLE 2 @ # AS t REDUCE FIRST_VALUE 3 @ BY @ AS g";
const NAMES: &str = "@t|@g|@t|@g|@n|@s|@k";
const SIZES: &str = "0|1|1|2|3|0.5|-1|9223372036854775807";
const OPERANDS: &str = "@t|@g|0|-1|2.5|1e14|-1e14|1e300|(0/0)|-inf|NULL|''|'1,2'|'%'|'%s%s'|'%c%G%V%z'|'%j%s%y'|'99999999999999'|split(@g)";
const FORMS: &str = "?+?|?%?|?^?|?<?|?==?|?&&?|!?|(?)|exists(?)|case(?,?,?)|sqrt(?)|month(?)|dayofyear(?)|timefmt(?,?)|parsetime(?,?)\
    |upper(?)|substr(?,?,?)|format(?,?,?)|split(?,?)|contains(?,?)|to_str(?)|geodistance(?,?)";

struct Maker(TestRng);

impl Maker {
    fn below(&mut self, count: usize) -> usize {
        self.0.next_u32() as usize % count
    }

    fn pick(&mut self, choices: &'static str) -> &'static str {
        let position = self.below(choices.split('|').count());
        choices.split('|').nth(position).unwrap()
    }

    fn expression(&mut self, depth: usize) -> String {
        if self.below(3) >= depth {
            return self.pick(OPERANDS).into();
        }
        let fill = self.pick(FORMS).chars().map(|it| match it {
            '?' => self.expression(depth - 1),
            other => other.into(),
        });
        fill.collect()
    }

    fn request(&mut self) -> Vec<Vec<u8>> {
        let mut args = vec![b"*".to_vec()];
        for _ in 0..=self.below(4) {
            for word in self.pick(STEPS).split(' ') {
                args.push(match word {
                    "?" => self.expression(3).into(),
                    "@" => self.pick(NAMES).into(),
                    "#" => self.pick(SIZES).into(),
                    word => word.into(),
                });
            }
        }
        let (position, byte) = (1 + self.below(args.len() - 1), self.below(256) as u8);
        let offset = self.below(args[position].len());
        match self.below(12) {
            0 => args.truncate(position),
            1 => args[position].truncate(offset),
            2 => args[position][offset] = byte,
            _ => {}
        }
        args
    }
}

#[test]
fn any_request_gets_one_reply_whatever_the_shards() {
    let mut maker = Maker(TestRng::from_seed(RngAlgorithm::ChaCha, &[43; 32]));
    let (whole, sharded) = (
        Table::of_hashes(),
        Table {
            shard_count: 3,
            ..Table::of_hashes()
        },
    );
    let (mut poor, mut answered_count, mut stopped_count) = (Table::of_hashes(), 0, 0);
    let schema = "SCHEMA t TEXT n NUMERIC g TAG s TEXT SORTABLE";
    let indexed = [1, 2].map(|it| Shards::new(schema, whole.documents.iter().rev().cloned(), it));
    for round in 0..2_000 {
        let (request, protocol) = (
            maker.request(),
            [Protocol::Resp2, Protocol::Resp3][round % 2],
        );
        let (reply, shown) = (
            whole.reply(&request, protocol),
            request.join(&b' ').escape_ascii().to_string(),
        );
        assert_eq!(sharded.reply(&request, protocol), reply, "{shown}");
        // The table has scores of its own.
        for shards in indexed.iter().filter(|_| !shown.contains("ADDSCORES")) {
            let args = [&[b"FT.AGGREGATE".into(), b"i".into()], &request[..]].concat();
            assert_eq!(shards.reply(&args, protocol), reply, "{shown}");
        }
        poor.budget = Budget::new(maker.below(2_000) as u64, maker.below(30_000) as u64);
        let limited = poor.reply(&request, protocol);
        assert!(
            limited == reply || limited.contains("the search needed more"),
            "{shown}: {limited}"
        );
        answered_count += usize::from(!reply.starts_with('-'));
        stopped_count += usize::from(limited != reply);
    }
    assert!(
        answered_count > 400 && stopped_count > 200,
        "{answered_count} {stopped_count}"
    );
}

#[test]
fn groups_that_shards_reduce_equal_those_of_one_index() {
    const STARTS: &str = "|||FILTER exists(@n)|APPLY split(@g) AS g|APPLY @n*3 AS n|LIMIT 3 20";
    const KEYS: &str = "0|1 @g|1 @t|1 @n|2 @g @t";
    const REDUCERS: &str = "COUNT 0|SUM 1 @n|SUM 1 @t|AVG 1 @n|MIN 1 @n|MAX 1 @n|MIN 1 @t|COUNT_DISTINCT 1 @t|TOLIST 1 @g\
        |FIRST_VALUE 1 @t|FIRST_VALUE 4 @t BY @n DESC|FIRST_VALUE 3 @n BY @t|STDDEV 1 @n|QUANTILE 2 @n 0.5";
    const ENDS: &str = "||LIMIT 1 2|SORTBY 2 @a DESC|GROUPBY 1 @a REDUCE COUNT 0";
    let mut maker = Maker(TestRng::from_seed(RngAlgorithm::ChaCha, &[68; 32]));
    let mut answered_count = 0;
    for _ in 0..10 {
        let documents = Vec::from_iter((1..50).map(|version| {
            let fields = [
                ("g", maker.pick("a|b|a,b|c,a,c")),
                ("t", maker.pick("x|y|2|inf")),
                ("n", maker.pick("0.1|0.2|-0.3|19.99|1e9|-1e9|0")),
            ];
            let count = 3.min(1 + maker.below(20));
            Plain::hash(&format!("k{version}"), &fields[..count]).at_version(version)
        }));
        let schema = "SCHEMA g TAG t TAG n NUMERIC";
        let all = [1, 2, 4].map(|it| Shards::new(schema, documents.iter().cloned(), it));
        for _ in 0..40 {
            let [start, keys, a, b, end] =
                [STARTS, KEYS, REDUCERS, REDUCERS, ENDS].map(|it| maker.pick(it));
            let line = format!(
                "FT.AGGREGATE i * LOAD 3 g t n {start} GROUPBY {keys} REDUCE {a} AS a REDUCE {b} AS b {end}"
            );
            let [one, two, four] = all
                .each_ref()
                .map(|it| it.reply(&words(&line), Protocol::Resp2));
            assert_eq!([&two, &four], [&one; 2], "{line}");
            answered_count += usize::from(!one.starts_with('-'));
        }
    }
    assert!(answered_count > 300, "{answered_count}");
}
