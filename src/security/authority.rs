//! The certificate authority of `ottla cluster init`. It issues certificates for servers only
//! (decision 0060).

mod chain;

use std::path::Path;
use std::time::Duration;

use ottla_config::Secret;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData as _,
};
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{CertificateDer, ServerName};

use crate::keystore::{Contents, Purpose};
use crate::trust::{ServerTrust, is_authority, parsed};
use crate::{SetupError, files, tls};

const DAY: Duration = Duration::from_hours(24);
const AUTHORITY_DAYS: u32 = 30 * 365;
/// Apple's verifier accepts at most 825 days, and counts both the first and the last second.
const NODE_DAYS: u32 = 824;
/// RFC 5280 limits a common name to 64 characters, which must also hold a prefix and an id.
const NAME_CHARS_MAX: usize = 40;

/// The certificates that nodes and clients trust, and possibly the key of one of them.
#[derive(Debug)]
pub struct Authority {
    certificates: Vec<CertificateDer<'static>>,
    signer: Option<Signer>,
}

#[derive(Debug)]
struct Signer {
    issuer: Issuer<'static, KeyPair>,
    /// Its certificate and those above it as PEM, without the root.
    chain: String,
    /// The end of its certificate or of one above it, since 1970.
    end: Duration,
}

/// How long clients accept a node's certificate.
#[derive(Debug)]
pub struct Prospect {
    /// The first end in its chain, in seconds since 1970.
    pub end: i64,
    /// The authority that ends then, so that a renewal would not last longer.
    pub ending_authority: Option<String>,
    /// Why clients with OpenSSL refuse it already.
    pub objection: Option<String>,
}

impl Authority {
    /// Creates an authority, and also returns its key and certificate as PEM. A random id in its
    /// name tells it from others in an error.
    ///
    /// # Errors
    /// The cryptographic library fails.
    pub fn create(cluster: &str) -> Result<(Self, Secret), SetupError> {
        let name = format!(
            "ottla {} CA {:08x}",
            truncate_name(cluster),
            rand::random::<u32>()
        );
        let mut parameters = parameters(&name, &[], start() + DAY * AUTHORITY_DAYS)?;
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(not_issued)?;
        let certificate = parameters.self_signed(&key).map_err(not_issued)?;
        let text = key.serialize_pem() + &certificate.pem();
        let mut authority = Self {
            certificates: vec![certificate.into()],
            signer: None,
        };
        authority.take_key(key).map_err(not_issued)?;
        Ok((authority, text.into()))
    }

    /// Reads the certificate of an authority, and those above it up to its root.
    ///
    /// # Errors
    /// The file cannot be read, or has no root.
    pub fn read(path: &Path) -> Result<Self, SetupError> {
        let certificates = contents(path, Purpose::Trust { password: None })?.certificates;
        if !certificates.iter().any(is_root) {
            let problem = "has no self-signed certificate of an authority, which clients with OpenSSL need: append the root certificate";
            return Err(SetupError::content(path.display(), problem));
        }
        Ok(Self {
            certificates,
            signer: None,
        })
    }

    /// Reads the key with which this authority signs.
    ///
    /// # Errors
    /// The file cannot be read, or has the key of none of the certificates.
    pub fn read_key(&mut self, path: &Path, password: Option<&Secret>) -> Result<(), SetupError> {
        let failed = |problem: String| SetupError::content(path.display(), problem);
        let purpose = Purpose::Identity {
            store_password: password,
            key_password: None,
        };
        let key = contents(path, purpose)?.key;
        let key = key.ok_or_else(|| failed("has no private key".to_owned()))?;
        let key = KeyPair::try_from(&key)
            .map_err(|error| failed(format!("has an unsupported key: {error}")))?;
        self.take_key(key).map_err(failed)
    }

