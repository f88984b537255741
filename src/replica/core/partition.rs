//! One replica of one partition: which role it plays, and who may speak to it in that role.
//!
//! - R5: it never acts under an older leader epoch than one it has seen.
//! - Every `Produce` and `DeleteRecords` ends in exactly one `Answer` (after `Append`, once the
//!   driver has reported `Appended` or has itself refused the ticket).
//! - Once offline or stopped it refuses everything; nothing leads back.

use std::cmp::Ordering;

use ottla_metadata::BrokerId;
use ottla_storage::ids::{LeaderEpoch, Offset};
use ottla_storage::time::MonoMillis;

use super::effect::{
    Effect, Effects, Event, FollowerFetch, Following, Leadership, LogBounds, Outcome, Refusal,
    Settings, Ticket,
};
use super::follower::Follower;
use super::judge::Removal;
use super::leader::Leader;
use super::policy::{Author, Floor, LogPolicy, Tier, Writers};

/// What readers see of the epoch in which this broker leads, besides the log itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochState {
    pub leader_epoch: LeaderEpoch,
    /// Where the log ended when the epoch began.
    pub epoch_start: Offset,
    pub high_watermark: Offset,
    /// From here on all followers in sync have the log; nowhere while one of them has not fetched in this epoch.
    pub common_start: Offset,
}

/// What a replica is to its partition now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    Leads(EpochState),
    Follows {
        following: Following,
        high_watermark: Offset,
    },
    Refuses(Refusal),
}

impl Standing {
    /// The leader epoch and the high watermark of a replica that leads or follows.
    pub(crate) fn position(self) -> Option<(LeaderEpoch, Offset)> {
        match self {
            Self::Leads(state) => Some((state.leader_epoch, state.high_watermark)),
            Self::Follows {
                following,
                high_watermark,
            } => Some((following.leader_epoch, high_watermark)),
            Self::Refuses(_) => None,
        }
    }
}

#[derive(Clone, Debug)]
enum Role {
    /// Nothing was said yet about who leads.
    Unassigned,
    Leader(Leader),
    Follower(Follower),
    /// Over, with the reason that every request gets.
    Ended(Refusal),
}

/// The decisions of one replica.
#[derive(Clone, Debug)]
pub(crate) struct Partition {
    me: BrokerId,
    settings: Settings,
    /// It is boxed because few partitions have one.
    tier: Option<Box<Tier>>,
    role: Role,
}

impl Partition {
    pub(crate) fn new(me: BrokerId, settings: Settings) -> Self {
        Self {
            me,
            settings,
            tier: None,
            role: Role::Unassigned,
        }
    }

    /// What it is now.
    pub(crate) fn standing(&self) -> Standing {
        match &self.role {
            Role::Unassigned => Standing::Refuses(Refusal::NotLeader),
            Role::Ended(refusal) => Standing::Refuses(*refusal),
            Role::Leader(leader) => Standing::Leads(EpochState {
                leader_epoch: leader.epoch(),
                epoch_start: leader.epoch_start(),
                high_watermark: leader.high_watermark(),
                common_start: leader.common_start(),
            }),
            Role::Follower(follower) => Standing::Follows {
                following: follower.following(),
                high_watermark: follower.high_watermark(),
            },
        }
    }

    pub(crate) fn policy(&self) -> LogPolicy {
        self.settings.policy
    }

    /// Whether the mirror that serves `leader_epoch` may write.
    pub(crate) fn is_mirrored_in(&self, leader_epoch: LeaderEpoch) -> bool {
        self.policy().writers == Writers::Mirror
            && matches!(&self.role, Role::Leader(leader) if leader.epoch() == leader_epoch)
    }

    /// The end of the remote log, unless that log has never had a record.
    pub(crate) fn floor(&self) -> Option<Floor> {
        self.tier.as_ref()?.floor.filter(|it| it.end > Offset::ZERO)
    }

    pub(crate) fn follower(&self) -> Option<&Follower> {
        match &self.role {
            Role::Follower(follower) => Some(follower),
            Role::Leader(_) | Role::Unassigned | Role::Ended(_) => None,
        }
    }

    /// How far it knows the partition to be committed, if it plays a part in it.
    pub(crate) fn high_watermark(&self) -> Option<Offset> {
        Some(self.standing().position()?.1)
    }

