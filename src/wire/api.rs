//! The APIs and versions of the client listener: the one table for advertising and dispatch; and
//! those that a broker asks the controller.
//!
//! W3: what is advertised works in full. The only exception is Produce 0-2: librdkafka before 2.11
//! switches compression off unless they are advertised (KAFKA-18659), so they are advertised,
//! read, and answered with `UnsupportedVersion`.
//! The versions are those of Kafka 4.4.0 without the unstable ones; docs/protocol.md is this table.

use std::fmt;

/// An inclusive range of versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    pub min: i16,
    pub max: i16,
}

impl Versions {
    pub fn contains(self, version: i16) -> bool {
        (self.min..=self.max).contains(&version)
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.min, self.max)
    }
}

/// One row per API, ascending by key. An API without flexible versions names one that it lacks.
macro_rules! apis {
    (
        $(#[$doc:meta])*
        $table:ident {
            $($name:ident $key:literal $min:literal..=$max:literal flexible $flexible:literal,)*
        }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i16)]
        pub enum $table {
            $($name = $key,)*
        }

        impl $table {
            /// Every API, ascending by key.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            pub fn from_code(code: i16) -> Option<Self> {
                match code {
                    $($key => Some(Self::$name),)*
                    _ => None,
                }
            }

            /// Kafka's name of the API.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }

            /// The versions that handlers answer.
            pub fn served(self) -> Versions {
                match self {
                    $(Self::$name => Versions { min: $min, max: $max },)*
                }
            }

            /// Whether messages of the version have compact lengths and tagged fields.
            pub fn is_flexible(self, version: i16) -> bool {
                version >= match self {
                    $(Self::$name => $flexible,)*
                }
            }

            pub fn code(self) -> i16 {
                self as i16
            }
        }

        impl fmt::Display for $table {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

apis! {
    /// An API of the client listener.
    ApiKey {
        Produce 0 3..=13 flexible 9,
        Fetch 1 4..=18 flexible 12,
        ListOffsets 2 1..=11 flexible 6,
        Metadata 3 0..=13 flexible 9,
        OffsetCommit 8 2..=10 flexible 8,
        OffsetFetch 9 1..=10 flexible 6,
        FindCoordinator 10 0..=6 flexible 3,
        JoinGroup 11 0..=9 flexible 6,
        Heartbeat 12 0..=4 flexible 4,
        LeaveGroup 13 0..=5 flexible 4,
        SyncGroup 14 0..=5 flexible 4,
        DescribeGroups 15 0..=6 flexible 5,
        ListGroups 16 0..=5 flexible 3,
        SaslHandshake 17 0..=1 flexible 2,
        ApiVersions 18 0..=5 flexible 3,
        CreateTopics 19 2..=7 flexible 5,
        DeleteTopics 20 1..=6 flexible 4,
        DeleteRecords 21 0..=2 flexible 2,
        InitProducerId 22 0..=5 flexible 2,
        OffsetForLeaderEpoch 23 2..=4 flexible 4,
        AddPartitionsToTxn 24 0..=5 flexible 3,
        AddOffsetsToTxn 25 0..=4 flexible 3,
        EndTxn 26 0..=5 flexible 3,
        WriteTxnMarkers 27 1..=2 flexible 1,
        TxnOffsetCommit 28 0..=6 flexible 3,
        DescribeAcls 29 1..=3 flexible 2,
        CreateAcls 30 1..=3 flexible 2,
        DeleteAcls 31 1..=3 flexible 2,
        DescribeConfigs 32 1..=4 flexible 4,
        AlterConfigs 33 0..=2 flexible 2,
        AlterReplicaLogDirs 34 1..=2 flexible 2,
        DescribeLogDirs 35 1..=5 flexible 2,
        SaslAuthenticate 36 0..=2 flexible 2,
        CreatePartitions 37 0..=3 flexible 2,
        DeleteGroups 42 0..=3 flexible 2,
        ElectLeaders 43 0..=2 flexible 2,
        IncrementalAlterConfigs 44 0..=1 flexible 1,
        AlterPartitionReassignments 45 0..=1 flexible 0,
        ListPartitionReassignments 46 0..=0 flexible 0,
        OffsetDelete 47 0..=0 flexible 1,
        DescribeClientQuotas 48 0..=1 flexible 1,
        AlterClientQuotas 49 0..=1 flexible 1,
        DescribeUserScramCredentials 50 0..=0 flexible 0,
        AlterUserScramCredentials 51 0..=0 flexible 0,
        DescribeQuorum 55 0..=2 flexible 0,
        UpdateFeatures 57 0..=2 flexible 0,
        DescribeCluster 60 0..=2 flexible 0,
        DescribeProducers 61 0..=0 flexible 0,
        UnregisterBroker 64 0..=0 flexible 0,
        DescribeTransactions 65 0..=0 flexible 0,
        ListTransactions 66 0..=2 flexible 0,
        ConsumerGroupHeartbeat 68 0..=1 flexible 0,
        ConsumerGroupDescribe 69 0..=1 flexible 0,
        GetTelemetrySubscriptions 71 0..=0 flexible 0,
        PushTelemetry 72 0..=0 flexible 0,
        ListConfigResources 74 0..=1 flexible 0,
        DescribeTopicPartitions 75 0..=0 flexible 0,
        ShareGroupHeartbeat 76 1..=1 flexible 0,
        ShareGroupDescribe 77 1..=1 flexible 0,
        ShareFetch 78 1..=2 flexible 0,
        ShareAcknowledge 79 1..=2 flexible 0,
        AddRaftVoter 80 0..=1 flexible 0,
        RemoveRaftVoter 81 0..=0 flexible 0,
        DescribeShareGroupOffsets 90 0..=1 flexible 0,
        AlterShareGroupOffsets 91 0..=0 flexible 0,
        DeleteShareGroupOffsets 92 0..=0 flexible 0,
        DescribeLogs 31000 0..=0 flexible 0,
        ReadLogRange 31001 0..=0 flexible 0,
        RepairLogs 31002 0..=0 flexible 0,
        ElectReplica 31003 0..=0 flexible 0,
        ListKeptTopics 31004 0..=0 flexible 0,
        RestoreTopic 31005 0..=0 flexible 0,
        PurgeTopic 31006 0..=0 flexible 0,
        DeferTxnMarker 31007 0..=0 flexible 0,
        TransferQuorum 31010 0..=0 flexible 0,
        DescribeNodes 31011 0..=0 flexible 0,
        ManageMirror 31012 0..=0 flexible 0,
        DescribeMirrors 31013 0..=0 flexible 0,
        UpdateMirror 31014 0..=0 flexible 0,
        DescribeRemote 31015 0..=0 flexible 0,
        ManageRemote 31016 0..=0 flexible 0,
        UpdateRemote 31017 0..=0 flexible 0,
        CoordinateRemote 31018 0..=0 flexible 0,
        ReadProducers 31019 0..=0 flexible 0,
        StoreShareState 31020 0..=0 flexible 0,
        InspectSharePartitions 31021 0..=0 flexible 0,
        CallRegistry 31022 0..=1 flexible 0,
        TakeShareTurn 31023 0..=0 flexible 0,
        DescribeSchedules 31024 0..=0 flexible 0,
        SkipScheduledRecord 31025 0..=0 flexible 0,
    }
}

apis! {
    /// What a broker asks the controller: Kafka's messages, on the quorum listener only and inside
    /// an envelope of ours, so `ApiVersions` does not name them.
    ControllerApi {
        AlterPartition 56 2..=3 flexible 2,
        BrokerRegistration 62 0..=4 flexible 0,
        BrokerHeartbeat 63 0..=2 flexible 0,
        AllocateProducerIds 67 0..=0 flexible 0,
        AssignReplicasToDirs 73 0..=0 flexible 0,
    }
}

/// The first key of the APIs that only ottla has. It is far above Kafka's keys.
const OWN_KEYS_FROM: i16 = 31_000;

impl ApiKey {
    /// Whether only ottla has this API. `ApiVersions` names such an API only to ottla's own client.
    pub fn is_own(self) -> bool {
        self.code() >= OWN_KEYS_FROM
    }

    /// The versions that `ApiVersions` names.
    pub fn advertised(self) -> Versions {
        let served = self.served();
        match self {
            Self::Produce => Versions { min: 0, ..served },
            _ => served,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rows of docs/protocol.md.
    fn documented() -> Vec<[String; 4]> {
        let page = include_str!("../../docs/protocol.md");
        let rows = page
            .lines()
            .filter(|line| line.starts_with("| ") && !line.contains("---"));
        let cells = rows.map(|row| row.trim_matches('|').split('|').map(str::trim));
        let numbered = cells.map(|row| row.map(str::to_owned).collect::<Vec<_>>());
        numbered
            .filter(|row| row.first().is_some_and(|key| key.parse::<i16>().is_ok()))
            .map(|row| row.try_into().unwrap())
            .collect()
    }

    #[test]
    fn the_protocol_page_is_this_table() {
        let table: Vec<_> = ApiKey::ALL
            .iter()
            .map(|api| {
                let served = api.served();
                let advertised = api.advertised();
                [
                    api.code().to_string(),
                    api.to_string(),
                    advertised.to_string(),
                    served.to_string(),
                ]
            })
            .collect();
        assert_eq!(documented(), table);
    }

    #[test]
    fn keys_ascend_and_read_back() {
        assert!(ApiKey::ALL.is_sorted());
        for api in ApiKey::ALL {
            assert_eq!(ApiKey::from_code(api.code()), Some(*api));
        }
        assert!(ControllerApi::ALL.is_sorted());
        for api in ControllerApi::ALL {
            assert_eq!(ControllerApi::from_code(api.code()), Some(*api));
            assert_eq!(ApiKey::from_code(api.code()), None, "{api}");
        }
    }
}
