//! Who has logged in, and with which groups.

use std::sync::Arc;
use std::time::Duration;

use ottla_config::security::acl_groups;
use ottla_config::security::sasl::TokenConfig;
use ottla_metadata::MetadataImage;
use ottla_metadata::feature::Feature;
use ottla_storage::time::WallMillis;
use ottla_telemetry::clock;

use super::Refusal;
use crate::groups::{self, Groups, UnknownGroups};
use crate::principal;
use crate::token::{Unverified, decode_claims};

/// Who has logged in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub principal: Arc<str>,
    /// When its token ends.
    pub expires: Option<WallMillis>,
    pub groups: Groups,
    /// Whether the identity provider's rules have admitted it.
    pub(crate) is_person: bool,
    /// For how long after its end the token is still accepted.
    clock_skew: Duration,
    /// `None` unless it has a token that names its issuer.
    source: Option<GroupSource>,
}

/// What is kept of a token, so that a change of the cluster's settings applies to open sessions.
#[derive(Clone, PartialEq, Eq)]
struct GroupSource {
    issuer: Arc<str>,
    /// Whether the listener checks that name. If not, any of its keys can sign for it.
    is_verified: bool,
    /// Still encoded, and without the signature.
    claims: Arc<str>,
    /// How the groups were found.
    reading: Reading,
}

/// What the cluster's settings make of one token's groups.
#[derive(Clone, PartialEq, Eq)]
enum Reading {
    Ignored,
    /// A5: a person may have groups, but the settings omit the provider.
    Distrusted,
    Claim {
        name: String,
        has_subgroups: bool,
    },
}

impl Reading {
    fn of(image: &MetadataImage, issuer: &str, is_person: bool) -> Self {
        match acl_groups::value(image, acl_groups::CLAIM) {
            Some(name) if acl_groups::trusts(image, issuer, is_person) => Self::Claim {
                name: name.to_owned(),
                has_subgroups: image.supports(Feature::Subgroups),
            },
            Some(_) if is_person => Self::Distrusted,
            _ => Self::Ignored,
        }
    }
}

impl std::fmt::Debug for GroupSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GroupSource").finish_non_exhaustive()
    }
}

impl Identity {
    /// Somebody who has logged in without a token.
    pub const fn named(principal: Arc<str>) -> Self {
        Self {
            principal,
            expires: None,
            groups: Groups::NONE,
            is_person: false,
            clock_skew: Duration::ZERO,
            source: None,
        }
    }

    pub(super) fn of_user(name: &str) -> Self {
        Self::named(principal::of_user(name))
    }

    /// The owner of a token that `config` has accepted. It has no groups before
    /// [`Self::update_groups`].
    pub(crate) fn of_token(
        name: &str,
        token: &Unverified<'_>,
        expires: WallMillis,
        config: &TokenConfig,
    ) -> Self {
        Self {
            expires: Some(expires),
            clock_skew: config.clock_skew,
            source: token.claims["iss"].as_str().map(|issuer| GroupSource {
                issuer: issuer.into(),
                is_verified: config.issuer.is_some(),
                claims: token.encoded_claims().into(),
                reading: Reading::Ignored,
            }),
            ..Self::of_user(name)
        }
    }

    /// Whether a new login with the same token would be refused as too late.
    pub fn has_expired(&self, now: WallMillis) -> bool {
        let skew = i64::try_from(self.clock_skew.as_millis()).unwrap_or(i64::MAX);
        let now = now.as_millis().saturating_sub(skew);
        self.expires.is_some_and(|end| now >= end.as_millis())
    }

    /// Reads the groups again if the settings now make something else of this token. Returns
    /// whether they do.
    pub(super) fn update_groups(
        &mut self,
        image: &MetadataImage,
        unknown: &UnknownGroups,
    ) -> Result<bool, Refusal> {
        let Some(source) = &mut self.source else {
            return Ok(false);
        };
        let reading = Reading::of(image, &source.issuer, self.is_person);
        if reading == source.reading {
            return Ok(false);
        }
        self.groups = match &reading {
            Reading::Ignored => Groups::NONE,
            Reading::Distrusted => Groups::unknown(),
            // A5: to ignore its groups would lose their Denies.
            Reading::Claim { .. } if !source.is_verified => {
                return Err(Refusal(
                    "the token's issuer is in acl.groups.issuers, but its listener does not check it: set sasl.oauthbearer.expected.issuer"
                        .to_owned(),
                ));
            }
            Reading::Claim {
                name,
                has_subgroups,
            } => {
                let claims = decode_claims(&source.claims).map_err(|it| Refusal(it.to_string()))?;
                Groups::read(&claims, name, *has_subgroups)?
            }
        };
        if groups::are_unknown(&self.groups) {
            let omitted = (reading == Reading::Distrusted).then(|| source.issuer.clone());
            unknown.note(image, clock::mono(), self.principal.clone(), omitted);
        }
        source.reading = reading;
        Ok(true)
    }
}
