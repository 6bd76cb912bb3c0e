//! Resolves names through [`common_base::dns`]. The client library's own lookup counts toward its connect timeout, which
//! a slow name server exceeds in every attempt.

use common_base::dns;
use object_store::client::{DnsFuture, DnsResolver};
use object_store::{ClientConfigKey, ClientOptions};
use std::hash::{BuildHasher as _, RandomState};
use std::net::SocketAddr;
use std::sync::Arc;

#[derive(Debug)]
struct SharedResolver {
    /// Spreads the connections over the servers of the store.
    shuffles: bool,
}

pub(super) fn with_shared_resolver(options: &ClientOptions) -> ClientOptions {
    let shuffles = options.get_config_value(&ClientConfigKey::RandomizeAddresses);
    let shuffles = shuffles.is_some_and(|value| super::is_true(&value));
    options.clone().with_dns_resolver(Arc::new(SharedResolver { shuffles }))
}

impl DnsResolver for SharedResolver {
    fn resolve(&self, host: &str) -> DnsFuture {
        let host = host.to_owned();
        let shuffles = self.shuffles;
        Box::pin(async move {
            let mut ips = Vec::from_iter(dns::resolve(&host, 0).await?.iter().map(SocketAddr::ip));
            if shuffles {
                let random = RandomState::new();
                ips.sort_by_key(|ip| random.hash_one(ip));
            }
            Ok(ips)
        })
    }
}
