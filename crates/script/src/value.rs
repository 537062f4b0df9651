//! Lua values.

use std::mem::discriminant;

/// A Lua value. Strings, tables and functions are indexes into the [`Heap`](crate::heap::Heap), so
/// a value is small and copied freely.
///
/// Every payload is one `f64`, so the compiler passes a value in two registers and copies it as two
/// words. With mixed payloads it writes the parts and reads the whole, which stalls the processor.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Value {
    Nil,
    False,
    True,
    Number(f64),
    String(StringId),
    Table(TableId),
    Function(FunctionId),
    Native(NativeId),
    Thread(ThreadId),
    /// `cjson.null`, the only userdata there is.
    Null,
}

// The derived comparison jumps through a table.
impl PartialEq for Value {
    #[inline]
    fn eq(&self, other: &Value) -> bool {
        match (*self, *other) {
            (Value::Number(one), Value::Number(other)) => one == other,
            _ => discriminant(self) == discriminant(other) && self.index() == other.index(),
        }
    }
}

/// Declares indexes that are stored in the bits of an `f64`: see [`Value`].
macro_rules! ids {
    ($($(#[$documentation:meta])* $name:ident;)*) => {$(
        $(#[$documentation])*
        #[derive(Clone, Copy)]
        pub(crate) struct $name(f64);

        impl $name {
            #[inline]
            pub(crate) const fn new(index: u32) -> $name {
                $name(f64::from_bits(index as u64))
            }

            #[inline]
            pub(crate) const fn index(self) -> u32 {
                self.0.to_bits() as u32
            }
        }

        impl PartialEq for $name {
            #[inline]
            fn eq(&self, other: &$name) -> bool {
                self.index() == other.index()
            }
        }

        impl std::fmt::Debug for $name {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(formatter, "{}({})", stringify!($name), self.index())
            }
        }
    )*};
}

ids! {
    /// A string. Equal strings have equal ids.
    StringId;
    TableId;
    FunctionId;
    /// A function of the library, by its index in [`crate::library::NATIVES`].
    NativeId;
    /// A coroutine, or [`ThreadId::MAIN`].
    ThreadId;
}

impl ThreadId {
    /// The script itself.
    pub(crate) const MAIN: ThreadId = ThreadId::new(0);
}

impl Value {
    #[inline]
    pub(crate) fn boolean(boolean: bool) -> Value {
        match boolean {
            true => Value::True,
            false => Value::False,
        }
    }

    /// Returns false for nil and false, which fail a condition.
    #[inline]
    pub(crate) fn is_truthy(self) -> bool {
        !matches!(self, Value::Nil | Value::False)
    }

    #[inline]
    pub(crate) fn is_nil(self) -> bool {
        matches!(self, Value::Nil)
    }

    /// Returns the index of an object, or 0 for other values.
    #[inline]
    pub(crate) fn index(self) -> u32 {
        match self {
            Value::String(id) => id.index(),
            Value::Table(id) => id.index(),
            Value::Function(id) => id.index(),
            Value::Native(id) => id.index(),
            Value::Thread(id) => id.index(),
            Value::Nil | Value::False | Value::True | Value::Number(_) | Value::Null => 0,
        }
    }

    /// Returns the name that `type` and error messages use.
    pub(crate) fn type_name(self) -> &'static str {
        match self {
            Value::Nil => "nil",
            Value::False | Value::True => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Table(_) => "table",
            Value::Function(_) | Value::Native(_) => "function",
            Value::Thread(_) => "thread",
            Value::Null => "userdata",
        }
    }
}
