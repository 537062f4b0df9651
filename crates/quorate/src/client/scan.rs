//! Pages through SCAN and its relatives.

use resp::Value;

/// The position of a scan. The caller sends the requests, and may repeat one at any node.
pub(crate) struct Scan {
    pattern: Option<Vec<u8>>,
    count: String,
    /// `None` behind the last page.
    cursor: Option<Vec<u8>>,
}

impl Scan {
    pub(crate) fn new(pattern: Option<Vec<u8>>, count: u64) -> Scan {
        Scan {
            pattern,
            count: count.to_string(),
            cursor: Some(b"0".into()),
        }
    }

    /// Advances past a page and returns its items. Any other reply comes back as the error.
    pub(crate) fn advance(&mut self, reply: Value) -> Result<Vec<Vec<u8>>, Value> {
        let Some([Value::Bulk(next), Value::Array(items)]) = reply.as_slice() else {
            return Err(reply);
        };
        self.cursor = (next != b"0").then(|| next.clone());
        Option::from_iter(items.iter().map(|it| it.as_bytes().map(Vec::from))).ok_or(reply)
    }

    /// Returns the SCAN for the next page, or `None` behind the last.
    pub(crate) fn request(&self) -> Option<Vec<&[u8]>> {
        self.request_with(&[b"SCAN"])
    }

    /// Like [`Scan::request`], with other words before the cursor, such as `HSCAN key`.
    pub(crate) fn request_with<'a>(&'a self, command: &[&'a [u8]]) -> Option<Vec<&'a [u8]>> {
        let mut words = [command, &[self.cursor.as_deref()?]].concat();
        if let Some(pattern) = &self.pattern {
            words.extend([b"MATCH", &pattern[..]]);
        }
        words.extend([b"COUNT", self.count.as_bytes()]);
        Some(words)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_follows_its_cursor_to_the_end() {
        let bulk = |text: &str| Value::Bulk(text.into());
        let page = |next| Value::Array(vec![bulk(next), Value::Array(vec![bulk("a")])]);
        let mut scan = Scan::new(Some("a*".into()), 5);
        assert_eq!(scan.advance(page("17")), Ok(vec!["a".into()]));
        assert!(scan.advance(Value::Error("NOPERM".into())).is_err());
        let request = scan.request().unwrap().join(&b' ');
        assert_eq!(request, b"SCAN 17 MATCH a* COUNT 5");
        assert!(scan.advance(page("0")).is_ok() && scan.request().is_none());
    }
}
