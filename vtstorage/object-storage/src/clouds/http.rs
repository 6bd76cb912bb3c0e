//! Builds the HTTP clients from the settings of the client library. Its own clients take no certificate verifier, and
//! their name lookup counts toward the connect timeout, which a slow name server exceeds in every attempt.

use common_base::dns;
use common_base::tls::{TrustedCertificates, client_config};
use object_store::client::HttpClient;
use object_store::{ClientConfigKey as Key, ClientOptions};
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{ClientBuilder, NoProxy, Proxy};
use std::error::Error;
use std::hash::{BuildHasher as _, RandomState};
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

/// Returns a client that uses only the proxy in `options`, and none from the environment.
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
    let user_agent = value(Key::UserAgent).unwrap_or_else(|| concat!("vt/", env!("CARGO_PKG_VERSION")).to_owned());
    let max_frame_size = value(Key::Http2MaxFrameSize).map(|size| size.parse::<u32>());
    let mut builder = ClientBuilder::new()
        .user_agent(user_agent)
        .https_only(!is_set(options, Key::AllowHttp)?)
        .http2_keep_alive_while_idle(is_set(options, Key::Http2KeepAliveWhileIdle)?)
        .http2_max_frame_size(max_frame_size.transpose()?)
        // The length of a response is the size of its object.
        .no_gzip()
        .no_brotli()
        .no_zstd()
        .no_deflate()
        .no_proxy()
        .dns_resolver(SharedResolver {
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
    if let Some(url) = value(Key::ProxyUrl) {
        let exclusions = value(Key::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
        builder = builder.proxy(Proxy::all(url)?.no_proxy(exclusions));
    }
    let mut tls = client_config(trusted_certificates(options)?)?;
    if is_set(options, Key::Http2Only)? {
        builder = builder.http2_prior_knowledge();
        tls.alpn_protocols = vec![b"h2".to_vec()];
    } else if is_set(options, Key::Http1Only)? {
        builder = builder.http1_only();
        tls.alpn_protocols = vec![b"http/1.1".to_vec()];
    } else {
        tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    }
    Ok(builder.tls_backend_preconfigured(tls))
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

struct SharedResolver {
    /// Spreads the connections over the servers of the store.
    shuffles: bool,
}

impl Resolve for SharedResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let shuffles = self.shuffles;
        Box::pin(async move {
            // The client replaces port 0 with the port of the URL.
            let mut addrs = dns::resolve(name.as_str(), 0).await?;
            if shuffles {
                let random = RandomState::new();
                addrs.sort_by_key(|addr| random.hash_one(addr));
            }
            Ok(Box::new(addrs.into_iter()) as Addrs)
        })
    }
}
