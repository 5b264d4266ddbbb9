//! Finds the certificate files that have expired, or soon will.

use crate::expiry::Validity;
use crate::tls::{ClientSettings, ServerSettings, certificate, files};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The certificate files of a process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateFiles {
    /// A chain is as good as its first certificate to expire.
    chains: BTreeSet<PathBuf>,
    /// A trust file may keep expired authorities beside their successors.
    trust_files: BTreeSet<PathBuf>,
}

impl CertificateFiles {
    /// Adds a file with one of the process's own certificates.
    pub fn add_chain(&mut self, path: &Path) {
        self.chains.insert(path.to_owned());
    }

    /// Adds the files of a listener.
    pub fn add_server(&mut self, settings: &ServerSettings) {
        self.add_chain(&settings.certificate);
        self.trust_files.extend(settings.trust_certificates.clone());
    }

    /// Adds the files of outbound connections.
    pub fn add_client(&mut self, settings: &ClientSettings) {
        self.chains.extend(settings.certificate.clone());
        self.trust_files.extend(settings.trust_certificates.clone());
    }

    /// Reads the files. An unreadable one is reported by what loads it, and left out here.
    pub fn warnings(&self, now: i64) -> Vec<String> {
        let mut warnings = Vec::new();
        for path in &self.chains {
            let subject = format!("the certificate in {}", path.display());
            let first = validities(path).min_by_key(|validity| validity.until);
            warnings.extend(first.and_then(|validity| validity.warning(&subject, now)));
        }
        for path in &self.trust_files {
            let subject = format!("the authority in {}", path.display());
            let last = validities(path).max_by_key(|validity| validity.until);
            warnings.extend(last.and_then(|validity| validity.warning(&subject, now)));
        }
        warnings
    }
}

fn validities(path: &Path) -> impl Iterator<Item = Validity> {
    let certificates = files::certificates(path).unwrap_or_default();
    certificates.into_iter().filter_map(|der| {
        let parsed = certificate::parse(&der).ok()?;
        Some(Validity {
            from: Some(parsed.validity().not_before.timestamp()),
            until: parsed.validity().not_after.timestamp(),
        })
    })
}
