//! The cached keys and endpoints of a provider, and their sources. The cache survives reloads of the users file, which
//! may happen while the provider is unavailable.

use super::cache::{FAILURE_BACKOFF, RefreshingCache};
use super::client::{ProviderClient, TrustSettings, read_file};
use super::discovery::{self, OidcEndpoints};
use super::error::{ProviderDataError, ProviderError};
use super::jwt::ParsedJwt;
use super::keys::{JwkSet, SignatureCheck, parse_algorithm};
use super::rotation::{RotatingKeys, TokenSource};
use crate::access::UsersFileError;
use common_base::reload::HotReloaded;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use tokio::time::Instant;
use url::Url;

/// Maximum number of cached load balancer keys.
const BALANCER_KEY_CACHE_CAPACITY: usize = 256;

/// The source of a provider's keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum KeySource {
    Discovery,
    /// A JWKS URL, and the file with the bearer token that it requires, if any.
    Url(Url, Option<PathBuf>),
    File(PathBuf),
    /// AWS publishes each load balancer key at its own URL under this one.
    Balancer(Url),
}

/// All settings that determine how a provider is reached.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ProviderOrigin {
    pub(super) issuer: String,
    pub(super) keys: KeySource,
    pub(super) trust: TrustSettings,
}

pub(super) struct RemoteProvider {
    pub(super) origin: ProviderOrigin,
    pub(super) client: Arc<ProviderClient>,
    pub(super) endpoints: Arc<RefreshingCache<OidcEndpoints>>,
    keys: ProviderKeys,
}

enum ProviderKeys {
    Fetched(RotatingKeys),
    File(HotReloaded<JwkSet>),
    Balancer(Arc<BalancerKeys>),
}

/// The remote providers currently in use.
#[derive(Default)]
pub(in crate::access) struct RemoteProviderRegistry(Mutex<Vec<Weak<RemoteProvider>>>);

impl RemoteProviderRegistry {
    /// Returns the instance in use for `origin`, or creates one. Fetches nothing. Must be called within a Tokio
    /// runtime.
    pub(super) fn get_or_create(&self, origin: ProviderOrigin) -> Result<Arc<RemoteProvider>, UsersFileError> {
        let mut all = self.0.lock();
        all.retain(|remote| remote.strong_count() > 0);
        if let Some(existing) = all
            .iter()
            .filter_map(Weak::upgrade)
            .find(|existing| existing.origin == origin)
        {
            return Ok(existing);
        }
        let remote = Arc::new(RemoteProvider::new(origin)?);
        all.push(Arc::downgrade(&remote));
        Ok(remote)
    }
}

impl RemoteProvider {
    fn new(origin: ProviderOrigin) -> Result<Self, UsersFileError> {
        let client = Arc::new(ProviderClient::new(origin.trust.clone()));
        let discovery_client = client.clone();
        let issuer = origin.issuer.clone();
        Ok(Self {
            keys: ProviderKeys::new(&origin, client.clone())?,
            endpoints: RefreshingCache::new(move || discovery::endpoints(&discovery_client, &issuer)),
            client,
            origin,
        })
    }

    /// Succeeds if the token is signed with one of the provider's keys.
    pub(super) async fn check_signature(
        &self,
        token: &ParsedJwt<'_>,
        source: TokenSource,
    ) -> Result<(), ProviderError> {
        let algorithm = parse_algorithm(&token.header.alg)?;
        let verdict = match &self.keys {
            ProviderKeys::File(keys) => keys.load().verify(token, algorithm),
            ProviderKeys::Balancer(keys) => match keys.get(token.header.kid.as_deref().unwrap_or_default()).await? {
                Some(key) => key.verify(token, algorithm),
                None => SignatureCheck::UnknownKey,
            },
            ProviderKeys::Fetched(keys) => keys.verify(token, algorithm, source).await?,
        };
        match verdict {
            SignatureCheck::Valid => Ok(()),
            SignatureCheck::Invalid => Err(ProviderError::rejected("the token's signature is invalid")),
            SignatureCheck::UnknownKey => Err(ProviderError::rejected(
                "the token is not signed by any of the provider's keys",
            )),
        }
    }
}

impl ProviderKeys {
    fn new(origin: &ProviderOrigin, client: Arc<ProviderClient>) -> Result<Self, UsersFileError> {
        let issuer = origin.issuer.clone();
        Ok(match origin.keys.clone() {
            KeySource::Discovery => Self::Fetched(RotatingKeys::new(move || {
                client.fetch_document(&discovery::keys_url(&client, &issuer)?, None, JwkSet::parse)
            })),
            KeySource::Url(url, token_file) => Self::Fetched(RotatingKeys::new(move || {
                // Kubernetes rotates the token in this file periodically.
                let token = token_file.as_ref().map(|path| read_file("jwks_token_file", path));
                let token = token.transpose().map_err(|error| client.record_failure(&url, error))?;
                let authorization = token.map(|token| format!("Bearer {token}"));
                client.fetch_document(&url, authorization.as_deref(), JwkSet::parse)
            })),
            KeySource::File(path) => Self::File(HotReloaded::watch(
                "keys of a provider",
                vec![path.clone()],
                move || {
                    JwkSet::parse(&read_file("jwks_file", &path)?).map_err(|error| UsersFileError::InvalidKeyFile {
                        path: path.clone(),
                        error,
                    })
                },
            )?),
            KeySource::Balancer(url) => Self::Balancer(Arc::new(BalancerKeys {
                url,
                client,
                cache: Cache::new(BALANCER_KEY_CACHE_CAPACITY),
                last_miss: Arc::default(),
            })),
        })
    }
}

/// Keys of AWS load balancers. The key for a given id never changes.
struct BalancerKeys {
    url: Url,
    client: Arc<ProviderClient>,
    cache: Cache<String, Arc<JwkSet>>,
    /// The last time that a fetch returned no key. The lock is held for the duration of a fetch.
    last_miss: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

impl BalancerKeys {
    async fn get(self: &Arc<Self>, id: &str) -> Result<Option<Arc<JwkSet>>, ProviderError> {
        // The id is untrusted input and becomes part of a URL.
        if !(1..=64).contains(&id.len()) || !id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
            return Ok(None);
        }
        if let Some(key) = self.cache.get(id) {
            return Ok(Some(key));
        }
        let mut last_miss = self.last_miss.clone().lock_owned().await;
        if let Some(key) = self.cache.get(id) {
            return Ok(Some(key));
        }
        if last_miss.is_some_and(|time| time.elapsed() < FAILURE_BACKOFF) {
            return Err(ProviderError::Unavailable);
        }
        let keys = self.clone();
        let id = id.to_owned();
        let fetched = tokio::task::spawn_blocking(move || {
            let fetched = keys.fetch(&id);
            match &fetched {
                Ok(Some(key)) => keys.cache.insert(id, key.clone()),
                _ => *last_miss = Some(Instant::now()),
            }
            fetched
        });
        fetched.await.map_err(|_| ProviderError::Unavailable)?
    }

    fn fetch(&self, id: &str) -> Result<Option<Arc<JwkSet>>, ProviderError> {
        let mut url = self.url.clone();
        url.set_path(&format!("{}/{id}", self.url.path().trim_end_matches('/')));
        let key = match self.client.get(&url, None)? {
            (200, pem) => JwkSet::from_pem(id, &pem),
            (403 | 404, _) => return Ok(None),
            (status, _) => Err(ProviderDataError::Status(status)),
        };
        let key = key.map_err(|error| self.client.record_failure(&url, error))?;
        Ok(Some(Arc::new(key)))
    }
}
