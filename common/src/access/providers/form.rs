//! `[[provider]]` and `[[grant]]` in the file of users: their form in TOML, and the checks between that and [`Providers`].

use super::super::Right;
use super::super::user::Grant;
use super::Providers;
use super::client::{Trust, authorities};
use super::provider::Provider;
use super::remote::{KeySource, Origin, Remotes};
use super::rules::Rules;
use super::sign_in::{Registration, Secret, Turns};
use crate::config::Period;
use crate::telemetry::Seldom;
use crate::tenancy::TenantPattern;
use axum::http::HeaderName;
use axum::http::header::{AUTHORIZATION, COOKIE};
use serde::Deserialize;
use std::path::PathBuf;
use std::time::Duration;
use url::Url;

const SESSION: Duration = Duration::from_secs(12 * 3600);
/// Nothing but its end takes a session from somebody who has left the company.
const LONGEST_SESSION: Duration = Duration::from_secs(31 * 24 * 3600);
const SCOPES: [&str; 3] = ["openid", "profile", "email"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::access) struct ProviderForm {
    name: String,
    issuer: String,
    audiences: Option<Vec<String>>,
    header: Option<String>,
    name_claim: Option<String>,
    client_id: Option<String>,
    client_secret: Option<String>,
    client_secret_file: Option<PathBuf>,
    label: Option<String>,
    scopes: Option<Vec<String>>,
    session: Option<Period>,
    end_session: Option<bool>,
    jwks_url: Option<String>,
    jwks_token_file: Option<PathBuf>,
    jwks_file: Option<PathBuf>,
    alb_keys_url: Option<String>,
    alb_arn: Option<String>,
    ca_file: Option<PathBuf>,
    #[serde(default)]
    allow_http: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::access) struct GrantForm {
    provider: String,
    claim: String,
    value: Values,
    rights: Vec<Right>,
    #[serde(default)]
    tenants: Vec<String>,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "value must be a quoted string or a list of strings")]
enum Values {
    One(String),
    Any(Vec<String>),
}

/// The providers of a file, each with its grants. The error shows no secret.
pub(in crate::access) fn read(
    public_url: Option<&str>,
    forms: Vec<ProviderForm>,
    grants: Vec<GrantForm>,
    remotes: &Remotes,
) -> Result<Providers, String> {
    let public_url = public_url.map(public).transpose()?;
    let mut providers: Vec<Provider> = Vec::new();
    for form in forms {
        let of = |error: String| format!("provider {:?}: {error}", form.name);
        let provider = form.provider(public_url.as_deref(), remotes).map_err(of)?;
        providers
            .iter()
            .try_for_each(|other| apart(&provider, other))
            .map_err(of)?;
        providers.push(provider);
    }
    for (number, form) in (1..).zip(grants) {
        let added = form.add_to(&mut providers);
        added.map_err(|error| format!("grant {number}: {error}"))?;
    }
    match providers.iter().find(|provider| provider.rules.is_empty()) {
        Some(idle) => Err(format!(
            "provider {:?}: no [[grant]] refers to it, so none of its users would have access",
            idle.name
        )),
        None => Ok(Providers::new(providers)),
    }
}

fn public(text: &str) -> Result<String, String> {
    let is_plain = |url: &Url| url.query().is_none() && url.fragment().is_none() && url.username().is_empty();
    match Url::parse(text) {
        Ok(url) if matches!(url.scheme(), "http" | "https") && is_plain(&url) => {
            Ok(url.as_str().trim_end_matches('/').to_owned())
        }
        _ => Err(
            "public_url must be the server's address as browsers see it, such as \"https://traces.example\"".to_owned(),
        ),
    }
}

/// A token must be of one provider, or the grants of the other would never count.
fn apart(one: &Provider, other: &Provider) -> Result<(), String> {
    if one.name == other.name {
        return Err("it is defined twice".to_owned());
    }
    let takes_any = one.audiences.is_empty() || other.audiences.is_empty();
    let share = takes_any || one.audiences.iter().any(|audience| other.audiences.contains(audience));
    if share && one.issuer() == other.issuer() && one.balancer == other.balancer {
        return Err(format!(
            "it has the same issuer as {:?} and shares an audience with it: merge them into one provider",
            other.name
        ));
    }
    Ok(())
}