    fn take_key(&mut self, key: KeyPair) -> Result<(), String> {
        let (der, certificate) = self
            .certificates
            .iter()
            .filter_map(|der| Some((der, parsed(der)?)))
            .filter(|(der, _)| is_key_of(der, &key))
            .max_by_key(|(_, it)| it.validity().not_after)
            .ok_or("has a key that does not belong to the cluster's authority")?;
        // rcgen keeps one value of each kind, so it would name another issuer.
        let name = certificate.subject();
        if name
            .iter_attributes()
            .any(|it| name.iter_by_oid(it.attr_type()).count() > 1)
        {
            return Err(format!(
                "belongs to {name}, and ottla cannot sign for a name with a repeated part: leave out the key, and supply the nodes' \
                 certificates yourself"
            ));
        }
        let path = chain::path_from(der, &self.certificates);
        let ends = path
            .iter()
            .filter_map(|it| parsed(it))
            .map(|it| it.validity().not_after.timestamp());
        // Some clients accept an expired root, so a cluster that has one can still be renewed.
        let end = ends
            .filter(|it| *it > now())
            .fold(certificate.validity().not_after.timestamp(), i64::min);
        let issuer = Issuer::from_ca_cert_der(der, key)
            .map_err(|error| format!("belongs to an unsupported certificate: {error}"))?;
        self.signer = Some(Signer {
            issuer,
            chain: path
                .into_iter()
                .filter(|it| !is_root(it))
                .map(as_pem)
                .collect(),
            end: Duration::from_secs(end.max(0).unsigned_abs()),
        });
        Ok(())
    }

    /// Examines the chain in a node's key store. Returns `None` if it has no certificate.
    pub fn prospect(&self, store: &[u8]) -> Option<Prospect> {
        let mut known = identity(store).ok()?.certificates;
        let own = known.first()?.clone();
        known.extend_from_slice(&self.certificates);
        let mut prospect = Prospect {
            end: parsed(&own)?.validity().not_after.timestamp(),
            ending_authority: None,
            objection: None,
        };
        for (depth, der) in (0..).zip(chain::path_from(&own, &known).into_iter().skip(1)) {
            let authority = parsed(der)?;
            let end = authority.validity().not_after.timestamp();
            if end <= prospect.end {
                prospect.end = end;
                prospect.ending_authority = Some(authority.subject().to_string());
            }
            prospect.objection = chain::objection(&authority, depth, now()).or(prospect.objection);
        }
        Some(prospect)
    }

    /// The certificates as PEM.
    pub fn trust_store(&self) -> String {
        self.certificates.iter().map(as_pem).collect()
    }

    /// Returns a new key and its certificate chain as PEM. `names` are host names or IP addresses.
    ///
    /// # Errors
    /// The authority's key is not known, or a client would refuse the certificate.
    pub fn issue(&self, names: &[String]) -> Result<Secret, SetupError> {
        let signer = self
            .signer
            .as_ref()
            .ok_or_else(|| not_issued("the authority's key is not known"))?;
        let host = names.first().ok_or_else(|| not_issued("it has no name"))?;
        let end = signer.end.min(start() + DAY * NODE_DAYS);
        let mut parameters =
            parameters(&format!("ottla node {}", truncate_name(host)), names, end)?;
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        parameters.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(not_issued)?;
        let certificate = parameters
            .signed_by(&key, &signer.issuer)
            .map_err(not_issued)?;
        let text = key.serialize_pem() + &certificate.pem() + &signer.chain;
        // An operator's authority may have expired, or be limited to other names.
        self.check(text.as_bytes(), names).map_err(|reason| {
            not_issued(format!("clients would refuse it for {host}: {reason}"))
        })?;
        Ok(text.into())
    }

