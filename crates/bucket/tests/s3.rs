//! Faults of an S3 store, and wrong variables. Every endpoint here is a server of the test.

use std::{fs, io::Write, thread};

use bucket::{Bucket, Error, ErrorKind, Retries};
use harness::{S3, wait_until};

use crate::{assert_error, paths, pattern};

/// More than one part.
const LARGE: usize = (8 << 20) + 1;

pub(crate) fn open(s3: &S3, prefix: &str, retries: Retries) -> Bucket {
    let address = s3.address(prefix).parse().unwrap();
    Bucket::open_with(&address, retries, s3.variables()).unwrap()
}

fn open_changed(s3: &S3, changes: &[(&str, &str)]) -> Result<Bucket, Error> {
    let changes = changes.iter().map(|it| (it.0.to_owned(), it.1.to_owned()));
    let variables = s3.variables().into_iter().chain(changes);
    Bucket::open_with(&s3.address("p").parse().unwrap(), Retries::Few, variables)
}

fn endpoint(s3: &S3) -> String {
    let mut variables = s3.variables().into_iter();
    variables.find(|it| it.0 == "AWS_ENDPOINT_URL").unwrap().1
}

#[test]
fn each_refusal_names_its_cause() {
    let Some(s3) = S3::start() else { return };
    let address = "s3://absent/p".parse().unwrap();
    let absent = Bucket::open_with(&address, Retries::Few, s3.variables()).unwrap();
    let wrong_key = open_changed(&s3, &[("AWS_SECRET_ACCESS_KEY", "other-secret-key")]).unwrap();
    let wrong_id = open_changed(&s3, &[("AWS_ACCESS_KEY_ID", "other")]).unwrap();
    for (bucket, kind, advice) in [
        (absent, ErrorKind::NoSuchBucket, "create it"),
        (wrong_key, ErrorKind::Denied, "AWS_SECRET_ACCESS_KEY"),
        (wrong_id, ErrorKind::Denied, "AWS_ACCESS_KEY_ID"),
    ] {
        let address = bucket.address().to_string();
        let words = [address.as_str(), advice];
        assert_error(bucket.put("a", "x"), kind, &words);
        assert_error(bucket.get("a", 1), kind, &words);
        assert_error(bucket.list("").next().unwrap(), kind, &words);
        assert_error(bucket.delete(&["a"]), kind, &words);
    }
}

#[test]
fn wrong_variables_fail_before_any_request() {
    let Some(s3) = S3::start() else { return };
    let with_password = endpoint(&s3).replace("//", "//id:secret-key@");
    let without_scheme = endpoint(&s3).replace("http://", "");
    for (name, value) in [
        ("AWS_ENDPOINT_URL", with_password.as_str()),
        ("AWS_ENDPOINT_URL_S3", &without_scheme),
        ("AWS_REGION", "eu west"),
        ("AWS_SESSION_TOKEN", "secret-key\nmore"),
        ("AWS_CA_BUNDLE", "/dev/null"),
    ] {
        let result = open_changed(&s3, &[(name, value)]);
        assert_error(result, ErrorKind::Settings, &[name]);
    }
    let no_keys = [("AWS_ACCESS_KEY_ID", ""), ("AWS_SECRET_ACCESS_KEY", "")];
    for missing in [&no_keys[..], &no_keys[..1], &no_keys[1..]] {
        let result = open_changed(&s3, missing);
        assert_error(result, ErrorKind::NoCredentials, &[missing[0].0]);
    }
    assert_eq!(s3.requests(), [""; 0]);
}

#[test]
fn a_role_without_credentials_is_not_blamed_on_the_store() {
    let Some(s3) = S3::start() else { return };
    let changes = [
        ("AWS_ACCESS_KEY_ID", ""),
        ("AWS_SECRET_ACCESS_KEY", ""),
        ("AWS_EC2_METADATA_DISABLED", ""),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &endpoint(&s3)),
    ];
    let result = open_changed(&s3, &changes).unwrap().put("a", "x");
    assert_error(result, ErrorKind::NoCredentials, &["role", "~/.aws"]);
    assert!(s3.requests()[0].contains("/latest/api/token"));
}

