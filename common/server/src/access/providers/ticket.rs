//! The encoding of an SSO identity in a session cookie: a byte of flags, a nonce, the length and bytes of the subject,
//! and the claim hashes.

use super::error::ProviderError;
use super::provider::SsoIdentity;
use super::rules::ClaimHash;
use crate::access::sessions::SessionNonce;

const GROUPS_TRUNCATED: u8 = 1;
/// Always set. A ticket without it has another layout, and is rejected.
const HAS_SUBJECT: u8 = 2;
/// With more content, the cookie could exceed the 4 KiB that browsers store.
const MAX_CLAIM_HASHES: usize = 280;

pub(super) fn encode(identity: &SsoIdentity) -> Result<Vec<u8>, ProviderError> {
    if identity.claim_hashes.len() > MAX_CLAIM_HASHES {
        return Err(ProviderError::rejected(
            "the user matches more grants than fit in a session cookie",
        ));
    }
    let subject = identity.subject.as_deref().unwrap_or_default();
    // OpenID Connect has the same limit.
    let subject_len = u8::try_from(subject.len())
        .map_err(|_| ProviderError::rejected("the token's subject is longer than 255 bytes"))?;
    let mut content = vec![HAS_SUBJECT | if identity.groups_truncated { GROUPS_TRUNCATED } else { 0 }];
    content.extend(rand::random::<SessionNonce>());
    content.push(subject_len);
    content.extend(subject.as_bytes());
    content.extend(identity.claim_hashes.iter().flatten());
    Ok(content)
}

pub(super) fn decode(name: &str, content: &[u8]) -> Option<SsoIdentity> {
    let (flags, rest) = content.split_first().filter(|(flags, _)| *flags & HAS_SUBJECT != 0)?;
    let (subject_len, rest) = rest.get(size_of::<SessionNonce>()..)?.split_first()?;
    let (subject, rest) = rest.split_at_checked(usize::from(*subject_len))?;
    let (hashes, _): (&[ClaimHash], _) = rest.as_chunks();
    Some(SsoIdentity {
        name: name.into(),
        subject: Some(std::str::from_utf8(subject).ok()?.into()),
        claim_hashes: hashes.iter().copied().collect(),
        groups_truncated: flags & GROUPS_TRUNCATED != 0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tickets_with_a_subject_are_decoded() {
        assert!(decode("p:ann", b"\x01nonce-12\x00hash-one").is_none());

        let identity = SsoIdentity {
            name: "p:ann".into(),
            subject: Some("u-1".into()),
            claim_hashes: [*b"hash-one", *b"hash-two"].into(),
            groups_truncated: true,
        };
        let decoded = decode("p:ann", &encode(&identity).unwrap()).unwrap();
        assert!(decoded.groups_truncated);
        assert_eq!(decoded.subject, identity.subject);
        assert_eq!(decoded.claim_hashes, identity.claim_hashes);
    }
}