    /// Checks that a node can use a key store, and that a client would accept it now for each of
    /// the names.
    ///
    /// # Errors
    /// The reason why not.
    pub fn check(&self, store: &[u8], names: &[String]) -> Result<(), String> {
        let contents = identity(store)?;
        let (own, chain) = contents
            .certificates
            .split_first()
            .ok_or("it has no certificate")?;
        let key = contents.key.as_ref().ok_or("it has no private key")?;
        let key = KeyPair::try_from(key)
            .map_err(|error| format!("it has an unsupported key: {error}"))?;
        if !is_key_of(own, &key) {
            return Err("its key does not belong to its first certificate".to_owned());
        }
        let (roots, mut intermediates): (Vec<_>, Vec<_>) =
            self.certificates.iter().cloned().partition(is_root);
        intermediates.extend_from_slice(chain);
        let trust = ServerTrust::new(roots, true);
        for name in names {
            let name = ServerName::try_from(name.as_str()).map_err(|error| error.to_string())?;
            trust
                .verify_server_cert(own, &intermediates, &name, &[], tls::now())
                .map_err(|error| tls::explain(&error).to_string())?;
        }
        Ok(())
    }
}

/// Whether a certificate can have this host name or IP address.
pub fn is_host(name: &str) -> bool {
    ServerName::try_from(name).is_ok() && !name.ends_with('.')
}

fn identity(store: &[u8]) -> Result<Contents, String> {
    let purpose = Purpose::Identity {
        store_password: None,
        key_password: None,
    };
    let mut contents = Contents::default();
    contents
        .add(store, purpose)
        .map_err(|problem| format!("it {problem}"))?;
    Ok(contents)
}

fn now() -> i64 {
    tls::now().as_secs().cast_signed()
}

/// Certificates begin a day ago, for clocks that are behind.
fn start() -> Duration {
    Duration::from_secs(tls::now().as_secs()).saturating_sub(DAY)
}

fn parameters(
    common_name: &str,
    hosts: &[String],
    end: Duration,
) -> Result<CertificateParams, SetupError> {
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    let mut parameters = CertificateParams::new(hosts).map_err(not_issued)?;
    parameters
        .distinguished_name
        .push(DnType::CommonName, common_name);
    parameters.not_before = epoch + start().min(end);
    parameters.not_after = epoch + end;
    Ok(parameters)
}

fn truncate_name(name: &str) -> String {
    name.chars().take(NAME_CHARS_MAX).collect()
}

fn contents(path: &Path, purpose: Purpose<'_>) -> Result<Contents, SetupError> {
    let mut contents = Contents::default();
    contents
        .add(&files::read(path)?, purpose)
        .map_err(|problem| SetupError::content(path.display(), problem))?;
    Ok(contents)
}

fn is_key_of(certificate: &CertificateDer<'_>, key: &KeyPair) -> bool {
    parsed(certificate)
        .is_some_and(|it| it.public_key().subject_public_key.as_ref() == key.der_bytes())
}

fn is_root(certificate: &CertificateDer<'_>) -> bool {
    parsed(certificate).is_some_and(|it| it.subject() == it.issuer() && is_authority(&it))
}

fn as_pem(certificate: &CertificateDer<'_>) -> String {
    let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    pem::encode_config(&pem::Pem::new("CERTIFICATE", certificate.to_vec()), config)
}

fn not_issued(reason: impl std::fmt::Display) -> SetupError {
    SetupError::content("cannot issue a certificate:", reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_valid_only_for_its_names_and_its_authority() {
        let (own, _) = Authority::create("prod").unwrap();
        let (namesake, _) = Authority::create("prod").unwrap();
        let names = ["h1", "10.0.0.1", "::1"].map(String::from);
        let issued = own.issue(&names).unwrap();
        let store = issued.expose().as_bytes();
        assert_eq!(own.check(store, &names), Ok(()));
        assert!(
            own.check(store, &["h2".to_owned()])
                .unwrap_err()
                .contains("must name the host")
        );
        assert!(
            namesake
                .check(store, &names)
                .unwrap_err()
                .contains("not trusted")
        );
    }

    #[test]
    fn an_expired_authority_issues_nothing() {
        let (mut authority, _) = Authority::create("prod").unwrap();
        authority.signer.as_mut().unwrap().end = start();
        let error = authority.issue(&["h1".to_owned()]).unwrap_err();
        assert!(error.to_string().contains("expired"), "{error}");
    }
}
