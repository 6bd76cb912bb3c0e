//! Builds the clients for S3, GCS and Azure, with their credentials.

mod http;
mod responses;
mod settings;
#[cfg(test)]
mod tests;

use super::address::CloudProvider;
use super::config::BucketConfig;
use super::error::BucketError;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::{ObjectStore, RetryConfig};
use responses::ResponseGuardConnector;
use settings::{CloudSetting, canonical_key, invalid, is_url};
use std::ffi::OsString;
use std::sync::Arc;

/// Number of retries by the HTTP client. Together they take less than a second. `client::retry` adds the longer ones.
const HTTP_CLIENT_RETRIES: usize = 3;

/// Shorter values are not treated as secrets, because they may match ordinary words of a message.
const MIN_SECRET_BYTES: usize = 6;

pub(super) fn open(
    cloud: CloudProvider,
    bucket: &str,
    prefix: &Path,
    config: &BucketConfig,
) -> Result<Arc<dyn ObjectStore>, BucketError> {
    let variables: Vec<_> = std::env::vars_os().collect();
    let settings = checked_settings(cloud, config, &variables)?;
    check_virtual_host(&settings, bucket, prefix)?;
    build(cloud, bucket, &settings, config)
}

/// Collects and validates the client's settings. Later settings override earlier ones.
fn checked_settings(
    cloud: CloudProvider,
    config: &BucketConfig,
    variables: &[(OsString, OsString)],
) -> Result<Vec<CloudSetting>, BucketError> {
    settings::check_direct_variables(cloud, variables)?;
    let mut settings = match &config.bucket_secrets_dir {
        Some(folder) => {
            // Other variables could mix the credentials or endpoints of two buckets.
            let shared = variables.iter().filter(|(name, _)| name == "AWS_CONDITIONAL_PUT");
            let mut settings = settings::from_environment(cloud, &Vec::from_iter(shared.cloned()))?;
            settings.extend(settings::from_secrets(cloud, folder)?);
            settings
        }
        None => settings::from_environment(cloud, variables)?,
    };
    // A value that a flag overrides is never used, so it need not be valid.
    for flag in settings_from_flags(cloud, config)? {
        // S3 has a second key for these two settings.
        let alias = match flag.key.as_str() {
            "aws_endpoint_url_s3" => "aws_endpoint",
            "aws_region" => "aws_default_region",
            key => key,
        };
        settings.retain(|setting| setting.key != flag.key && setting.key != alias);
        settings.push(flag);
    }
    let is_region_in_host = s3_endpoint(&settings).is_none()
        || find(&settings, "aws_role_arn").is_some()
        || is_enabled(find(&settings, "aws_s3_express"));
    for setting in &settings {
        setting
            .check(is_region_in_host)
            .map_err(|reason| invalid(&setting.name, reason))?;
    }
    Ok(settings)
}

fn build(
    cloud: CloudProvider,
    bucket: &str,
    settings: &[CloudSetting],
    config: &BucketConfig,
) -> Result<Arc<dyn ObjectStore>, BucketError> {
    let retry = RetryConfig {
        max_retries: HTTP_CLIENT_RETRIES,
        retry_timeout: config.bucket_timeout.as_duration(),
        ..RetryConfig::default()
    };
    let to_error = |error: object_store::Error| build_error(&error, settings);
    // The three builders have the same methods, but share no trait.
    macro_rules! build {
        ($builder:ident, $with_bucket:ident) => {{
            let mut builder = $builder::new().with_http_connector(ResponseGuardConnector);
            for setting in settings {
                builder = builder.with_config(setting.key.parse().map_err(to_error)?, &setting.value);
            }
            let store = builder.$with_bucket(bucket).with_retry(retry).build();
            store.map(|store| Arc::new(store) as Arc<dyn ObjectStore>)
        }};
    }
    let store = match cloud {
        CloudProvider::S3 => build!(AmazonS3Builder, with_bucket_name),
        CloudProvider::Gcs => build!(GoogleCloudStorageBuilder, with_bucket_name),
        CloudProvider::Azure => build!(MicrosoftAzureBuilder, with_container_name),
    };
    store.map_err(to_error)
}

