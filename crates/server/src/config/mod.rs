//! The settings of a node.
//!
//! Each field of [`Config`] has a TOML key, an environment variable and a flag. A flag overrides the
//! environment, which overrides the file. The crate `management` declares them.

pub(crate) mod logging;

pub use management::config::{
    Address, ByteSize, Config, ConfigError, DecayTime, EventClasses, EvictionPolicy, FileMode,
    IdmpDuration, IdmpSize, Keep, LogFactor, LogFormat, LogLevel, MasterName, Members, MemoryLimit,
    Origin, Parameters, PeerCompression, PipelineOrder, Problem, ReadLease, RedisMode, Secret,
    Setting, Splitting, TestVfs, TlsClientAuth, Zone, expand_home, text_file, value,
};
pub use management::config::{
    AllowedNames, DrainHold, PeerTlsMode, RestoreEntry, RestoreTime, RestoreTimeline, Spilling,
    TlsMode, TlsProtocols, UserField,
};
pub(crate) use management::config::{cluster_id, reload, user_files};
