//! The `Hello` message, with which nodes identify themselves even before they share a quorum. Pure:
//! it uses no I/O and no clock.
//!
//! It uses Kafka's framing and big-endian field encoding, as described in docs/formats/hello.md. A
//! request holds the caller's own `Hello`, its node id, or nothing. The response is the recipient's
//! `Hello`. Health checks between nodes use the same call with their own format.

use std::collections::BTreeSet;

use ottla_config::Peer;
use ottla_metadata::BrokerId;
use ottla_platform::collect::CollectTree as _;
use ottla_wire::reader::{DecodeError, Reader};
use ottla_wire::writer::{Segments, Writer};
use uuid::Uuid;

const MAGIC: i32 = i32::from_be_bytes(*b"OTHE");
/// The format version of `Hello`. Decoders ignore it: new fields are appended, so an older node can
/// still read the fields that it knows.
const VERSION: i16 = 1;

/// A node's identity and its state in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hello {
    pub(super) node: BrokerId,
    /// The id of the directory that holds the node's quorum log. A wiped disk gets a new id. A node
    /// that has discarded a damaged quorum log must also look like a node with a new disk, so it
    /// sends a new id (its voter id) in place of the directory's id.
    pub(super) directory: Uuid,
    /// The cluster that the node's disk belongs to.
    pub(super) cluster: Option<Uuid>,
    /// Whether the node knows that a quorum exists, usually because its log holds a membership.
    pub(super) is_initialized: bool,
    /// The digest of the node's `--peers`. Nodes create a cluster only if their digests are equal.
    pub(super) peers: PeersDigest,
    /// The id that the cluster got at its last recovery, restore or import, if any. This field is
    /// sent in responses, but not in requests.
    pub(super) incarnation: Option<Uuid>,
}

/// Pairs of a node id and a quorum address at which that node may be reachable.
pub(super) type Addresses = Vec<(BrokerId, String)>;

/// The address lists that a node appends to its `Hello` response. A list is `None` if the message
/// does not include it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct KnownAddresses {
    /// The responding node's `--peers`.
    pub(super) peers: Option<Vec<Peer>>,
    /// The addresses of the voters, the caller and the responding node, as far as they are known.
    pub(super) members: Option<Addresses>,
}

pub(super) fn write_addresses(writer: &mut Writer, addresses: &[(BrokerId, String)]) {
    writer.array(addresses, |writer, (node, address)| {
        writer.i32(node.get());
        writer.string(address);
    });
}

pub(super) fn read_addresses(reader: &mut Reader<'_>) -> Result<Addresses, DecodeError> {
    let all = reader.array(|reader| {
        Ok(BrokerId::from_wire(reader.i32()?).zip(Some(reader.string()?.into_owned())))
    })?;
    Ok(all.into_iter().flatten().collect())
}

/// Returns the bytes in `writer`, or an empty vector if encoding failed, for example because a
/// string was too long.
pub(super) fn encoded_bytes(writer: Writer) -> Vec<u8> {
    let bytes = writer.finish().ok().and_then(Segments::into_bytes);
    bytes.unwrap_or_default().to_vec()
}

/// A checksum of `--peers` that does not depend on the order of the entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PeersDigest(pub(super) u32);

impl PeersDigest {
    pub(super) fn of(peers: &[Peer]) -> Self {
        let sorted: BTreeSet<String> = peers
            .iter()
            .map(|peer| match peer.id {
                Some(id) => format!("{id}@{}:{},", peer.host, peer.port),
                None => format!("{}:{},", peer.host, peer.port),
            })
            .collect_tree();
        let mut hasher = crc32fast::Hasher::new();
        for peer in sorted {
            hasher.update(peer.as_bytes());
        }
        Self(hasher.finalize())
    }
}

/// The reason why a `Hello` could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum HelloError {
    #[error("the peer is not an ottla node")]
    Magic,
    #[error("node id {0} is negative")]
    Node(i32),
    #[error(transparent)]
    Malformed(#[from] DecodeError),
}

impl Hello {
    /// Encodes this `Hello` as a request.
    pub(super) fn encode(&self) -> Vec<u8> {
        self.encode_response(&KnownAddresses::default())
    }

