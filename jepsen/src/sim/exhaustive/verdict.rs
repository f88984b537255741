//! Brings all brokers and surviving disks back, and judges the result.
//!
//! - A record that was acknowledged with `acks=all` and is on a surviving disk is readable, or stays
//!   on a disk while the partition waits. After an unclean election it only has to stay on a disk.
//! - A record that was acknowledged with `acks=1` is readable, unless the ledger or an unclean
//!   election excuses its loss.
//! - The partition gets a leader and a full ISR without a command, unless the disks of all its
//!   members are gone. An operator's election then ends the wait.
//! - The controller names a reason and brokers for every wait, and calls none brief that lasts.

use std::collections::HashSet;

use ottla::telemetry::problems::ElectionWait;

use super::disk::{Disk, Records};
use super::event::{self, Event, Local};
use super::node::{Mount, Node};
use super::setup::Topic;
use super::world::World;
use crate::sim::node::position;

/// One wait lets an election happen, and the other is for an election after an operator's.
const LONG_WAITS_MAX: u8 = 2;

#[derive(Default)]
pub(super) struct Checker {
    /// The states from which the repairs are known to end well.
    sound: HashSet<u64>,
}

impl Checker {
    /// On failure, returns the repairs and the rule that their result breaks.
    pub(super) fn check(
        &mut self,
        world: &World<'_>,
        mut fingerprint: u64,
    ) -> Result<(), (Vec<Event>, String)> {
        let mut repairs = Vec::new();
        let mut passed = Vec::new();
        let mut repaired = None;
        if !is_explained(world, |wait| !wait.brokers.is_empty()) {
            return Err((repairs, "the election waits for nobody".to_owned()));
        }
        while !self.sound.contains(&fingerprint) {
            if passed.contains(&fingerprint) {
                return Err((repairs, "the cluster never comes to rest".to_owned()));
            }
            passed.push(fingerprint);
            let world = repaired.as_ref().unwrap_or(world);
            let step = match next_repair(world, fingerprint) {
                None => match judge(world) {
                    Ok(Rest::Serves) => break,
                    Ok(Rest::Waits) => try_event(world, fingerprint, Event::OperatorElects),
                    Err(rule) => return Err((repairs, rule)),
                },
                step => step,
            };
            let Some((event, next, changed)) = step else {
                return Err((repairs, "an operator cannot end the wait".to_owned()));
            };
            repairs.push(event);
            repaired = Some(next);
            fingerprint = changed;
        }
        self.sound.extend(passed);
        Ok(())
    }
}

/// Whether the controller, if there is one, says something fitting about a partition that has no
/// leader.
fn is_explained(world: &World<'_>, fits: impl Fn(ElectionWait) -> bool) -> bool {
    let term = world.controller.as_ref();
    world.partition().leader.is_some()
        || term.is_none_or(|it| it.wait(world.setup, &world.image).is_some_and(fits))
}

/// An event, and the state and the fingerprint after it.
type Repair<'a> = (Event, World<'a>, u64);

fn try_event<'a>(world: &World<'a>, fingerprint: u64, event: Event) -> Option<Repair<'a>> {
    let next = world.after(event);
    let changed = next.fingerprint();
    (changed != fingerprint).then_some((event, next, changed))
}

/// The first step towards a whole cluster that changes anything. Timers end only when nothing else
/// helps.
fn next_repair<'a>(world: &World<'a>, fingerprint: u64) -> Option<Repair<'a>> {
    let lacks_disk = |event: &Event| {
        let Event::At(position, _) = event else {
            return false;
        };
        let process = world
            .holders()
            .get(usize::from(*position))
            .and_then(|it| it.process.as_ref());
        process.is_some_and(|it| it.mount == Mount::Without || it.has_failed_disk)
    };
    let may_wait = world.partition().leader.is_none() && world.ledger.long_waits < LONG_WAITS_MAX;
    let mut events = (world
        .controller
        .is_none()
        .then_some(Event::NewController)
        .into_iter())
    .chain(event::possible(
        world,
        &[Local::HangEnds, Local::Start(Mount::With)],
    ))
    .chain(event::possible(world, &[Local::Stop]).filter(lacks_disk))
    .chain(event::possible(world, &event::WORK))
    .chain(event::possible(world, &[Local::HandoverWaitEnds]))
    .chain(may_wait.then_some(Event::LongWait));
    events.find_map(|event| try_event(world, fingerprint, event))
}

/// The states in which a cluster may rightly come to rest.
enum Rest {
    Serves,
    Waits,
}

fn judge(world: &World<'_>) -> Result<Rest, String> {
    let partition = world.partition();
    let disks = || {
        world
            .holders()
            .iter()
            .flat_map(|node| node.mounted(Mount::With))
    };
    let on_disks = |records: fn(&Disk) -> Records| disks().fold(0, |all, disk| all | records(disk));
    let promised = world.acknowledged() & world.ledger.to_all & on_disks(|disk| disk.written);
    require(
        promised,
        on_disks(Disk::kept),
        "with acks=all, and was deleted from every disk",
    )?;
    let Some(leader) = partition
        .leader
        .and_then(|id| world.holders().get(position(id)))
    else {
        return if !is_explained(world, |wait| !wait.reason.is_brief()) {
            Err("a wait that is said to be brief does not end".to_owned())
        } else if may_wait(world) {
            Ok(Rest::Waits)
        } else {
            Err("the partition has no leader".to_owned())
        };
    };
    let may_be_unclean =
        world.ledger.has_operator_elected || world.setup.shape.topic == Topic::Unclean;
    if partition.unclean_epoch.is_some() && !may_be_unclean {
        return Err("nobody has chosen this unclean election".to_owned());
    }
    if partition.unclean_epoch.is_none() {
        let readable = leader.log().contents();
        require(promised, readable, "with acks=all, and is not readable")?;
        if !world.ledger.may_lose_acks_one {
            require(world.acknowledged(), readable, "with acks=1, and is lost")?;
        }
    }
    let is_whole = |node: &Node| {
        partition.isr.contains(&node.id) && node.log().records == leader.log().records
    };
    if !world.holders().iter().all(is_whole) || leader.high_watermark() != Some(leader.log().end())
    {
        return Err("the replicas do not get in sync".to_owned());
    }
    Ok(Rest::Serves)
}

fn require(records: Records, among: Records, what: &str) -> Result<(), String> {
    match records & !among {
        0 => Ok(()),
        lost => Err(format!(
            "record {} was acknowledged {what}",
            lost.trailing_zeros()
        )),
    }
}

/// The manual lets a partition wait if the disks of all its members are gone. With a minimum ISR of
/// two, which three replicas have, the disk of one broker is reason enough only if that broker has
/// won a comparison of the logs, and no other replica has joined it since.
fn may_wait(world: &World<'_>) -> bool {
    let shape = world.setup.shape;
    let partition = world.partition();
    let has_disk = |node: &Node| {
        let home = partition.home_of(node.id);
        node.mounted(Mount::With).any(|disk| Some(disk.id) == home)
    };
    let holders = world.holders().iter();
    let members: Vec<_> = holders.filter(|it| partition.is_member(it.id)).collect();
    let has_sole_winner = partition.outsider_epoch.is_some() && members.len() == 1;
    shape.topic != Topic::Unclean
        && (shape.replicas < 3 || world.ledger.without_disk.count_ones() > 1 || has_sole_winner)
        && !members.is_empty()
        && !members.into_iter().any(has_disk)
}