    /// Whether [`Event::CheckIsr`] could change anything, now or later, if no other event came before it.
    pub(crate) fn depends_on_time(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.depends_on_time())
    }

    /// Whether a fetch shows its follower to have less than this leader knows of.
    pub(crate) fn is_set_back_by(&self, fetch: &FollowerFetch) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.is_set_back_by(fetch))
    }

    /// Precedes [`Event::Moved`], and tells a leader when each follower last sent a fetch for any partition.
    pub(crate) fn before_growth(
        &mut self,
        end: Offset,
        last_fetch_of: impl Fn(BrokerId) -> Option<MonoMillis>,
    ) {
        self.with_leader(|leader| leader.before_growth(end, last_fetch_of));
    }

    /// The replica will lead once its log is ready. If it has not led so far, it has acknowledged nothing, and grants a handover
    /// without opening the log.
    pub(crate) fn lead_later(&self, leadership: &Leadership, effects: &mut Effects) {
        if leadership.is_handing_over && !matches!(self.role, Role::Leader(_)) {
            effects.push(leadership.grant(self.me));
        }
    }

    pub(crate) fn handle(&mut self, now: MonoMillis, event: Event, effects: &mut Effects) {
        let settings = self.settings;
        match event {
            Event::Lead {
                leadership,
                bounds,
                high_watermark,
            } => {
                self.lead(now, leadership, bounds, high_watermark, effects);
            }
            Event::Follow {
                following,
                bounds,
                high_watermark,
            } => {
                self.follow(following, bounds, high_watermark, effects);
            }
            Event::FollowerFetch(fetch) => {
                self.with_leader(|leader| leader.fetched(now, &fetch, settings, effects));
            }
            Event::FollowerGone(follower, since) => self.with_leader(|leader| {
                leader.follower_gone(now, (follower, since), settings, effects);
            }),
            Event::CheckIsr => {
                self.with_leader(|leader| {
                    leader.check_isr(now, settings, effects);
                    // A follower outside the set that stopped keeping up no longer holds up commits, and requests time
                    // out here when no other event comes.
                    leader.advance(now, settings, effects);
                    leader.expire(now, effects);
                });
            }
            Event::IsrAnswered {
                partition_epoch,
                answer,
            } => self.with_leader(|leader| {
                leader.isr_answered(now, partition_epoch, answer, settings, effects);
            }),
            Event::Replicated {
                leader_epoch,
                state,
                bounds,
            } => self.with_follower(|follower| {
                follower.replicated(leader_epoch, state, bounds, effects);
                follower.flush(settings, effects);
            }),
            Event::Diverged {
                leader_epoch,
                epoch,
                end,
                own,
            } => self.with_follower(|follower| {
                follower.diverged(leader_epoch, (epoch, end), own, effects);
            }),
            Event::OutOfRange {
                leader_epoch,
                start,
                end,
            } => self.with_follower(|follower| {
                follower.out_of_range(leader_epoch, (start, end), effects);
            }),
            Event::Restarted(bounds) => {
                self.with_follower(|follower| follower.restarted(bounds));
                self.with_leader(|leader| leader.restarted(now, bounds));
            }
            Event::Configure(settings) => {
                self.settings = settings;
                self.tier.take_if(|_| !settings.policy.is_tiered);
                self.with_leader(|leader| leader.advance(now, settings, effects));
                self.with_follower(|follower| follower.flush(settings, effects));
            }
            Event::Tier(told) => {
                let tier = self.tier.get_or_insert_default();
                tier.floor = told.floor.or(tier.floor);
                tier.no_writes_until = told.no_writes_until.max(tier.no_writes_until);
            }
            Event::Produce {
                ticket,
                author,
                acks,
                deadline,
            } => {
                let held = self.tier.as_ref().and_then(|it| it.no_writes_until);
                if let Some(leader) = self.leader_for((ticket, author), held, effects) {
                    leader.produce((ticket, acks, deadline), settings, effects);
                }
            }
            Event::Appended {
                ticket,
                acks,
                deadline,
                end,
            } => {
                if let Some(leader) = self.leader(ticket, effects) {
                    leader.appended(now, (ticket, acks, deadline), end, settings, effects);
                }
            }
            Event::DeleteRecords {
                ticket,
                before,
                deadline,
            } => {
                if let Some(leader) = self.leader_for((ticket, Author::Client), None, effects) {
                    leader.delete_records((ticket, before, deadline), effects);
                }
            }
            Event::Retain => {
                if self.high_watermark().is_some() {
                    effects.push(Effect::Remove(Removal::Retention));
                }
            }
            Event::Moved(bounds) => match &mut self.role {
                Role::Leader(leader) => leader.moved(now, bounds, settings, effects),
                Role::Follower(follower) => {
                    follower.moved(bounds);
                    follower.flush(settings, effects);
                }
                Role::Unassigned | Role::Ended(_) => {}
            },
            Event::Tick => self.with_leader(|leader| leader.expire(now, effects)),
            Event::Offline => self.end(Refusal::Offline, effects),
            Event::Stop(refusal) => self.end(refusal, effects),
            Event::Resign => self.end(Refusal::NotLeader, effects),
        }
    }

    fn lead(
        &mut self,
        now: MonoMillis,
        leadership: Leadership,
        bounds: LogBounds,
        high_watermark: Offset,
        effects: &mut Effects,
    ) {
        let mut leader = match &mut self.role {
            Role::Ended(_) => return,
            Role::Unassigned => Leader::new(now, self.me, leadership, bounds, high_watermark),
            Role::Follower(follower) => {
                let following = follower.following();
                if leadership.leader_epoch <= following.leader_epoch {
                    return;
                }
                let high_watermark = follower.high_watermark();
                Leader::new(now, self.me, leadership, bounds, high_watermark)
            }
            Role::Leader(leader) => match leadership.leader_epoch.cmp(&leader.epoch()) {
                Ordering::Less => return,
                Ordering::Equal => {
                    leader.update(now, leadership);
                    leader.advance(now, self.settings, effects);
                    return;
                }
                Ordering::Greater => {
                    leader.end(Refusal::NotLeader, effects);
                    leader.succeed(now, leadership, bounds)
                }
            },
        };
        effects.push(Effect::StartEpoch(leader.epoch()));
        leader.advance(now, self.settings, effects);
        self.role = Role::Leader(leader);
    }

    fn follow(
        &mut self,
        following: Following,
        bounds: LogBounds,
        high_watermark: Offset,
        effects: &mut Effects,
    ) {
        let known = match &mut self.role {
            Role::Ended(_) => return,
            Role::Unassigned => high_watermark,
            Role::Follower(follower) => {
                if following.leader_epoch == follower.following().leader_epoch {
                    follower.update(following);
                    return;
                }
                if following.leader_epoch < follower.following().leader_epoch {
                    return;
                }
                follower.high_watermark()
            }
            Role::Leader(leader) => {
                // A leader epoch has one leader from its beginning to its end, so metadata of this one can't make it a follower.
                if following.leader_epoch <= leader.epoch()
                    || following.partition_epoch < leader.partition_epoch()
                {
                    return;
                }
                leader.end(Refusal::NotLeader, effects);
                leader.high_watermark()
            }
        };
        let mut follower = Follower::new(following, bounds, known);
        follower.flush(self.settings, effects);
        self.role = Role::Follower(follower);
    }

    fn end(&mut self, refusal: Refusal, effects: &mut Effects) {
        self.with_leader(|leader| leader.end(refusal, effects));
        // A partition that is gone stays gone, whatever then happens to its directory.
        if !matches!(self.role, Role::Ended(Refusal::Gone)) {
            self.role = Role::Ended(refusal);
        }
    }

    fn with_follower(&mut self, then: impl FnOnce(&mut Follower)) {
        if let Role::Follower(follower) = &mut self.role {
            then(follower);
        }
    }

    fn with_leader(&mut self, then: impl FnOnce(&mut Leader)) {
        if let Role::Leader(leader) = &mut self.role {
            then(leader);
        }
    }

    /// Like [`Self::leader`], for a request that the policy must admit. Leaders up to the epoch `held` refuse it.
    fn leader_for(
        &mut self,
        (ticket, author): (Ticket, Author),
        held: Option<LeaderEpoch>,
        effects: &mut Effects,
    ) -> Option<&mut Leader> {
        let is_admitted = self.settings.policy.admits(author);
        let leader = self.leader(ticket, effects)?;
        let is_outdated = matches!(author, Author::InEpoch(epoch) if epoch != leader.epoch());
        let outcome = if !is_admitted {
            Outcome::Refused(Refusal::Mirrored)
        } else if is_outdated || Some(leader.epoch()) <= held {
            Outcome::Refused(Refusal::NotLeader)
        } else {
            return Some(leader);
        };
        effects.push(Effect::Answer { ticket, outcome });
        None
    }

    /// The leader, or the refusal of `ticket`.
    fn leader(&mut self, ticket: Ticket, effects: &mut Effects) -> Option<&mut Leader> {
        let refusal = match &mut self.role {
            Role::Leader(leader) => return Some(leader),
            Role::Unassigned | Role::Follower(_) => Refusal::NotLeader,
            Role::Ended(refusal) => *refusal,
        };
        effects.push(Effect::Answer {
            ticket,
            outcome: Outcome::Refused(refusal),
        });
        None
    }
}

#[cfg(test)]
mod tests;
