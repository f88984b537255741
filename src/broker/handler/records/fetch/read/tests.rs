//! Tests for reading a partition that changes during the fetch.

use std::sync::Arc;

use ottla_metadata::{PartitionIndex, TopicId};

use super::*;
use crate::handler::tests::with_test_node;

/// Guards against KAFKA-9807 and KAFKA-9835. Kafka read the last stable offset, the high watermark
/// and the records at different times. Consumers could therefore get uncommitted records that were
/// appended in between.
#[test]
fn a_read_ignores_records_appended_after_its_view_was_taken() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        world.append().await;
        let id = topic_id(&world.broker.metadata.image());
        let replica = world.broker.replicas.find(id, PartitionIndex::ZERO);
        let replica = replica.unwrap();
        let View::Led(seen) = &*replica.view_owned() else {
            panic!("not led")
        };
        let size = seen.log.size_bytes();
        let ask = PartitionAsk {
            stream_id: 0,
            sent: None,
            fetch_offset: 0,
            max_bytes: 1 << 20,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            log_start_offset: -1,
        };
        world.append().await;
        for is_read_committed in [false, true] {
            let reader = Reader {
                is_follower: false,
                is_read_committed,
                bytes_left: 1 << 20,
                is_one_batch_due: true,
            };
            let read = read_led(seen, &ask, reader).unwrap();
            assert_eq!((read.high_watermark, read.last_stable_offset), (1, 1));
            assert_eq!(read.range.map(|range| range.len()), Some(size));
        }
    });
}

fn topic_id(image: &Arc<ottla_metadata::MetadataImage>) -> TopicId {
    image.topics().by_name("t").unwrap().id()
}