impl ProviderForm {
    fn provider(&self, public_url: Option<&str>, remotes: &Remotes) -> Result<Provider, String> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        if !(1..=40).contains(&self.name.len()) || !self.name.chars().all(is_plain) {
            return Err(
                "name must have 1 to 40 letters, digits, - and _; use label for the text on the sign-in button"
                    .to_owned(),
            );
        }
        let audiences = self
            .audiences
            .clone()
            .unwrap_or_else(|| self.client_id.iter().cloned().collect());
        if (audiences.is_empty() && self.alb_arn.is_none()) || audiences.iter().any(String::is_empty) {
            return Err(
                "client_id or audiences is required; otherwise tokens issued for any application would be accepted"
                    .to_owned(),
            );
        }
        Ok(Provider {
            name: self.name.as_str().into(),
            audiences,
            header: self.header.as_deref().map(header).transpose()?,
            balancer: self.alb_arn.clone(),
            name_claim: self.name_claim.clone(),
            rules: Rules::default(),
            registration: self.registration(public_url)?,
            remote: remotes.at(self.origin()?)?,
            told: Seldom::default(),
        })
    }

    fn origin(&self) -> Result<Origin, String> {
        let trust = Trust {
            ca_file: self.ca_file.clone(),
            allow_http: self.allow_http,
        };
        self.ca_file.as_deref().map(authorities).transpose()?;
        if self.jwks_token_file.is_some() && self.jwks_url.is_none() {
            return Err("jwks_token_file requires jwks_url, the only address that the token is sent to".to_owned());
        }
        if self.alb_keys_url.is_some() != self.alb_arn.is_some() {
            return Err("alb_keys_url and alb_arn must be set together".to_owned());
        }
        let keys = match (&self.jwks_url, &self.jwks_file, &self.alb_keys_url) {
            (None, None, None) => KeySource::Discovery,
            (Some(url), None, None) => KeySource::Url(trust.url(url)?, self.jwks_token_file.clone()),
            (None, Some(path), None) => KeySource::File(path.clone()),
            (None, None, Some(url)) if self.client_id.is_none() => KeySource::Balancer(trust.url(url)?),
            (None, None, Some(_)) => {
                return Err("the load balancer handles sign-in itself: remove client_id".to_owned());
            }
            _ => return Err("only one of jwks_url, jwks_file and alb_keys_url can be set".to_owned()),
        };
        if self.issuer.is_empty() || self.issuer.contains("/.well-known/") {
            return Err(
                "issuer must equal the iss claim of the tokens: not empty, and without /.well-known/…".to_owned(),
            );
        }
        // Otherwise it is only a name, such as Pomerium's.
        if keys == KeySource::Discovery || self.client_id.is_some() {
            trust.url(&self.issuer).map_err(|error| format!("issuer {error}"))?;
        }
        let issuer = self.issuer.clone();
        Ok(Origin { issuer, keys, trust })
    }

    fn registration(&self, public_url: Option<&str>) -> Result<Option<Registration>, String> {
        let Some(client_id) = self.client_id.clone() else {
            return self.without_client().map(|()| None);
        };
        let public_url = public_url
            .ok_or("client_id requires public_url at the top of the file: the provider redirects users back to it")?;
        let session = self.session.map_or(SESSION, Period::as_duration);
        if session.as_secs() == 0 || session > LONGEST_SESSION {
            return Err("session must be between 1s and 31d".to_owned());
        }
        let secret = match (&self.client_secret, &self.client_secret_file) {
            (Some(_), Some(_)) => {
                return Err("only one of client_secret and client_secret_file can be set".to_owned());
            }
            (Some(text), None) if text.is_empty() => return Err("client_secret is empty".to_owned()),
            (Some(text), None) => Some(Secret::Text(text.clone())),
            (None, path) => path.clone().map(Secret::File),
        };
        let mut scopes = self
            .scopes
            .clone()
            .unwrap_or_else(|| SCOPES.map(str::to_owned).to_vec());
        if !scopes.iter().any(|scope| scope == "openid") {
            scopes.insert(0, "openid".to_owned());
        }
        Ok(Some(Registration {
            label: self.label.clone().unwrap_or_else(|| self.name.clone()),
            client_id,
            secret,
            scopes,
            public_url: public_url.to_owned(),
            session,
            end_session: self.end_session.unwrap_or_default(),
            turns: Turns::default(),
        }))
    }

    /// Refuses settings that would have no effect.
    fn without_client(&self) -> Result<(), String> {
        let given = [
            ("client_secret", self.client_secret.is_some()),
            ("client_secret_file", self.client_secret_file.is_some()),
            ("label", self.label.is_some()),
            ("scopes", self.scopes.is_some()),
            ("session", self.session.is_some()),
            ("end_session", self.end_session.is_some()),
        ];
        match given.into_iter().find(|(_, is_given)| *is_given) {
            Some((name, _)) => Err(format!("{name} applies to browser sign-in, which requires client_id")),
            None => Ok(()),
        }
    }
}

fn header(name: &str) -> Result<HeaderName, String> {
    match name.parse() {
        Ok(name) if name == AUTHORIZATION => {
            Err("the authorization header is always read: remove the header setting".to_owned())
        }
        Ok(name) if name != COOKIE => Ok(name),
        _ => Err(format!("{name:?} cannot be used as a token header")),
    }
}

impl GrantForm {
    fn add_to(self, providers: &mut [Provider]) -> Result<(), String> {
        let provider = providers.iter_mut().find(|provider| *provider.name == *self.provider);
        let provider = provider.ok_or_else(|| format!("no [[provider]] has the name {:?}", self.provider))?;
        let values = match self.value {
            Values::One(value) => vec![value],
            Values::Any(values) => values,
        };
        if self.claim.is_empty() || values.is_empty() || values.iter().any(String::is_empty) {
            return Err("claim and value must not be empty".to_owned());
        }
        if values.iter().any(|value| value == "*") {
            return Err(
                "value does not support wildcards; to match all users of a provider, use the claim iss with the provider's issuer"
                    .to_owned(),
            );
        }
        let grant = Grant::new(&self.rights, &self.tenants)?;
        if self.rights.contains(&Right::Admin)
            && !self.tenants.is_empty()
            && !grant.tenants.contains(&TenantPattern::All)
        {
            tracing::warn!(
                claim = self.claim,
                ?values,
                "a grant lists tenants, but its admin permission applies to the whole process"
            );
        }
        provider.rules.add(self.claim, values, grant);
        Ok(())
    }
}
