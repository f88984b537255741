//! Conversions between openraft's types and the records that this crate serializes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use openraft::EntryPayload;
use openraft::impls::leader_id_std::LeaderId;
use openraft::vote::leader_id_std::CommittedLeaderId;
use rkyv::rancor::Error;

use crate::archive::{
    self, ArchivedPayloadRecord, EntryRecord, LogIdRecord, MemberRecord, MembershipRecord,
    PayloadRecord, SnapshotMetaRecord, VoteRecord,
};
use crate::engine::{
    Command, Entry, LogId, Membership, NO_NODE_ID, SnapshotMeta, StoredMembership, Vote,
};
use crate::types::{DirectoryId, Member, NodeId};

impl From<LogId> for LogIdRecord {
    fn from(id: LogId) -> Self {
        Self {
            term: id.leader_id.term,
            index: id.index,
        }
    }
}

impl From<LogIdRecord> for LogId {
    fn from(id: LogIdRecord) -> Self {
        Self::new(CommittedLeaderId::new(id.term), id.index)
    }
}

impl From<&Vote> for VoteRecord {
    fn from(vote: &Vote) -> Self {
        let LeaderId { term, voted_for } = vote.leader_id;
        Self {
            term,
            voted_for: (voted_for != NO_NODE_ID).then_some(voted_for.0),
            is_committed: vote.committed,
        }
    }
}

impl From<VoteRecord> for Vote {
    fn from(vote: VoteRecord) -> Self {
        let leader_id = LeaderId {
            term: vote.term,
            voted_for: vote.voted_for.map_or(NO_NODE_ID, NodeId),
        };
        Self {
            leader_id,
            committed: vote.is_committed,
        }
    }
}

impl From<&Membership> for MembershipRecord {
    fn from(membership: &Membership) -> Self {
        let voters = membership.get_joint_config().iter();
        let members = membership.nodes().map(|(node, member)| MemberRecord {
            node: node.0,
            directory: member.directory.0,
            address: member.address.clone(),
        });
        Self {
            voters: voters
                .map(|set| set.iter().map(|node| node.0).collect())
                .collect(),
            members: members.collect(),
        }
    }
}

impl From<MembershipRecord> for Membership {
    fn from(membership: MembershipRecord) -> Self {
        let sets = membership.voters.into_iter();
        let sets: Vec<BTreeSet<NodeId>> = sets
            .map(|set| set.into_iter().map(NodeId).collect())
            .collect();
        // openraft requires every voter to be a member, but a faulty peer may omit a voter from
        // `members`. So start with a placeholder member for each voter. A placeholder has the
        // all-zero directory id, so no real node answers calls to it.
        let voters = sets.iter().flatten();
        let mut members: BTreeMap<NodeId, Member> =
            voters.map(|voter| (*voter, Member::default())).collect();
        for member in membership.members {
            let directory = DirectoryId(member.directory);
            let address = member.address;
            members.insert(NodeId(member.node), Member { directory, address });
        }
        #[expect(clippy::expect_used, reason = "every voter was made a member above")]
        Self::new(sets, members).expect("every voter is a member")
    }
}

impl From<&Entry> for EntryRecord {
    fn from(entry: &Entry) -> Self {
        let payload = match &entry.payload {
            EntryPayload::Blank => PayloadRecord::Blank,
            EntryPayload::Normal(command) => PayloadRecord::Command(command.0.to_vec()),
            EntryPayload::Membership(membership) => PayloadRecord::Membership(membership.into()),
        };
        Self {
            id: entry.log_id.into(),
            payload,
        }
    }
}

impl From<EntryRecord> for Entry {
    fn from(entry: EntryRecord) -> Self {
        let payload = match entry.payload {
            PayloadRecord::Blank => EntryPayload::Blank,
            PayloadRecord::Command(bytes) => EntryPayload::Normal(Command(Bytes::from(bytes))),
            PayloadRecord::Membership(membership) => EntryPayload::Membership(membership.into()),
        };
        Self {
            log_id: entry.id.into(),
            payload,
        }
    }
}

/// Decodes an archived entry without copying its command, which remains a slice of `bytes`.
pub(crate) fn decode_entry_in_place(bytes: &Bytes) -> Option<Entry> {
    let entry = archive::zero_copy_view::<EntryRecord>(bytes)?;
    let id = LogIdRecord {
        term: entry.id.term.into(),
        index: entry.id.index.into(),
    };
    let payload = match &entry.payload {
        ArchivedPayloadRecord::Blank => EntryPayload::Blank,
        ArchivedPayloadRecord::Command(command) => {
            EntryPayload::Normal(Command(bytes.slice_ref(command)))
        }
        ArchivedPayloadRecord::Membership(membership) => {
            let record = rkyv::deserialize::<MembershipRecord, Error>(membership).ok()?;
            EntryPayload::Membership(record.into())
        }
    };
    Some(Entry {
        log_id: id.into(),
        payload,
    })
}

impl From<&SnapshotMeta> for SnapshotMetaRecord {
    fn from(meta: &SnapshotMeta) -> Self {
        let last = meta.last_log_id.map(LogIdRecord::from);
        let (term, index) = last.map_or((0, 0), |id| (id.term, id.index));
        Self {
            last,
            membership_at: meta.last_membership.log_id().map(Into::into),
            membership: meta.last_membership.membership().into(),
            // The id depends only on the snapshot's last entry, so a new leader can resume the old
            // leader's transfer of an equal snapshot.
            id: format!("{term}-{index}"),
        }
    }
}

impl From<SnapshotMetaRecord> for SnapshotMeta {
    fn from(meta: SnapshotMetaRecord) -> Self {
        Self {
            last_log_id: meta.last.map(Into::into),
            last_membership: StoredMembership::new(
                meta.membership_at.map(Into::into),
                meta.membership.into(),
            ),
        }
    }
}
