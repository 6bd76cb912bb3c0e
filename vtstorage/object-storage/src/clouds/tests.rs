//! Tests that settings are validated before they reach a client. No test here sends a request.

use super::*;
use std::os::unix::ffi::OsStringExt as _;

fn read(
    cloud: CloudProvider,
    config: &BucketConfig,
    variables: &[(&str, &[u8])],
) -> Result<Vec<CloudSetting>, BucketError> {
    let variable = |(name, value): &(&str, &[u8])| (OsString::from(name), OsString::from_vec(value.to_vec()));
    checked_settings(cloud, config, &Vec::from_iter(variables.iter().map(variable)))
}

fn with_endpoint(endpoint: &str) -> BucketConfig {
    BucketConfig {
        bucket_endpoint: Some(endpoint.to_owned()),
        ..BucketConfig::default()
    }
}

#[test]
fn trailing_line_breaks_are_trimmed_and_unused_variables_are_ignored() {
    let variables: [(&str, &[u8]); 6] = [
        ("AWS_ACCESS_KEY_ID", b"key\n"),
        ("AWS_SECRET_ACCESS_KEY", b"secret\r\n"),
        ("AWS_SESSION_TOKEN", b""),
        ("AWS_ENDPOINT_URL", b"replaced by the flag"),
        ("AWS_PROFILE", b"\xff"),
        ("AZURE_STORAGE_TOKEN", b"another\ncloud"),
    ];
    let settings = read(CloudProvider::S3, &with_endpoint("http://127.0.0.1:1"), &variables).unwrap();
    let value = |key| find(&settings, key).map(|setting| setting.value.as_str());
    assert_eq!(value("aws_access_key_id"), Some("key"));
    assert_eq!(value("aws_secret_access_key"), Some("secret"));
    assert_eq!(value("aws_session_token"), None);
    assert_eq!(value("aws_endpoint"), None);
}

#[test]
fn only_the_conditional_put_variable_applies_with_a_secrets_directory() {
    let secrets = tempfile::tempdir().unwrap();
    for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"] {
        std::fs::write(secrets.path().join(name), "made-up").unwrap();
    }
    let config = BucketConfig {
        bucket_secrets_dir: Some(secrets.path().to_owned()),
        ..with_endpoint("http://127.0.0.1:1")
    };
    let variables: [(&str, &[u8]); 2] = [("AWS_CONDITIONAL_PUT", b"disabled"), ("AWS_SESSION_TOKEN", b"other")];
    let value = |key: &str| {
        let settings = read(CloudProvider::S3, &config, &variables).unwrap();
        find(&settings, key).map(|setting| setting.value.clone())
    };
    assert_eq!(value("aws_conditional_put").as_deref(), Some("disabled"));
    assert_eq!(value("aws_session_token"), None);
    std::fs::write(secrets.path().join("AWS_CONDITIONAL_PUT"), "\u{feff}etag\r\n").unwrap();
    assert_eq!(value("aws_conditional_put").as_deref(), Some("etag"));
}

