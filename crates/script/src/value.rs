//! Lua values.

/// A Lua value. Strings, tables and functions are indexes into the [`Heap`](crate::heap::Heap), so
/// a value is small and copied freely.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Value {
    Nil,
    Boolean(bool),
    Number(f64),
    String(StringId),
    Table(TableId),
    Function(FunctionId),
    /// A function of the library, by its index in [`crate::library::NATIVES`].
    Native(NativeId),
    Thread(ThreadId),
    /// `cjson.null`, the only userdata there is.
    Null,
}

/// A string. Equal strings have equal ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StringId(pub(crate) u32);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TableId(pub(crate) u32);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FunctionId(pub(crate) u32);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NativeId(pub(crate) u16);

/// A coroutine; 0 is the script itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ThreadId(pub(crate) u32);

impl Value {
    /// Returns false for nil and false, which fail a condition.
    pub(crate) fn is_truthy(self) -> bool {
        !matches!(self, Value::Nil | Value::Boolean(false))
    }

    pub(crate) fn is_nil(self) -> bool {
        matches!(self, Value::Nil)
    }

    /// Returns the name that `type` and error messages use.
    pub(crate) fn type_name(self) -> &'static str {
        match self {
            Value::Nil => "nil",
            Value::Boolean(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Table(_) => "table",
            Value::Function(_) | Value::Native(_) => "function",
            Value::Thread(_) => "thread",
            Value::Null => "userdata",
        }
    }
}
