//! The lock with which `quorate join` restarts one node of a group at a time.

use resp::Encoder;

use crate::runtime::WriteContext;
use crate::syntax::parse_integer;
use crate::system::tables::RESTART_TURN;

/// `QUORATE TURN node seconds`: gives a node the turn for that time, unless another node has it. With 0 seconds,
/// the node gives its turn up. Replies the node that has the turn now, or 0.
pub(crate) fn turn(context: &mut WriteContext<'_>, args: &[&[u8]], out: &mut Encoder<'_>) {
    let seconds = parse_integer(args[3]).and_then(|it| u64::try_from(it).ok());
    let (Some(node @ 1..), Some(seconds)) = (parse_integer(args[2]), seconds) else {
        return out.error("ERR a node id is a number from 1 on, and the seconds from 0 on");
    };
    let (record, now_ms) = (
        RESTART_TURN.get(context.state().system(), &()),
        context.now_ms(),
    );
    match record.and_then(|it| borsh::from_slice::<(i64, u64)>(&it).ok()) {
        Some((holder, until_ms)) if holder != node && now_ms < until_ms => out.integer(holder),
        _ if seconds == 0 => {
            context.delete(&RESTART_TURN, &());
            out.integer(0);
        }
        _ => {
            let until_ms = now_ms.saturating_add(seconds.saturating_mul(1_000));
            let record = [node.to_le_bytes(), until_ms.to_le_bytes()];
            context.put(&RESTART_TURN, &(), record.as_flattened());
            out.integer(node);
        }
    }
}
