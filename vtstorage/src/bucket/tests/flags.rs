//! Flags that are of no use are refused at the start.

use super::*;
use clap::Parser as _;

#[derive(clap::Parser)]
struct Flags {
    #[command(flatten)]
    bucket: BucketConfig,
}

pub(super) fn config(flags: &[&str]) -> BucketConfig {
    Flags::parse_from(["test"].iter().chain(flags)).bucket
}

pub(super) fn refusal(flags: &[&str]) -> String {
    Bucket::open(&config(flags), Path::new("unused"))
        .unwrap_err()
        .to_string()
}

#[test]
fn mistakes_are_named() {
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
        assert!(refusal(flags).contains(text), "{flags:?}: {}", refusal(flags));
    }
    assert!(!refusal(&["--bucket.url=s3://key:password@traces"]).contains("password"));
    assert!(
        Bucket::open(&config(&["--bucket.url="]), Path::new("unused"))
            .unwrap()
            .is_none()
    );
    assert_eq!(format!("{:?}", config(&[])), format!("{:?}", BucketConfig::default()));
}
