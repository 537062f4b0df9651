//! Recognises the commands that enlarge a consumer group without the flag `denyoom`.

use crate::data::Database;
use crate::data::values::stream::StreamId;
use crate::runtime::CommandSpec;
use crate::runtime::facts::Growth;
use crate::syntax::StreamRequest;

/// Returns true if a command can create a consumer or a pending entry.
pub(super) fn enlarges_group(
    spec: &CommandSpec,
    args: &[&[u8]],
    database: &Database,
    time_ms: u64,
) -> bool {
    // A command without its group fails, and creates nothing.
    let is_new = |key: &[u8], group: &[u8], consumer: &[u8]| {
        let stream = database.live(key, time_ms);
        let groups = stream?.value.stream()?.groups();
        Some(
            groups
                .consumer(groups.get(group)?.number, consumer)
                .is_none(),
        )
    };
    match (spec.growth(), args) {
        (Growth::Claim, [_, key, group, consumer, options @ ..]) => {
            let is_forced = options.iter().any(|it| it.eq_ignore_ascii_case(b"force"));
            is_new(key, group, consumer).is_some_and(|is_new| is_new || is_forced)
        }
        (Growth::Release, [_, _, _, options @ ..]) => {
            options.iter().any(|it| it.eq_ignore_ascii_case(b"force"))
        }
        (Growth::Delivery, _) => {
            StreamRequest::parse_of_group(args).is_ok_and(|(request, member)| {
                request.keys.iter().zip(request.ids).any(|(key, id)| {
                    let asks_new = *id == b">" || StreamId::parse(id, 0) == Ok(StreamId::MAX);
                    is_new(key, member.group, member.consumer)
                        .is_some_and(|is_new| is_new || (asks_new && member.acknowledges))
                })
            })
        }
        _ => false,
    }
}
