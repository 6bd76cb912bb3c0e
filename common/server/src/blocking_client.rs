//! Builds the blocking HTTP clients, which resolve names through [`common_base::dns`] like all others.

use common_base::dns;
use ureq::Agent;
use ureq::config::Config;
use ureq::http::Uri;
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{DefaultConnector, NextTimeout};

/// Returns a client with these settings.
pub fn build_agent(config: Config) -> Agent {
    Agent::with_parts(config, DefaultConnector::default(), SharedResolver)
}

#[derive(Debug)]
struct SharedResolver;

impl Resolver for SharedResolver {
    fn resolve(&self, uri: &Uri, _: &Config, timeout: NextTimeout) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let parts = uri.scheme().zip(uri.authority());
        let addr = parts.and_then(|(scheme, authority)| DefaultResolver::host_and_port(scheme, authority));
        let (host, port) = addr
            .as_deref()
            .and_then(dns::split_address)
            .ok_or(ureq::Error::HostNotFound)?;
        let mut addrs = self.empty();
        for addr in dns::resolve_blocking(host, port, *timeout.after)? {
            if addrs.try_push(addr).is_err() {
                break;
            }
        }
        Ok(addrs)
    }
}