    /// Encodes this `Hello` as a response, and appends `known`, the node addresses that this node
    /// knows.
    pub(super) fn encode_response(&self, known: &KnownAddresses) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.i32(MAGIC);
        writer.i16(VERSION);
        writer.i32(self.node.get());
        writer.uuid(self.directory);
        writer.uuid(self.cluster.unwrap_or_default());
        writer.bool(self.is_initialized);
        writer.i32(i32::from_be_bytes(self.peers.0.to_be_bytes()));
        if let Some(peers) = &known.peers {
            writer.array(peers, |writer, peer| {
                writer.i32(peer.id.map_or(-1, BrokerId::get));
                writer.string(&peer.host);
                writer.u16(peer.port);
            });
        }
        if let Some(members) = &known.members {
            writer.uuid(self.incarnation.unwrap_or_default());
            write_addresses(&mut writer, members);
        }
        encoded_bytes(writer)
    }

    /// The id that all members of one quorum share: the id from the last recovery, restore or
    /// import, or else the cluster id.
    pub(super) fn quorum_id(&self) -> Option<Uuid> {
        self.incarnation.or(self.cluster)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, HelloError> {
        Ok(Self::decode_response(bytes)?.0)
    }

    pub(super) fn decode_response(bytes: &[u8]) -> Result<(Self, KnownAddresses), HelloError> {
        let mut reader = Reader::new(bytes);
        let mut hello = Self::read_fixed_fields(&mut reader)?;
        let mut known = KnownAddresses::default();
        if reader.remaining() > 0 {
            known.peers = Some(reader.array(|reader| {
                Ok(Peer {
                    id: BrokerId::from_wire(reader.i32()?),
                    host: reader.string()?.into_owned(),
                    port: reader.u16()?,
                })
            })?);
        }
        if reader.remaining() > 0 {
            hello.incarnation = Some(reader.uuid()?).filter(|id| !id.is_nil());
            known.members = Some(read_addresses(&mut reader)?);
        }
        Ok((hello, known))
    }

    fn read_fixed_fields(reader: &mut Reader<'_>) -> Result<Self, HelloError> {
        if reader.i32()? != MAGIC {
            return Err(HelloError::Magic);
        }
        let _version = reader.i16()?;
        let node = reader.i32()?;
        Ok(Self {
            node: BrokerId::from_wire(node).ok_or(HelloError::Node(node))?,
            directory: reader.uuid()?,
            cluster: Some(reader.uuid()?).filter(|cluster| !cluster.is_nil()),
            is_initialized: reader.bool()?,
            incarnation: None,
            peers: PeersDigest(u32::from_be_bytes(reader.i32()?.to_be_bytes())),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(id: i32, host: &str) -> Peer {
        Peer {
            id: BrokerId::from_wire(id),
            host: host.to_owned(),
            port: 9093,
        }
    }

    #[test]
    fn a_hello_round_trips_and_tolerates_trailing_fields() {
        for cluster in [None, Some(Uuid::from_u128(5))] {
            let hello = Hello {
                node: BrokerId::from_wire(3).unwrap(),
                directory: Uuid::from_u128(7),
                cluster,
                is_initialized: cluster.is_some(),
                peers: PeersDigest(u32::MAX),
                incarnation: cluster,
            };
            let mut bytes = hello.encode_response(&KnownAddresses {
                peers: Some(Vec::new()),
                members: Some(Vec::new()),
            });
            assert_eq!(Hello::decode(&bytes), Ok(hello));
            bytes.push(1);
            assert_eq!(Hello::decode(&bytes), Ok(hello));
            // A truncated message is rejected, unless it ends just before an optional part: after
            // the fixed fields (47 bytes) or after the empty peer list (51 bytes).
            for cut in (0..bytes.len() - 1).filter(|cut| ![47, 51].contains(cut)) {
                assert!(Hello::decode(&bytes[..cut]).is_err());
            }
        }
        assert_eq!(Hello::decode(b"GET / HTTP/1.1"), Err(HelloError::Magic));
    }

    /// Checks each byte against docs/formats/hello.md.
    #[test]
    fn the_encoding_matches_the_docs() {
        let hello = Hello {
            node: BrokerId::from_wire(3).unwrap(),
            directory: Uuid::from_bytes([0xd1; 16]),
            cluster: Some(Uuid::from_bytes([0xc1; 16])),
            is_initialized: true,
            peers: PeersDigest(0x0102_0304),
            incarnation: None,
        };
        let fields = [
            &b"OTHE"[..],
            &[0, 1],
            &[0, 0, 0, 3],
            &[0xd1; 16],
            &[0xc1; 16],
            &[1],
            &[1, 2, 3, 4],
        ];
        assert_eq!(hello.encode(), fields.concat());
        let mut bytes = fields.concat();
        let mut known = KnownAddresses::default();
        assert_eq!(Hello::decode_response(&bytes), Ok((hello, known.clone())));
        known.peers = Some(vec![peer(2, "b")]);
        bytes.extend([0, 0, 0, 1, 0, 0, 0, 2, 0, 1, b'b', 0x23, 0x85]);
        assert_eq!(Hello::decode_response(&bytes), Ok((hello, known.clone())));
        known.members = Some(vec![(hello.node, "c:1".to_owned())]);
        bytes.extend([&[0; 16][..], &[0, 0, 0, 1, 0, 0, 0, 3, 0, 3], b"c:1"].concat());
        assert_eq!(hello.encode_response(&known), bytes);
        assert_eq!(Hello::decode_response(&bytes), Ok((hello, known)));
        let peers = PeersDigest::of(&[peer(2, "b"), peer(1, "a")]);
        assert_eq!(peers.0, crc32fast::hash(b"1@a:9093,2@b:9093,"));
    }

    #[test]
    fn the_peers_digest_depends_on_the_entries_but_not_their_order() {
        let digest = |peers: &[Peer]| PeersDigest::of(peers);
        let a = peer(1, "a");
        let b = peer(2, "b");
        assert_eq!(
            digest(&[a.clone(), b.clone()]),
            digest(&[b.clone(), a.clone()])
        );
        assert_ne!(digest(&[a.clone(), b]), digest(&[a.clone(), peer(2, "c")]));
        assert_ne!(digest(std::slice::from_ref(&a)), digest(&[a, peer(2, "b")]));
    }
}