#[test]
fn value_that_would_panic_a_client_is_rejected_by_name() {
    let long = "secret".repeat(20_000);
    let mut token_file = tempfile::NamedTempFile::new().unwrap();
    std::io::Write::write_all(&mut token_file, b"secret\n").unwrap();
    let token_path = token_file.path().to_str().unwrap();
    let cases: [(CloudProvider, &str, &[u8]); 20] = [
        (CloudProvider::S3, "AWS_ACCESS_KEY_ID", b"secret\nsecret"),
        (CloudProvider::S3, "AWS_SECRET_ACCESS_KEY", b"secret\xff"),
        (CloudProvider::S3, "AWS_ENDPOINT_URL", b"secret:9000"),
        (CloudProvider::S3, "AWS_ENDPOINT_URL_STS", b"https://secret/a b"),
        (CloudProvider::S3, "AWS_REGION", b"secret region"),
        (CloudProvider::S3, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", b"secret"),
        (
            CloudProvider::S3,
            "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
            token_path.as_bytes(),
        ),
        (CloudProvider::S3, "AWS_HTTP2_MAX_FRAME_SIZE", b"1"),
        (CloudProvider::S3, "AWS_POOL_IDLE_TIMEOUT", b"500000000000y"),
        (CloudProvider::Gcs, "GOOGLE_BASE_URL", b"secret"),
        (CloudProvider::Gcs, "GOOGLE_SERVICE_ACCOUNT_KEY", b"\"secret\""),
        (
            CloudProvider::Gcs,
            "GOOGLE_SERVICE_ACCOUNT_KEY",
            br#"{"gcs_base_url": "secret"}"#,
        ),
        (CloudProvider::Gcs, "GCE_METADATA_HOST", b"secret\n"),
        (CloudProvider::Azure, "AZURE_STORAGE_ACCOUNT_NAME", b"secret\"name"),
        (CloudProvider::Azure, "AZURE_TENANT_ID", b"secret tenant"),
        (CloudProvider::Azure, "AZURE_STORAGE_SAS_TOKEN", long.as_bytes()),
        (CloudProvider::Azure, "AZURITE_BLOB_STORAGE_URL", b"secret:10000"),
        (CloudProvider::Azure, "AZURE_DEFAULT_CONTENT_TYPE", "é".as_bytes()),
        (CloudProvider::Azure, "IDENTITY_ENDPOINT", b"secret"),
        (CloudProvider::Azure, "IDENTITY_HEADER", b"secret\n"),
    ];
    for (cloud, name, value) in cases {
        let error = read(cloud, &BucketConfig::default(), &[(name, value)]).err();
        let error = error.unwrap_or_else(|| panic!("{name} is accepted")).to_string();
        assert!(error.starts_with(name) && !error.contains("secret"), "{error}");
    }
}

#[test]
fn client_error_names_the_setting_and_hides_its_value() {
    let config = with_endpoint("http://127.0.0.1:1");
    let variables: [(&str, &[u8]); 3] = [
        ("AWS_ACCESS_KEY_ID", b"made-up"),
        ("AWS_SECRET_ACCESS_KEY", b"made up"),
        ("AWS_UNSIGNED_PAYLOAD", b"hunter2"),
    ];
    let settings = read(CloudProvider::S3, &config, &variables).unwrap();
    let error = build(CloudProvider::S3, "traces", &settings, &config)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("the value of AWS_UNSIGNED_PAYLOAD") && !error.contains("hunter2"),
        "{error}"
    );
}

#[test]
fn errors_never_reveal_part_of_a_json_key() {
    let config = with_endpoint("http://127.0.0.1:1");
    let key = br#"{"disable_oauth": "hunter2"}"#;
    let settings = read(CloudProvider::Gcs, &config, &[("GOOGLE_SERVICE_ACCOUNT_KEY", key)]).unwrap();
    let error = build(CloudProvider::Gcs, "traces", &settings, &config)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("GOOGLE_SERVICE_ACCOUNT_KEY") && !error.contains("hunter2"),
        "{error}"
    );
}

#[test]
fn virtual_hosted_requests_need_the_bucket_in_the_endpoint() {
    let check = |endpoint: &str, style: &[u8]| {
        let variables = [("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", style)];
        let settings = read(CloudProvider::S3, &with_endpoint(endpoint), &variables).unwrap();
        check_virtual_host(&settings, "traces", &Path::from("prod/eu"))
    };
    let error = check("https://s3.example:9000", b"true").unwrap_err().to_string();
    assert!(
        error.contains("https://traces.s3.example:9000") && error.contains("--bucket.url=s3://prod/eu"),
        "{error}"
    );
    check("https://traces.s3.example", b"true").unwrap();
    check("https://s3.example/traces", b"true").unwrap();
    check("https://s3.example", b"false").unwrap();
}
