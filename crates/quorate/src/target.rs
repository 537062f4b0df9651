//! The ways to name a cluster, which all tools share.

use std::path::{Path, PathBuf};

use clap::{Args, builder::NonEmptyStringValueParser};
use server::config::{Address, Config, Members};

use crate::{
    failure::Failure,
    local::{self, variable},
    login::{Login, LoginArguments},
    url::{RedisUrl, TlsFiles},
};

/// Stands in for `--cluster`. It is read here because clap takes an empty variable for a value.
const ADDRESSES_VARIABLE: &str = "QUORATE_CLUSTER_ADDRESSES";

/// Stands in for `--certs-dir`. A node reads it too.
const CERTS_VARIABLE: &str = "QUORATE_CERTS_DIR";

const COMMA_ADVICE: &str = "a comma in a password or an option as %2C";

/// The flags that name a cluster and log in to it.
#[derive(Debug, Args)]
pub(crate) struct ClusterArguments {
    /// Client addresses of nodes, as HOST:PORT or as URLs. The other nodes are discovered. This is not
    /// the list of ids and peer addresses that `serve --cluster` takes [default:
    /// QUORATE_CLUSTER_ADDRESSES, else the node of --config, else 127.0.0.1:6379]
    // The values are parsed later, because clap's error would repeat a password.
    #[arg(long, value_name = "NODE,...", value_delimiter = ',')]
    cluster: Vec<String>,
    /// Host of one node. Without any other argument, -h prints help.
    // `help::arranged` gives it the letter.
    #[arg(id = crate::help::HOST, long = "host", value_name = "HOST", conflicts_with = "cluster", value_parser = NonEmptyStringValueParser::new())]
    host: Option<String>,
    /// Port of one node.
    #[arg(short, long, value_name = "PORT", conflicts_with = "cluster")]
    port: Option<u16>,
    /// Unix socket of one node.
    #[arg(short, long, value_name = "PATH", conflicts_with = "cluster")]
    socket: Option<PathBuf>,
    /// One node and the login, as `redis://USER:PASSWORD@HOST:PORT/DB`. Use rediss for TLS.
    #[arg(short, long, value_name = "URL", conflicts_with = "cluster")]
    uri: Option<String>,
    /// Take the address, password and certificates from a node's settings [default: QUORATE_CONFIG, else
    /// /etc/quorate/quorate.toml]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Use TLS with the files of `quorate cert`. The tool trusts ca.crt, and shows client.crt or else a node's
    /// certificate [default: QUORATE_CERTS_DIR]
    #[arg(long, value_name = "DIR")]
    certs_dir: Option<PathBuf>,
    #[command(flatten)]
    login: LoginArguments,
}

impl ClusterArguments {
    /// Returns the addresses and the login, for a tool that touches no keys. A URL's database does not matter.
    pub(crate) fn resolve(&self) -> Result<(Vec<Address>, Login), Failure> {
        self.resolve_with_database()
            .map(|(addresses, login, _)| (addresses, login))
    }

    /// Like [`Self::resolve`], but also returns the database that a URL names.
    pub(crate) fn resolve_with_database(
        &self,
    ) -> Result<(Vec<Address>, Login, Option<u32>), Failure> {
        let (addresses, mut login, database) = self.named_with_database(true)?;
        login.database = 0;
        let (addresses, login) = self.or_local_node(addresses, login)?;
        Ok((addresses, login, database))
    }

    /// Returns the addresses and the login, for a tool that works on the keys of all databases.
    pub(crate) fn resolve_for_keys(&self) -> Result<(Vec<Address>, Login), Failure> {
        let (addresses, login) = self.named(true)?;
        match login.database {
            0 => self.or_local_node(addresses, login),
            database => Err(Failure::usage(format!(
                "this command works on all databases: remove /{database} or db={database} from the URL"
            ))),
        }
    }

