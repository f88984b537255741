//! Kafka's rules for uploads and for retention over both tiers.

use ottla_metadata::remote::ObjectRef;

use super::*;

/// Segments of 10 offsets and 100 bytes, each written at the second of its end. The offsets 0..40
/// are uploaded, and 20..70 are local.
fn survey(tiering: Tiering) -> Survey {
    let segments: Vec<_> = (3..=7_u32)
        .map(|number| {
            let time = WallMillis::from_millis(i64::from(number) * 10_000);
            SegmentOutline {
                end: (number * 10).into(),
                bytes: 100,
                newest: time,
                written: time,
                is_sealed: number < 7,
            }
        })
        .collect();
    let manifest = Some(ObjectRef {
        number: 40,
        generation: 0,
        nonce: 0,
        size: 0,
        checksum: 0,
    });
    let oldest = Extent {
        end: 10,
        bytes: 100,
        newest_ms: 10_000,
    };
    Survey {
        now: WallMillis::from_millis(75_000),
        expiry: WallMillis::from_millis(75_000),
        tiering: Tiering {
            is_copying: true,
            ..tiering
        },
        generation: 0,
        log: RemoteLog {
            end: 40,
            bytes: 400,
            newest_ms: 40_000,
            oldest,
            manifest,
            ..RemoteLog::default()
        },
        is_recorded: true,
        lost: BTreeMap::new(),
        trusts_store: true,
        may_have_forgotten: false,
        local_start: 20,
        stable_end: 70,
        high_watermark: 70,
        pending: segments[2..].to_vec(),
        segments,
    }
}

fn with(change: fn(&mut Tiering)) -> Survey {
    let mut tiering = Tiering::default();
    change(&mut tiering);
    survey(tiering)
}

#[test]
fn a_stable_segment_is_due_when_either_lag_or_local_retention_is_reached() {
    let at_once = with(|it| it.copy_lag = Some(Duration::ZERO));
    assert_eq!(at_once.due().len(), 2);
    assert_eq!(
        Survey {
            stable_end: 59,
            ..at_once
        }
        .due()
        .len(),
        1
    );
    assert_eq!(with(|_| ()).due().len(), 0);
    assert_eq!(
        with(|it| it.copy_lag = Some(Duration::from_secs(20)))
            .due()
            .len(),
        1
    );
    assert_eq!(with(|it| it.copy_lag_size = Some(200)).due().len(), 1);
    assert_eq!(
        with(|it| it.local_retention = Some(Duration::from_secs(1)))
            .due()
            .len(),
        3
    );
}

/// T1.
#[test]
fn local_retention_stops_at_the_recorded_uploads() {
    assert_eq!(
        with(|it| it.local_retention_size = Some(401)).local_start_due(),
        20
    );
    assert_eq!(
        with(|it| it.local_retention_size = Some(400)).local_start_due(),
        30
    );
    assert_eq!(
        with(|it| it.local_retention_size = Some(0)).local_start_due(),
        40
    );
    assert_eq!(
        with(|it| it.local_retention = Some(Duration::ZERO)).local_start_due(),
        40
    );
}

#[test]
fn records_in_both_tiers_count_once() {
    assert!(!with(|it| it.retention_size = Some(601)).has_expired_chunk());
    assert!(with(|it| it.retention_size = Some(600)).has_expired_chunk());
}

#[test]
fn records_that_were_never_uploaded_expire_without_the_store() {
    assert_eq!(
        with(|it| it.retention_size = Some(301)).start_due_without_store(),
        0
    );
    assert_eq!(
        with(|it| it.retention_size = Some(200)).start_due_without_store(),
        50
    );
    let old = with(|it| it.retention = Some(Duration::from_secs(1)));
    assert_eq!(old.start_due_without_store(), 70);
    assert_eq!(
        Survey {
            high_watermark: 69,
            ..old
        }
        .start_due_without_store(),
        60
    );
}
