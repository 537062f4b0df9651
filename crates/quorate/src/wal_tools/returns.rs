//! Shows the changes that lent keys have brought home as commands, because only their borrower's log has the real ones.

use replica::inspect::{BatchRecord, DecodedBatch, DecodedWrite, LoggedCommand};

pub(super) const REMARK: &str = "quorate: a node's RESTORE or DEL is a key that another shard has changed and \
    returned; that shard sends it again if its own standbys have kept it";

#[derive(Default)]
pub(super) struct Returns(kv::ReturnReader);

/// The arguments of the command that has the effect of one return.
pub(super) struct Returned(Vec<Vec<u8>>);

impl Returns {
    /// Takes the next batch of a log.
    pub(super) fn read(&mut self, batch: &DecodedBatch<'_>) -> Vec<Returned> {
        let commands = batch.writes.iter().flat_map(|it| &it.record.commands);
        let entries = commands.filter(|it| it.id == kv::SHARD_LOAN.id);
        let entries = entries.filter_map(|it| it.args.last());
        let keys = entries.flat_map(|it| self.0.read(it));
        let commands = keys.map(|it| match it.value {
            Some((payload, expiry_ms)) => {
                let expiry = expiry_ms.to_string().into_bytes();
                let (replace, absolute) = (b"REPLACE".to_vec(), b"ABSTTL".to_vec());
                vec![
                    b"RESTORE".to_vec(),
                    it.key,
                    expiry,
                    payload,
                    replace,
                    absolute,
                ]
            }
            None => vec![b"DEL".to_vec(), it.key],
        });
        commands.map(Returned).collect()
    }
}

impl Returned {
    pub(super) fn to_write(&self) -> DecodedWrite<'_> {
        let args = Vec::from_iter(self.0.iter().map(Vec::as_slice));
        let id = kv::lookup_request(&args).expect("both commands exist").id;
        DecodedWrite {
            user: None,
            unnamed_user: None,
            record: BatchRecord {
                watches: None,
                commands: vec![LoggedCommand { id, db: 0, args }],
            },
        }
    }
}
