//! The fields of INFO, from Redis or Quorate.

use std::collections::BTreeMap;

use resp::Value;

/// The fields of a server's INFO at one moment.
#[derive(Debug, Default)]
pub(crate) struct Info(BTreeMap<String, String>);

impl Info {
    /// Reads a reply. An error has no fields.
    pub(crate) fn of(reply: &Value) -> Info {
        let mut info = Info::default();
        info.add(&super::text(reply));
        info
    }

    pub(crate) fn add(&mut self, text: &str) {
        for (name, value) in gateway::report::lines(text) {
            self.0.insert(name.to_owned(), value.to_owned());
        }
    }

    pub(crate) fn fields(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter()
    }

    /// Returns one figure of each database, from lines such as `db0:keys=12,expires=0`.
    pub(crate) fn keyspace(&self, figure: &str) -> BTreeMap<u32, u64> {
        let lines = self.0.iter().filter_map(|(name, figures)| {
            let mut figures = figures.split(',').filter_map(|it| it.split_once('='));
            let (_, count) = figures.find(|it| it.0 == figure)?;
            Some((name.strip_prefix("db")?.parse().ok()?, count.parse().ok()?))
        });
        lines.collect()
    }

    /// Returns the first two numbers of a version.
    pub(crate) fn release(&self, name: &str) -> Option<(u32, u32)> {
        let mut numbers = self.field(name)?.split('.').map(|it| it.parse().ok());
        numbers.next()?.zip(numbers.next()?)
    }

    pub(crate) fn is_of_quorate(&self) -> bool {
        self.0.contains_key("quorate_version")
    }

    pub(crate) fn field(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(crate) fn number(&self, name: &str) -> Option<u64> {
        self.0.get(name)?.parse().ok()
    }
}
