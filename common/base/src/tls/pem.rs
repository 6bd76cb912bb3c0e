//! Reads certificates and keys from PEM files.

use super::TlsError;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::pem::{Error as PemError, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::CertifiedKey;

/// The paths of a certificate chain and its private key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct CertKeyPaths {
    pub(super) certificate: PathBuf,
    pub(super) key: PathBuf,
}

impl CertKeyPaths {
    /// Reads the certificate chain and the key.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid, or if the key does not match the certificate.
    pub(super) fn read(&self, provider: &CryptoProvider) -> Result<Arc<CertifiedKey>, TlsError> {
        let chain = read_certificates(&self.certificate)?;
        let bytes = read(&self.key)?;
        let key = match PrivateKeyDer::from_pem_slice(&bytes) {
            Ok(key) => key,
            Err(error) => match PrivateKeyDer::try_from(bytes.as_slice()) {
                // Some tools save keys as raw DER, without the PEM encoding.
                Ok(key) => key.clone_key(),
                Err(_) if matches!(error, PemError::NoItemsFound) || has_passphrase(&bytes) => {
                    return Err(TlsError::NoKey {
                        path: self.key.clone(),
                        hint: hint(&bytes),
                    });
                }
                Err(_) => return Err(not_pem(&self.key, &error)),
            },
        };
        let pair = CertifiedKey::from_der(chain, key, provider);
        pair.map(Arc::new).map_err(|error| TlsError::BadPair {
            certificate: self.certificate.clone(),
            key: self.key.clone(),
            error,
        })
    }
}

pub(super) fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let bytes = read(path)?;
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&bytes).collect();
    match chain {
        Ok(chain) if chain.is_empty() => match bytes.as_slice() {
            // A single DER certificate, as Windows exports it: an ASN.1 sequence that starts with another sequence.
            [0x30, 0x82, _, _, 0x30, ..] | [0x30, 0x81, _, 0x30, ..] => Ok(vec![CertificateDer::from(bytes)]),
            _ => Err(TlsError::NoCertificate {
                path: path.to_owned(),
                hint: hint(&bytes),
            }),
        },
        Ok(chain) => Ok(chain),
        Err(error) => Err(not_pem(path, &error)),
    }
}

fn has_passphrase(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED")
}

/// Describes what a file contains instead of the expected certificate or key, and how to convert it.
fn hint(bytes: &[u8]) -> &'static str {
    let text = String::from_utf8_lossy(bytes);
    if has_passphrase(bytes) {
        ": keys with a passphrase are not supported; remove the passphrase with `openssl pkey -in FILE -out plain.key`"
    } else if matches!(bytes, [0x30, 0x82, _, _, 0x02, 0x01, 0x03, ..]) {
        ": the file is in PKCS #12 format (.pfx, .p12); convert it with `openssl pkcs12 -in FILE -nodes -out \
         both.pem` and use the result for both flags"
    } else if text.contains("BEGIN PKCS7") {
        ": the file is in PKCS #7 format (.p7b); convert it with `openssl pkcs7 -print_certs -in FILE -out certificate.pem`"
    } else if text.contains("PRIVATE KEY") {
        ": the file contains a private key"
    } else if text.contains("BEGIN CERTIFICATE") {
        ": the file contains a certificate"
    } else {
        ""
    }
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let bytes = std::fs::read(path).map_err(|error| TlsError::Unreadable {
        path: path.to_owned(),
        error,
    })?;
    // Windows tools may have saved the file with a byte order mark or in UTF-16. Comments between certificates may be
    // in any encoding.
    Ok(match common_model::text::decode(&bytes) {
        Ok(text) => text.into_owned().into_bytes(),
        Err(_) => bytes,
    })
}

fn not_pem(path: &Path, error: &PemError) -> TlsError {
    TlsError::NotPem {
        path: path.to_owned(),
        reason: error.to_string(),
    }
}
