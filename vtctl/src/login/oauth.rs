//! Requests to the identity provider: the device flow (RFC 8628), refresh, and revocation (RFC 7009). All of them block.

use super::error::{LoginError, printable};
use super::tokens::{self, LoginTokens};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use common_server::access::{DeviceLoginOption, ProviderDataError, TrustSettings, send_to_provider};
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom as _, SystemRandom};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::time::{Duration, Instant};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

const DEVICE_CODE_GRANT: &str = "urn:ietf:params:oauth:grant-type:device_code";
/// The default polling interval of RFC 8628, and also its increase after `slow_down`.
const POLL_STEP_SECS: u64 = 5;
/// Limit on the waiting times that a provider requests.
const MAX_WAIT_SECS: u64 = 3600;

/// vtctl's registration at a provider.
#[derive(Serialize, Deserialize)]
pub(super) struct OAuthClient {
    settings: DeviceLoginOption,
    ca_file: Option<PathBuf>,
    endpoints: ProviderEndpoints,
}

/// The part of a provider's discovery document that vtctl uses.
#[derive(Serialize, Deserialize)]
struct ProviderEndpoints {
    issuer: String,
    token_endpoint: String,
    device_authorization_endpoint: Option<String>,
    revocation_endpoint: Option<String>,
}

#[derive(Deserialize)]
struct DeviceAuthorization {
    device_code: String,
    user_code: String,
    verification_uri: Option<String>,
    /// Google's name for `verification_uri`. Some providers send both.
    verification_url: Option<String>,
    verification_uri_complete: Option<String>,
    expires_in: u64,
    interval: Option<u64>,
}

#[derive(Deserialize)]
struct ErrorResponse {
    error: String,
    error_description: Option<String>,
}

impl OAuthClient {
    /// Fetches the provider's endpoints. Without `ca_file`, the system's CAs are trusted.
    pub(super) fn discover(settings: DeviceLoginOption, ca_file: Option<PathBuf>) -> Result<Self, LoginError> {
        let trust = TrustSettings {
            ca_file: ca_file.clone(),
            allow_http: settings.allow_http,
        };
        let url = format!(
            "{}/.well-known/openid-configuration",
            settings.issuer.trim_end_matches('/')
        );
        let endpoints: ProviderEndpoints = parse(&url, &send(&trust, &url, None)?)?;
        if endpoints.issuer != settings.issuer {
            return Err(LoginError::InvalidProvider(ProviderDataError::IssuerMismatch {
                reported: format!("{:?}", printable(&endpoints.issuer)),
                issuer: settings.issuer,
            }));
        }
        Ok(Self {
            settings,
            ca_file,
            endpoints,
        })
    }

    /// Asks the user to confirm a code in a browser, and waits for that.
    pub(super) fn sign_in(&self) -> Result<LoginTokens, LoginError> {
        let url = self.endpoints.device_authorization_endpoint.as_deref();
        let url = url.ok_or_else(|| LoginError::NoDeviceFlow(printable(&self.settings.issuer)))?;
        // Keycloak also requires PKCE in the device flow if a client has it enabled. Google, whose clients have
        // a secret, defines no PKCE for this flow.
        let uses_pkce = self.settings.public_secret.is_none();
        let verifier = uses_pkce.then(new_code_verifier).transpose()?;
        let challenge = verifier
            .as_ref()
            .map(|verifier| URL_SAFE_NO_PAD.encode(digest(&SHA256, verifier.as_bytes())));
        let scope = self.settings.scopes.join(" ");
        let mut form = vec![("scope", scope.as_str())];
        if let Some(challenge) = &challenge {
            form.extend([
                ("code_challenge", challenge.as_str()),
                ("code_challenge_method", "S256"),
            ]);
        }
        let device: DeviceAuthorization = parse(url, &self.post(url, &form)?)?;
        let links = [
            &device.verification_uri_complete,
            &device.verification_uri,
            &device.verification_url,
        ];
        let link = links
            .into_iter()
            .flatten()
            .next()
            .ok_or_else(|| LoginError::InvalidResponse {
                url: printable(url),
                cause: "missing field `verification_uri`".to_owned(),
            })?;
        writeln!(
            io::stderr(),
            "To sign in, open this address in a browser on any device:\n\n    {}\n\nand enter or confirm the code {}",
            printable(link),
            printable(&device.user_code)
        )?;
        self.poll(&device, verifier.as_deref())
    }

