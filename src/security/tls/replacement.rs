//! Checks new stores before `kafka-configs` may put them in place of a listener's, as Kafka does.

use ottla_config::security::tls::{ClientAuth, TlsConfig};
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{CertificateDer, ServerName};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;

use super::{Expired, Loaded, ServerTls, StoreBytes, client_trust, now, server, trusted};
use crate::SetupError;
use crate::trust::ServerTrust;

/// What a replacement must keep.
#[derive(Clone, Copy)]
pub(crate) struct Conditions {
    pub(crate) keeps_subject: bool,
    pub(crate) keeps_host_names: bool,
    /// Other nodes connect to the listener. They are assumed to have this node's present stores.
    pub(crate) is_between_nodes: bool,
}

impl ServerTls {
    pub(crate) fn check_replacement(
        &self,
        config: TlsConfig,
        conditions: Conditions,
    ) -> Result<(), SetupError> {
        let old = self.loaded.load();
        if old.config == config {
            return Ok(());
        }
        let stored = StoreBytes::read(&config)?;
        // An expired certificate must not keep the operator from replacing the trust store.
        let expired = if stored.identity == old.stored.identity {
            Expired::Warn
        } else {
            Expired::Refuse
        };
        let new = Loaded::build(server, config, stored, expired)?;
        let problem = |problem: String| SetupError::content("the new certificate", problem);
        if let (Some(old), Some(new)) = (leaf(&old.chain), leaf(&new.chain)) {
            if conditions.keeps_subject && old.subject().to_string() != new.subject().to_string() {
                return Err(problem(format!(
                    "is for {}, and the present one for {}: keep the subject, or start the node with ssl.allow.dn.changes=true",
                    new.subject(),
                    old.subject()
                )));
            }
            let kept = host_names(&new);
            let lost = host_names(&old)
                .into_iter()
                .find(|name| !kept.contains(name));
            if let Some(name) = lost.filter(|_| conditions.keeps_host_names) {
                return Err(problem(format!(
                    "lacks {name} in subjectAltName: keep all names, or start the node with ssl.allow.san.changes=true"
                )));
            }
        }
        if conditions.is_between_nodes {
            accepts(&old, &new).map_err(|error| {
                problem(format!(
                    "would be refused by the other nodes ({error}): add its authority to every \
                     trust store first"
                ))
            })?;
            accepts(&new, &old).map_err(|error| {
                SetupError::content(
                    "the new trust store",
                    format!("would refuse the other nodes ({error}): keep their authority in it"),
                )
            })?;
        }
        Ok(())
    }
}

fn leaf<'a>(chain: &'a [CertificateDer<'_>]) -> Option<X509Certificate<'a>> {
    Some(x509_parser::parse_x509_certificate(chain.first()?).ok()?.1)
}

fn host_names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let extension = certificate.subject_alternative_name().ok().flatten();
    let names = extension.iter().flat_map(|it| &it.value.general_names);
    let text = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(host) => host.to_ascii_lowercase(),
        GeneralName::IPAddress([a, b, c, d]) => format!("{a}.{b}.{c}.{d}"),
        other => other.to_string(),
    };
    names.map(text).collect()
}

/// Whether a node with the stores of `checker` accepts a node with those of `shown`. Its own
/// certificate does not count against a checker if that has expired, because replacing it is then
/// the cure.
fn accepts<T>(checker: &Loaded<T>, shown: &Loaded<T>) -> Result<(), Box<dyn std::error::Error>> {
    let Some((own, chain)) = shown.chain.split_first().filter(|_| !shown.has_expired()) else {
        return Ok(());
    };
    let config = &checker.config;
    let stored = &checker.stored;
    let trust =
        ServerTrust::new(trusted(config, stored)?, false).allowing_legacy(config.allows_legacy);
    trust.verify_server_cert(own, chain, &ServerName::try_from("unchecked")?, &[], now())?;
    if config.client_auth != ClientAuth::None {
        client_trust(config, stored)?.check(own, chain, now())?;
    }
    Ok(())
}
