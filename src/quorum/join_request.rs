//! Encodes and decodes a node's *join request* and the response to it. docs/formats/hello.md
//! describes the layout.

use ottla_metadata::node::{NodeRecord, Seat};
use ottla_metadata::{BrokerId, ImageVersion};
use ottla_wire::reader::Reader;
use ottla_wire::writer::Writer;
use uuid::Uuid;

use super::hello::{Addresses, encoded_bytes, read_addresses, write_addresses};

/// A joining node's request to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum JoinRequest {
    /// Asks for the id of the leader's cluster.
    Cluster,
    /// Asks the leader to reserve a node id for a new node. The record holds the node's roles, rack
    /// and feature levels.
    Id(NodeRecord),
    /// Asks the leader to accept the sender as a member of the quorum.
    Membership(JoiningNode),
}

/// A node's description of itself in a request for membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct JoiningNode {
    pub(super) node: BrokerId,
    pub(super) directory: Uuid,
    /// The id of the quorum that the node's disk belongs to. It starts out as the cluster id, and a
    /// recovery, restore or import replaces it.
    pub(super) quorum: Uuid,
    pub(super) address: String,
    /// The node's roles, rack and feature levels. `record.seat`, which says whether the node should
    /// be a voter, is not transmitted.
    pub(super) record: NodeRecord,
}

/// The response to a joining node's request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct JoinResponse {
    pub(super) cluster: Uuid,
    pub(super) incarnation: Option<Uuid>,
    pub(super) voters: Addresses,
    pub(super) outcome: Outcome,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The leader grants the request, after a majority has confirmed its leadership. The value is
    /// the version of the leader's metadata.
    Granted(ImageVersion),
    /// The node id that the leader has reserved for the sender.
    Id(BrokerId),
    /// The responding node is not the leader. The value is the leader's address, or empty if that
    /// is unknown.
    Elsewhere(String),
    /// The node that asked to join must retry later. The value explains the reason to the operator.
    Wait(String),
    /// The leader refuses the joining node, because it was decommissioned.
    Decommissioned,
    /// Another process is running with the joining node's node id. The value is a message for the
    /// operator. Older releases decode this as `Wait`.
    Duplicate(String),
}

impl JoinRequest {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        match self {
            Self::Cluster => writer.i8(0),
            Self::Id(record) => {
                writer.i8(1);
                write_node_record(&mut writer, record);
            }
            Self::Membership(joining_node) => {
                writer.i8(2);
                writer.i32(joining_node.node.get());
                writer.uuid(joining_node.directory);
                writer.uuid(joining_node.quorum);
                writer.string(&joining_node.address);
                write_node_record(&mut writer, &joining_node.record);
            }
        }
        encoded_bytes(writer)
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let reader = &mut Reader::new(bytes);
        Some(match reader.i8().ok()? {
            0 => Self::Cluster,
            1 => Self::Id(read_node_record(reader)?),
            2 => Self::Membership(JoiningNode {
                node: BrokerId::from_wire(reader.i32().ok()?)?,
                directory: reader.uuid().ok()?,
                quorum: reader.uuid().ok()?,
                address: reader.string().ok()?.into_owned(),
                record: read_node_record(reader)?,
            }),
            _ => return None,
        })
    }
}

fn write_node_record(writer: &mut Writer, record: &NodeRecord) {
    for flag in [record.is_broker, record.is_controller, record.has_joined] {
        writer.bool(flag);
    }
    writer.classic_nullable_str(record.rack.as_deref());
    writer.u16(record.feature_min);
    writer.u16(record.feature_max);
}

fn read_node_record(reader: &mut Reader<'_>) -> Option<NodeRecord> {
    Some(NodeRecord {
        is_broker: reader.bool().ok()?,
        is_controller: reader.bool().ok()?,
        has_joined: reader.bool().ok()?,
        rack: reader.classic_nullable_str().ok()?.map(Into::into),
        feature_min: reader.u16().ok()?,
        feature_max: reader.u16().ok()?,
        seat: Seat::Automatic,
    })
}

impl JoinResponse {
    /// The id of the responding node's quorum. It is the cluster id, unless a recovery, restore or
    /// import has given the quorum a new id.
    pub(super) fn quorum_id(&self) -> Uuid {
        self.incarnation.unwrap_or(self.cluster)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let (kind, number, text) = match &self.outcome {
            Outcome::Granted(version) => (0, version.0.cast_signed(), ""),
            Outcome::Id(id) => (1, id.get().into(), ""),
            Outcome::Elsewhere(address) => (2, 0, address.as_str()),
            Outcome::Wait(reason) => (3, 0, reason.as_str()),
            Outcome::Decommissioned => (4, 0, ""),
            Outcome::Duplicate(reason) => (5, 0, reason.as_str()),
        };
        let mut writer = Writer::new();
        writer.uuid(self.cluster);
        writer.uuid(self.incarnation.unwrap_or_default());
        write_addresses(&mut writer, &self.voters);
        writer.i8(kind);
        writer.i64(number);
        writer.string(text);
        encoded_bytes(writer)
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let reader = &mut Reader::new(bytes);
        Some(Self {
            cluster: reader.uuid().ok()?,
            incarnation: Some(reader.uuid().ok()?).filter(|id| !id.is_nil()),
            voters: read_addresses(reader).ok()?,
            outcome: match (reader.i8().ok()?, reader.i64().ok()?, reader.string().ok()?) {
                (0, version, _) => Outcome::Granted(ImageVersion(version.cast_unsigned())),
                (1, id, _) => Outcome::Id(BrokerId::from_wire(id.try_into().ok()?)?),
                (2, _, address) => Outcome::Elsewhere(address.into_owned()),
                (4, ..) => Outcome::Decommissioned,
                (5, _, reason) => Outcome::Duplicate(reason.into_owned()),
                (_, _, reason) => Outcome::Wait(reason.into_owned()),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_matches_the_docs_and_allows_new_fields() {
        let node = BrokerId::from_wire(4).unwrap();
        let request = JoinRequest::Membership(JoiningNode {
            node,
            directory: Uuid::from_bytes([0xd1; 16]),
            quorum: Uuid::from_bytes([0xc1; 16]),
            address: "h:1".to_owned(),
            record: NodeRecord::default(),
        });
        let record = [1, 1, 0, 0xff, 0xff, 0, 0, 0, 0];
        let mut bytes = [
            &[2, 0, 0, 0, 4][..],
            &[0xd1; 16],
            &[0xc1; 16],
            b"\0\x03h:1",
            &record,
        ]
        .concat();
        assert_eq!(request.encode(), bytes);
        assert!((0..bytes.len()).all(|cut| JoinRequest::decode(&bytes[..cut]).is_none()));
        bytes.push(7);
        assert_eq!(JoinRequest::decode(&bytes), Some(request));

        let response = JoinResponse {
            cluster: Uuid::from_bytes([0xc1; 16]),
            incarnation: None,
            voters: Vec::new(),
            outcome: Outcome::Id(node),
        };
        let bytes = [
            &[0xc1; 16][..],
            &[0; 20],
            &[1],
            &4_i64.to_be_bytes(),
            &[0, 0],
        ]
        .concat();
        assert_eq!(response.encode(), bytes);
        assert_eq!(JoinResponse::decode(&bytes), Some(response));
    }
}