    fn poll(&self, device: &DeviceAuthorization, verifier: Option<&str>) -> Result<LoginTokens, LoginError> {
        let mut form = vec![
            ("grant_type", DEVICE_CODE_GRANT),
            ("device_code", device.device_code.as_str()),
        ];
        form.extend(verifier.map(|verifier| ("code_verifier", verifier)));
        let deadline = Instant::now() + Duration::from_secs(device.expires_in.min(MAX_WAIT_SECS));
        let mut interval_secs = device.interval.unwrap_or(POLL_STEP_SECS).clamp(1, MAX_WAIT_SECS);
        while Instant::now() < deadline {
            std::thread::sleep(Duration::from_secs(interval_secs));
            match self.request_tokens(&form) {
                Err(LoginError::Rejected { code, .. }) if code == "authorization_pending" => {}
                Err(LoginError::Rejected { code, .. }) if code == "slow_down" => interval_secs += POLL_STEP_SECS,
                Err(LoginError::Rejected { code, .. }) if code == "expired_token" => break,
                Err(error @ LoginError::Unavailable { .. }) => {
                    writeln!(io::stderr(), "Retrying: {error}")?;
                    interval_secs += POLL_STEP_SECS;
                }
                result => return result,
            }
        }
        Err(LoginError::CodeExpired)
    }

    pub(super) fn refresh(&self, refresh_token: &str) -> Result<LoginTokens, LoginError> {
        let mut tokens = self.request_tokens(&[("grant_type", "refresh_token"), ("refresh_token", refresh_token)])?;
        // A provider that does not rotate refresh tokens may omit it.
        tokens.refresh_token.get_or_insert_with(|| refresh_token.to_owned());
        Ok(tokens)
    }

    /// Returns false if the provider does not support revocation.
    pub(super) fn revoke(&self, refresh_token: &str) -> Result<bool, LoginError> {
        let Some(url) = &self.endpoints.revocation_endpoint else {
            return Ok(false);
        };
        self.post(url, &[("token", refresh_token), ("token_type_hint", "refresh_token")])?;
        Ok(true)
    }

    fn request_tokens(&self, form: &[(&str, &str)]) -> Result<LoginTokens, LoginError> {
        let url = &self.endpoints.token_endpoint;
        let requested_at = tokens::now();
        let mut form = form.to_vec();
        if let Some(secret) = &self.settings.public_secret {
            form.push(("client_secret", secret.as_str()));
        }
        let response = parse(url, &self.post(url, &form)?)?;
        LoginTokens::from_response(response, &self.settings.audiences, requested_at)
    }

    fn post(&self, url: &str, form: &[(&str, &str)]) -> Result<String, LoginError> {
        let trust = TrustSettings {
            ca_file: self.ca_file.clone(),
            allow_http: self.settings.allow_http,
        };
        let form = [form, &[("client_id", self.settings.client_id.as_str())]].concat();
        send(&trust, url, Some(&form))
    }
}

/// Posts `form`, or sends a GET request if there is none. Returns the body of a successful response.
fn send(trust: &TrustSettings, url: &str, form: Option<&[(&str, &str)]>) -> Result<String, LoginError> {
    let url = trust.parse_url(url)?;
    let client = trust.client(&url, REQUEST_TIMEOUT)?;
    let unavailable = |cause: String| LoginError::Unavailable {
        url: url.to_string(),
        cause: cause + &TrustSettings::proxy_note(&url),
    };
    let request = match form {
        Some(form) => client.post(url.clone()).header("accept", "application/json").form(form),
        None => client.get(url.clone()),
    };
    let (status, body) = send_to_provider(request).map_err(unavailable)?;
    match (status, serde_json::from_str::<ErrorResponse>(&body)) {
        (500.., _) | (429, Err(_)) => Err(unavailable(format!("status {status}"))),
        (_, Ok(rejection)) => Err(LoginError::Rejected {
            code: printable(&rejection.error),
            description: printable(&rejection.error_description.unwrap_or_default()),
        }),
        (200..300, Err(_)) => Ok(body),
        (_, Err(_)) => Err(LoginError::InvalidResponse {
            url: url.to_string(),
            cause: format!("status {status}"),
        }),
    }
}

fn parse<T: DeserializeOwned>(url: &str, body: &str) -> Result<T, LoginError> {
    serde_json::from_str(body).map_err(|error| LoginError::InvalidResponse {
        url: printable(url),
        cause: printable(&error.to_string()),
    })
}

fn new_code_verifier() -> io::Result<String> {
    let mut bytes = [0; 32];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| io::Error::other("the system's random number generator failed"))?;
    Ok(URL_SAFE_NO_PAD.encode(bytes))
}
