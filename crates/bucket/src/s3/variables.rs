//! Builds a client from the `AWS_*` variables.
//!
//! `object_store` panics on a value that does not fit into a URL or a header, so this module checks
//! those values first. No message repeats a value, because it may be a secret.

use std::{collections::BTreeMap, fs, time::Duration};

use object_store::{
    Certificate, ClientOptions, RetryConfig,
    aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey},
};
use reqwest::Url;

use super::{explain, responses::Connector};
use crate::{ErrorKind, error::Problem};

const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";
const CA_BUNDLE: &str = "AWS_CA_BUNDLE";
const METADATA_ENDPOINT: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
/// The first one that is set applies.
const ENDPOINTS: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];
const REGIONS: [&str; 2] = ["AWS_REGION", "AWS_DEFAULT_REGION"];
const WEB_IDENTITY: [&str; 2] = ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"];
const CONTAINER_URI: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const POD_IDENTITY: [&str; 2] = [
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
];
const OTHER_URLS: [&str; 4] = [
    "AWS_ENDPOINT_URL_STS",
    "AWS_METADATA_ENDPOINT",
    METADATA_ENDPOINT,
    POD_IDENTITY[0],
];

/// The `AWS_*` variables that are not empty.
pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    pub(super) fn new(all: impl IntoIterator<Item = (String, String)>) -> Result<Self, Problem> {
        // A secret that comes from a file often ends with a line break.
        let trimmed = |(name, value): (String, String)| (name, value.trim().to_owned());
        let mut variables: BTreeMap<_, _> = all.into_iter().map(trimmed).collect();
        variables.retain(|name, value| name.starts_with("AWS_") && !value.is_empty());
        for (name, value) in &variables {
            if let Some(rule) = broken_rule(name, value) {
                return Err(Problem::new(ErrorKind::Settings, format!("{name} {rule}")));
            }
        }
        Ok(Variables(variables))
    }

    /// Returns the URL of the store.
    pub(super) fn endpoint(&self) -> String {
        match self.first(&ENDPOINTS) {
            Some(endpoint) => endpoint.to_owned(),
            None => format!("https://s3.{}.amazonaws.com", self.region()),
        }
    }

    pub(super) fn build(&self, bucket: &str, connect: Duration) -> Result<AmazonS3, Problem> {
        self.check_credentials()?;
        // reqwest takes the provider of the process. An error means that one is installed already.
        #[expect(deprecated, reason = "the rest of the program uses ring too")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let retry = RetryConfig {
            max_retries: 0,
            ..RetryConfig::default()
        };
        let mut builder = AmazonS3Builder::new().with_client_options(self.options(connect)?);
        for (name, value) in &self.0 {
            if let Ok(key) = name.to_ascii_lowercase().parse::<AmazonS3ConfigKey>() {
                builder = builder.with_config(key, value);
            }
        }
        if let Some(endpoint) = self.first(&[METADATA_ENDPOINT]) {
            builder = builder.with_metadata_endpoint(endpoint.trim_end_matches('/'));
        }
        let builder = builder.with_bucket_name(bucket).with_region(self.region());
        let built = builder
            .with_retry(retry)
            .with_http_connector(Connector)
            .build();
        built.map_err(|error| explain::settings(&error))
    }

    fn options(&self, connect_timeout: Duration) -> Result<ClientOptions, Problem> {
        let bundle = self.first(&[CA_BUNDLE]);
        // A client that loads the system's authorities fails on a machine that has none.
        let needs_no_tls = self.is_plain_http() && !self.has_all(&WEB_IDENTITY);
        let mut options = ClientOptions::new()
            .with_timeout_disabled()
            .with_connect_timeout(connect_timeout)
            .with_allow_http(self.is_plain_http())
            .with_no_system_certificates(needs_no_tls);
        if let Some(path) = bundle {
            let refuse = |why: String| {
                let text = format!("{CA_BUNDLE} must name a file of PEM certificates: {why}");
                Problem::new(ErrorKind::Settings, text)
            };
            let pem = fs::read(path).map_err(|error| refuse(format!("{path}: {error}")))?;
            // The parser skips a certificate that does not begin a line, as after a byte order mark.
            let pem = String::from_utf8_lossy(&pem).replace('\u{feff}', "");
            let pem = Vec::from_iter(pem.split(['\n', '\r']).map(str::trim)).join("\n");
            let certificates = Certificate::from_pem_bundle(pem.as_bytes()).unwrap_or_default();
            if certificates.is_empty() {
                return Err(refuse(format!(
                    "{path} has none; convert a file in DER or PKCS#12 form with openssl"
                )));
            }
            for certificate in certificates {
                options = options.with_root_certificate(certificate);
            }
        }
        Ok(options)
    }

    /// Fails if no source of credentials is left to try.
    fn check_credentials(&self) -> Result<(), Problem> {
        let refuse = |text: String| Err(Problem::new(ErrorKind::NoCredentials, text));
        match (self.has_all(&[KEY_ID]), self.has_all(&[SECRET_KEY])) {
            (true, true) => return Ok(()),
            (true, false) => return refuse(format!("{KEY_ID} is set; set {SECRET_KEY} too")),
            (false, true) => return refuse(format!("{SECRET_KEY} is set; set {KEY_ID} too")),
            (false, false) => {}
        }
        let roles = [&WEB_IDENTITY[..], &POD_IDENTITY, &[CONTAINER_URI]];
        let is_disabled = self.first(&["AWS_EC2_METADATA_DISABLED"]);
        let is_disabled = is_disabled.is_some_and(|value| value.eq_ignore_ascii_case("true"));
        // The token of the machine's role must not travel in clear text unless someone asks for it.
        let may_ask_machine =
            !is_disabled && (!self.is_plain_http() || self.has_all(&[METADATA_ENDPOINT]));
        match may_ask_machine || roles.iter().any(|names| self.has_all(names)) {
            true => Ok(()),
            false => refuse(format!("there are no credentials; {}", explain::SET_KEYS)),
        }
    }

    fn is_plain_http(&self) -> bool {
        self.endpoint().starts_with("http://")
    }

    fn region(&self) -> &str {
        self.first(&REGIONS).unwrap_or("us-east-1")
    }

    fn first(&self, names: &[&str]) -> Option<&str> {
        let value = names.iter().find_map(|name| self.0.get(*name));
        value.map(String::as_str)
    }

    fn has_all(&self, names: &[&str]) -> bool {
        names.iter().all(|name| self.0.contains_key(*name))
    }
}

