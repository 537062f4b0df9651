//! Reads the reply to `QUORATE JOIN`.

use resp::Value;
use wal::Charter;

/// Completes the charter from the cluster's reply: node id, cluster id, cluster name and members.
pub(crate) fn answered(reply: &Value, charter: Charter, peer_addr: &str) -> Option<Charter> {
    let [id, cluster, name, members] = reply.as_slice()? else {
        return None;
    };
    let text = |value: &Value| Some(String::from_utf8_lossy(value.as_bytes()?).into_owned());
    let node = u64::try_from(id.as_integer()?).ok()?;
    let mut addresses = vec![(node, peer_addr.to_owned())];
    for pair in members.as_slice()?.as_chunks::<2>().0 {
        let id = u64::try_from(pair[0].as_integer()?).ok()?;
        addresses.push((id, text(&pair[1])?));
    }
    Some(Charter {
        cluster: u64::from_str_radix(&text(cluster)?, 16).ok()?,
        node,
        cluster_name: text(name)?,
        members: addresses,
        ..charter
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_cluster_answers_becomes_the_charter() {
        let word = |text: &str| Value::Bulk(text.into());
        let reply = Value::Array(vec![
            Value::Integer(4),
            word("00000000000000ff"),
            word("orders"),
            Value::Array(vec![Value::Integer(1), word("h:8001")]),
        ]);
        let asked = Charter {
            token: 9,
            ..Charter::default()
        };
        let charter = answered(&reply, asked.clone(), "h:8004").expect("an answer");
        assert_eq!((charter.node, charter.cluster, charter.token), (4, 255, 9));
        let members = [(4, "h:8004".to_owned()), (1, "h:8001".to_owned())];
        assert_eq!(charter.members, members);
        assert_eq!(answered(&Value::Null, asked, "h:8004"), None);
    }
}
