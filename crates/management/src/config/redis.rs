//! Settings under Redis's names and in its syntax, for CONFIG GET and CONFIG SET.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::value::Value;
use super::{Config, LogLevel, TlsClientAuth, TlsProtocols, UserField};

/// The value of the setting `parameters`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Parameters {
    text: String,
    /// The names with their values.
    pub checked: Vec<(String, String)>,
}

impl Value for Parameters {
    fn parse(text: &str) -> Result<Self, String> {
        let parts = text.split(',').filter(|part| !part.trim().is_empty());
        let checked = parts.map(|part| {
            let (name, value) = part
                .split_once('=')
                .ok_or("not a list of parameters: write NAME=VALUE, such as timeout=300")?;
            let (name, value) = (name.trim(), value.trim());
            gateway::check_parameter(name, value)
                .map_err(|reason| format!("not valid for {name}: {reason}"))?;
            Ok((name.to_owned(), value.to_owned()))
        });
        Ok(Parameters {
            checked: checked.collect::<Result<_, String>>()?,
            text: text.to_owned(),
        })
    }

    fn print(&self) -> Option<String> {
        self.text.print().filter(|_| !self.checked.is_empty())
    }
}

impl Config {
    /// Returns the parameters whose settings the replica does not otherwise see.
    pub fn redis_parameters(&self) -> BTreeMap<&'static str, String> {
        let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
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
            ("archive", self.archive.as_ref().map(ToString::to_string)),
            ("archive-keep", Some(self.archive_keep.to_string())),
            (
                "archive-lag",
                Some(self.archive_lag.as_millis().to_string()),
            ),
            ("archive-log-max", Some(self.archive_log_max.0.to_string())),
            ("io-threads", Some(self.io_thread_count().to_string())),
            ("loglevel", Some(level.into())),
            ("password-only-user", self.password_only_user.clone()),
            ("protected-mode", Some(protected.into())),
            (
                "supervised",
                std::env::var_os("NOTIFY_SOCKET").map(|_| "systemd".into()),
            ),
            ("tls-auth-clients", Some(client_auth.into())),
            (
                "tls-auth-clients-user",
                Some(self.tls_auth_clients_user)
                    .filter(|it| *it != UserField::Off)
                    .map(|it| it.word().to_uppercase()),
            ),
            ("tls-protocols", self.tls_protocols.map(TlsProtocols::text)),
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
