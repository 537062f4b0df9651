//! The parcel of a BLMOVE that has waited.
//!
//! The element reaches the destination at once, so it is always in one of the two lists. If its client
//! turns out to be gone, it moves back. Otherwise a job would stay in the list of a dead worker.

use resp::{Encoder, Protocol};

use super::commands::{at_end, remove};
use super::moves::move_element;
use super::value::{End, List};
use crate::context::WriteContext;
use crate::events::KeyEvent;
use crate::types::Variant as _;
use crate::waits::{Fields, Parcel, push_bytes};

/// An element that was moved for a client that does not know it yet.
#[derive(Debug)]
pub(crate) struct Moved {
    source: (Vec<u8>, End),
    destination: (Vec<u8>, End),
    element: Vec<u8>,
}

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

impl Moved {
    pub(crate) fn reply(&self, out: &mut Encoder<'_>) {
        out.bulk(&self.element);
    }

    /// Moves the element back, unless it has left the destination or the source has another type by now.
    pub(crate) fn give_back(&self, context: &mut WriteContext<'_>) {
        let ((source, from), (destination, to)) = (&self.source, &self.destination);
        let out = &mut Encoder::discard(Protocol::Resp2);
        // A rotation has taken nothing away.
        if source == destination || context.lookup::<List>(source, out).is_err() {
            return;
        }
        let list = context.get(destination).and_then(List::of);
        let found = list.and_then(|list| {
            let mut elements = list.range(0..list.len());
            let is_ours = |element: &[u8]| element == self.element;
            match to {
                End::Left => elements.position(is_ours),
                End::Right => elements.rposition(is_ours),
            }
        });
        let Some(index) = found else { return };
        remove(
            context,
            destination,
            index..index + 1,
            KeyEvent::List("lrem"),
            out,
        );
        let _ = context.update(source, out, |list: &mut List| {
            list.push(*from, &self.element);
            ((), Some(from.pushed()))
        });
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        for (key, end) in [&self.source, &self.destination] {
            push_bytes(out, key);
            out.push(u8::from(*end == End::Right));
        }
        push_bytes(out, &self.element);
    }

    pub(crate) fn decode(fields: &mut Fields<'_>) -> Option<Moved> {
        let mut place = || {
            let key = fields.bytes()?.to_vec();
            Some((
                key,
                if fields.u8()? == 0 {
                    End::Left
                } else {
                    End::Right
                },
            ))
        };
        Some(Moved {
            source: place()?,
            destination: place()?,
            element: fields.bytes()?.to_vec(),
        })
    }
}
