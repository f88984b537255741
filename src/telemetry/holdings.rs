//! The ledger of the state that clients make a node keep (decision 0053).
//!
//! Whoever keeps such state owns a [`Hold`] for it, and asks [`Holder::admit`] before it creates
//! more for a client. The ledger only counts and refuses. It never removes anything, and state that
//! is loaded or replicated is counted without asking.
//!
//! Asking and holding are two steps, so threads that ask at the same moment can pass a limit by one
//! request each.

mod caches;
mod client;
mod refused;
mod report;
mod rule;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use ottla_platform::sync::Mutex;

use self::client::Client;
pub use self::report::Refusal;
pub use self::rule::{Kind, Pool, Size};
use crate::counters::Counter;

/// Further clients share one account.
const ACCOUNTS_MAX: usize = 10_000;

/// The ledger of one node. It has no limits until they are set.
#[derive(Debug)]
pub struct Holdings {
    accounts: Mutex<BTreeMap<Client, Weak<Account>>>,
    total: Tally,
    /// The part of the total that belongs to the unknown client.
    loaded: Tally,
    refusals: [Counter; Kind::ALL.len()],
    limits: [AtomicU64; Pool::ALL.len()],
    headroom: Mutex<Option<rule::Headroom>>,
    full_caches: caches::FullCaches,
    refused: refused::RefusedClients,
}

/// A client's account. It lasts as long as a `Holder` or a [`Hold`] refers to it.
#[derive(Clone, Debug)]
pub struct Holder(Arc<Account>);

/// Some state of one kind in the ledger. Dropping it gives the state back.
#[derive(Debug)]
#[must_use]
pub struct Hold {
    holder: Holder,
    kind: Kind,
    size: Size,
}

struct Account {
    client: Client,
    held: Tally,
    ledger: Arc<Holdings>,
}

/// A size for each kind.
#[derive(Debug, Default)]
struct Tally {
    counts: [AtomicU64; Kind::ALL.len()],
    bytes: [AtomicU64; Kind::ALL.len()],
}

impl Tally {
    fn of(&self, kind: Kind) -> Size {
        Size {
            count: self.counts[kind as usize].load(Relaxed),
            bytes: self.bytes[kind as usize].load(Relaxed),
        }
    }

    fn in_pool(&self, pool: Pool) -> u64 {
        pool.kinds().map(|kind| pool.measure(self.of(kind))).sum()
    }

    /// Atomic additions wrap, so adding the wrapped difference also subtracts.
    fn replace(&self, kind: Kind, old: Size, new: Size) {
        self.counts[kind as usize].fetch_add(new.count.wrapping_sub(old.count), Relaxed);
        self.bytes[kind as usize].fetch_add(new.bytes.wrapping_sub(old.bytes), Relaxed);
    }
}

impl Default for Holdings {
    fn default() -> Self {
        Self {
            accounts: Mutex::default(),
            total: Tally::default(),
            loaded: Tally::default(),
            refusals: Default::default(),
            headroom: Mutex::default(),
            full_caches: caches::FullCaches::default(),
            refused: refused::RefusedClients::default(),
            limits: Pool::ALL.map(|_| AtomicU64::new(u64::MAX)),
        }
    }
}

impl Holdings {
    /// The account of a client. This takes a lock, so keep the result if you need it for every
    /// request.
    pub fn holder(self: &Arc<Self>, principal: &str, client_id: &str, address: IpAddr) -> Holder {
        self.account(Client::new(principal, client_id, address))
    }

    /// The account for the waiting records of a schedule topic, whoever has written them.
    pub fn of_schedule(self: &Arc<Self>, topic: &str) -> Holder {
        self.account(Client::Schedule(topic.into()))
    }

    /// The account for state that was loaded or replicated, until a client uses it.
    pub fn unknown(self: &Arc<Self>) -> Holder {
        self.account(Client::Unknown)
    }

    fn account(self: &Arc<Self>, mut client: Client) -> Holder {
        let mut accounts = self.accounts.lock();
        let is_full = accounts.len() >= ACCOUNTS_MAX;
        if is_full && client != Client::Unknown && !accounts.contains_key(&client) {
            client = Client::Others;
        }
        if let Some(known) = accounts.get(&client).and_then(Weak::upgrade) {
            return Holder(known);
        }
        let account = Arc::new(Account {
            client: client.clone(),
            held: Tally::default(),
            ledger: self.clone(),
        });
        accounts.insert(client, Arc::downgrade(&account));
        Holder(account)
    }

