//! Tells the operator what the automatic moves will do, and what holds them back.
//!
//! These problems name no topic, so every user who may describe the cluster sees them.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_balance::{Hindrance, Terms, flaws_against_balancing};
use ottla_config::StaticConfig;
use ottla_config::healing::{RATE_DEFAULT, lowest_rate};
use ottla_metadata::feature::Feature;
use ottla_metadata::{BrokerId, MetadataImage};
use ottla_telemetry::listing::listed;
use ottla_telemetry::problems::{Code, Problem};

use crate::decide::spread::healing::Brake;
use crate::decide::spread::situation::{Situation, sources, targets, terms_of};
use crate::decide::spreads_replicas;
use crate::survey::{Survey, Trouble};

impl Survey {
    /// The problems of healing, of decommissions, and of moves that cannot finish.
    pub fn problems(&self, fixed: &StaticConfig, image: &MetadataImage) -> Vec<Problem> {
        let lost = image.brokers().iter().filter(|broker| {
            broker.is_fenced && self.overdue().any(|it| it == (broker.id, Trouble::Down))
        });
        let mut found: Vec<_> = lost.map(|it| lost_broker(image, it.id)).collect();
        let mut loads = image.topics().loads();
        if loads.any(|(_, it)| it.in_sync < it.replicas)
            || image.leaving().any(|id| image.has_any_replica(id))
        {
            let situation = Situation::new(fixed, image, self);
            found.extend(healing(&situation));
            found.extend(stuck_moves(&situation));
            found.extend(held_decommissions(&situation));
        }
        found
    }
}

/// Whether a broker may have a flaw. This spares most clusters a look at every partition.
fn do_brokers_differ(image: &MetadataImage) -> bool {
    let brokers = || image.brokers().iter();
    let is_a_rack_missing =
        brokers().any(|it| it.rack.is_some()) && brokers().any(|it| it.rack.is_none());
    is_a_rack_missing || Terms::differ(brokers().map(|it| terms_of(image, it.id)))
}

/// The brokers that automatic balancing does not fill. Only the metadata decide that.
pub fn balancing_problems(fixed: &StaticConfig, image: &MetadataImage) -> Vec<Problem> {
    if !spreads_replicas(fixed, image) || !do_brokers_differ(image) {
        return Vec::new();
    }
    let survey = Survey::default();
    let situation = Situation::new(fixed, image, &survey);
    let flaws = flaws_against_balancing(&situation.places(), &situation.movables());
    let problems = flaws.into_iter().map(|(id, flaw)| {
        let message = format!("balancing withholds replicas, because {}", flaw.reason(id));
        Problem::new(Code::BalancingBlocked, message)
            .with_cure(flaw.cure(id))
            .affecting("broker", [id])
            .affecting("setting", flaw.setting())
    });
    problems.collect()
}

fn lost_broker(image: &MetadataImage, id: BrokerId) -> Problem {
    let message = match image.topics().load(id).replicas {
        0 => format!("broker {id} is still down, and has no replicas any more"),
        count => format!(
            "broker {id} is still down, and moves no longer wait for it; replicas left on it: {count}"
        ),
    };
    Problem::new(Code::BrokerLost, message).affecting("broker", [id])
}

fn in_words(time: Duration) -> String {
    match time.as_millis().div_ceil(1000) {
        seconds @ ..120 => format!("{seconds} s"),
        seconds => format!("{} min", seconds.div_ceil(60)),
    }
}

fn describe_rate(rate: u64) -> String {
    let amount = |bytes: u64| match bytes {
        ..10_240 => format!("{bytes} bytes"),
        _ if bytes.is_multiple_of(1 << 20) || bytes >= 10 << 20 => format!("{} MiB", bytes >> 20),
        _ => format!("{} KiB", bytes >> 10),
    };
    let usual = format!("a broker copies {} a second", amount(rate));
    if rate >= RATE_DEFAULT {
        return usual;
    }
    format!(
        "{usual}, or {} for partitions that refuse writes and that no throttle covers",
        amount(RATE_DEFAULT)
    )
}

/// The unavailable replicas of one broker that nothing holds back.
#[derive(Default)]
struct Progress {
    moving: usize,
    /// The time until each of the others is due.
    waiting: Vec<Duration>,
}

fn healing(situation: &Situation<'_>) -> Vec<Problem> {
    let image = situation.image;
    let mut progress: BTreeMap<BrokerId, Progress> = BTreeMap::new();
    let mut blocked: BTreeMap<(BrokerId, Brake), usize> = BTreeMap::new();
    for one in situation.forecast() {
        match one.outlook {
            Ok(left) => progress.entry(one.broker).or_default().waiting.push(left),
            Err(brake) => *blocked.entry((one.broker, brake)).or_default() += 1,
        }
    }
    let partitions = situation.rows.iter().map(|row| row.partition);
    for partition in partitions.filter(|it| situation.heals && image.is_being_healed(it)) {
        for id in sources(partition).filter(|id| image.is_unavailable(partition, *id)) {
            progress.entry(id).or_default().moving += 1;
        }
    }
    let rate = describe_rate(lowest_rate(situation.fixed, image));
    let pending = progress.into_iter().map(|(id, Progress { moving, waiting })| {
        let when = match waiting.iter().min().filter(|left| !left.is_zero()) {
            Some(left) => format!("due in {}", in_words(*left)),
            None => "next in line".to_owned(),
        };
        let count = waiting.len();
        let message = format!("healing replaces the unavailable replicas of broker {id}: {moving} moving, {count} {when}; {rate}");
        Problem::new(Code::HealingPending, message).affecting("broker", [id])
    });
    let blocked = blocked.into_iter().map(|((id, brake), count)| {
        let (reason, cure) = explain(brake, id, image);
        let message = format!(
            "healing does not replace {count} of the replicas of broker {id}, because {reason}"
        );
        let problem = Problem::new(Code::HealingBlocked, message).affecting("broker", [id]);
        problem.with_cure(format!("start or repair broker {id}, or {cure}"))
    });
    pending.chain(blocked).collect()
}

