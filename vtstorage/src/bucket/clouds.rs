//! The clients of S3, GCS and Azure, and their credentials.

use super::address::Cloud;
use super::config::BucketConfig;
use super::error::BucketError;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{ObjectStore, RetryConfig};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

/// A query waits for them.
const RETRIES: usize = 3;

/// Settings of a client by the names that `object_store` has for them. Later ones replace earlier ones.
type Settings = Vec<(String, String)>;

pub(super) fn open(cloud: Cloud, bucket: &str, config: &BucketConfig) -> Result<Arc<dyn ObjectStore>, BucketError> {
    // The HTTP client takes the provider of the process. This fails where there is one already.
    let _ = tokio_rustls::rustls::crypto::ring::default_provider().install_default();
    let secrets = config.bucket_secrets_dir.as_deref();
    let mut settings = secrets
        .map(|folder| read_secrets(cloud, folder))
        .transpose()?
        .unwrap_or_default();
    settings.extend(of_flags(cloud, config)?);
    let retry = RetryConfig {
        max_retries: RETRIES,
        retry_timeout: config.bucket_timeout.as_duration(),
        ..RetryConfig::default()
    };
    // The three builders have the same methods, but no trait.
    macro_rules! build {
        ($builder:ident, $with_bucket:ident) => {{
            let mut builder = secrets.map_or_else($builder::from_env, |_| $builder::new());
            for (name, value) in settings {
                builder = builder.with_config(name.parse().map_err(|_| unknown(&name))?, value);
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
    store.map_err(|error| BucketError::Config(format!("cannot make a client for --bucket.url: {error}")))
}

fn unknown(name: &str) -> BucketError {
    BucketError::Config(format!(
        "--bucket.secretsDir has a file {:?}, which is no setting of this kind of bucket",
        name.to_ascii_uppercase()
    ))
}

fn of_flags(cloud: Cloud, config: &BucketConfig) -> Result<Settings, BucketError> {
    // Each request has a limit of its own, by its size.
    let mut settings = vec![("timeout", "1day")];
    if cloud == Cloud::S3 {
        // Not every server that speaks S3 deletes many at once.
        settings.push(("disable_bulk_delete", "true"));
        settings.extend(config.bucket_region.as_deref().map(|region| ("region", region)));
    }
    if let Some(endpoint) = &config.bucket_endpoint {
        if !is_endpoint(endpoint) {
            return Err(BucketError::Config(
                "--bucket.endpoint: expected https://HOST:PORT or http://HOST:PORT, without credentials".into(),
            ));
        }
        let name = match cloud {
            // It goes before all other endpoints that the environment may name.
            Cloud::S3 => "aws_endpoint_url_s3",
            Cloud::Gcs => "base_url",
            Cloud::Azure => "endpoint",
        };
        settings.push((name, endpoint.trim_end_matches('/')));
        settings.extend(endpoint.starts_with("http://").then_some(("allow_http", "true")));
    }
    let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    Ok(settings.into_iter().map(owned).collect())
}

/// The clients panic at their first request where it is no URL.
fn is_endpoint(text: &str) -> bool {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:/[]".contains(c));
    let has_scheme = text.starts_with("https://") || text.starts_with("http://");
    is_plain && has_scheme && reqwest::Url::parse(text).is_ok()
}

/// The files of a mounted Secret. They must hold credentials: a client without any would look for others by itself.
fn read_secrets(cloud: Cloud, folder: &Path) -> Result<Settings, BucketError> {
    let unreadable = |path: &Path, error: std::io::Error| {
        BucketError::Config(format!("--bucket.secretsDir: cannot read {}: {error}", path.display()))
    };
    let mut secrets = BTreeMap::new();
    for entry in std::fs::read_dir(folder).map_err(|error| unreadable(folder, error))? {
        let entry = entry.map_err(|error| unreadable(folder, error))?;
        let (name, path) = (entry.file_name().to_string_lossy().to_ascii_uppercase(), entry.path());
        // Kubernetes keeps versions of the Secret in hidden folders.
        if !name.starts_with('.') {
            let value = std::fs::read_to_string(&path).map_err(|error| unreadable(&path, error))?;
            secrets.insert(name, checked(&path, value.trim())?);
        }
    }
    let sets = credentials(cloud);
    if !sets
        .iter()
        .any(|set| set.iter().all(|name| secrets.contains_key(*name)))
    {
        let sets: Vec<String> = sets.iter().map(|set| set.join(" and ")).collect();
        return Err(BucketError::Config(format!(
            "--bucket.secretsDir: {} has no credentials: expected files named {}",
            folder.display(),
            sets.join(", or ")
        )));
    }
    let settings = secrets.into_iter();
    Ok(settings
        .map(|(name, value)| (name.to_ascii_lowercase(), value))
        .collect())
}

/// Values end up in headers, and the clients panic at those that cannot. A key of Google is JSON, of several lines.
fn checked(path: &Path, value: &str) -> Result<String, BucketError> {
    let is_line = !value.is_empty() && value.chars().all(|c| c == ' ' || c.is_ascii_graphic());
    match is_line || (value.starts_with('{') && path.ends_with("GOOGLE_SERVICE_ACCOUNT_KEY")) {
        true => Ok(value.to_owned()),
        false => Err(BucketError::Config(format!(
            "--bucket.secretsDir: expected one line of ASCII in {}",
            path.display()
        ))),
    }
}

/// Each of these sets of values is enough to sign in.
fn credentials(cloud: Cloud) -> &'static [&'static [&'static str]] {
    match cloud {
        Cloud::S3 => &[&["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]],
        Cloud::Gcs => &[&["GOOGLE_SERVICE_ACCOUNT_KEY"]],
        Cloud::Azure => &[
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
