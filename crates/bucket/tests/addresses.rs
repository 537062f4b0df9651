//! Parsing and printing addresses.

use std::path::Path;

use bucket::{Address, AddressError};

fn address(text: &str) -> Address {
    text.parse().unwrap()
}

#[test]
fn an_address_prints_in_its_shortest_form() {
    for (text, printed, directory) in [
        ("s3://bucket", "s3://bucket", None),
        ("S3://bucket/", "s3://bucket", None),
        ("s3://my.bucket/a b/ü/", "s3://my.bucket/a b/ü", None),
        ("file:///var/archive", "/var/archive", Some("/var/archive")),
        ("archive", "archive", Some("archive")),
        ("/mnt/a://b", "/mnt/a://b", Some("/mnt/a://b")),
    ] {
        assert_eq!(address(text).to_string(), printed);
        assert_eq!(address(text).directory(), directory.map(Path::new));
        assert_eq!(address(printed), address(text));
    }
}

#[test]
fn a_mistake_is_refused_without_repeating_a_secret() {
    for (text, expected) in [
        ("", AddressError::Empty),
        ("gs://bucket", AddressError::Scheme("gs".to_owned())),
        ("https://a:hush@host", AddressError::Scheme("https".into())),
        ("s3:/bucket", AddressError::Slashes),
        ("s3://", AddressError::Bucket),
        ("s3://../other", AddressError::Bucket),
        ("s3://id:hush@bucket/a", AddressError::Bucket),
        ("s3://bucket/a//b", AddressError::Prefix),
        ("s3://bucket/a/../b", AddressError::Prefix),
        ("s3://bucket/a?key=hush", AddressError::Options),
        ("file://archive", AddressError::RelativeFile),
    ] {
        assert!(!expected.to_string().contains("hush"));
        assert_eq!(text.parse::<Address>(), Err(expected), "{text}");
    }
}

#[test]
fn split_last_undoes_join() {
    for parent in ["s3://bucket", "s3://bucket/a/b", "/", "/var/a", "."].map(address) {
        let split = parent.join("name").split_last();
        assert_eq!(split, Some((parent, "name".to_owned())));
    }
    assert_eq!(address("name").split_last().unwrap().0, address("."));
    assert_eq!(address("s3://bucket").split_last(), None);
    assert_eq!(address("/").split_last(), None);
}
