//! Limits the number of *strangers* per thread. A stranger is a connection that has not finished
//! its TLS handshake and SASL login.
//!
//! At the limit, each new connection causes one stranger to be closed (*displaced*). The victim is
//! taken from the IP address with the most strangers, so a connection flood mainly hurts its
//! sender. Within that address, the victim is the connection that has gone longest without
//! progress.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

use tokio::sync::oneshot;

#[derive(Debug)]
pub(crate) struct Strangers {
    count_max: usize,
    table: RefCell<EvictableConnections>,
}

#[derive(Debug, Default)]
pub(crate) struct EvictableConnections {
    /// The connections by IP address and ticket. Tickets increase, so the lowest belongs to the
    /// connection that has waited longest. Dropping a sender tells its connection to close. The
    /// inner maps are never empty.
    waiting: HashMap<IpAddr, BTreeMap<u64, oneshot::Sender<()>>>,
    count: usize,
    last_ticket: u64,
}

/// A guard that counts one connection against the limit on unauthenticated connections, until the
/// guard is dropped.
#[derive(Debug)]
pub(crate) struct Place<'a> {
    table: &'a RefCell<EvictableConnections>,
    address: IpAddr,
    ticket: u64,
}

impl Strangers {
    pub(crate) fn new(count_max: usize) -> Self {
        let table = RefCell::default();
        Self { count_max, table }
    }

    /// Registers an unauthenticated connection. Returns its guard, and a receiver that resolves
    /// when the connection must close to make room for a newer connection.
    pub(crate) fn enter(&self, address: IpAddr) -> (Place<'_>, oneshot::Receiver<()>) {
        let mut table = self.table.borrow_mut();
        table.evict_if_full(self.count_max);
        let (sender, displaced) = oneshot::channel();
        let ticket = table.insert(address, sender);
        (
            Place {
                table: &self.table,
                address,
                ticket,
            },
            displaced,
        )
    }
}

impl EvictableConnections {
    /// If the table holds at least `count_max` connections, evicts the longest-waiting connection
    /// of the address with the most connections. Returns whether a connection was evicted.
    pub(crate) fn evict_if_full(&mut self, count_max: usize) -> bool {
        if self.count < count_max {
            return false;
        }
        let oldest = self.waiting.iter().filter_map(|(address, places)| {
            Some((
                places.len(),
                Reverse(*places.first_key_value()?.0),
                *address,
            ))
        });
        let Some((_, Reverse(ticket), address)) = oldest.max() else {
            return false;
        };
        self.remove(address, ticket).is_some()
    }

    pub(crate) fn insert(&mut self, address: IpAddr, sender: oneshot::Sender<()>) -> u64 {
        self.last_ticket += 1;
        self.count += 1;
        self.waiting
            .entry(address)
            .or_default()
            .insert(self.last_ticket, sender);
        self.last_ticket
    }

    pub(crate) fn remove(&mut self, address: IpAddr, ticket: u64) -> Option<oneshot::Sender<()>> {
        let places = self.waiting.get_mut(&address)?;
        let sender = places.remove(&ticket)?;
        if places.is_empty() {
            self.waiting.remove(&address);
        }
        self.count -= 1;
        Some(sender)
    }
}

impl Place<'_> {
    /// Records that the connection has made progress. Of all connections from its address, this
    /// connection is now the last to be evicted.
    pub(crate) fn advance(&mut self) {
        let mut table = self.table.borrow_mut();
        if let Some(sender) = table.remove(self.address, self.ticket) {
            self.ticket = table.insert(self.address, sender);
        }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.table.borrow_mut().remove(self.address, self.ticket);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression: a connection flood from one address evicted another client in the middle of its
    /// login, because the oldest connection was evicted regardless of its address.
    #[test]
    fn eviction_picks_the_longest_waiting_connection_of_the_address_with_most_connections() {
        let strangers = Strangers::new(3);
        let client = [10, 0, 0, 1].into();
        let flood = [10, 0, 0, 2].into();
        let mut all = [client, flood, flood].map(|address| strangers.enter(address));
        all[1].0.advance();
        let _next = strangers.enter(flood);
        let is_displaced = all.each_mut().map(|(_, displaced)| {
            displaced.try_recv() == Err(oneshot::error::TryRecvError::Closed)
        });
        assert_eq!(is_displaced, [false, false, true]);
        drop(all);
        assert_eq!(strangers.table.borrow().count, 1);
    }
}
