//! `ottla import kafka` on directories that the tests write in Kafka's formats. The proof
//! `migration/import` uses Kafka itself.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use ottla::wire::writer::Writer;
use ottla_storage::batch::{BatchBuilder, NewRecord};
use ottla_storage::time::WallMillis;
use ottla_storage::{LeaderEpoch, Offset};
use rustix::fs::{FlockOperation, fcntl_lock};
use uuid::Uuid;

use crate::lab::run::Done;
use crate::lab::{IDS, Lab, assert_says, until};

const ORDERS: Uuid = Uuid::from_u128(0xabcd);
const METADATA: &str = "__cluster_metadata-0/00000000000000000000.log";
const SEGMENT: &str = "orders-0/00000000000000000000.log";
const LATER_SEGMENT: &str = "orders-0/00000000000000000009.log";

/// A metadata record of this type, in version 0.
fn record(kind: u32, fields: impl FnOnce(&mut Writer)) -> Vec<u8> {
    let mut writer = Writer::new();
    writer.set_flexible(true);
    for number in [1, kind, 0] {
        writer.varint(number);
    }
    fields(&mut writer);
    writer.no_tags();
    writer.finish().unwrap().into_bytes().unwrap().to_vec()
}

fn version(level: i16) -> Vec<u8> {
    record(12, |writer| {
        writer.string("metadata.version");
        writer.i16(level);
    })
}

fn setting(key: &str, value: &str) -> Vec<u8> {
    record(4, |writer| {
        writer.i8(2);
        for text in ["orders", key, value] {
            writer.string(text);
        }
    })
}

/// A cluster of these brokers, which all hold the partition `orders-0` and are in sync.
fn cluster(brokers: &[i32]) -> Vec<Vec<u8>> {
    let mut records = vec![version(21)];
    records.extend(brokers.iter().map(|id| {
        record(0, |writer| {
            writer.i32(*id);
            writer.uuid(Uuid::max());
            writer.i64(7);
            // It has no endpoints, no features and no rack, and is not fenced.
            writer.raw(&[1, 1, 0, 0]);
        })
    }));
    records.push(record(2, |writer| {
        writer.string("orders");
        writer.uuid(ORDERS);
    }));
    records.push(record(3, |writer| {
        writer.i32(0);
        writer.uuid(ORDERS);
        for list in [brokers, brokers, &[], &[]] {
            writer.array(list, |writer, id| writer.i32(*id));
        }
        for leader_and_epochs in [1, 5, 5] {
            writer.i32(leader_and_epochs);
        }
    }));
    records.push(setting("retention.ms", "-1"));
    records
}

fn write_log(path: &Path, values: &[impl AsRef<[u8]>]) {
    let batches = (0_u32..).zip(values).flat_map(|(at, value)| {
        let mut batch = BatchBuilder::new()
            .base_offset(Offset::from(at))
            .leader_epoch(LeaderEpoch::from(5_u16));
        batch
            .append(&NewRecord {
                timestamp: WallMillis::from_millis(1),
                key: None,
                value: Some(value.as_ref()),
                headers: &[],
            })
            .unwrap();
        batch.build().unwrap()
    });
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, batches.collect::<Vec<_>>()).unwrap();
}

fn kafka(lab: &Lab, id: i32, metadata: &[Vec<u8>], values: &[&str]) -> PathBuf {
    let dir = lab.path(&format!("kafka-{id}"));
    write_log(&dir.join(METADATA), metadata);
    write_log(&dir.join(SEGMENT), values);
    fs::write(
        dir.join("meta.properties"),
        format!("version=1\ncluster.id=from-kafka\nnode.id={id}\n"),
    )
    .unwrap();
    dir
}

fn import(lab: &Lab, id: i32, flags: &str) -> Done {
    lab.try_run(
        &format!("import kafka kafka-{id} --id {id} --data data-{id} {flags}"),
        "",
    )
}

fn values(lab: &Lab) -> String {
    lab.run("consume orders --from-beginning --exit", "")
}

#[test]
fn one_node_comes_along_without_an_unfinished_metadata_transaction() {
    let mut lab = Lab::alone();
    let mut metadata = cluster(&[1]);
    metadata.extend([
        setting("vendor.feature", "on"),
        record(23, |_| ()),
        record(9, |writer| writer.uuid(ORDERS)),
    ]);
    kafka(&lab, 1, &metadata, &["a", "b"]);
    let report = import(&lab, 1, "--dry-run").succeeded();
    assert!(
        report.contains("left out: setting vendor.feature of topic orders"),
        "{report}"
    );
    assert!(!lab.data(1).exists());

    // This is what an import leaves behind when it is killed.
    write_log(&lab.data(1).join(SEGMENT), &["a"]);
    lab.write(
        "data-1/meta.properties",
        "#\nversion=1\nnode.id=1\nottla.import=unfinished\n",
    );
    let refused = lab.try_run(
        "node start --data data-1 --listen 127.0.0.1:0 --http off",
        "",
    );
    assert!(
        refused
            .stderr()
            .contains("`ottla import kafka` has not finished")
    );

    import(&lab, 1, "").succeeded();
    import(&lab, 1, "").assert_failed(&["not empty"]);
    lab.start_all();
    lab.run("produce orders", "c\n");
    lab.crash_and_restart(1);
    assert_eq!(values(&lab), "a\nb\nc\n");
    assert_eq!(lab.json("cluster status")["cluster_id"], "from-kafka");
    assert_eq!(
        lab.run("topic config get orders flush.on.ack", ""),
        "false\n"
    );
}

