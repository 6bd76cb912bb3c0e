//! Test certificate authorities, and the certificate files that they issue.

use crate::cluster::unique_loopback_ip;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose, date_time_ymd};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

/// Number of authorities created so far, used to give each a unique name.
static AUTHORITY_COUNT: AtomicU32 = AtomicU32::new(0);

/// A self-signed certificate authority for tests.
pub struct TestAuthority {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

/// Paths of a certificate and its private key.
#[derive(Clone, Debug)]
pub struct CertificateFiles {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// Whether an issued certificate is valid or has already expired.
#[derive(Clone, Copy, Debug)]
pub enum CertificateValidity {
    Valid,
    Expired,
}

impl Default for TestAuthority {
    fn default() -> Self {
        Self::new()
    }
}

impl TestAuthority {
    pub fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).expect("parameters");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let number = AUTHORITY_COUNT.fetch_add(1, Ordering::Relaxed);
        let name = format!("authority {number}");
        params.distinguished_name.push(DnType::CommonName, name);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let key = KeyPair::generate().expect("a key");
        let pem = params.self_signed(&key).expect("a certificate").pem();
        let issuer = Issuer::new(params, key);
        Self { issuer, pem }
    }

    /// Returns the CA certificate in PEM format.
    pub fn pem(&self) -> &str {
        &self.pem
    }

    /// Writes the CA certificate to a file in `dir`.
    pub fn write(&self, dir: &Path, name: &str) -> PathBuf {
        let path = dir.join(name);
        fs::write(&path, &self.pem).expect("write a certificate");
        path
    }

    /// Issues a certificate for the loopback interface and writes it and its key to `dir`, overwriting existing files.
    pub fn issue(&self, dir: &Path, name: &str, validity: CertificateValidity) -> CertificateFiles {
        self.issue_for(
            &["localhost", "127.0.0.1", &unique_loopback_ip().to_string()],
            dir,
            name,
            validity,
        )
    }

    /// Like `issue`, but for the given host names and addresses.
    pub fn issue_for(&self, hosts: &[&str], dir: &Path, name: &str, validity: CertificateValidity) -> CertificateFiles {
        let hosts: Vec<String> = hosts.iter().map(ToString::to_string).collect();
        let key = KeyPair::generate().expect("a key");
        let certificate = parameters(hosts, validity).signed_by(&key, &self.issuer);
        CertificateFiles::write(dir, name, &certificate.expect("a certificate"), &key)
    }
}

fn parameters(hosts: Vec<String>, validity: CertificateValidity) -> CertificateParams {
    let mut params = CertificateParams::new(hosts).expect("parameters");
    if let CertificateValidity::Expired = validity {
        params.not_before = date_time_ymd(2020, 1, 1);
        params.not_after = date_time_ymd(2020, 2, 1);
    }
    params
}

impl CertificateFiles {
    /// Writes a self-signed certificate for 127.0.0.1. Like that of `openssl req -x509`, it is marked as a CA.
    pub fn self_signed(dir: &Path, name: &str, validity: CertificateValidity) -> Self {
        let mut params = parameters(vec!["127.0.0.1".to_owned()], validity);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        Self::write(dir, name, &params.self_signed(&key).expect("a certificate"), &key)
    }

    fn write(dir: &Path, name: &str, certificate: &rcgen::Certificate, key: &KeyPair) -> Self {
        let files = Self {
            certificate: dir.join(format!("{name}.crt")),
            key: dir.join(format!("{name}.key")),
        };
        fs::write(&files.certificate, certificate.pem()).expect("write a certificate");
        fs::write(&files.key, key.serialize_pem()).expect("write a key");
        files
    }
}
