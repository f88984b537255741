//! Identifies the client that sent a request, so that new coordinator state counts towards that
//! client's memory limit (decision 0053).

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use ottla_telemetry::holdings::{Holder, Holdings};

/// The client that sent a request. The client's memory account is looked up only on demand, because
/// few requests create state.
#[derive(Clone, Debug)]
pub struct Caller {
    principal: Arc<str>,
    client_id: Box<str>,
    address: IpAddr,
}

impl Caller {
    /// Identifies a client by its principal, client id and address. Pass an empty `client_id` if
    /// the request has no client id.
    pub fn new(principal: Arc<str>, client_id: &str, address: IpAddr) -> Self {
        Self {
            principal,
            client_id: client_id.into(),
            address,
        }
    }

    pub(crate) fn memory_account(&self, holdings: &Arc<Holdings>) -> Holder {
        holdings.holder(&self.principal, &self.client_id, self.address)
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "client {:?} at {}", self.client_id, self.address)
    }
}