/// Returns the rule that a variable breaks.
fn broken_rule(name: &str, value: &str) -> Option<&'static str> {
    let has_only = |signs: &str| {
        let mut characters = value.chars();
        characters.all(|it| it.is_ascii_alphanumeric() || signs.contains(it))
    };
    let (is_valid, rule) = if ENDPOINTS.contains(&name) || OTHER_URLS.contains(&name) {
        let has_scheme = value.starts_with("http://") || value.starts_with("https://");
        let has_host = !value.contains(":///") && Url::parse(value).is_ok();
        (
            has_scheme && has_host && has_only("-._~:/[]"),
            "must look like https://HOST:PORT or http://HOST:PORT, without a user or password",
        )
    } else if REGIONS.contains(&name) {
        (has_only("-_"), "must name a region, such as eu-west-1")
    } else if name == CONTAINER_URI {
        let is_path = value.starts_with('/') && has_only("-._~/?=&");
        (is_path, "must be the path of a URL")
    } else if [KEY_ID, "AWS_SESSION_TOKEN", "AWS_TOKEN"].contains(&name) {
        (
            value.bytes().all(|byte| byte.is_ascii_graphic()),
            "contains a space or a character that is not ASCII; copy it again",
        )
    } else {
        return None;
    };
    (!is_valid).then_some(rule)
}
