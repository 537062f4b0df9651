//! Turns the errors of `object_store` into a cause and advice.
//!
//! The library keeps the HTTP status and the store's XML in a private type, so this module reads
//! them from the error's text. The tests against a real server notice if that text changes.

use std::{error::Error as StdError, time::Duration};

use object_store::client::HttpError;

use crate::{ErrorKind, error::Problem};

pub(super) const SET_KEYS: &str =
    "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (files in ~/.aws are not read)";
const SET_ENCRYPTION: &str =
    "set AWS_SERVER_SIDE_ENCRYPTION to AES256, or to aws:kms with AWS_SSE_KMS_KEY_ID";
const CHECK_ENDPOINT: &str = "check the store, the network and AWS_ENDPOINT_URL";
/// The limit for a text that a store or the library chooses.
const QUOTE_CHARACTERS_MAX: usize = 160;

/// Explains a failed request to the store at `endpoint`.
pub(super) fn request(endpoint: &str, error: &object_store::Error) -> Problem {
    if causes(error).any(|cause| cause.is::<HttpError>()) {
        return connection(endpoint, &root_cause(error));
    }
    let text = error.to_string();
    if let Some(answer) = Answer::parse(&text) {
        return answer.explain(endpoint);
    }
    if text.contains("redirect without LOCATION") {
        return Problem::new(ErrorKind::Settings, wrong_region(None));
    }
    not_s3(endpoint, &root_cause(error))
}

fn not_s3(endpoint: &str, cause: &str) -> Problem {
    let text = format!("{endpoint} does not answer as S3 does: {cause}; check AWS_ENDPOINT_URL");
    Problem::new(ErrorKind::Other, text)
}

pub(super) fn is_absent_object(error: &object_store::Error) -> bool {
    Answer::parse(&error.to_string()).is_some_and(|answer| answer.code == "NoSuchKey")
}

pub(super) fn silence(endpoint: &str, limit: Duration) -> Problem {
    connection(endpoint, &format!("no answer in {} s", limit.as_secs()))
}

pub(super) fn connection(endpoint: &str, cause: &str) -> Problem {
    let (kind, advice) = if cause.contains("peer certificate") {
        let advice = "check the store's certificate, or name its authority in AWS_CA_BUNDLE";
        (ErrorKind::Settings, advice)
    } else if cause.contains("InvalidContentType") {
        let advice = "it does not speak TLS, so try http:// in AWS_ENDPOINT_URL";
        (ErrorKind::Settings, advice)
    } else {
        (ErrorKind::Unreachable, CHECK_ENDPOINT)
    };
    Problem::new(
        kind,
        format!("{endpoint} is unreachable: {cause}; {advice}"),
    )
}

/// Explains why a role gave no credentials. `None` is a timeout.
pub(super) fn credentials(error: Option<&object_store::Error>) -> Problem {
    let cause = error.map_or("no answer".to_owned(), |error| {
        match Answer::parse(&error.to_string()) {
            Some(answer) => answer.name(),
            None => root_cause(error),
        }
    });
    let text = format!(
        "no keys are set, and the role of this machine or pod gives no credentials ({cause}); \
         {SET_KEYS}"
    );
    Problem::new(ErrorKind::NoCredentials, text)
}

/// Explains why no client could be built.
pub(super) fn settings(error: &object_store::Error) -> Problem {
    let cause = root_cause(error);
    let text = match cause.contains("No CA certificates") {
        true => "this machine has no certificate authorities for https; install the package \
                 ca-certificates, or name a file of them in AWS_CA_BUNDLE"
            .to_owned(),
        false => format!("{cause}; check the AWS_* variables"),
    };
    Problem::new(ErrorKind::Settings, text)
}

/// A store's refusal.
struct Answer<'a> {
    /// 0 if the refusal is inside a successful response.
    status: u16,
    /// S3's name for the error, or empty.
    code: &'a str,
    text: &'a str,
}

