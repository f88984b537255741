//! Tests each format with golden files, round trips and arbitrary input.
//!
//! A golden file holds the bytes that this version writes. If a comparison fails, the format has
//! changed. Such a change needs a new format version and a new golden file, and the old file must
//! remain readable. `OTTLA_BLESS=1` writes the golden files that are missing.

use std::path::Path;

use proptest::prelude::*;

use crate::archive::{
    self, EntryRecord, LogIdRecord, MemberRecord, MembershipRecord, PayloadRecord,
    SnapshotMetaRecord, VoteRecord,
};
use crate::log::frame::{self, Content, FrameChainState, Kind, SegmentHeaderRecord};
use crate::rpc::{
    self, Answer, AppendAnswer, Call, Envelope, MemberIdentity, Refusal, Request, Response,
};
use crate::snapshot;
use crate::{convert, inspect};

fn assert_matches_golden_file(name: &str, bytes: &[u8]) -> Vec<u8> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/golden")
        .join(name);
    if !path.exists() && std::env::var_os("OTTLA_BLESS").is_some() {
        std::fs::write(&path, bytes).unwrap();
    }
    let golden = std::fs::read(&path).unwrap();
    assert_eq!(bytes, golden, "the bytes of {name} have changed");
    golden
}

fn log_id(term: u64, index: u64) -> LogIdRecord {
    LogIdRecord { term, index }
}

fn sample_membership() -> MembershipRecord {
    let member = |node: u64| MemberRecord {
        node,
        directory: [u8::try_from(node).unwrap(); 16],
        address: format!("node-{node}.example:9093"),
    };
    MembershipRecord {
        voters: vec![vec![1, 2, 3], vec![1, 2]],
        members: vec![member(1), member(2), member(3), member(4)],
    }
}

fn sample_entries() -> Vec<EntryRecord> {
    let entry = |index, payload| EntryRecord {
        id: log_id(5, index),
        payload,
    };
    vec![
        entry(10, PayloadRecord::Blank),
        entry(11, PayloadRecord::Command(b"a command".to_vec())),
        entry(12, PayloadRecord::Command(Vec::new())),
        entry(13, PayloadRecord::Membership(sample_membership())),
    ]
}

fn sample_vote() -> VoteRecord {
    VoteRecord {
        term: 5,
        voted_for: Some(2),
        is_committed: true,
    }
}

#[test]
fn a_segment_matches_its_golden_file() {
    let mut bytes = Vec::new();
    let mut chain_state = FrameChainState {
        sequence: 100,
        chain: 0x0102_0304,
    };
    let header = SegmentHeaderRecord {
        number: 7,
        vote: Some(sample_vote()),
        committed: Some(log_id(4, 8)),
        purged: Some(log_id(3, 5)),
        last: Some(log_id(4, 9)),
    };
    let mut put = |kind, durable, body: &[u8]| {
        frame::encode(&mut bytes, &mut chain_state, kind, durable, body);
    };
    put(Kind::Segment, 0, &archive::to_bytes(&header));
    for entry in sample_entries() {
        put(Kind::Entry, 0, &archive::to_bytes(&entry));
    }
    put(Kind::Vote, 512, &archive::to_bytes(&sample_vote()));
    put(Kind::Committed, 512, &archive::to_bytes(&log_id(5, 11)));
    put(Kind::Truncate, 512, &archive::to_bytes(&12_u64));
    put(Kind::Purge, 512, &archive::to_bytes(&log_id(5, 10)));
    let golden = assert_matches_golden_file("log-segment.v1", &bytes);

    let mut position = 0;
    let mut contents = Vec::new();
    while position < golden.len() {
        let frame = frame::decode(&golden, position).unwrap();
        contents.push(frame.content);
        position = frame.end;
    }
    let mut expected = vec![Content::Segment(header)];
    expected.extend(
        sample_entries()
            .iter()
            .map(|entry| Content::Entry(entry.id)),
    );
    expected.extend([
        Content::Vote(sample_vote()),
        Content::Committed(log_id(5, 11)),
        Content::Truncate(12),
        Content::Purge(log_id(5, 10)),
    ]);
    assert_eq!(contents, expected);
    assert_eq!(inspect::segment(&golden).flatten().count(), expected.len());
}