    pub fn set_limit(&self, pool: Pool, limit: u64) {
        self.limits[pool as usize].store(limit, Relaxed);
    }

    /// Lets clients exceed the memory pool's limit while the node has memory to spare. `needed` is
    /// what the whole node needs now, of the `usable` bytes. With `None`, the limit holds as it is.
    pub fn set_node_memory(&self, usable: u64, needed: Option<u64>) {
        let used = self.used(Pool::Memory);
        let loaded = self.loaded.in_pool(Pool::Memory);
        let mut headroom = self.headroom.lock();
        *headroom =
            needed.map(|needed| rule::Headroom::new(usable, needed, used, loaded, *headroom));
    }

    fn headroom(&self, pool: Pool) -> Option<rule::Headroom> {
        match pool {
            Pool::Memory => *self.headroom.lock(),
            Pool::Descriptors => None,
        }
    }

    /// The limit of a pool, in its unit.
    pub fn limit(&self, pool: Pool) -> u64 {
        self.limits[pool as usize].load(Relaxed)
    }

    /// How much of a pool is in use, in its unit.
    pub fn used(&self, pool: Pool) -> u64 {
        self.total.in_pool(pool)
    }

    /// The state of one kind that all clients hold together.
    pub fn total(&self, kind: Kind) -> Size {
        self.total.of(kind)
    }

    /// How often state of one kind was refused.
    pub fn refusals(&self, kind: Kind) -> u64 {
        self.refusals[kind as usize].get()
    }

    fn holders(&self) -> Vec<Holder> {
        let accounts = self.accounts.lock();
        let live = accounts.values().filter_map(Weak::upgrade);
        live.map(Holder).collect()
    }
}

impl Holder {
    /// Asks whether this client may create more state. Only [`Holder::hold`] counts it.
    ///
    /// # Errors
    /// The client holds too much of a pool that is nearly full. The refusal is already counted and
    /// logged.
    pub fn admit(&self, kind: Kind, size: Size) -> Result<(), Refusal> {
        let pool = kind.pool();
        let facts = self.facts(pool);
        if facts.admits(pool.measure(size)) {
            return Ok(());
        }
        let account = &self.0;
        account.ledger.refusals[kind as usize].add(1);
        account.ledger.refused.note(&account.client, kind);
        let refusal = Refusal::new(&account.client, kind, facts);
        tracing::warn!("{refusal}");
        Err(refusal)
    }

    /// Counts state for this client, whatever the limit is.
    pub fn hold(&self, kind: Kind, size: Size) -> Hold {
        let mut hold = Hold {
            holder: self.clone(),
            kind,
            size: Size::ZERO,
        };
        hold.resize(size);
        hold
    }

    fn facts(&self, pool: Pool) -> rule::Facts {
        let account = &self.0;
        rule::Facts {
            limit: account.ledger.limit(pool),
            used: account.ledger.used(pool),
            loaded: account.ledger.loaded.in_pool(pool),
            held: account.held.in_pool(pool),
            headroom: account.ledger.headroom(pool),
        }
    }
}

/// Two holders are equal if they have the same account.
impl PartialEq for Holder {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Holder {}

impl Hold {
    pub fn size(&self) -> Size {
        self.size
    }

    /// Counts a new size, whatever the limit is.
    pub fn resize(&mut self, size: Size) {
        if size == self.size {
            return;
        }
        let account = &self.holder.0;
        account.held.replace(self.kind, self.size, size);
        account.ledger.total.replace(self.kind, self.size, size);
        if self.is_unknown() {
            account.ledger.loaded.replace(self.kind, self.size, size);
        }
        self.size = size;
    }

    /// Counts the same state for another client.
    pub fn move_to(&mut self, holder: &Holder) {
        if self.holder == *holder {
            return;
        }
        let size = self.size;
        self.resize(Size::ZERO);
        self.holder = holder.clone();
        self.resize(size);
    }

    pub fn holder(&self) -> &Holder {
        &self.holder
    }

    /// Whether no client has used this state since it was loaded or replicated.
    pub fn is_unknown(&self) -> bool {
        self.holder.0.client == Client::Unknown
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.resize(Size::ZERO);
    }
}

impl std::fmt::Debug for Account {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.client.fmt(f)
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let mut accounts = self.ledger.accounts.lock();
        // The client may have got a new account meanwhile.
        let is_unused = |known: &Weak<Self>| known.strong_count() == 0;
        if accounts.get(&self.client).is_some_and(is_unused) {
            accounts.remove(&self.client);
        }
    }
}
