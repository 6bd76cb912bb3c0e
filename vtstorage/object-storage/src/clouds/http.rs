//! Builds the HTTP clients from the settings of the client library. Its own clients take no certificate verifier, and
//! their name lookup counts toward the connect timeout, which a slow name server exceeds in every attempt.

use common_base::tls::{TrustedCertificates, client_config};
use common_server::http_client::{self, SharedResolver, environment_proxy};
use object_store::client::HttpClient;
use object_store::{ClientConfigKey as Key, ClientOptions};
use reqwest::redirect::Policy;
use reqwest::{ClientBuilder, NoProxy, Proxy};
use std::error::Error;
use std::time::Duration;

type BuildError = Box<dyn Error + Send + Sync>;
type DurationSetter = fn(ClientBuilder, Duration) -> ClientBuilder;

const DURATIONS: [(Key, DurationSetter); 6] = [
    (Key::Timeout, ClientBuilder::timeout),
    (Key::ConnectTimeout, ClientBuilder::connect_timeout),
    (Key::ReadTimeout, ClientBuilder::read_timeout),
    (Key::PoolIdleTimeout, ClientBuilder::pool_idle_timeout),
    (Key::Http2KeepAliveInterval, ClientBuilder::http2_keep_alive_interval),
    (Key::Http2KeepAliveTimeout, ClientBuilder::http2_keep_alive_timeout),
];

/// Returns a client that uses the proxy from the environment, unless a setting such as `AWS_PROXY_URL` names one.
pub(super) fn connect(options: &ClientOptions) -> object_store::Result<HttpClient> {
    let client = configure(options).and_then(|builder| Ok(builder.build()?));
    let to_error = |source| object_store::Error::Generic {
        store: "HTTP client",
        source,
    };
    client.map(HttpClient::new).map_err(to_error)
}

fn configure(options: &ClientOptions) -> Result<ClientBuilder, BuildError> {
    let value = |key| options.get_config_value(&key);
    let mut tls = client_config(trusted_certificates(options)?)?;
    let mut builder = if is_set(options, Key::Http2Only)? {
        tls.alpn_protocols = vec![b"h2".to_vec()];
        http_client::builder(tls).http2_prior_knowledge()
    } else if is_set(options, Key::Http1Only)? {
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
        http_client::builder(tls).http1_only()
    } else {
        http_client::builder(tls)
    };
    let max_frame_size = value(Key::Http2MaxFrameSize).map(|size| size.parse::<u32>());
    builder = builder
        // Stores redirect requests, as for a new bucket. The library drops the authorization if the host changes.
        .redirect(Policy::default())
        .https_only(!is_set(options, Key::AllowHttp)?)
        .http2_keep_alive_while_idle(is_set(options, Key::Http2KeepAliveWhileIdle)?)
        .http2_max_frame_size(max_frame_size.transpose()?)
        // The length of a response is the size of its object.
        .no_gzip()
        .no_brotli()
        .no_zstd()
        .no_deflate()
        .dns_resolver(SharedResolver {
            host: None,
            shuffles: is_set(options, Key::RandomizeAddresses)?,
        });
    for (key, set) in DURATIONS {
        if let Some(duration) = value(key) {
            builder = set(builder, humantime::parse_duration(&duration)?);
        }
    }
    if let Some(connections) = value(Key::PoolMaxIdlePerHost) {
        builder = builder.pool_max_idle_per_host(connections.parse()?);
    }
    if let Some(user_agent) = value(Key::UserAgent) {
        builder = builder.user_agent(user_agent);
    }
    let exclusions = value(Key::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
    Ok(builder.proxy(match value(Key::ProxyUrl) {
        Some(url) => Proxy::all(url)?.no_proxy(exclusions),
        None => environment_proxy(),
    }))
}

/// Returns `None` if certificates are not verified.
fn trusted_certificates(options: &ClientOptions) -> Result<Option<TrustedCertificates>, BuildError> {
    if is_set(options, Key::AllowInvalidCertificates)? {
        return Ok(None);
    }
    let mut trusted = if is_set(options, Key::NoSystemCertificates)? {
        TrustedCertificates::default()
    } else {
        TrustedCertificates::from_system()
    };
    if let Some(certificate) = options.get_config_value(&Key::ProxyCaCertificate) {
        trusted.add_pem(&certificate)?;
    }
    if trusted.is_empty() && !is_set(options, Key::AllowHttp)? {
        return Err("there are no CA certificates: install the system's, or set SSL_CERT_FILE".into());
    }
    Ok(Some(trusted))
}

fn is_set(options: &ClientOptions, key: Key) -> Result<bool, BuildError> {
    let value = options.get_config_value(&key).unwrap_or_default();
    match value.to_ascii_lowercase().as_str() {
        "0" | "false" | "off" | "no" | "n" => Ok(false),
        _ if super::is_true(&value) => Ok(true),
        _ => Err(format!("{} must be true or false", key.as_ref()).into()),
    }
}