impl<'a> Answer<'a> {
    fn parse(text: &'a str) -> Option<Answer<'a>> {
        let status = between(text, "non-2xx status code: ", " ").and_then(|it| it.parse().ok());
        let code = between(text, "<Code>", "</Code>").or_else(|| between(text, "(code: ", ")"));
        (status.is_some() || code.is_some()).then(|| Answer {
            status: status.unwrap_or(0),
            code: code.unwrap_or_default(),
            text,
        })
    }

    fn explain(&self, endpoint: &str) -> Problem {
        let name = self.name();
        if let Some((kind, demand, remedy)) = self.demand() {
            return Problem::new(kind, format!("{demand} ({name}); {remedy}"));
        }
        let region = between(self.text, "<Region>", "</Region>");
        let is_full = ["Quota", "StorageFull", "InsufficientStorage"]
            .iter()
            .any(|word| self.code.contains(word));
        let (kind, text) = match (self.status, self.code) {
            (_, "NoSuchBucket") => (
                ErrorKind::NoSuchBucket,
                format!("{endpoint} has no such bucket; create it, or correct the address"),
            ),
            (_, "NoSuchKey") => return Problem::not_found(),
            (400 | 404 | 405, "") => return not_s3(endpoint, &name),
            _ if is_full || self.status == 507 => (
                ErrorKind::Full,
                format!("the store is full ({name}); free some space, or raise the quota"),
            ),
            (_, "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException") => {
                (ErrorKind::Settings, wrong_region(region))
            }
            (_, "RequestTimeTooSkewed") => (
                ErrorKind::Denied,
                "this machine's clock is far from the store's; set the clock".to_owned(),
            ),
            (_, "ExpiredToken" | "InvalidToken") => (
                ErrorKind::Denied,
                format!("the store rejects the token ({name}); renew AWS_SESSION_TOKEN"),
            ),
            (_, "InvalidAccessKeyId" | "SignatureDoesNotMatch") => (
                ErrorKind::Denied,
                format!(
                    "the store rejects the credentials ({name}); check AWS_ACCESS_KEY_ID and \
                     AWS_SECRET_ACCESS_KEY"
                ),
            ),
            // A policy that demands encryption gives no reason for its refusal.
            (403, _) if self.is_to_upload() => (
                ErrorKind::Denied,
                format!(
                    "access is denied ({name}); check the credentials and their permissions; if the \
                     bucket's policy demands encryption, {SET_ENCRYPTION}"
                ),
            ),
            (401 | 403, _) | (_, "AccessDenied") => (
                ErrorKind::Denied,
                format!("access is denied ({name}); check the credentials and their permissions"),
            ),
            (408 | 429 | 500 | 502.., _) | (_, "InternalError" | "SlowDown" | "RequestTimeout") => {
                (
                    ErrorKind::Unreachable,
                    format!(
                        "{endpoint} is failing or busy ({name}); check the store and its free space"
                    ),
                )
            }
            _ => {
                let message = between(self.text, "<Message>", "</Message>");
                let message = message.map_or(String::new(), |it| format!(": {}", quote(it)));
                let text = format!("{endpoint} refuses ({name}{message}); check the store");
                (ErrorKind::Other, text)
            }
        };
        Problem::new(kind, text)
    }

    /// Recognizes a refusal that a setting cures. Returns the store's demand and the remedy. Stores
    /// have no common codes for these, so the message counts too.
    fn demand(&self) -> Option<(ErrorKind, &'static str, &'static str)> {
        let message = between(self.text, "<Message>", "</Message>").unwrap_or_default();
        let said = format!("{} {message}", self.code).to_ascii_lowercase();
        let says = |words: &[&str]| words.iter().any(|word| said.contains(word));
        if self.status >= 500 && self.status != 501 {
            None
        } else if says(&[
            "domainforbidden",
            "invalidpathaccess",
            "virtualhost",
            "virtual host",
            "virtual-host",
        ]) {
            Some((
                ErrorKind::Settings,
                "the store wants the bucket in the host name",
                "set AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true, and AWS_ENDPOINT_URL to https://BUCKET.HOST",
            ))
        } else if self.status == 400
            && self.is_to_upload()
            && says(&["content-md5", "x-amz-checksum-", "object lock"])
            && !says(&["digest"])
        {
            Some((
                ErrorKind::Settings,
                "the store wants a checksum with each upload, as Object Lock does",
                "set AWS_CHECKSUM_ALGORITHM=sha256",
            ))
        } else if says(&["object lock", "objectlocked", "worm protected"]) {
            Some((
                ErrorKind::Denied,
                "Object Lock protects the object",
                "keep objects for longer than the lock lasts, with archive-keep or --keep",
            ))
        } else if said.starts_with("kms") || says(&["kms:", "kms key"]) {
            Some((
                ErrorKind::Denied,
                "the store cannot use the KMS key",
                "check the key and AWS_SSE_KMS_KEY_ID, and allow kms:GenerateDataKey and kms:Decrypt on it",
            ))
        } else if says(&[
            "side encryption",
            "side-encryption",
            "sideencryption",
            "invalidencryption",
        ]) {
            Some((
                ErrorKind::Settings,
                "the store wants another kind of encryption",
                SET_ENCRYPTION,
            ))
        } else {
            None
        }
    }

    fn is_to_upload(&self) -> bool {
        let is_post = self.text.contains("performing POST") && !self.text.contains("?delete");
        is_post || self.text.contains("performing PUT")
    }

    fn name(&self) -> String {
        match self.code {
            "" => format!("HTTP status {}", self.status),
            code => quote(code),
        }
    }
}

fn wrong_region(region: Option<&str>) -> String {
    let region = region.map_or("its region".to_owned(), quote);
    format!("the bucket is in another region; set AWS_REGION to {region}")
}

pub(super) fn between<'a>(text: &'a str, before: &str, after: &str) -> Option<&'a str> {
    Some(text.split_once(before)?.1.split_once(after)?.0)
}

fn causes(error: &object_store::Error) -> impl Iterator<Item = &(dyn StdError + 'static)> {
    let first: &(dyn StdError + 'static) = error;
    std::iter::successors(Some(first), |&error| error.source())
}

fn root_cause(error: &object_store::Error) -> String {
    quote(&causes(error).last().unwrap_or(error).to_string())
}

/// Shortens a foreign text, and cuts it before any markup.
fn quote(text: &str) -> String {
    let plain = text.chars().take_while(|character| *character != '<');
    let short: String = plain.take(QUOTE_CHARACTERS_MAX).collect();
    short.trim().trim_end_matches('.').to_owned()
}
