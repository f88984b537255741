//! Runs openraft's storage test suite against the log and the state machine, on an in-memory file
//! system.

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};

use super::LogStore;
use crate::config::{IoMode, RaftConfig};
use crate::engine::Types;
use crate::fs::Fs;
use crate::fs::memory::MemoryFs;
use crate::machine::StateMachineAdapter;
use crate::ports::StateMachine;
use crate::snapshot::SnapshotStore;
use crate::types::{ClusterId, DirectoryId, LogIndex, NodeId};

#[derive(Default)]
struct NoopMachine;

impl StateMachine for NoopMachine {
    fn apply(&mut self, _: LogIndex, _: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn snapshot(&self) -> Vec<u8> {
        b"nothing".to_vec()
    }

    fn restore(&mut self, _: LogIndex, state: &[u8]) -> Result<(), Box<dyn Error + Send + Sync>> {
        if state == b"nothing" {
            Ok(())
        } else {
            Err("not a snapshot of nothing".into())
        }
    }
}

struct MemoryStoreBuilder;

impl StoreBuilder<Types, LogStore, StateMachineAdapter> for MemoryStoreBuilder {
    async fn build(&self) -> Result<((), LogStore, StateMachineAdapter), StorageError<Types>> {
        let mut config = RaftConfig::new(ClusterId::default(), NodeId(0), DirectoryId::default());
        // Use small segments, so that the suite's longest log spans several segments.
        config.segment_size = 4 << 10;
        let fs: Arc<dyn Fs> = Arc::new(MemoryFs::default());
        let log = LogStore::open(&fs, PathBuf::from("/log"), &config, None).unwrap();
        let path = PathBuf::from("/snapshots");
        let snapshots = SnapshotStore::open(fs, path, IoMode::Thread).unwrap();
        let machine = StateMachineAdapter::open(Box::new(NoopMachine), snapshots, &config).unwrap();
        Ok(((), log, machine))
    }
}

#[tokio::test]
async fn the_storage_suite_of_openraft_passes() {
    Suite::test_all(MemoryStoreBuilder).await.unwrap();
}
