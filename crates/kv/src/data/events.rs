//! Keyspace events, with Redis's names.

/// A change of a key, with its class and name in `notify-keyspace-events`.
///
/// Every change of a key reports an event. Notifications and client tracking receive it through
/// [`Effects::key_event`](crate::Effects::key_event). Keys that expire at the beginning of an entry
/// come from [`Store::take_expired`](crate::Store::take_expired).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum KeyEvent {
    /// Class `g`: commands on keys of every type.
    Generic(&'static str),
    /// Class `$`: commands on strings.
    String(&'static str),
    /// Class `l`: commands on lists.
    List(&'static str),
    /// Class `s`: commands on sets.
    Set(&'static str),
    /// Class `h`: commands on hashes.
    Hash(&'static str),
    /// Class `z`: commands on sorted sets.
    SortedSet(&'static str),
    /// Class `t`: commands on streams.
    Stream(&'static str),
    /// Class `d`: commands that are modules in Redis, such as those on JSON.
    Module(&'static str),
    /// Class `x`: the key expired.
    Expired,
    /// Class `e`: the key was removed to stay within `maxmemory`.
    Evicted,
    /// Class `m`: a read did not find the key. See [`Trace`](crate::Trace).
    Miss,
    /// Whole databases were flushed or swapped. The event has an empty key and no class.
    Databases,
    /// Class `n`: the key was created. The command's own event follows.
    New,
    /// Class `o`: a whole value replaced another. The command's own event follows.
    Overwritten,
    /// Class `c`: that value has another type.
    TypeChanged,
    /// A consumer read or acknowledged entries of a stream. No client is notified, and WATCH does
    /// not see it.
    Hidden,
}

impl KeyEvent {
    pub fn name(self) -> &'static str {
        match self {
            KeyEvent::Generic(name)
            | KeyEvent::String(name)
            | KeyEvent::List(name)
            | KeyEvent::Set(name)
            | KeyEvent::Hash(name)
            | KeyEvent::SortedSet(name)
            | KeyEvent::Stream(name)
            | KeyEvent::Module(name) => name,
            KeyEvent::Expired => "expired",
            KeyEvent::New => "new",
            KeyEvent::Overwritten => "overwritten",
            KeyEvent::TypeChanged => "type_changed",
            KeyEvent::Evicted => "evicted",
            KeyEvent::Miss => "keymiss",
            KeyEvent::Hidden | KeyEvent::Databases => "",
        }
    }

    /// The key was deleted.
    pub(crate) const DEL: KeyEvent = KeyEvent::Generic("del");
    /// The key got an expiry.
    pub(crate) const EXPIRE: KeyEvent = KeyEvent::Generic("expire");
    /// The key lost its expiry.
    pub(crate) const PERSIST: KeyEvent = KeyEvent::Generic("persist");
    /// Fields of a hash expired.
    pub(crate) const HEXPIRED: KeyEvent = KeyEvent::Hash("hexpired");
    /// The key was set to a string.
    pub(crate) const SET: KeyEvent = KeyEvent::String("set");
}
