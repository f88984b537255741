//! Requests and bytes by client. Connections of one principal, client id and address share their
//! counters, which end with the last of them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, MutexGuard, Weak};

use ottla_platform::sync::Mutex;

use super::counters::Counter;

/// A client id is cut to so many bytes.
const CLIENT_ID_BYTES_MAX: usize = 200;

/// Principal, client id and address.
pub type CallerKey = (Arc<str>, Arc<str>, IpAddr);

/// The clients that are connected to a node.
#[derive(Debug, Default)]
pub struct Callers(Mutex<BTreeMap<CallerKey, Weak<CallerTraffic>>>);

/// The traffic of one client on this node.
#[derive(Debug)]
pub struct CallerTraffic {
    pub key: CallerKey,
    requests: Counter,
    bytes_in: Counter,
    bytes_out: Counter,
    node: Arc<Callers>,
}

impl Callers {
    /// The counters of a client, new ones if it has none.
    pub fn of(
        self: &Arc<Self>,
        principal: &Arc<str>,
        client_id: &str,
        address: IpAddr,
    ) -> Arc<CallerTraffic> {
        let client_id = &client_id[..client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)];
        let key = (principal.clone(), client_id.into(), address);
        let mut all = self.lock();
        let known = all.entry(key.clone()).or_default();
        known.upgrade().unwrap_or_else(|| {
            let new = Arc::new(CallerTraffic {
                key,
                requests: Counter::default(),
                bytes_in: Counter::default(),
                bytes_out: Counter::default(),
                node: self.clone(),
            });
            *known = Arc::downgrade(&new);
            new
        })
    }

    /// Those that have a connection now.
    pub fn all(&self) -> Vec<Arc<CallerTraffic>> {
        self.lock().values().filter_map(Weak::upgrade).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<CallerKey, Weak<CallerTraffic>>> {
        self.0.lock()
    }
}

impl CallerTraffic {
    /// Counts one request and its response.
    pub fn served(&self, request_bytes: u64, response_bytes: u64) {
        self.requests.add(1);
        self.bytes_in.add(request_bytes);
        self.bytes_out.add(response_bytes);
    }

    /// Requests, bytes in, bytes out.
    pub fn counts(&self) -> [u64; 3] {
        [&self.requests, &self.bytes_in, &self.bytes_out].map(Counter::get)
    }
}

impl Drop for CallerTraffic {
    fn drop(&mut self) {
        let mut all = self.node.lock();
        // A new connection may have replaced the entry meanwhile.
        if all
            .get(&self.key)
            .is_some_and(|known| known.strong_count() == 0)
        {
            all.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_of_one_client_count_together_until_the_last_one_ends() {
        let node = Arc::<Callers>::default();
        let user = Arc::from("User:a");
        let connect = || node.of(&user, &"\u{e9}".repeat(300), [127, 0, 0, 1].into());
        let first = connect();
        let second = connect();
        first.served(10, 20);
        drop(first);
        assert_eq!(second.counts(), [1, 10, 20]);
        assert_eq!(second.key.1.len(), CLIENT_ID_BYTES_MAX);
        drop(second);
        assert!(node.lock().is_empty());
    }
}