#[test]
fn the_endpoint_for_s3_wins_and_line_breaks_are_trimmed() {
    let Some(s3) = S3::start() else { return };
    let (wrong, right) = (endpoint(&s3) + "/wrong", endpoint(&s3) + "/\r\n");
    let changes = [
        ("AWS_ENDPOINT_URL", wrong.as_str()),
        ("AWS_ENDPOINT_URL_S3", &right),
    ];
    open_changed(&s3, &changes).unwrap().put("a", "x").unwrap();
    assert_eq!(fs::read(s3.directory().join("p/a")).unwrap(), b"x");
}

#[test]
fn a_node_gives_up_on_an_absent_store_and_goes_on_when_it_returns() {
    let Some(mut s3) = S3::start() else { return };
    let bucket = open(&s3, "", Retries::Few);
    bucket.put("a", "x").unwrap();
    s3.stop();
    let result = bucket.put("b", "x");
    assert_error(result, ErrorKind::Unreachable, &[&endpoint(&s3), "refused"]);
    s3.restart();
    bucket.put("c", "x").unwrap();
    assert_eq!(paths(&bucket, ""), ["a", "c"]);
}

#[test]
fn a_tool_outlasts_many_failures_of_a_store_that_has_answered() {
    let Some(mut s3) = S3::start() else { return };
    let bucket = open(&s3, "", Retries::Many);
    bucket.put("a", "x").unwrap();
    s3.break_responses_after(Some(0));
    let reader = thread::spawn(move || bucket.get("a", 1));
    wait_until("three attempts", || s3.requests().len() > 3);
    s3.stop();
    s3.break_responses_after(None);
    s3.restart();
    assert_eq!(reader.join().unwrap().unwrap(), "x");
}

#[test]
fn a_download_resumes_after_each_broken_connection() {
    let Some(s3) = S3::start() else { return };
    let (bucket, bytes) = (open(&s3, "p", Retries::Few), pattern(300_000));
    bucket.put("a", bytes.clone()).unwrap();
    s3.break_responses_after(Some(70_000));
    assert!(bucket.get("a", u64::MAX).unwrap() == bytes);
    assert!(s3.requests().len() > 5);
}

#[test]
fn a_download_never_mixes_two_contents() {
    let Some(s3) = S3::start() else { return };
    let bucket = open(&s3, "p", Retries::Few);
    bucket.put("a", vec![1; 100_000]).unwrap();
    s3.break_responses_after(Some(70_000));
    let mut reader = bucket.reader("a").unwrap();
    bucket.put("a", vec![2; 100_000]).unwrap();
    let error = std::io::copy(&mut reader, &mut std::io::sink()).unwrap_err();
    assert!(error.to_string().contains("replaced"), "{error}");
}

#[test]
fn a_full_store_fails_at_once_and_the_upload_is_aborted() {
    let Some(s3) = S3::start() else { return };
    let bucket = open(&s3, "p", Retries::Many);
    s3.set_full(true);
    assert_error(bucket.put("a", "x"), ErrorKind::Full, &["p/a", "space"]);
    assert_eq!(s3.upload_count(), 1);
    let mut writer = bucket.writer("b", 0).unwrap();
    writer.write_all(&pattern(LARGE)).unwrap();
    assert_error(writer.finish(), ErrorKind::Full, &["p/b"]);
    let is_abort = |line: &String| line.starts_with("DELETE") && line.contains("uploadId");
    assert!(s3.requests().iter().any(is_abort), "{:?}", s3.requests());
    assert_eq!(paths(&bucket, ""), [""; 0]);
}

#[test]
fn listings_and_deletions_span_pages_and_spare_a_similar_prefix() {
    let Some(s3) = S3::start() else { return };
    let names: Vec<String> = (0..1001).map(|number| format!("{number:04}")).collect();
    for (prefix, count) in [("p", names.len()), ("p2", 1)] {
        fs::create_dir(s3.directory().join(prefix)).unwrap();
        for name in &names[..count] {
            fs::write(s3.directory().join(prefix).join(name), "x").unwrap();
        }
    }
    let bucket = open(&s3, "p", Retries::Few);
    assert_eq!(paths(&bucket, ""), names);
    let page = open(&s3, "", Retries::Few)
        .page_after("p", "p/0998")
        .unwrap();
    assert_eq!(
        page,
        (vec!["p/0999".to_owned(), "p/1000".to_owned()], false)
    );
    bucket.delete(&names).unwrap();
    assert_eq!(paths(&open(&s3, "", Retries::Few), ""), ["p2/0000"]);
}
