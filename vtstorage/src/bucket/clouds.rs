//! The clients of S3, GCS and Azure, and their credentials.

mod settings;
#[cfg(test)]
mod tests;

use super::address::Cloud;
use super::config::BucketConfig;
use super::error::BucketError;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::{ObjectStore, RetryConfig};
use settings::{Setting, canonical_key, invalid, is_url};
use std::ffi::OsString;
use std::sync::Arc;

/// They take less than a second together. `client::retry` adds the longer ones.
const RETRIES: usize = 3;

/// Shorter values are no secrets, and may be words of a message.
const MIN_SECRET_BYTES: usize = 6;

pub(super) fn open(
    cloud: Cloud,
    bucket: &str,
    prefix: &Path,
    config: &BucketConfig,
) -> Result<Arc<dyn ObjectStore>, BucketError> {
    let variables: Vec<_> = std::env::vars_os().collect();
    let settings = checked_settings(cloud, config, &variables)?;
    check_virtual_host(&settings, bucket, prefix)?;
    build(cloud, bucket, &settings, config)
}

/// Later settings replace earlier ones.
fn checked_settings(
    cloud: Cloud,
    config: &BucketConfig,
    variables: &[(OsString, OsString)],
) -> Result<Vec<Setting>, BucketError> {
    settings::check_direct_variables(cloud, variables)?;
    let mut settings = match &config.bucket_secrets_dir {
        Some(folder) => settings::from_secrets(cloud, folder)?,
        None => settings::from_environment(cloud, variables)?,
    };
    // A value that a flag replaces is never used, so it need not be valid.
    for flag in of_flags(cloud, config)? {
        let replaced = match flag.key.as_str() {
            "aws_endpoint_url_s3" => "aws_endpoint",
            "aws_region" => "aws_default_region",
            key => key,
        };
        settings.retain(|setting| setting.key != flag.key && setting.key != replaced);
        settings.push(flag);
    }
    let is_region_in_host = s3_endpoint(&settings).is_none()
        || find(&settings, "aws_role_arn").is_some()
        || is_on(find(&settings, "aws_s3_express"));
    for setting in &settings {
        setting
            .check(is_region_in_host)
            .map_err(|why| invalid(&setting.name, why))?;
    }
    Ok(settings)
}

fn build(
    cloud: Cloud,
    bucket: &str,
    settings: &[Setting],
    config: &BucketConfig,
) -> Result<Arc<dyn ObjectStore>, BucketError> {
    // The HTTP client takes the provider of the process. This fails where there is one already.
    let _ = tokio_rustls::rustls::crypto::ring::default_provider().install_default();
    let retry = RetryConfig {
        max_retries: RETRIES,
        retry_timeout: config.bucket_timeout.as_duration(),
        ..RetryConfig::default()
    };
    let failed = |error: object_store::Error| build_error(&error, settings);
    // The three builders have the same methods, but no trait.
    macro_rules! build {
        ($builder:ident, $with_bucket:ident) => {{
            let mut builder = $builder::new();
            for setting in settings {
                builder = builder.with_config(setting.key.parse().map_err(failed)?, &setting.value);
            }
            let store = builder.$with_bucket(bucket).with_retry(retry).build();
            store.map(|store| Arc::new(store) as Arc<dyn ObjectStore>)
        }};
    }
    let store = match cloud {
        Cloud::S3 => build!(AmazonS3Builder, with_bucket_name),
        Cloud::Gcs => build!(GoogleCloudStorageBuilder, with_bucket_name),
        Cloud::Azure => build!(MicrosoftAzureBuilder, with_container_name),
    };
    store.map_err(failed)
}

/// The builders quote the value that they reject, and do not name its setting. This does the reverse.
fn build_error(error: &object_store::Error, settings: &[Setting]) -> BucketError {
    let mut message = super::client::with_sources(error);
    let mut names = Vec::new();
    for setting in settings.iter().filter(|setting| !setting.name.starts_with("--")) {
        let placeholder = format!("the value of {}", setting.name);
        message = message.replace(&format!("\"{}\"", setting.value), &placeholder);
        if setting.value.len() >= MIN_SECRET_BYTES {
            message = message.replace(&setting.value, &placeholder);
        }
        names.push(setting.name.as_str());
    }
    // What is still quoted may be a part of a value, such as a field of a JSON key.
    message = Vec::from_iter(message.split('"').step_by(2)).join("(hidden)");
    let certificates = ["SSL_CERT_FILE", "SSL_CERT_DIR"].into_iter();
    names.extend(certificates.filter(|name| std::env::var_os(name).is_some()));
    if !names.is_empty() {
        message = format!("{message} (settings in use: {})", names.join(", "));
    }
    BucketError::Config(format!("cannot create a client for --bucket.url: {message}"))
}

