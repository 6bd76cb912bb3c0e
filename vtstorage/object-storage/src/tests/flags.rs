//! Tests that invalid flags are rejected at startup.

use super::*;
use clap::Parser as _;

#[derive(clap::Parser)]
struct BucketTestFlags {
    #[command(flatten)]
    bucket: BucketConfig,
}

pub(super) fn config(flags: &[&str]) -> BucketConfig {
    BucketTestFlags::parse_from(["test"].iter().chain(flags)).bucket
}

pub(super) fn open_error(flags: &[&str]) -> String {
    BucketStore::open(&config(flags), Path::new("unused"))
        .unwrap_err()
        .to_string()
}

#[test]
fn errors_name_the_invalid_flag() {
    for (flags, text) in [
        (&["--bucket.url=/mnt/traces"][..], "file:///FOLDER"),
        (&["--bucket.url=file://traces"], "file:///FOLDER"),
        (
            &["--bucket.url=file:///no/such/folder"],
            "/no/such/folder does not exist",
        ),
        (&["--bucket.url=https://localhost:9000/traces"], "--bucket.endpoint"),
        (&["--bucket.url=s3://localhost:9000/traces"], "--bucket.endpoint"),
        (&["--bucket.url=s3://"], "s3://BUCKET"),
        (&["--bucket.url=s3://traces/a/../b"], "s3://BUCKET"),
        (&["--bucket.endpoint=http://localhost"], "requires a --bucket.url"),
        (&["--bucket.url=file:///", "--bucket.region=north"], "with s3://"),
        (&["--bucket.timeout=0"], "more than 0"),
        (&["--bucket.pricePerMillionReads=NaN"], "0 or more"),
    ] {
        assert!(open_error(flags).contains(text), "{flags:?}: {}", open_error(flags));
    }
    assert!(!open_error(&["--bucket.url=s3://key:password@traces"]).contains("password"));
    assert!(
        BucketStore::open(&config(&["--bucket.url="]), Path::new("unused"))
            .unwrap()
            .is_none()
    );
    assert_eq!(format!("{:?}", config(&[])), format!("{:?}", BucketConfig::default()));
}
