//! What is known of a provider's keys and endpoints, and where it comes from. It outlasts changes of the file of users, which may come
//! while the provider is away.

use super::client::{Client, Trust, read_file};
use super::discovery::{self, Endpoints};
use super::error::ProviderError;
use super::jwt::Jwt;
use super::kept::{AFTER_FAILURE, Kept};
use super::keys::{Algorithm, KeySet, Verdict};
use crate::reload::Reloaded;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;
use url::Url;

/// Tokens with unknown keys have the provider asked at most once in this time.
const SEARCH_PAUSE: Duration = Duration::from_secs(60);
/// How many keys of load balancers are kept.
const BALANCER_KEYS: usize = 256;

/// Where keys come from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum KeySource {
    Discovery,
    /// With the file of a token that the address asks for
    Url(Url, Option<PathBuf>),
    File(PathBuf),
    /// AWS has each key of its load balancers at an address of its own, below this one
    Balancer(Url),
}

/// All that says where a provider is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Origin {
    pub(super) issuer: String,
    pub(super) keys: KeySource,
    pub(super) trust: Trust,
}

/// Who handed over a token.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Bearer {
    Anybody,
    /// The provider itself: a key that is not known is a new one
    Provider,
}

pub(super) struct Remote {
    pub(super) origin: Origin,
    pub(super) client: Arc<Client>,
    pub(super) endpoints: Arc<Kept<Endpoints>>,
    keys: Keys,
}

enum Keys {
    Fetched(Arc<Kept<KeySet>>),
    File(Reloaded<KeySet>),
    Balancer(Arc<BalancerKeys>),
}

/// Those that are in use.
#[derive(Default)]
pub(in crate::access) struct Remotes(Mutex<Vec<Weak<Remote>>>);

impl Remotes {
    /// The one that is in use for `origin`, or a new one. Nothing is fetched. To be called within a runtime.
    pub(super) fn at(&self, origin: Origin) -> Result<Arc<Remote>, String> {
        let mut all = self.0.lock();
        all.retain(|remote| remote.strong_count() > 0);
        if let Some(known) = all
            .iter()
            .filter_map(Weak::upgrade)
            .find(|known| known.origin == origin)
        {
            return Ok(known);
        }
        let remote = Arc::new(Remote::new(origin)?);
        all.push(Arc::downgrade(&remote));
        Ok(remote)
    }
}

impl Remote {
    fn new(origin: Origin) -> Result<Self, String> {
        let client = Arc::new(Client::new(origin.trust.clone()));
        let (asker, issuer) = (client.clone(), origin.issuer.clone());
        Ok(Self {
            keys: Keys::new(&origin, client.clone())?,
            endpoints: Kept::new(move || discovery::endpoints(&asker, &issuer)),
            client,
            origin,
        })
    }

    /// Passes if a key of the provider has signed the token.
    pub(super) async fn check_signature(&self, token: &Jwt<'_>, bearer: Bearer) -> Result<(), ProviderError> {
        let algorithm = Algorithm::of(token)?;
        let verdict = match &self.keys {
            Keys::File(keys) => keys.load().judge(token, algorithm),
            Keys::Balancer(keys) => match keys.named(token.header.kid.as_deref().unwrap_or_default()).await? {
                Some(key) => key.judge(token, algorithm),
                None => Verdict::UnknownKey,
            },
            Keys::Fetched(keys) => {
                let asked = Instant::now();
                let verdict = keys.get().await?.judge(token, algorithm);
                match (verdict, bearer) {
                    (Verdict::Signed, _) | (Verdict::Forged, Bearer::Anybody) => verdict,
                    (_, Bearer::Anybody) => keys.since(asked, Some(SEARCH_PAUSE)).await?.judge(token, algorithm),
                    (_, Bearer::Provider) => keys.since(asked, None).await?.judge(token, algorithm),
                }
            }
        };
        match verdict {
            Verdict::Signed => Ok(()),
            Verdict::Forged => Err(ProviderError::refused("the token's signature is invalid")),
            Verdict::UnknownKey => Err(ProviderError::refused(
                "the token is not signed by any of the provider's keys",
            )),
        }
    }
}

impl Keys {
    fn new(origin: &Origin, client: Arc<Client>) -> Result<Self, String> {
        let issuer = origin.issuer.clone();
        Ok(match origin.keys.clone() {
            KeySource::Discovery => Self::Fetched(Kept::new(move || {
                client.document(&discovery::keys_url(&client, &issuer)?, None, KeySet::parse)
            })),
            KeySource::Url(url, token_file) => Self::Fetched(Kept::new(move || {
                // Kubernetes replaces the token in the file from time to time.
                let token = token_file.as_ref().map(|path| read_file("jwks_token_file", path));
                let token = token.transpose().map_err(|error| client.failed(&url, error))?;
                let authorization = token.map(|token| format!("Bearer {token}"));
                client.document(&url, authorization.as_deref(), KeySet::parse)
            })),
            KeySource::File(path) => {
                Self::File(Reloaded::watch("keys of a provider", vec![path.clone()], move || {
                    KeySet::parse(&read_file("jwks_file", &path)?)
                        .map_err(|error| format!("jwks_file {path:?}: {error}"))
                })?)
            }
            KeySource::Balancer(url) => Self::Balancer(Arc::new(BalancerKeys {
                url,
                client,
                known: Cache::new(BALANCER_KEYS),
                missed: Arc::default(),
            })),
        })
    }
}

/// Keys of AWS's load balancers. What an id names never changes.
struct BalancerKeys {
    url: Url,
    client: Arc<Client>,
    known: Cache<String, Arc<KeySet>>,
    /// When a fetch last brought no key. Held by whoever fetches
    missed: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

impl BalancerKeys {
    async fn named(self: &Arc<Self>, id: &str) -> Result<Option<Arc<KeySet>>, ProviderError> {
        // Anybody can write the id, and it becomes a part of an address.
        if !(1..=64).contains(&id.len()) || !id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
            return Ok(None);
        }
        if let Some(key) = self.known.get(id) {
            return Ok(Some(key));
        }
        let mut missed = self.missed.clone().lock_owned().await;
        if let Some(key) = self.known.get(id) {
            return Ok(Some(key));
        }
        if missed.is_some_and(|at| at.elapsed() < AFTER_FAILURE) {
            return Err(ProviderError::Away);
        }
        let (keys, id) = (self.clone(), id.to_owned());
        let fetched = tokio::task::spawn_blocking(move || {
            let fetched = keys.fetch(&id);
            match &fetched {
                Ok(Some(key)) => keys.known.insert(id, key.clone()),
                _ => *missed = Some(Instant::now()),
            }
            fetched
        });
        fetched.await.map_err(|_| ProviderError::Away)?
    }

    fn fetch(&self, id: &str) -> Result<Option<Arc<KeySet>>, ProviderError> {
        let mut url = self.url.clone();
        url.set_path(&format!("{}/{id}", self.url.path().trim_end_matches('/')));
        let key = match self.client.get(&url, None)? {
            (200, pem) => KeySet::from_pem(id, &pem),
            (403 | 404, _) => return Ok(None),
            (status, _) => Err(format!("status {status}")),
        };
        let key = key.map_err(|error| self.client.failed(&url, error))?;
        Ok(Some(Arc::new(key)))
    }
}
