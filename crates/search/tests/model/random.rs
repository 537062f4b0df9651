//! Makes schemas, documents and queries from a seed. Few distinct values make many documents share them.

use search::schema::FieldKind;
use search::{Definition, Source};

use crate::common::{Plain, PlainField, Value};

const WORDS: [&str; 20] = [
    "run", "runs", "Running", "runner", "cat", "cats", "cut", "the", "is", "dog", "HÄUSER", "haus",
    "häuser", "x_y", "42", "kinder", "kind", "kindly", "red", "red",
];
const TAGS: [&str; 8] = [
    "red", "Red", "green", "grey", "Ärger", "ärger", "true", "blue",
];
const NUMBERS: [&str; 8] = ["0", "-0", "1", "1.5", "-3", "1e300", "inf", "-inf"];

/// The places lie near these, so that circles cross the equator, the date line and a pole.
const CENTRES: [(f64, f64); 4] = [(0.0, 0.0), (179.95, 40.0), (-179.95, 40.0), (13.4, 84.9)];

pub(super) struct Random(pub(super) u64);

impl Random {
    /// Uses SplitMix64.
    pub(super) fn below(&mut self, count: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ mixed >> 31) % count
    }

    pub(super) fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as u64) as usize]
    }

    fn several<T>(&mut self, min: u64, max: u64, mut make: impl FnMut(&mut Random) -> T) -> Vec<T> {
        (0..min + self.below(max - min + 1))
            .map(|_| make(self))
            .collect()
    }

    /// Returns the arguments of FT.CREATE.
    pub(super) fn schema(&mut self) -> String {
        let (source, root) = self.pick(&[("ON HASH", ""), ("ON JSON", "$.")]);
        let mut all = source.to_owned();
        all += self.pick(&[
            "",
            "",
            " STOPWORDS 0",
            " STOPWORDS 2 cat is",
            " LANGUAGE german",
        ]);
        if self.one_in(3) {
            all += &format!(" LANGUAGE_FIELD {root}language SCORE_FIELD {root}score");
        }
        all += " SCHEMA";
        for name in ["t", "u", "g", "h", "n", "m", "p", "v"] {
            let options: &[&str] = match name {
                "t" | "u" => &[
                    "TEXT",
                    "TEXT NOSTEM",
                    "TEXT WEIGHT 2.5",
                    "TEXT WEIGHT 10 INDEXEMPTY",
                ],
                "g" | "h" => &[
                    "TAG",
                    "TAG CASESENSITIVE",
                    "TAG SEPARATOR ;",
                    "TAG SEPARATOR , INDEXEMPTY",
                ],
                "n" | "m" => &["NUMERIC"],
                "p" => &["GEO"],
                _ => &[
                    "VECTOR FLAT 6 TYPE FLOAT32 DIM 3 DISTANCE_METRIC L2",
                    "VECTOR HNSW 6 TYPE FLOAT32 DIM 3 DISTANCE_METRIC IP",
                ],
            };
            all += &format!(
                " {root}{name} AS {name} {} INDEXMISSING",
                self.pick(options)
            );
            if !"pv".contains(name) {
                all += self.pick(&["", " SORTABLE", " SORTABLE UNF"]);
            }
        }
        all
    }

    pub(super) fn document(&mut self, definition: &Definition, key: &str, time_ms: u64) -> Plain {
        let is_json = definition.source == Source::Json;
        let mut plain = Plain {
            is_json,
            ..Plain::hash(key, &[])
        };
        plain.expiry_ms = self.one_in(8).then(|| time_ms + self.below(40));
        let mut push = |this: &mut Random, name: &[u8], value| {
            let expiry_ms = (!is_json && this.one_in(20)).then(|| time_ms + this.below(40));
            plain.fields.push(PlainField {
                name: name.into(),
                value,
                expiry_ms,
            });
        };
        for field in &definition.fields {
            // Several values stand for a path with a wildcard.
            let counts: &[u64] = if is_json {
                &[0, 1, 1, 1, 1, 2]
            } else {
                &[0, 1, 1, 1, 1]
            };
            for _ in 0..self.pick(counts) {
                let value = self.field(&field.kind, is_json);
                push(self, field.path.text(), value);
            }
        }
        if let Some((language, score)) = definition
            .language_field
            .as_ref()
            .zip(definition.score_field.as_ref())
        {
            let values = [
                self.pick(&["german", "english", "klingon"]),
                self.pick(&["0.5", "0", "high"]),
            ];
            push(self, language.text(), Value::text(values[0]));
            push(self, score.text(), Value::text(values[1]));
        }
        plain
    }

    fn field(&mut self, kind: &FieldKind, is_json: bool) -> Value {
        match self.below(100) {
            0 if is_json => Value::Object,
            1 if is_json => Value::Boolean(true),
            0 | 1 => Value::text("wrong"),
            2..8 if is_json => Value::Null,
            8..30 if is_json && !matches!(kind, FieldKind::Vector(_)) => {
                Value::Array(self.several(0, 3, |it| {
                    if it.one_in(6) {
                        Value::Null
                    } else {
                        it.value(kind, true)
                    }
                }))
            }
            _ => self.value(kind, is_json),
        }
    }

    fn value(&mut self, kind: &FieldKind, is_json: bool) -> Value {
        match kind {
            FieldKind::Text(_) => {
                let words =
                    self.several(0, 6, |it| it.word() + it.pick(&[" ", " ", ", ", "-", "\n"]));
                Value::text(&words.concat())
            }
            FieldKind::Tag(_) => {
                let separator = self.pick(&[",", ";", " , ", ",,"]);
                let count_max = self.pick(&[1, 1, 3]);
                Value::text(&self.several(0, count_max, Random::tag).join(separator))
            }
            FieldKind::Numeric if is_json => Value::Number(self.number().parse().unwrap()),
            FieldKind::Numeric => Value::text(&self.number()),
            FieldKind::Geo => Value::text(&self.place().replace(' ', ",")),
            FieldKind::Vector(_) if is_json => Value::numbers(&self.vector().map(f64::from)),
            FieldKind::Vector(_) => Value::blob(&self.vector()),
        }
    }

    fn word(&mut self) -> String {
        match self.below(8) {
            0 => format!("rare{}", self.below(150)),
            _ => self.pick(&WORDS).into(),
        }
    }

    fn tag(&mut self) -> String {
        match self.below(5) {
            0 => format!("id{}", self.below(150)),
            1 | 2 => "red".into(),
            _ => self.pick(&TAGS).into(),
        }
    }

    fn number(&mut self) -> String {
        match self.below(3) {
            0 => self.pick(&NUMBERS).into(),
            _ => (self.below(60) as i64 - 10).to_string(),
        }
    }

    fn place(&mut self) -> String {
        let (longitude, latitude) = self.pick(&CENTRES);
        let mut near = |it: f64| it + (self.below(101) as f64 - 50.0) / 1001.0;
        format!("{} {}", near(longitude), near(latitude))
    }

    fn vector(&mut self) -> [f32; 3] {
        [(); 3].map(|()| self.below(7) as f32 - 3.0)
    }

    /// Returns a whole FT.SEARCH without LIMIT.
    pub(super) fn search(&mut self, definition: &Definition) -> Vec<Vec<u8>> {
        let mut query = if self.one_in(10) {
            "*".into()
        } else {
            self.clause(definition, 3)
        };
        let mut options = String::from("DIALECT 2 WITHSCORES NOCONTENT");
        let mut sort = self.pick(&["", "", "", "", "t", "g", "n", "n"]);
        if self.one_in(6) {
            let filter = if query == "*" {
                query
            } else {
                format!("({query})")
            };
            query = format!("{filter}=>[KNN {} @v $v AS d]", self.pick(&[0, 1, 5, 1000]));
            sort = self.pick(&[sort, "d"]);
        }
        if !sort.is_empty() {
            options += &format!(" SORTBY {sort} {}", self.pick(&["ASC", "DESC"]));
        }
        for option in [
            "VERBATIM",
            "SLOP 1",
            "INORDER",
            "INFIELDS 1 u",
            "LANGUAGE german",
            "INKEYS 4 k1 k2 k30 none",
        ] {
            if self.one_in(10) {
                options += &format!(" {option}");
            }
        }
        if self.one_in(3) {
            options += " SCORER ";
            options += self.pick(&[
                "DISMAX",
                "DISMAX",
                "DOCSCORE",
                "TFIDF",
                "BM25",
                "TFIDF.DOCNORM",
            ]);
        }
        let words = ["FT.SEARCH", "i", &query]
            .into_iter()
            .chain(options.split(' '));
        let mut args = Vec::from_iter(words.chain(["PARAMS", "2", "v"]).map(Vec::from));
        args.push(
            self.vector()
                .iter()
                .flat_map(|it| it.to_le_bytes())
                .collect(),
        );
        args
    }

    fn clause(&mut self, definition: &Definition, depth: u32) -> String {
        let part = |it: &mut Random| it.clause(definition, depth - 1);
        match if depth == 0 { 9 } else { self.below(10) } {
            0..3 => format!("({})", self.several(2, 3, part).join(" ")),
            3 | 4 => format!("({})", self.several(2, 3, part).join(" | ")),
            5 => format!("({}{})", self.pick(&["-", "-", "~"]), part(self)),
            6 => format!(
                "(({}) => {{$weight: {}}})",
                part(self),
                self.pick(&["0", "0.5", "3"])
            ),
            _ => format!("({})", self.leaf(definition)),
        }
    }

    fn leaf(&mut self, definition: &Definition) -> String {
        let (text, tag) = (
            self.pick(&["", "", "@t:", "@u:", "@t|u:"]),
            self.pick(&["g", "h"]),
        );
        let empty = self.pick(&[0, 1, 2, 3]);
        match self.below(16) {
            0..3 => format!("{text}({})", self.word()),
            3 => format!(
                "{text}({})",
                self.pick(&[
                    "ru*",
                    "RARE1*",
                    "*er",
                    "*äu*",
                    "w'c?t*'",
                    "w'*n*r'",
                    "w'h?user'"
                ])
            ),
            4 => format!(
                "{text}({})",
                self.pick(&["%cot%", "%hauser%", "%%rinds%%", "%%%rare%%%"])
            ),
            5 => format!(
                "{text}(\"{}\")",
                self.several(2, 3, |it| it.pick(&["red", "run", "cats", "dog"]))
                    .join(" ")
            ),
            6 => {
                let words = self.several(2, 3, Random::word).join(" ");
                let (slop, order) = (self.pick(&[0, 2, 99, 101]), self.pick(&["true", "false"]));
                format!("({words}) => {{$slop: {slop}; $inorder: {order}}}")
            }
            7..9 => format!("@{tag}:{{{}}}", self.several(1, 3, Random::tag).join(" | ")),
            9 => format!(
                "@{tag}:{{{}}}",
                self.pick(&["gr*", "id1*", "*ed", "*rge*", "w'?e?'", "Re*"])
            ),
            10..12 => {
                let (field, opens) = (
                    self.pick(&["n", "m"]),
                    [(); 2].map(|()| self.pick(&["", "", "("])),
                );
                let min = self.number();
                let max = if self.one_in(3) {
                    min.clone()
                } else {
                    self.number()
                };
                format!("@{field}:[{}{min} {}{max}]", opens[0], opens[1])
            }
            12 => format!(
                "@p:[{} {} km]",
                self.place(),
                self.pick(&[0.9, 3.3, 12.0, 700.0, 6000.0, 30000.0])
            ),
            13 => format!("@v:[VECTOR_RANGE {} $v]", self.pick(&[0.0, 2.0, 9.5])),
            14 if definition.fields[empty].indexes_empty => {
                ["@t:(\"\")", "@u:(\"\")", "@g:{\"\"}", "@h:{\"\"}"][empty].into()
            }
            _ => format!("ismissing(@{})", self.pick(&["t", "g", "n", "p", "v"])),
        }
    }
}
