//! The settings of a node.
//!
//! Each field of [`Config`] has a TOML key, an environment variable and a flag. A flag overrides the
//! environment, which overrides the file. The crate `management` declares them.

pub(crate) mod logging;

pub use management::config::{
    Address, AllowedNames, ByteSize, Config, ConfigError, DrainHold, FileMode, Keep, LogFormat,
    LogLevel, Mark, MasterName, Members, Origin, Parameters, PeerCompression, PeerTlsMode, Problem,
    RestoreEntry, RestoreTime, RestoreTimeline, Secret, Setting, TestVfs, TlsClientAuth, TlsMode,
    TlsProtocols, UserField, Zone, expand_home, table, text_file, value,
};
pub(crate) use management::config::{cluster_id, reload, user_files};
