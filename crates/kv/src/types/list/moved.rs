//! The parcel of a BLMOVE that has waited.
//!
//! The element reaches the destination at once, so it is always in one of the two lists. If its client
//! turns out to be gone, it moves back. Otherwise a job would stay in the list of a dead worker.

use resp::{Encoder, Protocol};

use super::commands::{at_end, remove};
use super::moves::move_element;
use crate::data::values::list::End;
use crate::data::{KeyEvent, List, Variant as _};
use crate::runtime::WriteContext;
use crate::system::{Moved, Parcel};

/// Moves an element of `source`, which is a list, and hands it out as a parcel.
pub(super) fn move_and_hand_out(
    context: &mut WriteContext<'_>,
    (source, from): (&[u8], End),
    (destination, to): (&[u8], End),
    out: &mut Encoder<'_>,
) {
    if context.lookup::<List>(destination, out).is_err() {
        return;
    }
    let list = context.get(source).and_then(List::of);
    let element = list.and_then(|list| list.at(at_end(list, from, 1).start));
    let moved = Moved {
        source: (source.to_vec(), from),
        destination: (destination.to_vec(), to),
        element: element.unwrap_or_default().to_vec(),
    };
    move_element(
        context,
        (source, from),
        (destination, to),
        &mut Encoder::discard(Protocol::Resp2),
    );
    context.hand_out(Parcel::Moved(moved), out);
}

/// Moves the element back, unless it has left the destination or the source has another type by now.
pub(crate) fn move_back(moved: &Moved, context: &mut WriteContext<'_>) {
    let ((source, from), (destination, to)) = (&moved.source, &moved.destination);
    let out = &mut Encoder::discard(Protocol::Resp2);
    // A rotation has taken nothing away.
    if source == destination || context.lookup::<List>(source, out).is_err() {
        return;
    }
    let list = context.get(destination).and_then(List::of);
    let found =
        list.and_then(|list| list.position(0..list.len(), *to, |element| element == moved.element));
    let Some(index) = found else { return };
    remove(
        context,
        destination,
        index..index + 1,
        KeyEvent::List("lrem"),
        out,
    );
    let _ = context.update(source, out, |list: &mut List| {
        list.push(*from, &moved.element);
        ((), Some(from.pushed()))
    });
    context.propagate(|changes| {
        let count: &[u8] = if *to == End::Left { b"1" } else { b"-1" };
        changes.command(&[b"LREM", destination, count, &moved.element]);
        changes.command(&[from.push_command(), source, &moved.element]);
    });
}