    /// Returns the node that the flags name, or else the local node, also if that is down. The environment's list of
    /// nodes does not count.
    pub(crate) fn resolve_one(&self) -> Result<(Address, Login), Failure> {
        let (addresses, mut login) = self.named(false)?;
        login.database = 0;
        match &addresses[..] {
            [] => Ok((local::node(self.config(), &mut login)?, login)),
            [address] => {
                self.warn_of_unread_config();
                Ok((address.clone(), login))
            }
            _ => Err(Failure::usage(
                "this command works on one node: give only one address, or none for the node of this machine",
            )),
        }
    }

    /// Without addresses, takes the node of the local settings, or another member if that node does not answer.
    fn or_local_node(
        &self,
        addresses: Vec<Address>,
        mut login: Login,
    ) -> Result<(Vec<Address>, Login), Failure> {
        if addresses.is_empty() {
            return Ok((vec![local::any_member(self.config(), &mut login)?], login));
        }
        self.warn_of_unread_config();
        Ok((addresses, login))
    }

    fn warn_of_unread_config(&self) {
        if let Some(file) = self.config() {
            eprintln!(
                "quorate: warning: {} is not read, because a flag or {ADDRESSES_VARIABLE} names the nodes",
                file.display()
            );
        }
    }

    /// Returns the addresses that the flags or else the environment name, and the login. A flag wins over the same
    /// part of a URL. These addresses may belong to another cluster, so they never get the local node's password.
    pub(crate) fn named(&self, reads_variable: bool) -> Result<(Vec<Address>, Login), Failure> {
        self.named_with_database(reads_variable)
            .map(|(addresses, login, _)| (addresses, login))
    }

    fn named_with_database(
        &self,
        reads_variable: bool,
    ) -> Result<(Vec<Address>, Login, Option<u32>), Failure> {
        let listed =
            variable(ADDRESSES_VARIABLE).filter(|_| reads_variable && !self.names_one_node());
        // People also give -h a whole address or URL. An IPv6 address has several colons.
        let is_whole = |host: &&str| {
            host.contains("://") || host.contains("]:") || host.matches(':').count() == 1
        };
        let whole_host = self.host.as_deref().filter(is_whole);
        let one = (whole_host.map(|it| ("-h", it))).or(self.uri.as_deref().map(|it| ("-u", it)));
        let (source, texts) = match (one, &listed) {
            (Some((flag, text)), _) => (flag, vec![text]),
            (None, Some(listed)) if self.cluster.is_empty() => {
                (ADDRESSES_VARIABLE, listed.split(',').collect())
            }
            _ => (
                "--cluster",
                self.cluster.iter().map(String::as_str).collect(),
            ),
        };
        let (mut addresses, urls) =
            parse_nodes(&texts).map_err(|error| Failure::usage(format!("{source}: {error}")))?;
        for url in &urls {
            url.warn(source, self.names_one_node());
        }
        let url = urls.first();
        if let Some(path) = &self.socket {
            if path.to_string_lossy().contains("://") {
                return Err(Failure::usage(
                    "-s takes the path of a unix socket: give a URL with -u",
                ));
            }
            let path = std::path::absolute(path)
                .map_err(|error| Failure::usage(format!("-s: {error}")))?;
            addresses = vec![Address::new(&path.to_string_lossy(), 0)];
        } else if self.names_one_node() {
            let given =
                (addresses.first().cloned()).unwrap_or_else(|| Address::new("127.0.0.1", 6379));
            let host =
                (self.host.as_deref().filter(|_| whole_host.is_none())).unwrap_or(&given.host);
            addresses = vec![Address::new(host, self.port.unwrap_or(given.port))];
        }
        // A unix socket has no TLS, and `redis://` asks for none.
        let is_plain = self.socket.is_some() || url.is_some_and(|it| !it.is_tls);
        let of_environment = variable(CERTS_VARIABLE).filter(|_| !is_plain);
        let certs_dir = (self.certs_dir.clone()).or(of_environment.map(PathBuf::from));
        let login = self.login.login(url, certs_dir.as_deref())?;
        Ok((addresses, login, url.and_then(|it| it.database)))
    }

    /// Returns true if the flags name one node, as those of redis-cli do.
    pub(crate) fn names_one_node(&self) -> bool {
        self.host.is_some() || self.port.is_some() || self.socket.is_some() || self.uri.is_some()
    }

    pub(crate) fn names_host(&self) -> bool {
        self.host.is_some()
    }

