//! Sets: members without order.

mod edits;
mod encoding;
mod value;

pub(crate) use self::value::SetValue;
