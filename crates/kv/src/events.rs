//! Events: what happens to keys, by the names that Redis gives it.

/// A change of a key, with the class and the name that `notify-keyspace-events` of Redis knows.
///
/// Whoever changes a key names the event, so that this is the one place at which notifications and the
/// tracking of clients can listen: [`Effects::key_event`](crate::Effects::key_event). Keys that expire at
/// the beginning of an entry are told by [`Store::take_expired`](crate::Store::take_expired).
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
    /// Class `x`: the key was removed because its time was over.
    Expired,
    /// Class `e`: the key was removed to stay within `maxmemory`.
    Evicted,
    /// Class `m`: a read did not find the key. See [`Trace`](crate::Trace).
    Miss,
    /// Whole databases were flushed or swapped. The event has an empty key and no class.
    Databases,
    /// Class `n`: there was no such key before. What the command did to it follows.
    New,
    /// A consumer read or acknowledged entries of a stream. Nobody is told, and WATCH does not see
    /// it.
    Hidden,
}

impl KeyEvent {
    /// The name of the event.
    pub fn name(self) -> &'static str {
        match self {
            KeyEvent::Generic(name)
            | KeyEvent::String(name)
            | KeyEvent::List(name)
            | KeyEvent::Set(name)
            | KeyEvent::Hash(name)
            | KeyEvent::SortedSet(name)
            | KeyEvent::Stream(name) => name,
            KeyEvent::Expired => "expired",
            KeyEvent::New => "new",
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
    /// Fields of a hash were removed because their time was over.
    pub(crate) const HEXPIRED: KeyEvent = KeyEvent::Hash("hexpired");
    /// The key was set to a string.
    pub(crate) const SET: KeyEvent = KeyEvent::String("set");
}
