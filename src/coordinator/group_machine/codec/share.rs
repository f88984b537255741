//! Encodes and decodes the records of share groups in `__consumer_offsets`
//! (docs/formats/share-groups.md). These record types are specific to ottla, and do not exist in
//! Kafka.

use std::sync::Arc;

use bytes::Bytes;
use ottla_metadata::{PartitionIndex, TopicId};
use ottla_wire::api::Versions;
use ottla_wire::consumer_offsets::UnknownKey;
use ottla_wire::reader::{DecodeError, Reader};
use ottla_wire::versioned::{self, Versioned, written};
use ottla_wire::writer::{EncodeError, Writer};

use super::{borrow_names, partition_numbers, to_client, to_name_set, to_partitions_by_topic};
use crate::batch::CodecError;
use crate::group::names::GroupId;
use crate::group::record::{Fact, Record};
use crate::group::share::{ShareFact, ShareGroupValue, ShareMember};
use crate::share::{Cause, Claim, Fate, Progress, Revision, Span, Stored, Supplement, Tally};

const GROUP_RECORD_TYPE: i16 = 31_000;
const MEMBER_RECORD_TYPE: i16 = 31_001;
const PARTITION_RECORD_TYPE: i16 = 31_002;
const PARTITION_DELTA_RECORD_TYPE: i16 = 31_003;
/// The first version of the `ShareProgress` format that includes the delivery statistics (`Tally`).
/// Full snapshots of a partition's progress are still written to the log in version 0, so that
/// older releases can read them.
const FIRST_VERSION_WITH_STATISTICS: i16 = 1;
const VALUE_VERSIONS: Versions = Versions { min: 0, max: 0 };

pub(super) fn encode_key(group: &str, fact: &ShareFact) -> Result<Bytes, EncodeError> {
    written(|w| match fact {
        ShareFact::Group(_) => {
            w.i16(GROUP_RECORD_TYPE);
            w.string(group);
        }
        ShareFact::Member(id, _) => {
            w.i16(MEMBER_RECORD_TYPE);
            w.string(group);
            w.string(id.as_str());
        }
        ShareFact::Partition((topic, index), _) | ShareFact::Supplement((topic, index), _) => {
            let is_snapshot = matches!(fact, ShareFact::Partition(..));
            w.i16(if is_snapshot {
                PARTITION_RECORD_TYPE
            } else {
                PARTITION_DELTA_RECORD_TYPE
            });
            w.string(group);
            w.uuid(topic.uuid());
            w.i32(index.get());
        }
    })
}

pub(super) fn encode_value(fact: &ShareFact) -> Option<Result<Bytes, EncodeError>> {
    Some(match fact {
        ShareFact::Group(value) => versioned::encode(value.as_ref()?, 0),
        ShareFact::Member(_, value) => versioned::encode(value.as_ref()?, 0),
        ShareFact::Partition(_, value) => versioned::encode(value.as_ref()?, 0),
        ShareFact::Supplement(_, value) => versioned::encode(value.as_ref()?, 0),
    })
}

/// Decodes a share group's record. Returns `None` for a record of any other type.
pub(super) fn decode(
    key: UnknownKey<'_>,
    value: Option<&[u8]>,
) -> Result<Option<Record>, CodecError> {
    if !(GROUP_RECORD_TYPE..=PARTITION_DELTA_RECORD_TYPE).contains(&key.record_type) {
        return Ok(None);
    }
    let mut r = Reader::new(key.body);
    let group = GroupId::from(&*r.string()?);
    let fact = match key.record_type {
        GROUP_RECORD_TYPE => ShareFact::Group(value.map(versioned::decode).transpose()?),
        MEMBER_RECORD_TYPE => ShareFact::Member(
            (&*r.string()?).into(),
            value.map(versioned::decode).transpose()?,
        ),
        _ => {
            let (topic, Some(index)) =
                (TopicId::new(r.uuid()?), PartitionIndex::from_wire(r.i32()?))
            else {
                return Ok(None);
            };
            if key.record_type == PARTITION_RECORD_TYPE {
                ShareFact::Partition((topic, index), value.map(versioned::decode).transpose()?)
            } else {
                ShareFact::Supplement((topic, index), value.map(versioned::decode).transpose()?)
            }
        }
    };
    r.finish()?;
    Ok(Some(Record {
        group,
        fact: Fact::Share(fact),
    }))
}

impl Versioned<'_> for ShareGroupValue {
    const NAME: &'static str = "ShareGroup";
    const VERSIONS: Versions = VALUE_VERSIONS;

    fn decode(r: &mut Reader<'_>, _: i16) -> Result<Self, DecodeError> {
        let epoch = r.i32()?;
        let topics = r.array(|r| Ok((TopicId::new(r.uuid()?), r.i32()?)))?;
        Ok(Self {
            epoch,
            topics: topics.into_iter().collect(),
        })
    }

    fn encode(&self, w: &mut Writer, _: i16) {
        w.i32(self.epoch);
        w.array(&Vec::from_iter(&self.topics), |w, (id, count)| {
            w.uuid(id.uuid());
            w.i32(**count);
        });
    }
}

