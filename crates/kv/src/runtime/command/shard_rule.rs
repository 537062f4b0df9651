//! The part of a row that says how a sharded cluster routes a command, and joins its replies.
//!
//! [`crate::routing`], the relay and the gateway read the rule, and never a command's name.

/// The treatment of a command in a sharded cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ShardRule {
    /// The default: runs in the one slot of its keys. A new row without keys needs another rule.
    Keys,
    /// Runs in the client's own shard, whatever its arguments name. If its answer depends on that shard,
    /// the manual must list it.
    Local,

    // The relay may run these in parts, each with some of their keys.
    /// Its reply is the sum of the parts' numbers, or their common status.
    SplitSum,
    /// Its reply has one value for each key, in the order of the request.
    SplitValues,

    // These run in one slot too, but their key specifications do not tell enough.
    /// Its BY and GET patterns and its STORE key must stay in the slot.
    Sort,
    /// Only the last STORE or STOREDIST after its required arguments names a key.
    LastStore,
    /// Its key is empty if a list of keys follows. It deletes them, although it is a session command.
    Migrate,
    /// Binds the client's next transaction to the shard of its keys.
    Watch,
    /// Has a script's source, which the relay keeps for other shards.
    ScriptSource,
    /// Has a script's digest. The relay sends the source to a shard that may lack it.
    ScriptDigest,

    // The relay shortens the timeout of a command that it repeats: by default, the last argument.
    /// Its timeout is its first argument.
    TimeoutFirst,
    /// Its timeout follows the option BLOCK. Without that, the relay may run it in parts.
    StreamRead,
    /// Its timeout follows the option BLOCK, after a group and a consumer whose names may look like options.
    GroupRead,

    // No operation may use both database 0 and another.
    /// Its first argument names the database of later commands.
    Select,
    /// Its two arguments name databases.
    SwapDatabases,
    /// Its second argument names the target database.
    MoveToDatabase,
    /// Its option DB names the target database.
    CopyToDatabase,

    // Each shard answers these for its own slots. The relay asks until it has covered all slots.
    /// Counts the keys.
    KeyCount,
    /// Lists keys.
    KeyList,
    /// Lists keys from a cursor on.
    KeyScan,
    /// Picks one key.
    RandomKey,
    /// Empties the selected database.
    FlushDatabase,
    /// Empties all databases.
    FlushAll,
    /// Concerns the slot of database 0 that its first argument names. The relay covers only that.
    OwnSlots,

    /// Manages feeds. Its verb decides: LIST runs in each shard, and a merged feed is common state.
    Feeds,

    // The definitions of search indexes are common state, and each shard indexes its own keys.
    /// Changes a definition in the client's database.
    IndexChange,
    /// As [`ShardRule::IndexChange`]. With DD, each shard first deletes its documents, as in a flush.
    IndexRemoval,
    /// Lists the definitions of the client's database.
    IndexList,
    /// Each shard answers with a [`Share`](crate::Share), and the client's node joins them.
    Query,
    /// Reads the rows that the client's node has kept from a query.
    Cursor,

    // The relay runs these once in each shard.
    /// Its reply has the sums of the shards' numbers, or their common answer.
    EachSum,
    /// Its reply has the least of the shards' numbers. SCRIPT EXISTS also counts a script that the relay can supply.
    EachLeast,
    /// Its reply lists each of the shards' elements once.
    EachUnion,
    /// Its reply is that of a shard which has the script, or runs it.
    EachAny,
    /// As [`ShardRule::EachSum`]. A transaction runs it in one shard, and the relay keeps the source.
    LoadScript,
    /// As [`ShardRule::EachSum`]. The relay also forgets its scripts.
    FlushScripts,
    /// As [`ShardRule::EachLeast`], but only in the shards to which the client may have written.
    EachWritten,

    // On the ordinary port, the client's node asks the other shards without the relay.
    /// Reports the keys and scripts of all shards, and otherwise this node.
    Counts,
    /// Reports the health of all shards.
    Health,
    /// Lists, ends or pauses the clients of all shards.
    Clients,
    /// Sends the keys of all shards. It refuses a replica.
    FullCopy,
    /// Follows the messages of all shards. On the direct port, it runs in the slot of its channels.
    ShardChannels,

    // These change the state that all shards share, so they run in the first shard.
    /// Always changes it.
    Common,
    /// Deletes a part of it. A repetition succeeds although that part is gone.
    CommonRemoval,
    /// Changes it, unless it only sets the login for following.
    CommonSettings,

    // These run in the client's own shard, on a condition.
    /// Needs an open shard, which passes the message on to the others.
    Broadcast,
    /// Needs the direct port, because the shards' replies cannot be joined.
    Direct,
    /// With BCAST, it is answered once all shards report their changes.
    Tracking,
    /// Is refused, unless its arguments are NO ONE.
    ReplicaOf,
    /// Is refused, unless its argument is ABORT.
    Follow,
    /// Is served even before the shard has its users, if it has no argument or STATUS.
    Status,
}

impl ShardRule {
    /// Returns true if a transaction on the ordinary port refuses the command. A transaction runs in one
    /// shard, where the command would report success for a part.
    pub fn needs_all_shards(self) -> bool {
        matches!(
            self,
            Self::FlushScripts | Self::IndexChange | Self::IndexRemoval
        )
    }
}
