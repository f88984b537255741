//! The ledger's refusals and problems, in words.

use std::cmp::Reverse;

use super::client::Client;
use super::rule::Facts;
use super::{Holder, Holdings, Kind, Pool};
use crate::problems::{Code, Problem};

/// How many clients a problem names.
const NAMED_MAX: usize = 3;
/// A client with less than this part of what the largest one holds is not named.
const BYSTANDER_DIVISOR: u64 = 20;

/// Says why a client may not create more state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refusal(String);

impl Refusal {
    /// The text has no figure that changes, so the log recognises a repetition.
    pub(super) fn new(client: &Client, kind: Kind, facts: Facts) -> Self {
        let limit = match facts.headroom {
            Some(_) => "running out of memory".to_owned(),
            None => format!("its limit of {}", describe_limit(kind.pool(), facts.limit)),
        };
        Self::with_limit_text(client, kind, &limit)
    }

    pub(super) fn with_limit_text(client: &Client, kind: Kind, limit: &str) -> Self {
        Self(format!(
            "the broker accepts no more {} from {client}, because it is close to {limit}; `ottla cluster health` names the \
             clients that hold the most",
            kind.name(),
        ))
    }
}

fn format_amount(pool: Pool, amount: u64) -> String {
    match pool {
        Pool::Descriptors => format!("{amount} connections"),
        Pool::Memory if amount < 10 << 20 => format!("{} KiB", amount.div_ceil(1 << 10)),
        Pool::Memory => format!("{} MiB", amount.div_ceil(1 << 20)),
    }
}

fn describe_limit(pool: Pool, limit: u64) -> String {
    let setting = match pool {
        Pool::Descriptors => "which follows from ulimit -n and from its memory",
        Pool::Memory => "client.state.max.bytes",
    };
    format!("{} ({setting})", format_amount(pool, limit))
}

pub(super) fn cure(kind: Kind) -> &'static str {
    match kind {
        Kind::Connections => "make the application close its connections, or restart it",
        Kind::ProducerIds => {
            "make the application reuse its producer; lowering producer.id.expiration.ms with `ottla broker config set` removes \
             old ids at the next check, which is every producer.id.expiration.check.interval.ms (10 minutes)"
        }
        Kind::TransactionalIds => {
            "give the application a fixed transactional.id, which in Flink is the naming strategy POOLING; unused ids expire after \
             transactional.id.expiration.ms"
        }
        Kind::Groups => {
            "give the application a fixed group.id; unused groups expire after offsets.retention.minutes, and if `ottla group list` \
             shows some that no application will resume, `ottla group delete` removes them with their offsets"
        }
        Kind::Members | Kind::Sessions => "make the application close its consumers, or restart it",
        Kind::ScheduledRecords => {
            "wait for the schedule's deliveries, or cancel records; `ottla schedule list` shows whether they are late"
        }
        Kind::MetricSeries => {
            "narrow the subscriptions to client metrics, or turn off enable.metrics.push in the application"
        }
    }
}

impl Holder {
    pub(super) fn count(&self, kind: Kind) -> u64 {
        self.0.held.of(kind).count
    }

    pub(super) fn describe(&self, kind: Kind) -> String {
        let count = self.count(kind);
        format!("{} holds {count} {}", self.0.client, kind.name())
    }

    /// The kind that takes the most of a pool.
    fn largest_kind(&self, pool: Pool) -> Option<Kind> {
        let kinds = pool.kinds();
        kinds.max_by_key(|kind| pool.measure(self.0.held.of(*kind)))
    }
}

impl Holdings {
    /// The pools that are half full, the clients that hold unusually much, and the smaller limits
    /// that have lately refused a client.
    pub fn problems(&self) -> Vec<Problem> {
        let holders = self.holders();
        let of_pools = Pool::ALL.map(|pool| self.pool_problem(pool, &holders));
        let of_kinds = Kind::ALL.map(|kind| kind_problem(kind, &holders));
        let of_caches = self.full_caches.problems(&holders);
        of_pools
            .into_iter()
            .chain(of_kinds)
            .flatten()
            .chain(of_caches)
            .collect()
    }

    fn pool_problem(&self, pool: Pool, holders: &[Holder]) -> Option<Problem> {
        let limit = self.limit(pool);
        let used = self.used(pool);
        if used <= limit / 2 {
            return None;
        }
        let largest = largest_holders(holders, &|it| it.0.held.in_pool(pool), 1);
        let first = largest.first()?;
        let headroom = self.headroom(pool);
        let room = match headroom {
            Some(it) => format!(
                "about {} that the node's memory has room for",
                format_amount(pool, limit.max(it.scarce_at))
            ),
            None => describe_limit(pool, limit),
        };
        let mut message = format!("clients use {} of {room}", format_amount(pool, used));
        for holder in &largest {
            message += "; ";
            message += &holder.describe(holder.largest_kind(pool)?);
        }
        let refused = self.refused.lately(pool);
        let described = refused
            .iter()
            .map(|(client, kind)| format!("{} from {client}", kind.name()));
        if !refused.is_empty() {
            message += "; the node has lately refused ";
            message += &described.collect::<Vec<_>>().join(", ");
        }
        let raise = match pool {
            Pool::Descriptors => "raise the node's limit of open files and restart it",
            Pool::Memory if headroom.is_some() => {
                "give the node more memory, or set client.state.max.bytes with `ottla broker config set`, which needs no restart"
            }
            Pool::Memory => "raise client.state.max.bytes with `ottla broker config set`",
        };
        let cure = cure(first.largest_kind(pool)?);
        let problem = Problem::new(Code::ClientLimitNear, message);
        let problem = problem.with_cure(format!("{cure}; if this use is intended, {raise}"));
        let mut named: Vec<_> = largest.iter().map(|it| &it.0.client).collect();
        for (client, _) in &refused {
            if !named.contains(&client) {
                named.push(client);
            }
        }
        Some(problem.affecting("client", named))
    }
}

fn kind_problem(kind: Kind, holders: &[Holder]) -> Option<Problem> {
    let largest = largest_holders(holders, &|it| it.count(kind), kind.unusual_count());
    if largest.is_empty() {
        return None;
    }
    let described: Vec<_> = largest.iter().map(|it| it.describe(kind)).collect();
    let problem = Problem::new(Code::ClientStateLarge, described.join("; "));
    let problem = problem.with_cure(cure(kind));
    Some(problem.affecting("client", largest.iter().map(|it| &it.0.client)))
}

/// The few holders with the most, among those that have at least `least`.
pub(super) fn largest_holders<'a>(
    holders: &'a [Holder],
    measure: &dyn Fn(&Holder) -> u64,
    least: u64,
) -> Vec<&'a Holder> {
    // Other threads change the accounts, so each is measured only once.
    let measured = holders.iter().map(|it| (measure(it), it));
    let mut large: Vec<_> = measured.filter(|(held, _)| *held >= least).collect();
    large.sort_by_key(|(held, _)| Reverse(*held));
    let most = large.first().map_or(0, |(held, _)| *held);
    large.retain(|(held, _)| *held >= most / BYSTANDER_DIVISOR);
    let named = large.into_iter().take(NAMED_MAX);
    named.map(|(_, holder)| holder).collect()
}
