//! Identifies the client that sent a request, so that the state it creates counts towards its limits (decision 0053).

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use ottla_telemetry::holdings::{Holder, Holdings};

/// The client that sent a request. Its memory account in `Holdings` is looked up only when needed, because few requests create state.
#[derive(Clone, Debug)]
pub struct Caller {
    principal: Arc<str>,
    client_id: Box<str>,
    address: IpAddr,
}

impl Caller {
    /// `client_id` is empty if the request has none.
    pub fn new(principal: Arc<str>, client_id: &str, address: IpAddr) -> Self {
        Self {
            principal,
            client_id: client_id.into(),
            address,
        }
    }

    pub(crate) fn holder(&self, holdings: &Arc<Holdings>) -> Holder {
        holdings.holder(&self.principal, &self.client_id, self.address)
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "client {:?} at {}", self.client_id, self.address)
    }
}