impl Versioned<'_> for ShareMember {
    const NAME: &'static str = "ShareMember";
    const VERSIONS: Versions = VALUE_VERSIONS;

    fn decode(r: &mut Reader<'_>, _: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            epoch: r.i32()?,
            previous_epoch: r.i32()?,
            rack: Some(Arc::<str>::from(r.string()?)).filter(|rack| !rack.is_empty()),
            client: to_client(&r.string()?, &r.string()?),
            topics: to_name_set(&r.array(Reader::string)?),
            assigned: {
                let topics = r.array(|r| Ok((r.uuid()?, r.array(Reader::i32)?)))?;
                to_partitions_by_topic(topics.iter().map(|(id, indexes)| (*id, indexes.as_slice())))
            },
        })
    }

    fn encode(&self, w: &mut Writer, _: i16) {
        w.i32(self.epoch);
        w.i32(self.previous_epoch);
        w.string(self.rack.as_deref().unwrap_or_default());
        w.string(&self.client.id);
        w.string(&self.client.host);
        w.array(&borrow_names(&self.topics), |w, name| w.string(name));
        w.array(&Vec::from_iter(&self.assigned), |w, (id, indexes)| {
            w.uuid(id.uuid());
            w.array(&partition_numbers(indexes), |w, index| w.i32(*index));
        });
    }
}

impl Versioned<'_> for Stored {
    const NAME: &'static str = "ShareProgress";
    const VERSIONS: Versions = Versions {
        min: 0,
        max: FIRST_VERSION_WITH_STATISTICS,
    };

    fn decode(r: &mut Reader<'_>, version: i16) -> Result<Self, DecodeError> {
        let claim = Claim {
            leader_epoch: r.i32()?,
            broker_epoch: r.i64()?,
            serial: r.i64()?,
        };
        let revision = Revision(r.i64()?);
        let start = r.i64()?;
        if start < 0 {
            return Ok(Self {
                claim,
                revision,
                progress: None,
            });
        }
        let log_epoch = r.i32()?;
        let dead = r.i64()?;
        let mut end = start;
        let spans = r.array(|r| {
            end = end.max(r.i64()?);
            let fate = match r.i8()? {
                1 => Fate::Finished,
                2 => Fate::Dying(Cause::Rejected),
                3 => Fate::Dying(Cause::DeliveryLimit),
                4 => Fate::Delayed,
                _ => Fate::Open,
            };
            Ok(Span {
                end,
                fate,
                failures: r.i8()?,
            })
        })?;
        let tally = if version >= FIRST_VERSION_WITH_STATISTICS {
            Tally {
                redelivered: r.i64()?,
                timed_out: r.i64()?,
                expired: r.i64()?,
                incomplete_letters: r.i64()?,
            }
        } else {
            Tally::default()
        };
        Ok(Self {
            claim,
            revision,
            progress: Some(Progress {
                start,
                log_epoch,
                dead,
                spans,
                tally,
            }),
        })
    }

    fn encode(&self, w: &mut Writer, version: i16) {
        w.i32(self.claim.leader_epoch);
        w.i64(self.claim.broker_epoch);
        w.i64(self.claim.serial);
        w.i64(self.revision.0);
        let Some(progress) = &self.progress else {
            return w.i64(-1);
        };
        w.i64(progress.start);
        w.i32(progress.log_epoch);
        w.i64(progress.dead);
        w.array(&progress.spans, |w, span| {
            w.i64(span.end);
            w.i8(match span.fate {
                Fate::Open => 0,
                Fate::Finished => 1,
                Fate::Dying(Cause::Rejected) => 2,
                Fate::Dying(Cause::DeliveryLimit) => 3,
                Fate::Delayed => 4,
            });
            w.i8(span.failures);
        });
        if version >= FIRST_VERSION_WITH_STATISTICS {
            w.i64(progress.tally.redelivered);
            w.i64(progress.tally.timed_out);
            w.i64(progress.tally.expired);
            w.i64(progress.tally.incomplete_letters);
        }
    }
}

impl Versioned<'_> for Supplement {
    const NAME: &'static str = "ShareSupplement";
    const VERSIONS: Versions = VALUE_VERSIONS;

    fn decode(r: &mut Reader<'_>, _: i16) -> Result<Self, DecodeError> {
        Ok(Self {
            base: Revision(r.i64()?),
            removed: r.array(Reader::i64)?,
            state: Stored::decode(r, FIRST_VERSION_WITH_STATISTICS)?,
        })
    }

    fn encode(&self, w: &mut Writer, _: i16) {
        w.i64(self.base.0);
        w.array(&self.removed, |w, end| w.i64(*end));
        self.state.encode(w, FIRST_VERSION_WITH_STATISTICS);
    }
}