#[test]
fn a_snapshot_matches_its_golden_file() {
    let meta = SnapshotMetaRecord {
        last: Some(log_id(5, 13)),
        membership_at: Some(log_id(5, 13)),
        membership: sample_membership(),
        id: "5-13".to_owned(),
    };
    let golden = assert_matches_golden_file("snapshot.v1", &snapshot::encode(&meta, b"the state"));
    let view = snapshot::decode(&golden).unwrap();
    assert_eq!(view.meta, meta);
    assert_eq!(view.state, b"the state");
}

#[test]
fn rpc_requests_and_responses_match_their_golden_files() {
    let address = Envelope {
        cluster: [0xc; 16],
        from: MemberIdentity {
            node: 1,
            directory: [1; 16],
        },
        to: MemberIdentity {
            node: 2,
            directory: [2; 16],
        },
    };
    let meta = SnapshotMetaRecord {
        last: Some(log_id(5, 13)),
        membership_at: None,
        membership: sample_membership(),
        id: "5-13".to_owned(),
    };
    let previous = Some(log_id(4, 9));
    let committed = Some(log_id(4, 8));
    let data = b"a piece".to_vec();
    let calls = [
        (
            "append",
            Call::Append {
                vote: sample_vote(),
                previous,
                entries: sample_entries(),
                committed,
            },
        ),
        (
            "vote",
            Call::Vote {
                vote: sample_vote(),
                last: None,
            },
        ),
        (
            "snapshot",
            Call::Snapshot {
                vote: sample_vote(),
                meta,
                offset: 7,
                data,
                is_last: true,
            },
        ),
    ];
    for (name, call) in calls {
        let request = Request { address, call };
        let golden = assert_matches_golden_file(
            &format!("rpc-{name}-request.v1"),
            &rpc::encode_request(&request),
        );
        assert_eq!(rpc::decode_request(&golden), Ok(request));
        assert_eq!(rpc::decode_response(&golden), Err(Refusal::Malformed));
    }
    let expected = ("5-13".to_owned(), 7);
    let found = ("4-9".to_owned(), 0);
    let answers = [
        ("refused", Answer::Refused(Refusal::NotAddressed)),
        ("append", Answer::Append(AppendAnswer::Success)),
        (
            "append-part",
            Answer::Append(AppendAnswer::PartialSuccess(Some(log_id(5, 11)))),
        ),
        ("append-conflict", Answer::Append(AppendAnswer::Conflict)),
        (
            "append-vote",
            Answer::Append(AppendAnswer::HigherVote(sample_vote())),
        ),
        (
            "vote",
            Answer::Vote {
                vote: sample_vote(),
                is_granted: true,
                last: Some(log_id(4, 9)),
            },
        ),
        (
            "snapshot",
            Answer::Snapshot {
                vote: sample_vote(),
            },
        ),
        (
            "snapshot-mismatch",
            Answer::SnapshotMismatch { expected, found },
        ),
    ];
    for (name, answer) in answers {
        let response = Response { address, answer };
        let golden = assert_matches_golden_file(
            &format!("rpc-{name}-response.v1"),
            &rpc::encode_response(&response),
        );
        assert_eq!(rpc::decode_response(&golden), Ok(response));
    }
}

fn any_log_id() -> impl Strategy<Value = LogIdRecord> {
    (any::<u64>(), any::<u64>()).prop_map(|(term, index)| LogIdRecord { term, index })
}

fn any_membership() -> impl Strategy<Value = MembershipRecord> {
    let member =
        (any::<u64>(), any::<[u8; 16]>(), ".{0,20}").prop_map(|(node, directory, address)| {
            MemberRecord {
                node,
                directory,
                address,
            }
        });
    let voters = prop::collection::vec(prop::collection::vec(any::<u64>(), 0..4), 0..3);
    (voters, prop::collection::vec(member, 0..4))
        .prop_map(|(voters, members)| MembershipRecord { voters, members })
}

