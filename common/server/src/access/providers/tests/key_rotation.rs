//! Tests which tokens are rejected, and which may be retried, while a provider rotates its keys.

use super::{claims, jwk, new_key, signed};
use crate::access::providers::error::ProviderError;
use crate::access::providers::jwt::ParsedJwt;
use crate::access::providers::keys::{JwkSet, SignatureCheck, parse_algorithm};
use crate::access::providers::rotation::{RotatingKeys, TokenSource};
use crate::access::sessions::now;
use parking_lot::Mutex;
use ring::signature::EcdsaKeyPair;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::advance;

/// Returns the cached keys of a provider, and the key that the provider publishes.
fn provider_with(key: Value) -> (RotatingKeys, Arc<Mutex<Value>>) {
    let published = Arc::new(Mutex::new(key));
    let served = published.clone();
    let keys = RotatingKeys::new(move || {
        let key = served.lock().clone();
        JwkSet::parse(&json!({"keys": [key]}).to_string()).map_err(|_| ProviderError::Unavailable)
    });
    (keys, published)
}

async fn verify(
    keys: &RotatingKeys,
    key: &EcdsaKeyPair,
    id: &str,
    issued_at: Option<u64>,
) -> Result<SignatureCheck, ProviderError> {
    advance(Duration::from_millis(1)).await;
    let token = signed(
        key,
        &json!({"alg": "ES256", "kid": id}),
        &claims(&json!({"iat": issued_at})),
    );
    let token = ParsedJwt::parse(token.as_bytes()).unwrap();
    let algorithm = parse_algorithm(&token.header.alg).unwrap();
    keys.verify(&token, algorithm, TokenSource::Client).await
}

#[tokio::test(start_paused = true)]
async fn client_with_a_deleted_key_does_not_get_a_new_key_rejected() {
    let [deleted, first, second] = [(); 3].map(|()| new_key());
    let (keys, published) = provider_with(jwk(&first, "first"));
    assert_eq!(verify(&keys, &first, "first", None).await, Ok(SignatureCheck::Valid));
    assert_eq!(
        verify(&keys, &deleted, "deleted", None).await,
        Ok(SignatureCheck::UnknownKey)
    );

    *published.lock() = jwk(&second, "second");
    for issued_at in [None, Some(now()), Some(now() - 10)] {
        assert_eq!(
            verify(&keys, &second, "second", issued_at).await,
            Err(ProviderError::KeyRefreshPending)
        );
    }
    // The cached keys are newer than this token, so they would contain its key.
    assert_eq!(
        verify(&keys, &deleted, "deleted", Some(now() - 120)).await,
        Ok(SignatureCheck::UnknownKey)
    );

    advance(Duration::from_secs(2)).await;
    assert_eq!(verify(&keys, &second, "second", None).await, Ok(SignatureCheck::Valid));
}

#[tokio::test(start_paused = true)]
async fn key_that_is_replaced_under_the_same_id_is_fetched() {
    let [deleted, first, second] = [(); 3].map(|()| new_key());
    let (keys, published) = provider_with(jwk(&first, "main"));
    assert_eq!(verify(&keys, &first, "main", None).await, Ok(SignatureCheck::Valid));
    assert_eq!(
        verify(&keys, &deleted, "deleted", None).await,
        Ok(SignatureCheck::UnknownKey)
    );
    *published.lock() = jwk(&second, "main");
    assert_eq!(verify(&keys, &second, "main", None).await, Ok(SignatureCheck::Valid));
    assert_eq!(verify(&keys, &first, "main", None).await, Ok(SignatureCheck::Invalid));
}
