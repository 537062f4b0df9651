//! Sets: members without order.

mod encoding;
mod value;

pub(crate) use self::value::SetValue;
