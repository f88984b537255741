//! Who gets in with the provider's token, and under which name. Pure.
//!
//! - A person's token was issued to the client: that is its only audience, or one of several and
//!   also in `azp`. Keycloak can add the client's id to the tokens of other clients, which are no
//!   logins.
//! - `oidc.allow` is checked for every token.
//! - Nobody can choose another user's name: an address must be verified, and every other name has
//!   a prefix that no application may use.

use ottla_config::security::oidc::{Allow, ProviderConfig};
use serde_json::Value;

use crate::shortened;
use crate::token::{find_claim, is_elsewhere, items};
use crate::users::Refusal;

const EMAIL: &str = "email";
const PREFIX: &str = "oidc:";

/// Whether the claims say that the provider has issued the token to this cluster's client.
pub(super) fn is_for_people(config: &ProviderConfig, claims: &Value) -> bool {
    claims["iss"] == config.issuer
        && (claims["azp"] == config.client_id || has_only_client(config, claims))
}

fn has_only_client(config: &ProviderConfig, claims: &Value) -> bool {
    matches!(items(&claims["aud"]), [only] if *only == config.client_id)
}

/// OpenID Connect Core, section 3.1.3.7.
pub(super) fn check_addressee(config: &ProviderConfig, claims: &Value) -> Result<(), Refusal> {
    let is_client = |it: &Value| *it == config.client_id;
    let is_issued_to_client = match claims.get("azp") {
        Some(party) => is_client(party) && items(&claims["aud"]).iter().any(is_client),
        None => has_only_client(config, claims),
    };
    if is_issued_to_client {
        return Ok(());
    }
    Err(Refusal(
        "the token is not an ID token for oidc.client.id: its aud lacks that client, or its azp names another"
            .to_owned(),
    ))
}

/// Returns the name of the person whose verified token has these claims.
pub(super) fn admit(config: &ProviderConfig, claims: &Value) -> Result<String, Refusal> {
    let name = name(&config.user_claim, claims)?;
    if is_allowed(config, claims) {
        return Ok(name);
    }
    let mut wanted = pairs(config).iter().map(|(claim, _)| claim);
    let reason = match wanted.find(|claim| is_elsewhere(claims, claim)) {
        Some(claim) => format!(
            "the provider has left the claim {claim:?} out of the token, as Entra ID does above 200 groups: use application roles"
        ),
        None => "the token has none of the claims and values in oidc.allow, which must match exactly: a * is no wildcard, and a \
                 string with commas is one value"
            .to_owned(),
    };
    Err(Refusal(format!(
        "{:?} may not sign in to this cluster, because {reason}",
        shortened(&name)
    )))
}

/// Whether the claims satisfy `oidc.allow`.
pub(super) fn is_allowed(config: &ProviderConfig, claims: &Value) -> bool {
    let mut pairs = pairs(config).iter();
    !matches!(config.allow, Allow::Matching(_))
        || pairs.any(|(claim, value)| has(claims, claim, value))
}

fn pairs(config: &ProviderConfig) -> &[(String, String)] {
    match &config.allow {
        Allow::Matching(pairs) => pairs,
        Allow::Everybody => &[],
    }
}

pub(super) fn name(claim: &str, claims: &Value) -> Result<String, Refusal> {
    let text = find_claim(claims, claim).and_then(Value::as_str);
    let Some(text) = text.filter(|text| !text.is_empty()) else {
        return Err(Refusal(format!(
            "the token lacks the claim {claim:?}: check oidc.scopes and oidc.user.claim, and that the provider puts it into ID tokens"
        )));
    };
    if claim != EMAIL {
        return Ok(format!("{PREFIX}{text}"));
    }
    if !text.contains('@') || text.starts_with(PREFIX) || !is_email_verified(claims) {
        return Err(Refusal(format!(
            "{:?} is not a verified email address: have the provider put email_verified=true into the ID token, or name another \
             claim in oidc.user.claim, as Okta needs",
            shortened(text)
        )));
    }
    Ok(text.to_owned())
}

/// Some providers write the flag as text.
fn is_email_verified(claims: &Value) -> bool {
    claims["email_verified"] == true || claims["email_verified"] == "true"
}

/// Whether the claim is the value, or a list that contains it.
fn has(claims: &Value, claim: &str, value: &str) -> bool {
    let is_value = |found: &Value| match found {
        Value::String(text) => text == value,
        Value::Bool(_) | Value::Number(_) => value.parse::<Value>().is_ok_and(|it| it == *found),
        _ => false,
    };
    let is_trusted = claim.trim_start_matches('/') != EMAIL || is_email_verified(claims);
    is_trusted && find_claim(claims, claim).is_some_and(|it| items(it).iter().any(is_value))
}

/// Whether a person could have this name.
pub(crate) fn may_name_person(name: &str) -> bool {
    name.contains('@') || name.starts_with(PREFIX)
}