/// The import copies the last segment, and tries to give the copy the time of the original.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn an_import_needs_no_permission_to_set_file_times() {
    let mut lab = Lab::alone().with_machines();
    lab.set_machine(1, "foreign-files", 1);
    kafka(&lab, 1, &cluster(&[1]), &["a", "b"]);
    lab.run_on_machine(1, "import kafka kafka-1 --id 1 --data data-1")
        .succeeded();
    lab.start_all();
    assert_eq!(values(&lab), "a\nb\n");
}

#[test]
fn what_cannot_be_taken_whole_is_refused_and_leaves_nothing() {
    let lab = Lab::alone();
    let assert_refused = |words: &[&str]| {
        for flags in ["--dry-run", ""] {
            import(&lab, 1, flags).assert_failed(words);
            assert!(!lab.data(1).exists());
        }
    };
    for (last, words) in [
        (
            setting("remote.storage.enable", "true"),
            "topic orders: it uses tiered storage",
        ),
        (
            setting("cleanup.policy", "archive"),
            "cleanup.policy of topic orders",
        ),
        (version(999), "metadata.version 999"),
        (record(99, |_| ()), "type 99"),
        (record(21, |writer| writer.i8(1)), "ZooKeeper"),
        (record(3, |_| ()), "the record at offset 5"),
    ] {
        kafka(&lab, 1, &[cluster(&[1]), vec![last]].concat(), &["a"]);
        assert_refused(&[words]);
    }
    // Bytes 12 to 16 of an old message are its CRC and its magic.
    for (file, at, words) in [
        (SEGMENT, 12, ["orders-0", "before Kafka 0.11"]),
        (METADATA, 30, [METADATA, "damaged"]),
    ] {
        let path = kafka(&lab, 1, &cluster(&[1]), &["a"]).join(file);
        let mut bytes = fs::read(&path).unwrap();
        bytes[at..at + 5].fill(1);
        fs::write(path, bytes).unwrap();
        assert_refused(&words);
    }
    let dir = kafka(&lab, 1, &cluster(&[1]), &["a"]);
    lab.try_run("import kafka kafka-1 --data new/../kafka-1/new", "")
        .assert_failed(&["overlaps"]);
    lab.try_run("import kafka kafka-1 --id 2", "")
        .assert_failed(&["--id 1"]);
    fs::write(dir.join(LATER_SEGMENT), "").unwrap();
    assert_refused(&["orders-0", "offsets 1 to 8 are missing"]);
    import(&lab, 1, "--allow-gaps --dry-run").succeeded();
    lab.write("kafka-1/.kafka_cleanshutdown", "");
    lab.write("kafka-1/orders-0/leader-epoch-checkpoint", "0\n1\n4 0\n");
    assert_refused(&["orders-0", "contradicts Kafka's checkpoints"]);
    fs::write(dir.join(SEGMENT).with_added_extension("swap"), "").unwrap();
    assert_refused(&[".swap", "Start Kafka once"]);
    fs::remove_dir_all(dir.join("orders-0")).unwrap();
    assert_refused(&["orders-0", "no DIR holds it"]);
    let lock = File::create_new(dir.join(".lock")).unwrap();
    fcntl_lock(&lock, FlockOperation::NonBlockingLockExclusive).unwrap();
    assert_refused(&["Kafka is running"]);
}

#[test]
fn three_nodes_begin_only_with_the_same_metadata_and_the_longest_log_leads() {
    let mut lab = Lab::three();
    let newer = [cluster(&IDS), vec![setting("segment.ms", "123456")]].concat();
    kafka(&lab, 1, &cluster(&IDS), &["a"]);
    kafka(&lab, 2, &newer, &["a", "b"]);
    kafka(&lab, 3, &cluster(&IDS), &["a", "b", "c"]);
    import(&lab, 1, "").assert_failed(&["several nodes", "--metadata"]);
    import(&lab, 2, "--metadata kafka-1").assert_failed(&["kafka-2 has newer metadata"]);

    let all = "--metadata kafka-1 --metadata kafka-2 --metadata kafka-3";
    for (id, flags) in [(1, "--metadata kafka-1"), (2, all), (3, all)] {
        import(&lab, id, flags).succeeded();
        lab.spawn(id);
    }
    for id in IDS {
        assert_says(lab.node(id), &["not imported from the same metadata"]);
    }
    // The second time, the cluster exists, and node 1 must join it instead of beginning another.
    for expected in ["a\nb\nc\nd\n", "a\nb\nc\nd\nd\n"] {
        lab.kill(1);
        lab.wipe(1);
        import(&lab, 1, all).succeeded();
        lab.start_all();
        until("three voters", || {
            lab.run("quorum status", "").matches("  voter  ").count() == 2
        });
        lab.run("cluster health --wait --brokers 3", "");
        lab.run("produce orders", "d\n");
        assert_eq!(values(&lab), expected);
    }
    assert!(lab.run("topic describe orders", "").contains("123456"));
}

/// The emptied logs have no leader epoch, so the stale log once ranked higher, and its offsets were
/// given out again.
#[test]
fn a_stale_replica_does_not_lead_a_partition_that_retention_has_emptied() {
    let mut lab = Lab::three();
    for id in IDS {
        let dir = kafka(&lab, id, &cluster(&IDS), &["expired"]);
        if id > 1 {
            fs::remove_file(dir.join(SEGMENT)).unwrap();
            fs::write(dir.join(LATER_SEGMENT), "").unwrap();
        }
        import(&lab, id, "--metadata kafka-1").succeeded();
    }
    lab.start_all();
    lab.run("produce orders", "new\n");
    lab.run("cluster health --wait --brokers 3", "");
    assert_eq!(
        lab.run("consume orders --from-beginning --exit -f %o:%v", ""),
        "9:new"
    );
}