/// The reason, and what helps if the broker `lost` does not return.
fn explain(brake: Brake, lost: BrokerId, image: &MetadataImage) -> (String, String) {
    let (reason, cure) = match brake {
        Brake::Flawed(id, flaw) => {
            let cure = flaw.cure(id);
            let others = format!("`ottla broker decommission {lost}` also considers other racks");
            return (flaw.reason(id), format!("{cure}; {others}"));
        }
        Brake::Drained => (
            "that broker is drained",
            "end the drain with `ottla broker recommission`",
        ),
        Brake::NoLeader => (
            "their partitions have no leader to copy from",
            "give those partitions a leader",
        ),
        Brake::NoBroker => (
            "no other broker can take them",
            "add a broker; one that is down, drained, sidelined, full or cordoned takes none",
        ),
        Brake::Off if image.supports(Feature::Healing) => (
            "it is turned off",
            "run `ottla broker config set balance.repair.after.ms=1800000`",
        ),
        Brake::Off => (
            "the cluster's feature level is too low",
            "finish the upgrade and turn healing on, as docs/zones.md describes",
        ),
        Brake::TooManyDown => (
            "more than a third of the brokers with replicas are down",
            "start the others; decommission those that are gone for good",
        ),
        Brake::LeaderDamaged => ("their leaders' logs are damaged", "see `ottla log repair`"),
        Brake::Unmeasured => (
            "their leaders do not report the sizes of their logs",
            "correct the cause that the controller's log names",
        ),
        Brake::Moving => (
            "other replicas of their partitions are still moving",
            "wait for those moves, which `ottla reassign status` shows",
        ),
        Brake::FewerRacks => (
            "every available broker would crowd their partitions into the other racks",
            "provide a broker in its rack that is not down, drained, sidelined, full or cordoned",
        ),
        Brake::NoSpace => (
            "the copies could fill a disk beyond 80 %",
            "free some space, add a broker, or cordon the fullest of a broker's directories",
        ),
    };
    (reason.to_owned(), cure.to_owned())
}

fn stuck_moves(situation: &Situation<'_>) -> Vec<Problem> {
    let mut counts: BTreeMap<(BrokerId, &str, bool), usize> = BTreeMap::new();
    for partition in situation.rows.iter().map(|row| row.partition) {
        for id in targets(partition) {
            let state = match situation.trouble(partition, id) {
                None => continue,
                Some(Trouble::Down) => "is down",
                Some(Trouble::Full) => "has a full disk",
                Some(Trouble::Offline(_)) => "has a failed disk",
            };
            let must_move = sources(partition).any(|it| {
                situation.is_leaving(it) || situation.image.is_unavailable(partition, it)
            });
            *counts.entry((id, state, must_move)).or_default() += 1;
        }
    }
    let problems = counts.into_iter().map(|((id, state, must_move), count)| {
        let message = format!("moves that wait for broker {id}, which {state}: {count}");
        let effect = if must_move {
            "chooses other targets if there are any,"
        } else {
            "ends these moves"
        };
        let cure = format!(
            "start or repair broker {id}, free its disk if that is full, or run `ottla reassign cancel --all`, \
             which {effect} and cancels your other moves; --dry-run shows the result"
        );
        Problem::new(Code::MoveBlocked, message)
            .with_cure(cure)
            .affecting("broker", [id])
    });
    problems.collect()
}

fn held_decommissions(situation: &Situation<'_>) -> Vec<Problem> {
    let mut counts: BTreeMap<(String, String), usize> = BTreeMap::new();
    for hindrance in situation.decommissions().held.into_values() {
        let explanation = match hindrance {
            Hindrance::RackDown(ids) => {
                let ids = listed(ids);
                let wait = in_words(situation.wait);
                (
                    format!("they need the rack of broker {ids}, which is down"),
                    format!(
                        "start or decommission broker {ids}; once it has been down for {wait}, the replicas go to other racks"
                    ),
                )
            }
            Hindrance::Flawed(id, flaw) => (flaw.reason(id), flaw.cure(id)),
            Hindrance::NoSpace => (
                "no other broker has the space for them".to_owned(),
                "free some space, or add a broker".to_owned(),
            ),
            Hindrance::TooFewBrokers(_) | Hindrance::FewerRacks => (
                "too few other brokers take replicas".to_owned(),
                "add a broker; one that is down, full or cordoned takes none".to_owned(),
            ),
        };
        *counts.entry(explanation).or_default() += 1;
    }
    let image = situation.image;
    let problems = counts.into_iter().map(|((reason, cure), count)| {
        let message =
            format!("a decommission cannot move {count} of its partitions, because {reason}");
        let leaving = image.leaving().filter(|id| image.has_any_replica(*id));
        Problem::new(Code::MoveBlocked, message)
            .with_cure(cure)
            .affecting("broker", leaving)
    });
    problems.collect()
}
