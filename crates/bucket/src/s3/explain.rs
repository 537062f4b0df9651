//! Turns the errors of `object_store` into a cause and advice.
//!
//! The library's variants cannot tell an absent bucket from an absent object, or a passing fault from a
//! lasting one, and every failed listing is `Generic`. So this module reads the HTTP status and S3's
//! error code from the error's text. The tests against a real server notice if that text changes.
//! The store's own message is only quoted, because each store has other words.

use std::{error::Error as StdError, time::Duration};

use object_store::client::HttpError;

use crate::{ErrorKind, error::Problem};

pub(super) const SET_KEYS: &str =
    "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (files in ~/.aws are not read)";
const CHECK_ENDPOINT: &str = "check the store, the network and AWS_ENDPOINT_URL";
/// The limit for a text that a store or the library chooses.
const QUOTE_CHARACTERS_MAX: usize = 240;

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
        let text = "the bucket is in another region; set AWS_REGION to its region";
        return Problem::new(ErrorKind::Settings, text);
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
    /// The store's explanation, or empty. The rest of its XML may repeat a token.
    message: &'a str,
}

impl<'a> Answer<'a> {
    fn parse(text: &'a str) -> Option<Answer<'a>> {
        let status = between(text, "non-2xx status code: ", " ").and_then(|it| it.parse().ok());
        let code = between(text, "<Code>", "</Code>").or_else(|| between(text, "(code: ", ")"));
        (status.is_some() || code.is_some()).then(|| Answer {
            status: status.unwrap_or(0),
            code: code.unwrap_or_default(),
            message: between(text, "<Message>", "</Message>").unwrap_or_default(),
        })
    }

    fn explain(&self, endpoint: &str) -> Problem {
        let is_full = ["Quota", "StorageFull", "InsufficientStorage"]
            .iter()
            .any(|word| self.code.contains(word));
        let (kind, cause, advice) = match (self.status, self.code) {
            (_, "NoSuchKey") => return Problem::not_found(),
            (400 | 404 | 405, "") => return not_s3(endpoint, &self.name()),
            (_, "NoSuchBucket") => (
                ErrorKind::NoSuchBucket,
                format!("{endpoint} has no such bucket"),
                "create it, or correct the address",
            ),
            _ if is_full || self.status == 507 => (
                ErrorKind::Full,
                "the store is full".to_owned(),
                "free some space, or raise the quota",
            ),
            (401 | 403, _) | (_, "AccessDenied") => (
                ErrorKind::Denied,
                "access is denied".to_owned(),
                "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, their permissions, and the \
                 bucket's policy",
            ),
            (408 | 429 | 500 | 502.., _) | (_, "InternalError" | "SlowDown" | "RequestTimeout") => {
                (
                    ErrorKind::Unreachable,
                    format!("{endpoint} is failing or busy"),
                    "check the store and its free space",
                )
            }
            (400, _) => (
                ErrorKind::Settings,
                format!("{endpoint} refuses the request"),
                "check the AWS_* variables",
            ),
            _ => (
                ErrorKind::Other,
                format!("{endpoint} refuses"),
                "check the store",
            ),
        };
        Problem::new(kind, format!("{cause} ({}); {advice}", self.name()))
    }

    fn name(&self) -> String {
        match (self.code, self.message) {
            ("", _) => format!("HTTP status {}", self.status),
            (code, "") => quote(code),
            (code, message) => quote(&format!("{code}: {message}")),
        }
    }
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