fn of_flags(cloud: Cloud, config: &BucketConfig) -> Result<Vec<Setting>, BucketError> {
    // Each request has a limit of its own, by its size.
    let mut settings = vec![("--bucket.timeout", "timeout", "1day")];
    if cloud == Cloud::S3 {
        // Not every server that speaks S3 deletes many at once.
        settings.push(("--bucket.url", "disable_bulk_delete", "true"));
        if let Some(region) = &config.bucket_region {
            settings.push(("--bucket.region", "region", region.as_str()));
        }
    }
    if let Some(endpoint) = &config.bucket_endpoint {
        let is_plain = endpoint
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-_.:/[]".contains(c));
        if !is_plain || !is_url(endpoint) {
            return Err(BucketError::Config(
                "--bucket.endpoint: expected https://HOST:PORT or http://HOST:PORT, without credentials".into(),
            ));
        }
        let key = match cloud {
            // It goes before all other endpoints that the environment may name.
            Cloud::S3 => "aws_endpoint_url_s3",
            Cloud::Gcs => "base_url",
            Cloud::Azure => "endpoint",
        };
        settings.push(("--bucket.endpoint", key, endpoint.trim_end_matches('/')));
        if endpoint.starts_with("http://") {
            settings.push(("--bucket.endpoint", "allow_http", "true"));
        }
    }
    let setting = |(name, key, value): (&str, &str, &str)| Setting {
        name: name.to_owned(),
        key: canonical_key(cloud, key).unwrap_or_else(|| key.to_owned()),
        value: value.to_owned(),
    };
    Ok(settings.into_iter().map(setting).collect())
}

fn find<'s>(settings: &'s [Setting], key: &str) -> Option<&'s Setting> {
    settings.iter().rfind(|setting| setting.key == key)
}

fn is_on(setting: Option<&Setting>) -> bool {
    let values = ["1", "true", "on", "yes", "y"];
    setting.is_some_and(|setting| values.iter().any(|value| setting.value.eq_ignore_ascii_case(value)))
}

fn s3_endpoint(settings: &[Setting]) -> Option<&Setting> {
    find(settings, "aws_endpoint_url_s3").or_else(|| find(settings, "aws_endpoint"))
}

/// With virtual-hosted requests, the client leaves the bucket's name out of a custom endpoint's URLs, so the server takes the prefix
/// for the bucket. The name is not added here: a store that has run with these settings has its objects at that other place.
fn check_virtual_host(settings: &[Setting], bucket: &str, prefix: &Path) -> Result<(), BucketError> {
    let style = find(settings, "aws_virtual_hosted_style_request").filter(|style| is_on(Some(style)));
    let Some((style, endpoint)) = style.zip(s3_endpoint(settings)) else {
        return Ok(());
    };
    let Ok(url) = reqwest::Url::parse(&endpoint.value) else {
        return Ok(());
    };
    let host = url.host_str().unwrap_or_default();
    let is_in_host = format!("{host}.").starts_with(&format!("{}.", bucket.to_ascii_lowercase()));
    if is_in_host || url.path().trim_end_matches('/').ends_with(&format!("/{bucket}")) {
        return Ok(());
    }
    let port = url.port().map(|port| format!(":{port}")).unwrap_or_default();
    let same_place = match prefix.as_ref() {
        "" => format!("set --bucket.url=s3://{host}"),
        prefix => format!("unset {} and set --bucket.url=s3://{prefix}", style.name),
    };
    Err(BucketError::Config(format!(
        "{} requires the bucket name in the host of {}; otherwise no request reaches the bucket {bucket:?}. For a new \
         deployment, use {}://{bucket}.{host}{port} or unset that variable. If this deployment has already moved data \
         with these settings, {same_place}, which points to the location of that data",
        style.name,
        endpoint.name,
        url.scheme(),
    )))
}
