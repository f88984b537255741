//! Encrypts the refresh token that a person keeps (docs/formats/sign-in.md). Every node of the
//! cluster derives the same key, so any of them can open what another has sealed.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ottla_config::security::oidc::ProviderConfig;
use serde::{Deserialize, Serialize};

use crate::node_secret::NodeSecret;

/// Another form of the contents needs another label.
const LABEL: &[u8] = b"ottla renewal 1";

/// What a renewal needs. It has no `Debug`, which would show the token.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Renewal {
    pub(super) refresh_token: String,
    pub(super) scope: String,
    /// The claim `sub` of the sign-in.
    pub(super) subject: String,
    /// The claim `nonce` of the sign-in.
    pub(super) nonce: String,
    /// When the login ends, in milliseconds since 1970.
    pub(super) ends_ms: i64,
    /// Whom the audit log names when the login is revoked. Release 0.1.7 does not write it.
    #[serde(default)]
    pub(super) principal: Option<String>,
}

/// The secrets from which keys are derived. The first one seals, and all of them open.
pub(super) struct Seals(Vec<Vec<u8>>);

impl std::fmt::Debug for Seals {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Seals").finish_non_exhaustive()
    }
}

impl Seals {
    /// While the shared secret changes, nodes seal with different ones and open with both.
    pub(super) fn new(config: &ProviderConfig, shared: Option<&NodeSecret>) -> Self {
        let material = |shared: &[u8]| {
            let texts = [
                &config.issuer,
                &config.client_id,
                config.client_secret.expose(),
            ];
            [texts.join("\0").as_bytes(), b"\0", shared].concat()
        };
        Self(match shared {
            Some(shared) => shared.private_keys().map(material).collect(),
            None => vec![material(&[])],
        })
    }

    fn keys(&self, cluster_id: &str) -> impl Iterator<Item = LessSafeKey> {
        let salt = Salt::new(HKDF_SHA256, cluster_id.as_bytes());
        self.0.iter().filter_map(move |material| {
            let extracted = salt.extract(material);
            let key = extracted.expand(&[LABEL], &AES_256_GCM).ok()?;
            Some(LessSafeKey::new(UnboundKey::from(key)))
        })
    }

    pub(super) fn seal(&self, cluster_id: &str, renewal: &Renewal) -> Option<String> {
        let nonce: [u8; NONCE_LEN] = rand::random();
        let mut bytes = serde_json::to_vec(renewal).ok()?;
        let key = self.keys(cluster_id).next()?;
        key.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::empty(),
            &mut bytes,
        )
        .ok()?;
        Some(BASE64.encode([&nonce[..], &bytes].concat()))
    }

    /// `None` if the text was changed, or sealed for another cluster or with another secret.
    pub(super) fn open(&self, cluster_id: &str, sealed: &str) -> Option<Renewal> {
        let bytes = BASE64.decode(sealed).ok()?;
        let (nonce, encrypted) = bytes.split_first_chunk()?;
        self.keys(cluster_id).find_map(|key| {
            let mut text = encrypted.to_vec();
            let nonce = Nonce::assume_unique_for_key(*nonce);
            serde_json::from_slice(key.open_in_place(nonce, Aad::empty(), &mut text).ok()?).ok()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::rules::tests::config;
    use super::*;

    fn renewal() -> Renewal {
        Renewal {
            refresh_token: "refresh".to_owned(),
            scope: "openid".to_owned(),
            subject: "alice".to_owned(),
            nonce: "n".to_owned(),
            ends_ms: 7,
            principal: None,
        }
    }

    fn shared(own: &str, alternate: Option<&str>) -> NodeSecret {
        let read = |text: &str| {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(file.path(), text.repeat(16)).unwrap();
            NodeSecret::read(file.path()).unwrap()
        };
        NodeSecret {
            alternate: alternate.map(|text| read(text).credential),
            ..read(own)
        }
    }

    #[test]
    fn only_the_same_cluster_with_the_same_secrets_opens_a_seal() {
        let usual = config(&[]);
        let seals = Seals::new(&usual, Some(&shared("a", None)));
        let sealed = seals.seal("cluster", &renewal()).unwrap();
        let rotated = config(&[("oidc.client.secret", "another secret of the client")]);
        for (config, secret, cluster, opens) in [
            (&usual, Some(shared("a", None)), "cluster", true),
            (&usual, Some(shared("b", Some("a"))), "cluster", true),
            (&usual, Some(shared("a", None)), "other", false),
            (&usual, Some(shared("b", None)), "cluster", false),
            (&usual, None, "cluster", false),
            (&rotated, Some(shared("a", None)), "cluster", false),
        ] {
            let opened = Seals::new(config, secret.as_ref()).open(cluster, &sealed);
            assert!(opened == opens.then(renewal));
        }
        let bytes = BASE64.decode(&sealed).unwrap();
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(seals.open("cluster", &BASE64.encode(changed)).is_none());
            assert!(
                seals
                    .open("cluster", &BASE64.encode(&bytes[..at]))
                    .is_none()
            );
        }
    }

    /// People keep their renewals across an upgrade.
    #[test]
    fn a_seal_of_the_first_format_opens() {
        let sealed = "AAECAwQFBgcICQoLyyjoXcqwe806mfEqmx-gn-R9T8whQRuDFy4gudzXaEGKR2PhHVgrLQVE50n3svht\
            1_i26KxgSCaUEf7SijefpcS1uJgqrsbjBRHMbijrPQFJ2nJgATIdfMf53o_teKIS6rA-4ide";
        let opened = Seals::new(&config(&[]), None).open("cluster", sealed);
        assert!(opened == Some(renewal()));
    }
}
