//! Reads and validates the settings of a cloud client, from the environment or from `--bucket.secretsDir`. The clients
//! panic on a value that is not valid in a header or a URL, so every value is validated first. Errors never contain a
//! value, because it may be a secret.

use crate::address::CloudProvider;
use crate::error::BucketError;
use axum::http::Uri;
use object_store::aws::AmazonS3ConfigKey;
use object_store::azure::AzureConfigKey;
use object_store::gcp::GoogleConfigKey;
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

/// A URL is limited to 64 KiB. It may contain several values, and escaping can triple their size.
const MAX_VALUE_BYTES: usize = 4 << 10;
const MAX_TOKEN_BYTES: usize = 16 << 10;

/// Longer durations can overflow when they are added to the current time.
const MAX_DURATION: Duration = Duration::from_secs(365 * 86_400);

/// The frame sizes that HTTP/2 allows.
const FRAME_SIZES: std::ops::RangeInclusive<u32> = 1 << 14..=(1 << 24) - 1;

/// A client setting from an environment variable, a file or a flag.
pub(super) struct CloudSetting {
    /// The name as the user wrote it.
    pub(super) name: String,
    /// The canonical name in `object_store`.
    pub(super) key: String,
    pub(super) value: String,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum InvalidCloudSetting {
    #[error("it is not UTF-8")]
    NotUtf8,
    #[error("expected one line without control characters")]
    NotOneLine,
    #[error("expected only ASCII characters")]
    NotAscii,
    #[error("it is longer than {0} bytes")]
    TooLong(usize),
    #[error("expected a URL that begins with https:// or http://")]
    NotUrl,
    #[error("expected a path that begins with /")]
    NotPath,
    #[error("expected HOST or HOST:PORT")]
    NotHost,
    #[error("expected only letters, digits, '-', '_' and '.'")]
    NotName,
    #[error("expected a duration of at most a year, with a unit such as s, m (minutes) or h")]
    NotDuration,
    #[error("expected a number from 16384 to 16777215")]
    NotFrameSize,
    #[error("expected the JSON key of a service account")]
    NotServiceAccount,
    #[error("the file that it refers to must contain a single-line token without a line break")]
    NotTokenFile,
}

pub(super) fn invalid(name: &str, reason: InvalidCloudSetting) -> BucketError {
    BucketError::Config(format!("{name} is invalid: {reason}"))
}

/// The canonical name of a setting; `None` if this cloud's client has no such setting.
pub(super) fn canonical_key(cloud: CloudProvider, name: &str) -> Option<String> {
    let name = name.to_ascii_lowercase();
    Some(match cloud {
        CloudProvider::S3 => name.parse::<AmazonS3ConfigKey>().ok()?.as_ref().to_owned(),
        CloudProvider::Gcs => name.parse::<GoogleConfigKey>().ok()?.as_ref().to_owned(),
        CloudProvider::Azure => name.parse::<AzureConfigKey>().ok()?.as_ref().to_owned(),
    })
}

/// Extracts the settings from environment variables, in the same way as the clients' own `from_env`. An empty variable
/// counts as unset.
pub(super) fn from_environment(
    cloud: CloudProvider,
    variables: &[(OsString, OsString)],
) -> Result<Vec<CloudSetting>, BucketError> {
    let mut settings = Vec::new();
    for (name, value) in variables {
        let Some(name) = name.to_str() else { continue };
        let key = match (cloud, name) {
            (CloudProvider::Gcs, "SERVICE_ACCOUNT") | (CloudProvider::Azure, "IDENTITY_ENDPOINT") => {
                canonical_key(cloud, name)
            }
            (CloudProvider::S3, _) if name.starts_with("AWS_") => canonical_key(cloud, name),
            (CloudProvider::Gcs, _) if name.starts_with("GOOGLE_") => canonical_key(cloud, name),
            (CloudProvider::Azure, _) if name.starts_with("AZURE_") => canonical_key(cloud, name),
            _ => None,
        };
        let Some(key) = key else { continue };
        let value = value
            .to_str()
            .ok_or_else(|| invalid(name, InvalidCloudSetting::NotUtf8))?;
        let value = value.trim_end_matches(['\r', '\n']).to_owned();
        if !value.is_empty() {
            let name = name.to_owned();
            settings.push(CloudSetting { name, key, value });
        }
    }
    // Later settings override earlier ones. This order matches the clients' own precedence.
    settings.sort_by_key(|setting| (setting.name != "SERVICE_ACCOUNT", setting.name == "IDENTITY_ENDPOINT"));
    Ok(settings)
}

/// Validates the variables that the clients read directly. These cannot be trimmed.
pub(super) fn check_direct_variables(
    cloud: CloudProvider,
    variables: &[(OsString, OsString)],
) -> Result<(), BucketError> {
    for (name, value) in variables {
        // The clients ignore variables that are not UTF-8.
        let Some((name, value)) = name.to_str().zip(value.to_str()) else {
            continue;
        };
        let checked = match (cloud, name) {
            (CloudProvider::Gcs, "GCE_METADATA_HOST" | "GCE_METADATA_ROOT" | "GCE_METADATA_IP") => require(
                !value.is_empty() && is_url(&format!("http://{value}/")),
                InvalidCloudSetting::NotHost,
            ),
            (CloudProvider::Azure, "IDENTITY_HEADER") => check_line(value, MAX_TOKEN_BYTES),
            (CloudProvider::Azure, "AZURITE_BLOB_STORAGE_URL") => require(is_url(value), InvalidCloudSetting::NotUrl),
            _ => Ok(()),
        };
        checked.map_err(|reason| invalid(name, reason))?;
    }
    Ok(())
}

/// Reads the files of a mounted Secret. They must include credentials, or the client would search for credentials
/// elsewhere.
pub(super) fn from_secrets(cloud: CloudProvider, folder: &Path) -> Result<Vec<CloudSetting>, BucketError> {
    let unreadable = |path: &Path, error: std::io::Error| {
        BucketError::Config(format!("--bucket.secretsDir: cannot read {}: {error}", path.display()))
    };
    let mut settings = Vec::new();
    for entry in std::fs::read_dir(folder).map_err(|error| unreadable(folder, error))? {
        let entry = entry.map_err(|error| unreadable(folder, error))?;
        let name = entry.file_name().to_string_lossy().to_ascii_uppercase();
        // Kubernetes keeps versions of the Secret in hidden directories.
        if name.starts_with('.') {
            continue;
        }
        let key = canonical_key(cloud, &name).ok_or_else(|| {
            BucketError::Config(format!(
                "--bucket.secretsDir contains the file {name:?}, which is not a setting for this type of bucket"
            ))
        })?;
        let path = entry.path();
        let value = common_model::text::read(&path).map_err(|error| unreadable(&path, error))?;
        let value = value.trim().to_owned();
        if value.is_empty() {
            return Err(BucketError::Config(format!(
                "--bucket.secretsDir: {} is empty",
                path.display()
            )));
        }
        settings.push(CloudSetting { name, key, value });
    }
    settings.sort_by(|a, b| a.name.cmp(&b.name));
    let is_given = |name: &&str| settings.iter().any(|setting| setting.name == *name);
    let sets = credentials(cloud);
    if !sets.iter().any(|set| set.iter().all(is_given)) {
        let sets: Vec<String> = sets.iter().map(|set| set.join(" and ")).collect();
        return Err(BucketError::Config(format!(
            "--bucket.secretsDir: {} has no credentials: expected files named {}",
            folder.display(),
            sets.join(", or ")
        )));
    }
    Ok(settings)
}

/// Returns the sets of settings of which each is sufficient to authenticate.
fn credentials(cloud: CloudProvider) -> &'static [&'static [&'static str]] {
    match cloud {
        CloudProvider::S3 => &[&["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]],
        CloudProvider::Gcs => &[&["GOOGLE_SERVICE_ACCOUNT_KEY"]],
        CloudProvider::Azure => &[
            &["AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_ACCOUNT_KEY"],
            &["AZURE_STORAGE_ACCOUNT_NAME", "AZURE_STORAGE_SAS_TOKEN"],
            &[
                "AZURE_STORAGE_ACCOUNT_NAME",
                "AZURE_TENANT_ID",
                "AZURE_CLIENT_ID",
                "AZURE_CLIENT_SECRET",
            ],
        ],
    }
}

impl CloudSetting {
    /// Validates the value according to how the client uses it. `is_region_in_host` is false if the region appears only
    /// in signatures.
    pub(super) fn check(&self, is_region_in_host: bool) -> Result<(), InvalidCloudSetting> {
        let key = self.key.as_str();
        let value = self.value.as_str();
        // Only these two settings may have several lines.
        match key {
            "google_service_account_key" => return check_service_account(value),
            "proxy_ca_certificate" => return Ok(()),
            _ => {}
        }
        let is_token = key.ends_with("token") || key.ends_with("sas_key");
        check_line(value, if is_token { MAX_TOKEN_BYTES } else { MAX_VALUE_BYTES })?;
        match key {
            "aws_region" | "aws_default_region" if is_region_in_host => {
                require(is_name(value), InvalidCloudSetting::NotName)
            }
            "azure_storage_account_name" | "azure_storage_tenant_id" => {
                require(is_name(value), InvalidCloudSetting::NotName)
            }
            "aws_endpoint"
            | "aws_endpoint_url_s3"
            | "aws_endpoint_url_sts"
            | "aws_metadata_endpoint"
            | "aws_container_credentials_full_uri"
            | "google_base_url"
            | "azure_storage_endpoint"
            | "azure_storage_authority_host"
            | "azure_msi_endpoint"
            | "azure_fabric_token_service_url" => require(is_url(value), InvalidCloudSetting::NotUrl),
            "aws_container_credentials_relative_uri" => require(
                value.starts_with('/') && is_url(&format!("http://host{value}")),
                InvalidCloudSetting::NotPath,
            ),
            // An unreadable file is left for the client to report, because it may appear later.
            "google_service_account" => read(value).map_or(Ok(()), |key| check_service_account(&key)),
            "aws_container_authorization_token_file" => {
                let is_valid = read(value).is_none_or(|token| check_line(&token, MAX_TOKEN_BYTES).is_ok());
                require(is_valid, InvalidCloudSetting::NotTokenFile)
            }
            "aws_web_identity_token_file" => {
                let is_valid = read(value).is_none_or(|token| token.len() <= MAX_TOKEN_BYTES);
                require(is_valid, InvalidCloudSetting::NotTokenFile)
            }
            "default_content_type" => require(value.is_ascii(), InvalidCloudSetting::NotAscii),
            "http2_max_frame_size" => {
                let is_valid = value.parse().is_ok_and(|size: u32| FRAME_SIZES.contains(&size));
                require(is_valid, InvalidCloudSetting::NotFrameSize)
            }
            _ if key.ends_with("timeout") || key.ends_with("interval") => {
                // `object_store` parses these values with `humantime`, so no other parser would accept the same ones.
                let is_valid = humantime::parse_duration(value).is_ok_and(|duration| duration <= MAX_DURATION);
                // For `humantime`, `M` is a month.
                require(is_valid && !value.contains('M'), InvalidCloudSetting::NotDuration)
            }
            _ => Ok(()),
        }
    }
}

/// Reads a file exactly as the client will, so that the checks apply to what it sees.
fn read(path: &str) -> Option<String> {
    std::fs::read_to_string(path).ok()
}

fn require(is_valid: bool, otherwise: InvalidCloudSetting) -> Result<(), InvalidCloudSetting> {
    if is_valid { Ok(()) } else { Err(otherwise) }
}

fn check_line(value: &str, max_bytes: usize) -> Result<(), InvalidCloudSetting> {
    require(!value.contains(char::is_control), InvalidCloudSetting::NotOneLine)?;
    require(value.len() <= max_bytes, InvalidCloudSetting::TooLong(max_bytes))
}

/// Validated here because the client's own error for an invalid key can quote the key.
fn check_service_account(text: &str) -> Result<(), InvalidCloudSetting> {
    let key: serde_json::Value = serde_json::from_str(text).map_err(|_| InvalidCloudSetting::NotServiceAccount)?;
    let has_valid_url = key["gcs_base_url"].as_str().is_none_or(is_url);
    require(key.is_object() && has_valid_url, InvalidCloudSetting::NotServiceAccount)
}

fn is_name(text: &str) -> bool {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    is_plain && is_url(&format!("https://{text}.example"))
}

/// The clients use two URL parsers, and panic when either of them rejects a URL.
pub(super) fn is_url(text: &str) -> bool {
    let scheme = text.split_once("://").map(|(scheme, _)| scheme.to_ascii_lowercase());
    let has_scheme = matches!(scheme.as_deref(), Some("http" | "https"));
    let is_valid = |text: &str| text.is_ascii() && text.len() <= MAX_VALUE_BYTES && text.parse::<Uri>().is_ok();
    has_scheme && is_valid(text) && reqwest::Url::parse(text).is_ok_and(|url| is_valid(url.as_str()))
}
