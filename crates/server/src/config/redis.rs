//! Settings under Redis's names and in its syntax, for CONFIG GET.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::{Config, LogLevel, TlsClientAuth};

impl Config {
    /// Returns the parameters whose settings the replica does not otherwise see.
    pub(crate) fn redis_parameters(&self) -> BTreeMap<&'static str, String> {
        let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
        let (hard, soft) = (self.client_output_limit.0, self.client_output_soft_limit.0);
        let seconds = self.client_output_soft_time.as_secs();
        // Only subscribers are disconnected at the hard limit.
        let limits =
            format!("normal 0 {soft} {seconds} slave 0 0 0 pubsub {hard} {soft} {seconds}");
        let level = match self.log_level {
            LogLevel::Error | LogLevel::Warn => "warning",
            LogLevel::Info => "notice",
            LogLevel::Debug => "verbose",
            LogLevel::Trace => "debug",
        };
        let client_auth = match self.tls_client_auth {
            TlsClientAuth::No => "no",
            TlsClientAuth::Optional => "optional",
            TlsClientAuth::Required => "yes",
        };
        let protected = if self.protected_mode { "yes" } else { "no" };
        let mode = self.unixsocketperm.map(|mode| format!("{:o}", mode.0));
        let values = [
            ("aclfile", path(&self.acl_file)),
            ("client-output-buffer-limit", Some(limits)),
            ("loglevel", Some(level.into())),
            ("protected-mode", Some(protected.into())),
            ("tls-auth-clients", Some(client_auth.into())),
            ("tls-ca-cert-file", path(&self.tls_ca)),
            ("tls-cert-file", path(&self.tls_cert)),
            ("tls-key-file", path(&self.tls_key)),
            ("unixsocket", path(&self.unixsocket)),
            ("unixsocketperm", mode),
        ];
        let values = values.into_iter();
        values
            .filter_map(|(name, value)| Some((name, value?)))
            .collect()
    }
}
