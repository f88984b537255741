//! Makes a mirror's credentials on a broker, from the references and the token endpoint that the
//! broker's allowlist permits.

use std::time::Duration;

use ottla_config::Secret;
use ottla_config::security::sasl::ClientCredentials;
use ottla_security::allowlist::Allowlist;

use super::{Stored, Token, Value};
use crate::Security;
use crate::renewal::{Shortage, Supply, Supplying, fetch_token, token_login};

pub(super) struct BrokerSupply {
    pub(super) stored: Stored,
    pub(super) allowlist: Allowlist,
}

impl Supply for BrokerSupply {
    /// The texts of the references, in their order.
    fn inputs(&self) -> Supplying<'_, Vec<Secret>> {
        let mut stored = self.stored.clone();
        let allowlist = self.allowlist.clone();
        let read = move || {
            let texts = stored.values().into_iter().filter_map(|value| match value {
                Value::Reference { reference } => Some(allowlist.read(reference)),
                Value::Text(_) => None,
            });
            texts.collect::<Result<_, _>>()
        };
        Box::pin(async move {
            let texts = tokio::task::spawn_blocking(read).await;
            let texts = texts.map_err(|error| error.to_string()).flatten();
            texts.map_err(Shortage::Mistake)
        })
    }

    fn credentials<'a>(&'a self, inputs: &'a [Secret]) -> Supplying<'a, (Security, Duration)> {
        Box::pin(async move {
            let resolved = self.resolved(inputs);
            let mut login = None;
            let mut lifetime = Duration::MAX;
            if let Some(token) = &resolved.token {
                let text;
                (text, lifetime) = self.token(token).await?;
                login = Some(token_login(&text, &token.extensions));
            }
            let security = resolved.security(login).map_err(Shortage::Mistake)?;
            Ok((security, lifetime))
        })
    }
}

impl BrokerSupply {
    fn resolved(&self, texts: &[Secret]) -> Stored {
        let mut stored = self.stored.clone();
        let values = stored.values().into_iter();
        let references = values.filter(|it| matches!(it, Value::Reference { .. }));
        for (value, text) in references.zip(texts) {
            *value = Value::Text(text.expose().to_owned());
        }
        stored
    }

    async fn token(&self, token: &Token) -> Result<(Secret, Duration), Shortage> {
        let secret = token.secret.text().map_err(Shortage::Mistake)?;
        let Some(endpoint) = token.endpoint.clone() else {
            return Ok((secret, Duration::MAX));
        };
        let allowed = self.allowlist.check_endpoint(&endpoint.url);
        allowed.map_err(Shortage::Mistake)?;
        let client = ClientCredentials {
            url: endpoint.url,
            id: endpoint.client_id,
            secret,
            scope: endpoint.scope,
            encodes_header: endpoint.encodes_header,
            tls: endpoint.tls.config().map_err(Shortage::Mistake)?,
            proxy: self.allowlist.proxy().cloned(),
        };
        fetch_token(&client).await
    }
}
