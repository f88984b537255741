//! The issuer as an identity provider. Its codes work once, and its refresh tokens rotate.

use std::collections::BTreeMap;

use ottla::security::nonce;
use ottla::security::provider::challenge_of;
use serde_json::{Value, json};
use url::Url;

use super::{Issuer, Request, response};
use crate::lab::http::basic;

pub(crate) const CLIENT: &str = "ottla";
pub(crate) const CLIENT_SECRET: &str = "the-secret-of-the-client";

#[derive(Default)]
pub(crate) struct People {
    /// The redirect URIs that are registered, with commas between them.
    pub(crate) redirect: String,
    /// The token endpoint refuses a request that has this text in a field, or whose sign-in had it.
    pub(crate) refusal: Option<(&'static str, Value)>,
    /// These override the claims of all ID tokens from now on.
    pub(crate) claims: Value,
    /// As a provider without PKCE does.
    pub(crate) ignores_verifier: bool,
    /// A gateway answers in place of the token endpoint, with the status 200.
    pub(crate) is_in_maintenance: bool,
    /// The name and the fields of the sign-in of each unused code.
    codes: BTreeMap<String, (String, BTreeMap<String, String>)>,
    /// The name of each valid refresh token.
    pub(crate) refresh_tokens: BTreeMap<String, String>,
}

impl People {
    fn has_redirect(&self, uri: &str) -> bool {
        self.redirect.split(',').any(|it| it == uri)
    }

    fn refusal_of(&self, request: &Request) -> Option<Value> {
        let (text, answer) = self.refusal.as_ref()?;
        let sign_in = request.fields.get("code").and_then(|it| self.codes.get(it));
        let mut values = request
            .fields
            .values()
            .chain(sign_in.into_iter().flat_map(|it| it.1.values()));
        values.any(|it| it.contains(text)).then(|| answer.clone())
    }
}

impl Issuer {
    /// The settings with which members of `kafka` sign in. Registers the console's URL.
    pub(crate) fn provider_settings(&self, console: &str) -> Vec<String> {
        console.clone_into(&mut self.state().people.redirect);
        vec![
            format!("oidc.issuer={}", self.url),
            format!("oidc.client.id={CLIENT}"),
            format!("oidc.client.secret={CLIENT_SECRET}"),
            format!("oidc.console.url={console}"),
            "oidc.allow=groups=kafka".to_owned(),
            "sasl.enabled.mechanisms=OAUTHBEARER,SCRAM-SHA-512".to_owned(),
        ]
    }

    /// The ID token of a member of `kafka`. `claims` override its own.
    pub(crate) fn id_token(&self, name: &str, seconds: i64, claims: &Value) -> String {
        let mut all = json!({"aud": CLIENT, "email": format!("{name}@corp"), "email_verified": true, "groups": ["kafka"]});
        for (claim, value) in claims.as_object().into_iter().flatten() {
            all[claim] = value.clone();
        }
        self.token(name, seconds, &all)
    }

    /// Signs a person in at the URL that the node has made. Returns the code and the state.
    pub(crate) fn authorize(&self, url: &str, name: &str) -> (String, String) {
        let url = Url::parse(url).unwrap();
        let fields: BTreeMap<_, _> = url.query_pairs().into_owned().collect();
        let people = &mut self.state().people;
        assert!(people.has_redirect(&fields["redirect_uri"]));
        assert_eq!(fields["code_challenge_method"], "S256");
        assert_eq!(fields["nonce"], fields["code_challenge"]);
        let code = format!("code-{}", nonce());
        let state = fields["state"].clone();
        people.codes.insert(code.clone(), (name.to_owned(), fields));
        (code, state)
    }

    pub(super) fn answer_for_people(&self, request: &Request) -> String {
        let url = &self.url;
        let field = |name: &str| request.fields.get(name).map_or("", String::as_str);
        let login = format!("Authorization: {}", request.header("authorization"));
        let is_client = login == basic(&format!("{CLIENT}:{CLIENT_SECRET}"));
        let refusal = self.state().people.refusal_of(request);
        match request.path.as_str() {
            "/.well-known/openid-configuration" => response(
                200,
                &json!({
                    "issuer": url, "jwks_uri": format!("{url}/keys"), "authorization_endpoint": format!("{url}/auth"),
                    "token_endpoint": format!("{url}/token"), "revocation_endpoint": format!("{url}/revoke"),
                }),
            ),
            "/auth" if self.state().people.has_redirect(field("redirect_uri")) => format!(
                "HTTP/1.0 302 X\r\nLocation: {}?error=login_required\r\n\r\n",
                field("redirect_uri")
            ),
            "/auth" => response(400, &Value::Null),
            _ if self.state().people.is_in_maintenance => response(200, &json!("back soon")),
            _ if !is_client => response(401, &json!({"error": "invalid_client"})),
            "/token" if refusal.is_some() => response(400, &refusal.unwrap_or_default()),
            "/revoke" => {
                self.state().people.refresh_tokens.remove(field("token"));
                response(200, &Value::Null)
            }
            _ => match self.grant(&field) {
                Some(answer) => response(200, &answer),
                None => response(400, &json!({"error": "invalid_grant"})),
            },
        }
    }

    fn grant<'a>(&self, field: &dyn Fn(&str) -> &'a str) -> Option<Value> {
        let mut state = self.state();
        let seconds = state.lifetime;
        let people = &mut state.people;
        let mut claims = people.claims.clone();
        let name = if field("grant_type") == "refresh_token" {
            let name = people.refresh_tokens.remove(field("refresh_token"));
            if name.is_none() {
                // A token that is used twice may be stolen.
                people.refresh_tokens.clear();
            }
            name?
        } else {
            let (name, sign_in) = people.codes.remove(field("code"))?;
            let is_verified =
                people.ignores_verifier || sign_in["nonce"] == challenge_of(field("code_verifier"));
            if !is_verified || sign_in["redirect_uri"] != field("redirect_uri") {
                return None;
            }
            claims["nonce"] = sign_in["nonce"].clone().into();
            name
        };
        let refresh_token = format!("refresh-{}", nonce());
        people
            .refresh_tokens
            .insert(refresh_token.clone(), name.clone());
        drop(state);
        Some(
            json!({"id_token": self.id_token(&name, seconds, &claims), "refresh_token": refresh_token}),
        )
    }
}
