//! Every metric: its type, labels, names and meaning. docs/metrics.md is made of this table.
//!
//! Names that begin with `kafka_` are those of the JMX exporter and of `kafka_exporter`. A name,
//! once released, stays.

/// One row of the table.
pub(super) struct Description {
    #[cfg(test)]
    section: &'static str,
    pub(super) kind: &'static str,
    pub(super) labels: &'static [&'static str],
    pub(super) names: &'static [&'static str],
    pub(super) help: &'static str,
}

pub(super) fn is_kafka_name(name: &str) -> bool {
    name.starts_with("kafka_")
}

/// What a label is called under one of its metric's names.
pub(super) fn label_under(name: &str, label: &'static str) -> &'static str {
    match label {
        _ if !is_kafka_name(name) => label,
        "api" => "request",
        "dir" => "logDirectory",
        "group" => "consumergroup",
        _ => label,
    }
}

macro_rules! metrics {
    ($($section:literal { $($metric:ident: $kind:ident [$($label:ident)*] $($name:ident)+ = $help:literal;)* })*) => {
        #[derive(Clone, Copy, Debug)]
        pub(super) enum Metric {
            $($($metric,)*)*
        }

        impl Metric {
            /// In the order of the variants.
            pub(super) const ALL: &[Description] = &[$($(Description {
                #[cfg(test)]
                section: $section,
                kind: stringify!($kind),
                labels: &[$(stringify!($label)),*],
                names: &[$(stringify!($name)),+],
                help: $help,
            },)*)*];
        }
    };
}

metrics! {
    "Node" {
        Info: gauge [node version] ottla_node_info
            = "Always 1. The labels give the node's id and version.";
        Ready: gauge [] ottla_ready
            = "1 while /readyz returns 200.";
        Problems: gauge [code severity] ottla_problems
            = "Problems that this node reports. docs/reference/problems.md explains each code.";
        BrokerState: gauge [] kafka_server_kafkaserver_brokerstate
            = "The broker's state: 1 starting, 2 recovering logs, 3 running, 7 stopping.";
        StartTime: gauge [] process_start_time_seconds
            = "Start time of the process, in seconds since 1970.";
        Cpu: counter [] process_cpu_seconds_total
            = "User and system CPU time.";
        Memory: gauge [] process_resident_memory_bytes
            = "Resident memory.";
        OpenFds: gauge [] process_open_fds
            = "Open file descriptors.";
        MaxFds: gauge [] process_max_fds
            = "Maximum number of open file descriptors.";
        CoreBusy: counter [core] ottla_core_busy_seconds_total
            = "Time that a data core was busy. A rate of 1 means that the core is saturated.";
        CoresIdle: gauge [] kafka_network_socketserver_networkprocessoravgidlepercent
            kafka_network_socketserver_networkprocessoravgidle_percent
            kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent
            = "Recent fraction of time that the data cores were idle, from 0 to 1.";
        StepTime: histogram [thread] ottla_step_duration_seconds
            = "Duration of the steps of a shared thread. The thread serves nobody else during a step.";
    }
    "State of clients" {
        ClientState: gauge [kind] ottla_client_state
            = "Items that clients make this node keep: connections, producer_ids, transactional_ids, groups, members, sessions, \
               metric_series.";
        ClientStateBytes: gauge [kind] ottla_client_state_bytes
            = "Estimated memory of these items, except connections.";
        ClientStateBytesMax: gauge [] ottla_client_state_max_bytes
            = "The limit for the sum of that memory, client.state.max.bytes. Clients may exceed its default while memory is free.";
        ClientConnectionsMax: gauge [] ottla_client_connections_max
            = "The number of connections that the limit of open files leaves for clients.";
        ClientStateRefusals: counter [kind] ottla_client_state_refusals_total
            = "New items that were refused because of these limits.";
    }
    "Requests and connections" {
        Requests: counter [api] ottla_requests_total
            = "Finished requests. Fetch is divided into FetchConsumer and FetchFollower.";
        RequestErrors: counter [api error] ottla_request_errors_total kafka_network_requestmetrics_errors_total
            = "Error codes returned in responses. A response can contain one for each partition.";
        RequestTime: histogram [api] ottla_request_duration_seconds
            = "Request latency, from reading the request to sending the last byte of the response.";
        RequestParts: counter [api part] ottla_request_part_seconds_total
            = "Time spent on requests, by phase: queue, local, remote, send.";
        SlowRequests: counter [api] ottla_slow_requests_total
            = "Requests that took request.slow.ms or longer.";
        RequestBytes: counter [api] ottla_request_bytes_total
            = "Bytes received in requests.";
        ResponseBytes: counter [api] ottla_response_bytes_total
            = "Bytes sent in responses.";
        KafkaRequests: counter [api] kafka_network_requestmetrics_requests_total
            = "Finished requests. Fetch is the sum of FetchConsumer and FetchFollower.";
        TotalMs: gauge [api quantile] kafka_network_requestmetrics_totaltimems
            = "Total time of recent requests, in milliseconds.";
        QueueMs: gauge [api quantile] kafka_network_requestmetrics_requestqueuetimems
            = "Queue time of recent requests, in milliseconds.";
        LocalMs: gauge [api quantile] kafka_network_requestmetrics_localtimems
            = "Local time of recent requests, in milliseconds.";
        RemoteMs: gauge [api quantile] kafka_network_requestmetrics_remotetimems
            = "Remote time of recent requests, in milliseconds.";
        SendMs: gauge [api quantile] kafka_network_requestmetrics_responsesendtimems
            = "Send time of recent requests, in milliseconds.";
        WaitingFetches: gauge [] ottla_waiting_fetches
            = "Fetch requests that are waiting for records.";
        FetchSessions: gauge [] ottla_fetch_sessions kafka_server_fetchsessioncache_numincrementalfetchsessions
            = "Cached incremental fetch sessions.";
        Connections: gauge [listener] ottla_connections kafka_server_socket_server_metrics_connection_count
            = "Open connections.";
        Accepted: counter [listener] ottla_connections_accepted_total kafka_server_socket_server_metrics_connection_creation_total
            = "Accepted connections.";
        Refused: counter [listener] ottla_connections_refused_total
            = "Connections rejected because of a limit on the number or rate of connections.";
        Unauthenticated: counter [listener] ottla_authentications_failed_total
            kafka_server_socket_server_metrics_failed_authentication_total
            = "Connections closed because the TLS handshake or authentication failed or timed out.";
        HttpRefused: counter [] ottla_http_requests_refused_total
            = "HTTP requests that were refused because the listener's queue was full.";
        HttpDisplaced: counter [] ottla_http_connections_displaced_total
            = "Idle or silent HTTP connections that were closed to make room for new ones.";
        CertificateExpiry: gauge [listener] ottla_certificate_expiry_timestamp_seconds
            = "When the certificate of a TLS listener, or another one in its chain, expires (Unix time).";
        Throttled: counter [] ottla_quota_throttle_seconds_total
            = "Throttle time imposed on clients that exceeded a quota.";
        AcceptRate: gauge [listener] kafka_server_socket_server_metrics_connection_creation_rate
            = "Connections recently accepted per second.";
        CloseRate: gauge [listener] kafka_server_socket_server_metrics_connection_close_rate
            = "Connections recently closed per second.";
    }
    "Traffic" {
        RecordsIn: counter [] ottla_records_in_total kafka_server_brokertopicmetrics_messagesin_total
            = "Records appended to partitions that this node leads.";
        BytesIn: counter [] ottla_in_bytes_total kafka_server_brokertopicmetrics_bytesin_total
            = "Bytes appended to partitions that this node leads.";
        BytesOut: counter [] ottla_out_bytes_total kafka_server_brokertopicmetrics_bytesout_total
            = "Bytes of records sent to consumers.";
        Produces: counter [] ottla_produces_total kafka_server_brokertopicmetrics_totalproducerequests_total
            = "Produce requests, counted once for each partition in the request that this node leads.";
        FailedProduces: counter [] ottla_failed_produces_total kafka_server_brokertopicmetrics_failedproducerequests_total
            = "Writes to a partition that failed or timed out, excluding failures caused by a leader change.";
        Fetches: counter [] ottla_fetches_total kafka_server_brokertopicmetrics_totalfetchrequests_total
            = "Fetch requests, counted once for each partition that this node reads for them. It does not read idle partitions again.";
        FailedFetches: counter [] ottla_failed_fetches_total kafka_server_brokertopicmetrics_failedfetchrequests_total
            = "Reads from a partition that failed, excluding failures caused by a leader change or an out-of-range offset.";
        ReplicationIn: counter [] ottla_replication_in_bytes_total kafka_server_brokertopicmetrics_replicationbytesin_total
            = "Bytes that this node replicated from leaders.";
        ReplicationOut: counter [] ottla_replication_out_bytes_total kafka_server_brokertopicmetrics_replicationbytesout_total
            = "Bytes of records sent to followers.";
    }
    "Replication" {
        Replicas: gauge [] ottla_replicas kafka_server_replicamanager_partitioncount
            = "Replicas on this node.";
        OfflineReplicas: gauge [] ottla_offline_replicas kafka_server_replicamanager_offlinereplicacount
            = "Replicas on this node whose log or directory has failed, or that are damaged.";
        Leaders: gauge [] ottla_leaders kafka_server_replicamanager_leadercount
            = "Partitions that this node leads.";
        UnderReplicated: gauge [] ottla_under_replicated_partitions kafka_server_replicamanager_underreplicatedpartitions
            = "Partitions led by this node that have fewer in-sync replicas than their replication factor.";
        AtMinIsr: gauge [] ottla_at_min_isr_partitions kafka_server_replicamanager_atminisrpartitioncount
            = "Partitions led by this node that have exactly min.insync.replicas in-sync replicas.";
        UnderMinIsr: gauge [] ottla_under_min_isr_partitions kafka_server_replicamanager_underminisrpartitioncount
            = "Partitions led by this node that have fewer than min.insync.replicas in-sync replicas. They reject writes with acks=all.";
        Reassigning: gauge [] ottla_reassigning_partitions kafka_server_replicamanager_reassigningpartitions
            = "Partitions led by this node that are being reassigned.";
        FollowerLag: gauge [follower] ottla_follower_lag_records
            = "A follower's lag in records, summed over the partitions that this node leads.";
        MaxLag: gauge [clientId] kafka_server_replicafetchermanager_maxlag
            = "The largest lag of any follower in any one partition, in records. The leader \
               reports it, whereas in Kafka the follower does.";
        IsrShrinks: counter [] ottla_isr_shrinks_total kafka_server_replicamanager_isrshrinks_total
            = "Replicas removed from an ISR. The controller counts them, whereas in Kafka the leader does.";
        IsrExpansions: counter [] ottla_isr_expansions_total kafka_server_replicamanager_isrexpands_total
            = "Replicas added to an ISR. The controller counts them, whereas in Kafka the leader does.";
        Elections: counter [kind] ottla_elections_total
            = "Partition leader changes that this node made as controller, by kind: clean, from_elr, unclean, leaderless.";
        UncleanElections: counter [] kafka_controller_controllerstats_uncleanleaderelections_total
            = "Unclean leader elections, in which the new leader may be missing acknowledged records.";
        Fences: counter [reason] ottla_fences_total
            = "Brokers that this node fenced as controller, by reason: session, probe, asked, stop, restart.";
        Truncations: counter [reason] ottla_truncations_total
            = "Log truncations to match the leader, by reason: diverged, out_of_range, restarted.";
        TruncatedRecords: counter [] ottla_truncated_records_total
            = "Offsets removed by log truncations.";
    }
    "Controller and quorum" {
        Controller: gauge [] ottla_controller_active kafka_controller_kafkacontroller_activecontrollercount
            = "1 on the active controller, which is the leader of the metadata quorum while a majority of the voters answers it.";
        ActiveBrokers: gauge [] ottla_cluster_active_brokers kafka_controller_kafkacontroller_activebrokercount
            = "Brokers that are not fenced. Nodes other than the controller report 0.";
        FencedBrokers: gauge [] ottla_cluster_fenced_brokers kafka_controller_kafkacontroller_fencedbrokercount
            = "Registered brokers that are fenced. Nodes other than the controller report 0.";
        Topics: gauge [] ottla_cluster_topics kafka_controller_kafkacontroller_globaltopiccount
            = "Topics in the cluster. Nodes other than the controller report 0.";
        Partitions: gauge [] ottla_cluster_partitions kafka_controller_kafkacontroller_globalpartitioncount
            = "Partitions in the cluster. Nodes other than the controller report 0.";
        OfflinePartitions: gauge [] ottla_cluster_offline_partitions kafka_controller_kafkacontroller_offlinepartitionscount
            = "Partitions without a leader. Nodes other than the controller report 0.";
        Imbalanced: gauge [] ottla_cluster_imbalanced_partitions kafka_controller_kafkacontroller_preferredreplicaimbalancecount
            = "Partitions whose leader is not the preferred (first) replica. Nodes other than the controller report 0.";
        LossStopsQuorum: gauge [kind name] ottla_cluster_loss_stops_quorum
            = "1 if the quorum would have no majority without this `node` or `rack`. Only the controller reports this.";
        LossStopsPartitions: gauge [kind name] ottla_cluster_loss_stops_partitions
            = "Partitions that would refuse writes without this `node` or `rack`. Only the controller reports this.";
        Brokers: gauge [] kafka_brokers
            = "Brokers that are not fenced. Only the controller reports this.";
        BrokerInfo: gauge [id address] kafka_broker_info
            = "1 for each broker that is not fenced. Only the controller reports this.";
        FeatureLevel: gauge [] ottla_feature_level
            = "The cluster's current feature level (ottla.version).";
        SchemaSubjects: gauge [] ottla_schema_subjects
            = "Subjects in the schema registry, including softly deleted ones. Only the leader of _schemas reports this.";
        SchemaVersions: gauge [] ottla_schema_versions
            = "Versions of all those subjects. Only the leader of _schemas reports this.";
        QuorumLeader: gauge [] ottla_quorum_leader kafka_server_raft_metrics_current_leader kafka_server_raftmetrics_current_leader
            = "The id of the quorum's leader, or -1 if this node knows of no leader that a majority has recently confirmed.";
        QuorumTerm: gauge [] ottla_quorum_term kafka_server_raft_metrics_current_epoch kafka_server_raftmetrics_current_epoch
            = "The quorum's latest term, which increases with each election.";
        QuorumVoters: gauge [] ottla_quorum_voters kafka_server_raft_metrics_number_of_voters kafka_server_raftmetrics_number_of_voters
            = "Voters of the quorum.";
        QuorumEnd: gauge [] ottla_quorum_end_offset kafka_server_raft_metrics_log_end_offset kafka_server_raftmetrics_log_end_offset
            = "The end offset of this node's metadata log.";
        QuorumCommitted: gauge [] ottla_quorum_high_watermark kafka_server_raft_metrics_high_watermark
            kafka_server_raftmetrics_high_watermark
            = "The high watermark of the metadata log, as known to this node.";
        QuorumLag: gauge [member] ottla_quorum_lag_entries
            = "Metadata log entries that a quorum member has not yet acknowledged. Only the controller reports this.";
    }
    "Disks and the cleaner" {
        DirSize: gauge [dir] ottla_log_dir_size_bytes
            = "Size of a data directory's file system.";
        DirFree: gauge [dir] ottla_log_dir_free_bytes
            = "Space available on a data directory's file system.";
        DirFull: gauge [dir] ottla_log_dir_full
            = "1 while a data directory rejects writes because it is out of space.";
        DirOffline: gauge [dir] ottla_log_dir_offline kafka_log_logmanager_logdirectoryoffline
            = "1 once a data directory has failed.";
        OfflineDirs: gauge [] kafka_log_logmanager_offlinelogdirectorycount
            = "Data directories that have failed.";
        DirStall: gauge [dir] ottla_log_dir_stall_seconds
            = "Age of the oldest file system call still in progress. The node compares this age with log.dir.stall.ms.";
        DirRecovering: gauge [dir] ottla_log_dir_recovering_logs
            = "Logs that are waiting for recovery after an unclean shutdown.";
        DiskRead: counter [] ottla_disk_read_bytes_total kafka_server_kafkaserver_linux_disk_read_bytes
            = "Bytes that the process read from disk, excluding reads served by the page cache.";
        DiskWritten: counter [] ottla_disk_written_bytes_total kafka_server_kafkaserver_linux_disk_write_bytes
            = "Bytes that the process caused to be written to disks.";
        OldestTransaction: gauge [] ottla_oldest_open_transaction_seconds
            = "The longest time for which an open transaction has held the last stable offset of a partition that this node leads.";
        CleanerRounds: counter [] ottla_cleaner_rounds_total
            = "Finished compactions.";
        CleanerFailed: counter [] ottla_cleaner_failed_rounds_total
            = "Compactions that were abandoned because the log was truncated or closed, the disk was full, or the log cannot be compacted.";
        CleanerRead: counter [] ottla_cleaner_read_bytes_total
            = "Bytes that compaction read.";
        CleanerWritten: counter [] ottla_cleaner_written_bytes_total
            = "Bytes that compaction wrote.";
        CleanerDropped: counter [] ottla_cleaner_dropped_records_total
            = "Records that compaction removed.";
        CleanerTime: gauge [] ottla_cleaner_last_round_seconds kafka_log_logcleaner_max_clean_time_secs
            = "Duration of the last compaction.";
        CleanerDirty: gauge [] ottla_cleaner_max_dirty_percent kafka_log_logcleanermanager_max_dirty_percent
            = "The highest percentage of uncompacted data in any log, from 0 to 100.";
        Uncleanable: gauge [] ottla_cleaner_uncleanable_partitions kafka_log_logcleanermanager_uncleanable_partitions_count
            = "Logs that cannot be compacted. The node logs the reason.";
    }
    "Damage and repair" {
        DamagedReplicas: gauge [] ottla_damaged_replicas
            = "Replicas on this node that have failed a check, lack offsets, or conflict with their leader.";
        MissingOffsets: gauge [] ottla_missing_offsets
            = "Offsets that this node's replicas lack because of damage, including the lost ones.";
        LostOffsets: gauge [] ottla_lost_offsets
            = "Offsets that this node's replicas lack and that no other replica has. Consumers stop at them until they are skipped.";
        ConflictingReplicas: gauge [] ottla_conflicting_replicas
            = "Replicas on this node that have stopped following because they hold committed records that their leader lacks.";
        DamagedRanges: counter [] ottla_damaged_ranges_total
            = "Damaged ranges of offsets that this node has found in its logs.";
        RepairedBytes: counter [] ottla_repaired_bytes_total
            = "Bytes that this node has copied from other replicas to fill holes in its logs.";
        SkippedOffsets: counter [] ottla_skipped_offsets_total
            = "Lost offsets that this node has skipped as a leader, at the request of an operator.";
        ScrubAge: gauge [] ottla_scrub_age_seconds
            = "Time since the last scheduled scrub finished, or since the process started if none has finished yet.";
        ScrubInterval: gauge [] ottla_scrub_interval_seconds
            = "The value of log.scrub.interval.ms, or 0 if scheduled scrubs are turned off.";
        ScrubbedBytes: counter [] ottla_scrubbed_bytes_total
            = "Bytes that scheduled and requested scrubs have verified.";
    }
    "Groups" {
        Groups: gauge [state] ottla_groups
            = "Groups that this node coordinates, by state.";
        AllGroups: gauge [] kafka_coordinator_group_groupmetadatamanager_numgroups
            = "Groups that this node coordinates, of any type.";
        EmptyGroups: gauge [] kafka_coordinator_group_groupmetadatamanager_numgroupsempty
            = "Groups without members.";
        PreparingGroups: gauge [] kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance
            = "Rebalancing groups that are waiting for members to join.";
        CompletingGroups: gauge [] kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance
            = "Rebalancing groups that are waiting for their partition assignment.";
        StableGroups: gauge [] kafka_coordinator_group_groupmetadatamanager_numgroupsstable
            = "Stable groups, whose members have received their partition assignment.";
        GroupMembers: gauge [group] ottla_group_members kafka_consumergroup_members
            = "Members of a group.";
        GroupEpoch: gauge [group] ottla_group_epoch
            = "The group's generation or epoch, which increases with each rebalance.";
        GroupLag: gauge [group] ottla_group_lag_records
            = "The group's lag in records, summed over its partitions.";
        GroupLagTime: gauge [group] ottla_group_lag_seconds
            = "Age of the oldest record that the group has not yet committed, or 0 if it has no lag.";
        GroupUnknown: gauge [group] ottla_group_lag_unknown_partitions
            = "Partitions omitted from the group's lag because their leader did not respond or could not determine the record's age.";
        OmittedGroups: gauge [reason] ottla_group_lag_omitted_groups
            = "Groups whose lag is missing or partial, because the node has too many (limit) or a lookup took too long (timeout).";
        SilentCoordinators: gauge [] ottla_group_lag_unknown_coordinators
            = "Partitions of __consumer_offsets that this node leads, and whose groups are missing because it is loading or unavailable.";
        ShareWaiting: gauge [group] ottla_share_group_waiting_records
            = "Unfinished records of a share group that no member holds.";
        ShareLent: gauge [group] ottla_share_group_lent_records
            = "Records that the members of a share group hold.";
        ShareDead: counter [group] ottla_share_group_dead_records_total
            = "Records that a share group has rejected, or that have reached its delivery limit, since its offsets were last reset.";
        ShareDelayed: gauge [group] ottla_share_group_delayed_records
            = "Waiting records of a share group whose retry delay has not ended.";
        ShareExpired: counter [group] ottla_share_group_expired_records_total
            = "Offsets that retention or a trim deleted before a share group had finished them.";
        ShareRedelivered: counter [group] ottla_share_group_redelivered_records_total
            = "Deliveries of a share group's records that followed a failed delivery.";
        ShareTimedOut: counter [group] ottla_share_group_timed_out_records_total
            = "Deliveries of a share group's records that failed because their lock expired.";
        ShareIncomplete: counter [group] ottla_share_group_incomplete_dead_letters_total
            = "Dead letters that lack the value of their record, because the record was too large or was deleted.";
    }
    "Tiered storage and backups, on brokers with an object store" {
        RemoteSize: gauge [] ottla_remote_size_bytes
            = "Size of all tiered records in the object store. One broker reports this.";
        RemoteInherited: gauge [] ottla_remote_inherited_bytes
            = "Tiered records that a restored cluster still has to copy from the old prefix. One broker reports this.";
        RemoteWaiting: gauge [] ottla_remote_waiting_segments
            = "Segments that are due for upload, in the partitions that this node leads.";
        RemoteWaitingSize: gauge [] ottla_remote_waiting_bytes
            = "Size of the segments that are due for upload.";
        RemoteWaitingAge: gauge [] ottla_remote_oldest_waiting_seconds
            = "How long the oldest segment has been waiting for its upload, or 0 if none is waiting.";
        RemoteUploaded: counter [] ottla_remote_uploaded_bytes_total
            = "Bytes written to the object store.";
        RemoteDownloaded: counter [] ottla_remote_downloaded_bytes_total
            = "Bytes read from the object store.";
        RemoteRequests: counter [operation] ottla_remote_requests_total
            = "Requests to the object store, by operation: put, get, list, delete.";
        RemoteFailures: counter [] ottla_remote_failed_requests_total
            = "Requests to the object store that failed or timed out.";
        RemoteChecksumFailures: counter [] ottla_remote_checksum_failures_total
            = "Downloads that did not match their checksum, and were discarded.";
        RemoteCache: gauge [] ottla_remote_cache_bytes
            = "Disk space that downloaded records take in this node's cache.";
        RemoteProblems: gauge [] ottla_remote_problems
            = "Problems with transfers and sweeps that this node knows of. `ottla remote status` lists them.";
        Backups: gauge [] ottla_backups
            = "Complete backups in the object store. One broker reports the metrics of backups, if any exist or are scheduled.";
        BackupAge: gauge [] ottla_backup_age_seconds
            = "Age of the state in the newest backup, or the time since the process started if there is no backup yet.";
        BackupInterval: gauge [] ottla_backup_interval_seconds
            = "The value of backup.interval.ms, or 0 if backup.enable is false.";
        BackupLacksSecrets: gauge [] ottla_backup_lacks_secrets
            = "1 if the newest backup leaves out users or passwords, because backup.passphrase is not set.";
    }
    "Schedules" {
        ScheduleWaiting: gauge [topic] ottla_schedule_waiting_records
            = "Records that wait in the partitions of a schedule that this node leads and has read.";
        ScheduleLate: gauge [topic] ottla_schedule_late_seconds
            = "How long the most overdue record in those partitions has been due, or has been hidden by an open transaction.";
    }
    "Mirrors" {
        MirrorBytes: counter [mirror] ottla_mirror_fetched_bytes_total
            = "Bytes that this node has fetched from the mirror's source.";
        MirrorPartitions: gauge [mirror state] ottla_mirror_partitions
            = "Mirrored partitions that this node leads, by state: mirroring, waiting, paused, stopped, promoting.";
        MirrorLag: gauge [mirror] ottla_mirror_lag_records
            = "The lag behind the source in records, summed over the partitions that this node leads and whose lag is known.";
        MirrorLagTime: gauge [mirror] ottla_mirror_lag_seconds
            = "The highest lag in seconds among the mirrored partitions that this node leads.";
        MirrorProblems: gauge [mirror] ottla_mirror_problems
            = "Problems in the last sync of topics, settings, offsets, ACLs and quotas. Only the broker that runs the sync reports this.";
        MirrorSynced: gauge [mirror] ottla_mirror_last_sync_timestamp_seconds
            = "When the last sync without a problem began (Unix time). Only the broker that runs the sync reports this.";
        MirrorLateRecords: gauge [mirror] ottla_mirror_late_records
            = "Records that the source has beyond the offsets at which its topics were promoted. \
               Only the broker that runs the sync reports this.";
    }
    "Metrics that clients push" {
        PushingClients: gauge [] ottla_telemetry_clients
            = "Client instances whose pushed metrics this node exports. The names of those metrics begin with ottla_pushed_.";
        DroppedPoints: counter [] ottla_telemetry_dropped_points_total
            = "Pushed data points that were dropped because they exceeded a limit on number or size.";
    }
    "Topics, on /metrics/partitions" {
        TopicRecordsIn: counter [topic] ottla_topic_records_in_total kafka_server_brokertopicmetrics_messagesin_total
            = "Records appended to partitions that this node leads.";
        TopicBytesIn: counter [topic] ottla_topic_in_bytes_total kafka_server_brokertopicmetrics_bytesin_total
            = "Bytes appended to partitions that this node leads.";
        TopicBytesOut: counter [topic] ottla_topic_out_bytes_total kafka_server_brokertopicmetrics_bytesout_total
            = "Bytes of records sent to consumers.";
        TopicProduces: counter [topic] ottla_topic_produces_total kafka_server_brokertopicmetrics_totalproducerequests_total
            = "Produce requests, counted once for each partition in the request that this node leads.";
        TopicFailedProduces: counter [topic] ottla_topic_failed_produces_total kafka_server_brokertopicmetrics_failedproducerequests_total
            = "Writes to a partition that failed or timed out, excluding failures caused by a leader change.";
        TopicFetches: counter [topic] ottla_topic_fetches_total kafka_server_brokertopicmetrics_totalfetchrequests_total
            = "Fetch requests, counted once for each partition that this node reads for them. It does not read idle partitions again.";
        TopicFailedFetches: counter [topic] ottla_topic_failed_fetches_total kafka_server_brokertopicmetrics_failedfetchrequests_total
            = "Reads from a partition that failed, excluding failures caused by a leader change or an out-of-range offset.";
        TopicPartitions: gauge [topic] ottla_topic_partitions kafka_topic_partitions
            = "Partitions of a topic. Only the controller reports this.";
    }
    "Partitions, on /metrics/partitions" {
        LogSize: gauge [topic partition] ottla_log_size_bytes kafka_log_log_size
            = "Size of this node's replica on its disk, in bytes.";
        LogStart: gauge [topic partition] ottla_log_start_offset kafka_log_log_logstartoffset
            = "The log start offset of this node's replica. In a tiered partition, it covers both tiers.";
        LogEnd: gauge [topic partition] ottla_log_end_offset kafka_log_log_logendoffset
            = "The log end offset of this node's replica, which is the offset of the next record.";
        HighWatermark: gauge [topic partition] ottla_partition_high_watermark kafka_topic_partition_current_offset
            = "The high watermark, up to which consumers can read. Only the leader reports this.";
        Oldest: gauge [topic partition] kafka_topic_partition_oldest_offset
            = "The log start offset. Only the leader reports this.";
        Leader: gauge [topic partition] kafka_topic_partition_leader
            = "The id of the partition's leader. Only the leader reports this.";
        IsPreferred: gauge [topic partition] kafka_topic_partition_leader_is_preferred
            = "1 if the leader is the preferred (first) replica.";
        ReplicaCount: gauge [topic partition] ottla_partition_replicas kafka_topic_partition_replicas kafka_cluster_partition_replicascount
            = "Assigned replicas.";
        IsrCount: gauge [topic partition] ottla_partition_in_sync_replicas kafka_topic_partition_in_sync_replica
            kafka_cluster_partition_insyncreplicascount
            = "Replicas in the ISR.";
        IsUnderReplicated: gauge [topic partition] kafka_topic_partition_under_replicated_partition kafka_cluster_partition_underreplicated
            = "1 if the partition has fewer in-sync replicas than its replication factor.";
        IsAtMinIsr: gauge [topic partition] kafka_cluster_partition_atminisr
            = "1 if the partition has exactly min.insync.replicas in-sync replicas.";
        IsUnderMinIsr: gauge [topic partition] kafka_cluster_partition_underminisr
            = "1 if the partition has fewer than min.insync.replicas in-sync replicas.";
        ReplicaLag: gauge [topic partition follower] ottla_partition_follower_lag_records
            = "A follower's lag in records. Only the leader reports this.";
    }
    "Tiered partitions, on /metrics/partitions" {
        RemoteLogSize: gauge [topic partition] ottla_log_remote_size_bytes
            = "Size of the partition's records in the object store. Only the leader reports this.";
        RemoteLogEnd: gauge [topic partition] ottla_log_remote_end_offset
            = "The first offset that is not uploaded yet. Only the leader reports this.";
        LocalLogStart: gauge [topic partition] ottla_log_local_start_offset
            = "The first offset on the leader's disk. Older records are read from the object store.";
    }
    "Mirrors, on /metrics/partitions" {
        MirrorPartitionLag: gauge [mirror topic partition] ottla_mirror_partition_lag_records
            = "The source's high watermark, as last seen, minus the local one. Only the leader reports this.";
        MirrorPartitionLagTime: gauge [mirror topic partition] ottla_mirror_partition_lag_seconds
            = "Time since the source last had no record that is missing here, or 0 while the \
               partition keeps up. Only the leader reports this.";
        MirrorPartitionStopped: gauge [mirror topic partition] ottla_mirror_partition_stopped
            = "1 if the mirror has stopped copying the partition and needs an operator. Only the leader reports this.";
    }
    "Groups, on /metrics/partitions" {
        Committed: gauge [group topic partition] ottla_group_partition_offset kafka_consumergroup_current_offset
            = "The committed offset, or the start offset of a share group.";
        Lag: gauge [group topic partition] ottla_group_partition_lag_records kafka_consumergroup_lag
            = "The high watermark minus the committed offset, or 0 if the difference is negative. \
               For a share group, its waiting and lent records.";
        LagTime: gauge [group topic partition] ottla_group_partition_lag_seconds
            = "Age of the record at the committed offset, or 0 if that record does not exist yet.";
        CommittedSum: gauge [group topic] kafka_consumergroup_current_offset_sum
            = "The group's committed offsets, summed over the topic's partitions.";
        LagSum: gauge [group topic] kafka_consumergroup_lag_sum
            = "The group's lag in records, summed over the topic's partitions.";
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use super::*;

    /// `OTTLA_REGENERATE=1 cargo test --lib catalog` writes the tables.
    #[test]
    fn the_documentation_has_every_metric() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/metrics.md");
        let found = std::fs::read_to_string(path).unwrap();
        let mut page = found.split("\n## ").next().unwrap().to_owned();
        for section in Metric::ALL.chunk_by(|one, next| one.section == next.section) {
            let head = "| names | type | labels | meaning |\n|---|---|---|---|";
            writeln!(page, "\n## {}\n\n{head}", section[0].section).unwrap();
            for metric in section {
                let labels = metric
                    .labels
                    .iter()
                    .map(|label| label_under(metric.names[0], label));
                let names = metric.names.join("`<br>`");
                let labels = labels.collect::<Vec<_>>().join(", ");
                writeln!(
                    page,
                    "| `{names}` | {} | {labels} | {} |",
                    metric.kind, metric.help
                )
                .unwrap();
            }
        }
        if std::env::var_os("OTTLA_REGENERATE").is_some() {
            std::fs::write(path, page).unwrap();
        } else {
            assert!(
                found == page,
                "docs/metrics.md is out of date: run this test with OTTLA_REGENERATE=1"
            );
        }
    }
}