/// Refuses a name from a listener's own issuer that could be a person's.
pub(crate) fn check_application_name(name: &str) -> Result<(), Refusal> {
    if name.starts_with(PREFIX) {
        return Err(Refusal(format!(
            "the name {:?} begins with {PREFIX:?}, which is reserved for people who sign in through oidc.issuer",
            shortened(name)
        )));
    }
    Ok(())
}

#[cfg(test)]
pub(super) mod tests {
    use ottla_config::security::Lookup;
    use serde_json::json;

    use super::*;

    pub(in super::super) fn config(further: &[(&str, &str)]) -> ProviderConfig {
        let usual = [
            ("oidc.issuer", "https://login"),
            ("oidc.client.id", "ottla"),
            ("oidc.client.secret", "0123456789abcdef"),
            ("oidc.console.url", "https://console/"),
            ("oidc.allow", "*"),
        ];
        let given = |key: &str| {
            let found = further.iter().chain(&usual).find(|(name, _)| *name == key);
            found.map(|(_, value)| (*value).to_owned())
        };
        ProviderConfig::resolve(&Lookup::new(&given))
            .unwrap()
            .unwrap()
    }

    #[test]
    fn only_a_token_that_was_issued_to_the_client_is_a_persons() {
        let config = config(&[]);
        for (audience, party, is_judged, is_accepted) in [
            (json!("ottla"), None, true, true),
            (json!(["ottla"]), Some("ottla"), true, true),
            (json!("ottla"), Some("shop"), true, false),
            (json!(["ottla", "other"]), Some("ottla"), true, true),
            (json!(["ottla", "other"]), None, false, false),
            (json!("account"), Some("ottla"), true, false),
            (json!(["kafka", "ottla"]), Some("shop"), false, false),
            (json!("staging"), Some("staging"), false, false),
            (json!([]), None, false, false),
        ] {
            let mut claims = json!({"iss": "https://login", "aud": audience});
            if let Some(party) = party {
                claims["azp"] = party.into();
            }
            assert_eq!(is_for_people(&config, &claims), is_judged, "{claims}");
            let checked = check_addressee(&config, &claims);
            assert_eq!(checked.is_ok(), is_accepted, "{claims}");
        }
        let foreign = json!({"iss": "https://other", "aud": "ottla"});
        assert!(!is_for_people(&config, &foreign));
    }

    #[test]
    fn nobody_can_choose_the_name_of_another_user() {
        let verified = |email| json!({"email": email, "email_verified": true});
        for (claim, claims, expected) in [
            ("email", verified("a@b"), Some("a@b")),
            (
                "email",
                json!({"email": "a@b", "email_verified": "true"}),
                Some("a@b"),
            ),
            (
                "email",
                json!({"email": "a@b", "email_verified": false}),
                None,
            ),
            (
                "email",
                json!({"email": "a@b", "email_verified": "false"}),
                None,
            ),
            ("email", json!({"email": "a@b"}), None),
            ("email", verified("admin"), None),
            ("email", verified("*"), None),
            ("email", verified("oidc:a@b"), None),
            ("email", json!({"sub": "a@b"}), None),
            ("name", json!({"name": "admin"}), Some("oidc:admin")),
            ("/email", json!({"email": "a@b"}), Some("oidc:a@b")),
            ("name", json!({"name": ""}), None),
            ("name", json!({"name": ["a"]}), None),
        ] {
            let admitted = admit(&config(&[("oidc.user.claim", claim)]), &claims);
            assert_eq!(admitted.ok().as_deref(), expected, "{claim} {claims}");
        }
        assert!(check_application_name("oidc:admin").is_err());
        assert!(check_application_name("shop").is_ok());
    }

    #[test]
    fn a_token_must_match_one_pair_of_the_allowed_ones() {
        let allow = "groups=kafka, hd=example.com,/realm/roles=ops,staff=true,email=a@b";
        let config = config(&[("oidc.allow", allow), ("oidc.user.claim", "sub")]);
        for (mut claims, is_admitted) in [
            (json!({"groups": ["a", "kafka"]}), true),
            (json!({"groups": "kafka"}), true),
            (json!({"hd": "example.com"}), true),
            (json!({"realm": {"roles": ["ops"]}}), true),
            (json!({"staff": true}), true),
            (json!({"email": "a@b", "email_verified": true}), true),
            (json!({"email": "a@b"}), false),
            (json!({"staff": false}), false),
            (
                json!({"groups": ["kafka-guests", "Kafka", ["kafka"]]}),
                false,
            ),
            (json!({"hd": "kafka", "groups": "example.com"}), false),
            (json!({}), false),
        ] {
            claims["sub"] = "a".into();
            assert_eq!(admit(&config, &claims).is_ok(), is_admitted, "{claims}");
        }
        let overfull = json!({"sub": "a", "_claim_names": {"groups": "src1"}});
        let refusal = admit(&config, &overfull).unwrap_err();
        assert!(refusal.0.contains("application roles"), "{refusal}");
    }
}