/// Converts a builder's error. The builders quote the rejected value without naming its setting. The result names the
/// setting and hides the value.
fn build_error(error: &object_store::Error, settings: &[CloudSetting]) -> BucketError {
    let mut message = super::client::format_with_sources(error);
    let mut names = Vec::new();
    for setting in settings.iter().filter(|setting| !setting.name.starts_with("--")) {
        let placeholder = format!("the value of {}", setting.name);
        message = message.replace(&format!("\"{}\"", setting.value), &placeholder);
        if setting.value.len() >= MIN_SECRET_BYTES {
            message = message.replace(&setting.value, &placeholder);
        }
        names.push(setting.name.as_str());
    }
    // Any remaining quoted string may be part of a value, such as a field of a JSON key.
    message = Vec::from_iter(message.split('"').step_by(2)).join("(hidden)");
    let certificates = ["SSL_CERT_FILE", "SSL_CERT_DIR"].into_iter();
    names.extend(certificates.filter(|name| std::env::var_os(name).is_some()));
    if !names.is_empty() {
        message = format!("{message} (settings in use: {})", names.join(", "));
    }
    BucketError::Config(format!("cannot create a client for --bucket.url: {message}"))
}

fn settings_from_flags(cloud: CloudProvider, config: &BucketConfig) -> Result<Vec<CloudSetting>, BucketError> {
    // Effectively disables the library's timeout: each request has its own, which depends on its size.
    let mut settings = vec![("--bucket.timeout", "timeout", "1day")];
    if cloud == CloudProvider::S3 {
        // Not every S3-compatible server supports bulk deletes.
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
            // This key takes precedence over any other endpoint in the environment.
            CloudProvider::S3 => "aws_endpoint_url_s3",
            CloudProvider::Gcs => "base_url",
            CloudProvider::Azure => "endpoint",
        };
        settings.push(("--bucket.endpoint", key, endpoint.trim_end_matches('/')));
        if endpoint.starts_with("http://") {
            settings.push(("--bucket.endpoint", "allow_http", "true"));
        }
    }
    let setting = |(name, key, value): (&str, &str, &str)| CloudSetting {
        name: name.to_owned(),
        key: canonical_key(cloud, key).unwrap_or_else(|| key.to_owned()),
        value: value.to_owned(),
    };
    Ok(settings.into_iter().map(setting).collect())
}

fn find<'s>(settings: &'s [CloudSetting], key: &str) -> Option<&'s CloudSetting> {
    settings.iter().rfind(|setting| setting.key == key)
}

fn is_enabled(setting: Option<&CloudSetting>) -> bool {
    setting.is_some_and(|setting| is_true(&setting.value))
}

fn is_true(value: &str) -> bool {
    let spellings = ["1", "true", "on", "yes", "y"];
    spellings.iter().any(|spelling| value.eq_ignore_ascii_case(spelling))
}

fn s3_endpoint(settings: &[CloudSetting]) -> Option<&CloudSetting> {
    find(settings, "aws_endpoint_url_s3").or_else(|| find(settings, "aws_endpoint"))
}

/// Rejects a misconfiguration: with virtual-hosted requests, the client omits the bucket name from the URLs of a custom
/// endpoint, so the server takes the prefix for the bucket. The name is not added here, because a store that has
/// already run with these settings has its objects at that other location.
fn check_virtual_host(settings: &[CloudSetting], bucket: &str, prefix: &Path) -> Result<(), BucketError> {
    let style = find(settings, "aws_virtual_hosted_style_request").filter(|style| is_enabled(Some(style)));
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
    let same_location_hint = match prefix.as_ref() {
        "" => format!("set --bucket.url=s3://{host}"),
        prefix => format!("unset {} and set --bucket.url=s3://{prefix}", style.name),
    };
    Err(BucketError::Config(format!(
        "{} requires the bucket name in the host of {}; otherwise no request reaches the bucket {bucket:?}. For a new \
         deployment, use {}://{bucket}.{host}{port} or unset that variable. If this deployment has already moved data \
         with these settings, {same_location_hint}, which points to the location of that data",
        style.name,
        endpoint.name,
        url.scheme(),
    )))
}