fn any_entry() -> impl Strategy<Value = EntryRecord> {
    let payload = prop_oneof![
        Just(PayloadRecord::Blank),
        prop::collection::vec(any::<u8>(), 0..300).prop_map(PayloadRecord::Command),
        any_membership().prop_map(PayloadRecord::Membership),
    ];
    (any_log_id(), payload).prop_map(|(id, payload)| EntryRecord { id, payload })
}

proptest! {
    #[test]
    fn entries_round_trip_through_frames(
        entries in prop::collection::vec(any_entry(), 1..6),
        sequence in 0..u64::MAX - 10,
        chain: u32,
        durable: u32,
    ) {
        let mut bytes = Vec::new();
        let begun = FrameChainState { sequence, chain };
        let mut chain_state = begun;
        for entry in &entries {
            let archive = archive::to_bytes(entry);
            frame::encode(&mut bytes, &mut chain_state, Kind::Entry, durable, &archive);
        }
        let mut chain_state = begun;
        let mut position = 0;
        for entry in &entries {
            let frame = frame::decode_chained(&bytes, position, &mut chain_state).unwrap();
            prop_assert_eq!(frame.durable, durable);
            prop_assert_eq!(&frame.content, &Content::Entry(entry.id));
            let body = bytes::Bytes::copy_from_slice(&bytes[frame.body.clone()]);
            let in_place = convert::decode_entry_in_place(&body).unwrap();
            prop_assert_eq!(in_place.log_id, crate::engine::LogId::from(entry.id));
            let owned = archive::from_bytes::<EntryRecord>(&body);
            prop_assert_eq!(owned.as_ref(), Some(entry));
            position = frame.end;
        }
        prop_assert_eq!(position, bytes.len());
    }

    /// Each frame is tied to the checksum of the frame before it (`chain`). Decoding with the
    /// checksum `other` simulates a wrong predecessor.
    #[test]
    fn a_frame_with_the_wrong_sequence_or_predecessor_is_rejected(
        entry in any_entry(), sequence in 0..u64::MAX - 10, chain: u32, other: u32,
    ) {
        prop_assume!(chain != other);
        let mut bytes = Vec::new();
        let archive = archive::to_bytes(&entry);
        let mut chain_state = FrameChainState { sequence, chain };
        frame::encode(&mut bytes, &mut chain_state, Kind::Entry, 0, &archive);
        let mut elsewhere = FrameChainState { sequence: sequence + 1, chain };
        prop_assert!(frame::decode_chained(&bytes, 0, &mut elsewhere).is_err());
        let mut otherwise = FrameChainState { sequence, chain: other };
        prop_assert!(frame::decode_chained(&bytes, 0, &mut otherwise).is_err());
    }

    #[test]
    fn decoding_arbitrary_bytes_does_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
        run_all_decoders(&bytes);
    }

    /// Wraps the random bytes in a frame with a valid checksum, so that they reach the rkyv
    /// decoder.
    #[test]
    fn decoding_a_valid_frame_with_an_arbitrary_body_does_not_panic(
        body in prop::collection::vec(any::<u8>(), 0..300), kind in 0..8_u8,
    ) {
        let mut bytes = Vec::new();
        let kinds = [Kind::Segment, Kind::Entry, Kind::Vote, Kind::Committed, Kind::Truncate];
        let kind = kinds.get(usize::from(kind)).copied().unwrap_or(Kind::Purge);
        frame::encode(&mut bytes, &mut FrameChainState { sequence: 1, chain: 0 }, kind, 0, &body);
        run_all_decoders(&bytes);
        let _ = archive::from_bytes::<Request>(&body);
        let _ = archive::from_bytes::<Response>(&body);
        let _ = archive::from_bytes::<SnapshotMetaRecord>(&body);
        let _ = convert::decode_entry_in_place(&body.into());
    }
}

fn run_all_decoders(bytes: &[u8]) {
    for position in 0..bytes.len().min(64) {
        let _ = frame::decode(bytes, position);
    }
    let _ = inspect::segment(bytes).count();
    let _ = inspect::snapshot(bytes);
    let _ = rpc::decode_request(bytes);
    let _ = rpc::decode_response(bytes);
}
