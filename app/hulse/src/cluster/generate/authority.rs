//! Certificate authorities, and the certificates that they issue. A key that exists is always used again.

use super::folder::Folder;
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData, SerialNumber,
};
use std::path::Path;
use x509_parser::pem::Pem;

const AUTHORITY_DAYS: u16 = 20 * 365;

/// X.509 allows no longer common name.
const COMMON_NAME_BYTES_MAX: usize = 64;

/// What a certificate is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Usage {
    Server,
    /// Both ends of a connection.
    Peer,
}

pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Its certificate and those of its issuers, as PEM.
    chain: String,
}

impl Authority {
    /// The cluster's own authority in `authority/NAME.pem`, which the first run creates.
    pub fn own(
        folder: &mut Folder,
        name: &str,
        cluster: &str,
        is_new: bool,
    ) -> Result<Authority, String> {
        let [certificate_file, key_file] =
            ["pem", "key"].map(|kind| format!("authority/{name}.{kind}"));
        if is_new {
            let key = new_key()?;
            let mut parameters = parameters(&format!("Hulse {name} of {cluster}"), AUTHORITY_DAYS);
            parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
            parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
            let chain = parameters
                .self_signed(&key)
                .map_err(|error| error.to_string())?
                .pem();
            folder.replace(&key_file, key.serialize_pem());
            folder.replace(&certificate_file, chain.clone());
            let issuer = Issuer::new(parameters, key);
            return Ok(Authority { issuer, chain });
        }
        let key_path = folder.root().join(&key_file);
        if !key_path.exists() {
            let other_way = if name == "ca" {
                ", or give --ca-cert and --ca-key again"
            } else {
                ""
            };
            return Err(format!(
                "{} is missing, and the machines would not trust a new one. Put it back{other_way}",
                key_path.display()
            ));
        }
        Authority::read(&folder.root().join(certificate_file), &key_path)
    }

    /// The operator's authority. Only its certificate is kept, as `authority/NAME.pem`.
    pub fn of_operator(
        folder: &mut Folder,
        name: &str,
        certificate: &Path,
        key: &Path,
    ) -> Result<Authority, String> {
        let (authority, file) = (
            Authority::read(certificate, key)?,
            format!("authority/{name}.pem"),
        );
        if let Some(earlier) = folder.read(&file)?
            && !is_certificate_of(&earlier, authority.issuer.key())
        {
            return Err(format!(
                "{} is another authority than {}, which the machines and clients trust",
                certificate.display(),
                folder.describe(&file)
            ));
        }
        folder.replace(&file, authority.chain());
        Ok(authority)
    }

    fn read(certificate: &Path, key_path: &Path) -> Result<Authority, String> {
        let invalid = |reason: &str| format!("{}: {reason}", certificate.display());
        // The file may have the key too, which must not be copied.
        let chain = certificates_only(&read_pem(certificate)?);
        let key = read_key(key_path)?;
        let first = Pem::iter_from_buffer(chain.as_bytes()).flatten().next();
        let first = first.ok_or_else(|| invalid("it has no PEM certificate"))?;
        let parsed = first
            .parse_x509()
            .map_err(|error| invalid(&error.to_string()))?;
        if !is_certificate_of(chain.as_bytes(), &key) {
            return Err(invalid(&format!(
                "its first certificate is not that of {}",
                key_path.display()
            )));
        }
        if !parsed.is_ca() {
            return Err(invalid(
                "it is no authority's certificate: it lacks CA:TRUE",
            ));
        }
        if !parsed.validity().is_valid() {
            return Err(invalid("it has expired, or is not valid yet"));
        }
        let issuer =
            Issuer::from_ca_cert_pem(&chain, key).map_err(|error| invalid(&error.to_string()))?;
        Ok(Authority { issuer, chain })
    }

    /// Its certificate and those of its issuers, as PEM.
    pub fn chain(&self) -> &str {
        &self.chain
    }