    /// Returns the words of `--cluster`.
    pub(crate) fn listed(&self) -> &[String] {
        &self.cluster
    }

    pub(crate) fn config(&self) -> Option<&Path> {
        self.config.as_deref()
    }

    /// Returns the local node's settings, unless the addresses of a cluster are given.
    pub(crate) fn local_settings(&self) -> Option<Config> {
        let is_named = self.names_one_node() || !self.cluster.is_empty();
        if is_named || variable(ADDRESSES_VARIABLE).is_some() {
            return None;
        }
        local::config(self.config()).ok()
    }
}

/// Parses addresses and URLs. The first URL gives the login, and no other may contradict it.
fn parse_nodes(texts: &[&str]) -> Result<(Vec<Address>, Vec<RedisUrl>), String> {
    let (mut addresses, mut urls) = (Vec::new(), Vec::<RedisUrl>::new());
    // A comma may have cut a password, and the error for an address may repeat that piece.
    let may_be_cut = texts.len() > 1 && texts.iter().any(|it| it.contains(['@', '?']));
    let hide = |error| match may_be_cut {
        true => format!("write each node as HOST:PORT or as a URL, and {COMMA_ADVICE}"),
        false => error,
    };
    let advise = |error| match may_be_cut {
        true => format!("{error}; write {COMMA_ADVICE}"),
        false => error,
    };
    for text in texts.iter().map(|it| it.trim()) {
        if text.contains("://") || text.contains('@') {
            let url: RedisUrl = text.parse().map_err(advise)?;
            addresses.push(url.address.clone());
            addresses.extend_from_slice(&url.other_addresses);
            urls.push(url);
        } else if !may_be_cut && text.parse::<Members>().is_ok_and(|it| !it.is_empty()) {
            return Err(format!(
                "{text} is an id with a peer address, as `quorate serve` takes it: give this tool the \
                 node's client address (its `bind`) without an id, such as 127.0.0.1:6379"
            ));
        } else {
            addresses.push(text.parse().map_err(hide)?);
        }
    }
    let contradicts = |first: &RedisUrl, other: &RedisUrl| {
        let has_login = other.user.is_some() || other.password.is_some();
        first.is_tls != other.is_tls
            || (other.tls_files != TlsFiles::default() && first.tls_files != other.tls_files)
            || (has_login && (&first.user, &first.password) != (&other.user, &other.password))
            || other.database.is_some_and(|it| first.database != Some(it))
    };
    match urls.iter().any(|it| contradicts(&urls[0], it)) {
        true => Err(
            "the URLs differ in scheme, login, certificates or database: give those in the first URL only".into(),
        ),
        false => Ok((addresses, urls)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_url_of_a_list_gives_the_login() {
        let (addresses, mut urls) =
            parse_nodes(&["a:1", " rediss://me:p%2Cw@b:2", "valkeys://c?addr=d:4"]).expect("nodes");
        let shown = Vec::from_iter(addresses.iter().map(Address::to_string));
        assert_eq!(shown, ["a:1", "b:2", "c:6379", "d:4"]);
        let url = urls.remove(0);
        assert_eq!((url.is_tls, url.password), (true, Some(b"p,w".to_vec())));
    }

    #[test]
    fn the_members_of_serve_are_told_from_client_addresses() {
        let error = parse_nodes(&["1=a:7379", "2=b:7379"]).expect_err("members");
        assert!(
            error.starts_with("1=a:7379 is an id with a peer address"),
            "{error}"
        );
    }

    #[test]
    fn a_wrong_list_is_refused_without_its_password() {
        for list in [
            "redis://me:sec,ret@a:1",
            "me:secret@a:1",
            "redis://a:1?password=sec,ret.1:2",
            "rediss://a:1,rediss://b:1?ssl_ca_certs=other",
            "redis://a:1,rediss://:secret@b:1",
            "redis://:other@a:1,redis://:secret@b:1",
        ] {
            let error = parse_nodes(&Vec::from_iter(list.split(','))).expect_err(list);
            assert!(!error.contains("sec") && !error.contains("ret"), "{error}");
        }
    }
}
