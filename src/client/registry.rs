//! Makes calls of the schema registry's REST API over the Kafka port, with the client's login.

use std::time::Duration;

use ottla_wire::messages::call_registry::CallRegistryRequest;

use crate::{Client, ClientError};

/// A broker may hold a call for this long while the registry fails over.
const FAILOVER_WAIT: Duration = Duration::from_secs(15);

impl Client {
    /// Returns the HTTP status and the body of the registry's answer. `target` is the
    /// percent-encoded path with its query.
    pub async fn call_registry(
        &mut self,
        method: &str,
        target: &str,
        body: &[u8],
    ) -> Result<(u16, Vec<u8>), ClientError> {
        let request = CallRegistryRequest {
            method: method.into(),
            target: target.into(),
            body: body.into(),
            ..CallRegistryRequest::default()
        };
        let answer = self.call_any_waiting(&request, FAILOVER_WAIT).await?;
        let response = answer.decode()?;
        Ok((response.status, response.body.into_owned()))
    }
}