    /// Writes `STEM.pem` for a host, and `STEM.key` unless that exists.
    pub fn issue(
        &self,
        folder: &mut Folder,
        stem: &str,
        host: &str,
        usage: Usage,
        days: u16,
    ) -> Result<(), String> {
        let [certificate_file, key_file] = ["pem", "key"].map(|kind| format!("{stem}.{kind}"));
        let key = if folder.read(&key_file)?.is_some() {
            read_key(&folder.root().join(&key_file))?
        } else if folder.read(&certificate_file)?.is_some() {
            return Err(format!(
                "{} is missing. Put it back, or delete {} too for a new key",
                folder.describe(&key_file),
                folder.describe(&certificate_file)
            ));
        } else {
            let key = new_key()?;
            folder.replace(&key_file, key.serialize_pem());
            key
        };
        let mut parameters = parameters(host, days);
        let named = CertificateParams::new([host.to_owned()])
            .map_err(|error| format!("{host}: {error}"))?;
        parameters.subject_alt_names = named.subject_alt_names;
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.use_authority_key_identifier_extension = true;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        if usage == Usage::Peer {
            parameters
                .extended_key_usages
                .push(ExtendedKeyUsagePurpose::ClientAuth);
        }
        let certificate = parameters
            .signed_by(&key, &self.issuer)
            .map_err(|error| error.to_string())?;
        // With its chain, a client that trusts only the root accepts it too.
        folder.replace(&certificate_file, certificate.pem() + &self.chain);
        Ok(())
    }
}

/// The validity begins a day early, for clocks that are behind.
fn parameters(common_name: &str, days: u16) -> CertificateParams {
    let midnight = |offset_days: i64| {
        let time = Timestamp::now() + SignedDuration::from_hours(24 * offset_days);
        let date = Offset::UTC.to_datetime(time).date();
        rcgen::date_time_ymd(
            date.year().into(),
            date.month().unsigned_abs(),
            date.day().unsigned_abs(),
        )
    };
    let mut parameters = CertificateParams::default();
    let common_name = &common_name[..common_name.floor_char_boundary(COMMON_NAME_BYTES_MAX)];
    parameters
        .distinguished_name
        .push(DnType::CommonName, common_name);
    parameters.serial_number = Some(SerialNumber::from_slice(uuid::Uuid::new_v4().as_bytes()));
    (parameters.not_before, parameters.not_after) = (midnight(-1), midnight(i64::from(days) + 1));
    parameters
}

fn new_key() -> Result<KeyPair, String> {
    KeyPair::generate().map_err(|error| format!("cannot create a key: {error}"))
}

fn read_pem(path: &Path) -> Result<String, String> {
    hulse_util::tls::read_pem(path).map_err(|error| error.to_string())
}

/// The first private key of a file, which may have other sections too.
fn read_key(path: &Path) -> Result<KeyPair, String> {
    let text = read_pem(path)?;
    let mut sections = Pem::iter_from_buffer(text.as_bytes()).flatten();
    let key = sections.find(|section| section.label.ends_with("PRIVATE KEY"));
    let key = key.and_then(|section| KeyPair::try_from(section.contents).ok());
    key.ok_or_else(|| {
        format!(
            "{}: it has no unencrypted RSA, ECDSA or Ed25519 key in PEM",
            path.display()
        )
    })
}

fn certificates_only(pem: &str) -> String {
    let (mut kept, mut is_inside) = (String::new(), false);
    for line in pem.lines() {
        is_inside |= line == "-----BEGIN CERTIFICATE-----";
        if is_inside {
            kept.extend([line, "\n"]);
        }
        is_inside &= !line.starts_with("-----END");
    }
    kept
}

/// Whether the first certificate of a PEM file has this key.
fn is_certificate_of(pem: &[u8], key: &KeyPair) -> bool {
    let Some(first) = Pem::iter_from_buffer(pem).flatten().next() else {
        return false;
    };
    let certificate = first.parse_x509();
    certificate.is_ok_and(|certificate| {
        *certificate.public_key().subject_public_key.data == *key.der_bytes()
    })
}
