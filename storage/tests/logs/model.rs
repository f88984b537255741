//! Compares a log with a plain list of batches under random appends, truncations and reads.

use std::path::Path;
use std::sync::Arc;

use ottla_sim_disk::SimDisk;
use ottla_storage::LeaderEpoch;
use proptest::prelude::*;

use crate::support::*;

#[derive(Clone, Debug)]
enum LogOperation {
    Append { records: usize },
    Truncate { back: u32 },
    Restart { ahead: u32 },
    Reopen,
    Elect,
}

fn operation_strategy() -> impl Strategy<Value = LogOperation> {
    prop_oneof![
        6 => (1..5_usize).prop_map(|records| LogOperation::Append { records }),
        2 => (0..30_u32).prop_map(|back| LogOperation::Truncate { back }),
        1 => (0..5_u32).prop_map(|ahead| LogOperation::Restart { ahead }),
        1 => Just(LogOperation::Reopen),
        2 => Just(LogOperation::Elect),
    ]
}

/// The expected state of the log: its start offset, and for each batch the base offset, the leader
/// epoch and the record values.
#[derive(Debug, Default)]
struct ExpectedLog {
    start: i64,
    batches: Vec<(i64, u16, Vec<String>)>,
}

impl ExpectedLog {
    fn end_offset(&self) -> i64 {
        self.batches
            .last()
            .map_or(self.start, |(base, _, values)| base + values.len() as i64)
    }

    fn records(&self) -> Vec<(i64, String)> {
        let batches = self.batches.iter();
        batches
            .flat_map(|(base, _, values)| (*base..).zip(values.iter().cloned()))
            .collect()
    }

    /// The expected end offset of the leader epoch `epoch` (invariant R6, KIP-101). That is the
    /// base offset of the first batch with a later epoch, or the log end offset if there is no such
    /// batch.
    fn epoch_end_offset(&self, epoch: u16, latest: u16) -> i64 {
        let later = self.batches.iter().find(|(_, of, _)| *of > epoch);
        match later {
            Some((base, _, _)) if epoch < latest => *base,
            _ => self.end_offset(),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn a_log_matches_its_model_under_random_appends_and_truncations(steps in prop::collection::vec(operation_strategy(), 1..60)) {
        let bench = start(Arc::new(SimDisk::new().mount()), Path::new("/data")).unwrap();
        let config = small_config();
        let mut log = bench.create(key(0), &config).unwrap();
        let mut model = ExpectedLog::default();
        let mut leader = 0_u16;
        let mut number = 0;
        for step in steps {
            match step {
                LogOperation::Append { records } => {
                    let values: Vec<_> = (0..records).map(|_| { number += 1; format!("v{number}") }).collect();
                    let refs: Vec<_> = values.iter().map(String::as_str).collect();
                    append_values(&mut log, epoch(leader), &refs);
                    model.batches.push((model.end_offset(), leader, values));
                }
                LogOperation::Truncate { back } => {
                    let target = log.log_end().saturating_sub(u64::from(back)).max(log.log_start());
                    let end = log.truncate_to(target, arrival().now).unwrap();
                    model.batches.retain(|(base, _, values)| base + values.len() as i64 <= target.get());
                    prop_assert_eq!(end.get(), model.end_offset(), "the whole batch that holds the cut goes");
                    bench.dir.run_pending();
                    prop_assert!(log.is_ready());
                }
                LogOperation::Restart { ahead } => {
                    let start = log.log_end().saturating_add(u64::from(ahead));
                    log.restart_at(start, arrival().now).unwrap();
                    bench.dir.run_pending();
                    model = ExpectedLog { start: start.get(), batches: Vec::new() };
                }
                LogOperation::Reopen => {
                    bench.close(log);
                    log = bench.create(key(0), &config).unwrap();
                }
                LogOperation::Elect => leader += 1,
            }
            prop_assert_eq!(contents(&log), model.records());
            prop_assert_eq!(log.log_end().get(), model.end_offset());
        }
        let latest = model.batches.last().map_or(0, |(_, epoch, _)| *epoch);
        for (_, of, _) in &model.batches {
            let found = log.view().end_offset_for(LeaderEpoch::from(*of)).unwrap();
            prop_assert_eq!(found.end.get(), model.epoch_end_offset(*of, latest));
        }
    }
}
