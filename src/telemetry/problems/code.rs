//! Every kind of problem, with its severity and its usual cure. Scripts and alerts rely on the
//! names, so a name never changes.
//!
//! A code's comment is its meaning in docs/reference/problems.md. `tests/tidy` checks that a test
//! raises and cures each code.

use std::time::Duration;

use super::Severity;

macro_rules! codes {
    ($($severity:ident { $($(#[$meaning:meta])* $variant:ident $name:literal $cure:literal;)* })*) => {
        /// The kind of a problem.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Code {
            $($($(#[$meaning])* $variant,)*)*
        }

        impl Code {
            pub const ALL: &[Self] = &[$($(Self::$variant,)*)*];

            pub const fn name(self) -> &'static str {
                match self {
                    $($(Self::$variant => $name,)*)*
                }
            }

            pub const fn severity(self) -> Severity {
                match self {
                    $($(Self::$variant)|* => Severity::$severity,)*
                }
            }

            /// The cure for a problem that does not name a more exact one.
            pub const fn cure(self) -> &'static str {
                match self {
                    $($(Self::$variant => $cure,)*)*
                }
            }
        }
    };
}

codes! {
    Error {
        /// The store has records at the next offsets of these partitions, so they refuse writes.
        StoreAhead "store-ahead"
            "if the disks were put back to an older state, stop the nodes and run `ottla quorum recover`; if a copy of this \
             cluster is running, stop the copy; see `ottla remote status`";
        /// No bootstrap address answers, or the cluster refuses the login or the request. Only the
        /// command line can see this problem, so it raises no alert.
        ClusterUnreachable "cluster-unreachable"
            "start the nodes, or correct --bootstrap and the login";
        /// The bootstrap addresses lead to different clusters. Only the command line can see this
        /// problem, so it raises no alert.
        ClustersMixed "clusters-mixed"
            "list the brokers of one cluster only; if these nodes should be one cluster, see \"A node has created its own cluster\" \
             in docs/cluster.md";
        /// A registered broker is fenced. This is only a warning while as many brokers are live as
        /// `--brokers` asks for.
        BrokerDown "broker-down"
            "start the nodes that are down, and read the logs of the others; if one is gone for good, start an empty node with its id \
             and --join, or run `ottla broker decommission` if enough nodes remain for its replicas";
        /// The controller counts a broker as live, but it does not answer at its advertised
        /// address. Usually only the command line can see this problem, so it raises no alert. A
        /// node also reports it for up to two minutes while DNS still gives its old address.
        BrokerUnreachable "broker-unreachable"
            "open the broker's port in the firewall, or correct its advertised.listeners, or raise max.connections if its log \
             says so; if you stop it, only partitions with another in-sync replica stay available";
        /// The quorum has no leader, or the reporting node has no contact with it.
        QuorumNoLeader "quorum-no-leader"
            "start a majority of the voters, and check that the nodes reach each other's quorum ports; if a majority has lost its data \
             for good, see `ottla quorum recover --help`";
        /// A running node is due to vote, but has not caught up yet.
        VoterAwaited "voter-awaited"
            "do not stop another voter until this node has caught up, which `ottla quorum status` shows; if it has, restart any node \
             whose --peers (controller.quorum.voters) lacks it, with the full list";
        /// A voter that is only a controller is down or far behind.
        ControllerDown "controller-down"
            "start the controller, or replace it with `ottla quorum add` and `ottla quorum remove`";
        /// Clients can neither read nor write some partitions.
        PartitionLeaderless "partition-leaderless"
            "start the nodes that are down, or compare the replicas and choose one with `ottla partition elect`";
        /// Some replicas are down or behind.
        PartitionUnderReplicated "partition-under-replicated"
            "start or repair the nodes that are down or sidelined, and wait for their replicas; \
             `ottla topic describe --under-replicated` lists them";
        /// A move is still adding replicas. Only the command line can see this problem, so it
        /// raises no alert.
        MoveUnfinished "move-unfinished"
            "wait for the move, which `ottla reassign status` shows, or end it with `ottla reassign cancel`";
        /// A data directory takes no writes.
        DiskFull "disk-full"
            "free some space, or lower retention.ms or retention.bytes of large topics whose oldest records nobody needs; if \
             another program fills the disk, first stop it and free a megabyte, because retention needs some space too";
        /// A data directory is offline after an I/O error.
        DiskFailed "disk-failed"
            "repair or replace the disk, and restart the broker";
        /// No replica has some offsets, and consumers stop at them.
        RecordsLost "records-lost"
            "restore a copy of the log, or, if there is none, give up the offsets with `ottla log repair --skip-lost`";
        /// A replica has committed records that its leader lacks.
        ReplicaConflict "replica-conflict"
            "choose one of the two logs with `ottla partition elect`";
        /// A replica has failed a check, and is being repaired.
        ReplicaDamaged "replica-damaged"
            "run `ottla log repair`, and start any broker that the repair waits for";
        /// A running broker cannot use a replica.
        ReplicaOffline "replica-offline"
            "correct the cause that the broker's log names, and restart the broker";
        /// A replica has stopped, because going on could have lost records. It keeps its files, and
        /// another replica takes over.
        InvariantBroken "invariant-broken"
            "copy the partition's directory and read \"A replica has stopped\" in docs/disks.md before you restart the broker";
        /// A broker hands its leaderships over and leaves the ISRs, because it is slow or its links
        /// to other brokers fail.
        BrokerSidelined "broker-sidelined"
            "check the sidelined broker's processor, memory, disk and network; it returns by \
             itself after a stable period, or at once after a restart";
        /// A broker runs, but receives no metadata and refuses writes.
        MetadataStale "metadata-stale"
            "open the node's quorum port to the other nodes, and check the disk of its quorum log; it returns by itself";
        /// A node holds committed metadata that the quorum's leader lacks.
        MetadataForked "metadata-forked"
            "choose whose metadata to keep, as the node's log and docs/cluster.md describe";
    }
    Warning {
        /// A follower has been unable to get any answer from another broker for 10 s.
        LeaderUnreachable "leader-unreachable"
            "check the firewall, the leader's advertised.listeners and max.connections, and the credentials of the inter-broker listener";
        /// A disk has less than 1 GiB and less than 10 % free.
        DiskLow "disk-low"
            "enlarge the disk, or lower retention.ms or retention.bytes of large topics whose oldest records nobody needs";
        /// A disk hangs or is very slow. Its replicas are offline meanwhile, unless each of them is
        /// its partition's only one.
        DiskStalled "disk-stalled"
            "check the disk and the kernel's log; offline replicas return when the disk responds";
        /// The quorum's log has no space on this node.
        QuorumDiskFull "quorum-disk-full"
            "free some space on the disk of the quorum's log";
        /// A node may open fewer than 4096 files, or uses over 80 % of its limit.
        DescriptorsLow "descriptors-low"
            "raise the hard limit and restart the node: LimitNOFILE=1048576 under systemd, --ulimit nofile=1048576 in Docker";
        /// The cleaner cannot compact a log, so that log keeps growing.
        CompactionStuck "compaction-stuck"
            "search the broker's log for \"can't be cleaned\"; compaction resumes once the segment that it names is repaired, \
             or retention has removed it";
        /// A background job cannot start, or has ended.
        JobFailed "job-failed"
            "check the node's limits on threads, memory and open files, and restart it if the problem stays";
        /// An internal topic cannot be created, or one of its partitions cannot be read.
        CoordinatorUnavailable "coordinator-unavailable"
            "wait, because the coordinator loads the partition as soon as it can be read; if \
             `ottla cluster health` reports lost records, restore or skip them";
        /// The marker that ends a transaction has been failing for 10 s.
        TransactionStuck "transaction-stuck"
            "give the partition a leader and enough in-sync replicas; the transaction then completes by itself";
        /// A share group's progress has not been saved for 10 s, so it gets no records.
        QueueStalled "queue-stalled"
            "give every partition of __consumer_offsets a leader and enough in-sync replicas";
        /// A share group cannot write dead letters. Its rejected records pile up until deliveries
        /// stop.
        DeadLettersBlocked "dead-letters-blocked"
            "make the dead-letter topic writable, or unset errors.deadletterqueue.topic.name with `ottla group config unset`";
        /// A mirror cannot copy topics, settings, offsets, ACLs or quotas.
        MirrorSyncFailed "mirror-sync-failed"
            "check that the source is reachable and that the mirror's user has its permissions; see `ottla mirror status`";
        /// A partition has been waiting, or in the middle of a promotion, for 20 s. A copy that
        /// lags and does not advance counts as waiting.
        MirrorStalled "mirror-stalled"
            "correct the cause that `ottla mirror status --partitions` names; copying then continues by itself";
        /// Copying could make a partition differ from the source.
        MirrorStopped "mirror-stopped"
            "follow the advice that `ottla mirror status` gives for each stopped partition";
        /// The source has records that a promoted topic lacks.
        MirrorLateWrites "mirror-late-writes"
            "save the records that `ottla mirror status` lists; after a failover, keep the mirror \
             and run `ottla mirror switch` against the active cluster; after a migration, move the \
             remaining producers and delete the mirror";
        /// A broker cannot use the cluster's directory in the object store.
        StoreUnavailable "store-unavailable"
            "check remote.storage.url, the endpoint and the keys on this broker; see `ottla remote status`";
        /// An upload, a download or the retention of a partition fails.
        TieringFailed "tiering-failed"
            "correct the cause that `ottla remote status` names; the broker tries again by itself";
        /// A reader has found a tiered object damaged or missing.
        ObjectUnreadable "object-unreadable"
            "put an intact copy of the object back, or delete its offsets with `ottla topic trim` and run `ottla backup now`";
        /// The store lacks objects that backups or tiered topics need, or their lists cannot be
        /// read.
        ObjectsMissing "objects-missing"
            "put the objects back and run `ottla remote sweep --dry-run`, or see \"Lost objects\" in docs/backup.md";
        /// The store cannot be swept, or checked for missing objects.
        SweepFailed "sweep-failed"
            "check that the brokers may list and delete objects, and run `ottla remote sweep`";
        /// Nothing has been deleted from the store since the quorum was recovered.
        SweepsHeld "sweeps-held"
            "check `ottla remote sweep --dry-run`, then run `ottla remote sweep`";
        /// The latest backup has failed, or is partial.
        BackupFailed "backup-failed"
            "correct the cause, and run `ottla backup now`";
        /// Backups are enabled, but there is none from the last two intervals.
        BackupOverdue "backup-overdue"
            "run `ottla backup now`; `ottla backup status` says why the scheduled backups are missing";
        /// A restored cluster would lack its users and passwords.
        BackupLacksSecrets "backup-lacks-secrets"
            "start all brokers with backup.passphrase, and run `ottla backup now`";
        /// Two brokers would make different backups.
        BackupSettingsDiffer "backup-settings-differ"
            "give all brokers the same backup settings, and restart those that you changed";
        /// A listener's certificate has expired, or is in the last tenth of its life. That is at
        /// least 14 days and at most 60.
        CertificateExpiring "certificate-expiring"
            "replace the certificate in the node's key store, with `ottla cluster init DIRECTORY --renew` if that command made it; \
             the node reloads the file without a restart";
        /// A changed key store or trust store is unusable, so the node still uses the previous one.
        CertificateNotLoaded "certificate-not-loaded"
            "correct the key store or trust store before you restart the node; the node reloads the file by itself";
        /// The node cannot renew the keys that sign tokens, and uses those that it has.
        TokenKeysUnavailable "token-keys-unavailable"
            "check sasl.oauthbearer.jwks.endpoint.url, and that the node reaches and trusts the issuer";
        /// The latest entry of the audit log went to the node's log instead.
        AuditLogFailed "audit-log-failed"
            "make the file of audit.log writable; the next entry ends this problem, and the node's log has the missing entries";
        /// A setting does not give the security or durability that it seems to, or the node rejects
        /// the dynamic settings.
        SettingUnsafe "setting-unsafe"
            "correct the node's configuration and restart it; `ottla node config` shows where each setting comes from";
        /// The nodes have different values for a setting that should agree. Or a node's configuration
        /// lacks a line, and the node goes on with the earlier value.
        SettingsDiffer "settings-differ"
            "give all nodes the same value and restart those that you changed; `ottla node config` shows where each setting comes from";
        /// A node's clock has jumped or disagrees with the others, so it deletes only what has
        /// expired by every credible clock.
        ClockWrong "clock-wrong"
            "correct the node's clock, for example with NTP; the node needs no restart";
        /// A node is far slower than the others, but is not sidelined.
        NodeSlow "node-slow"
            "check the slow node's processor, memory, disk and network";
        /// A second process has used a running node's id within the last 20 s.
        NodeDuplicated "node-duplicated"
            "stop the copy, or give it an empty data directory and another --id";
        /// Connections between two running nodes fail. The message names the port and the
        /// direction.
        LinkBroken "link-broken"
            "check DNS, the firewalls and the advertised addresses, so that every node can connect to every other node";
        /// Writes to the quorum's log take 500 ms or more. The node exits if one hangs for
        /// `log.dir.failure.timeout.ms`.
        QuorumDiskSlow "quorum-disk-slow"
            "check the disk of the quorum's log, and the kernel's log";
        /// The copy has a hole or lacks its start, the source deleted records before they were
        /// copied, or a standby has differences.
        MirrorIncomplete "mirror-incomplete"
            "see `ottla mirror status`; the mirror fetches lost records again, and \
             `ottla mirror resume` accepts the loss of those that the source has deleted";
        /// The topic `_schemas` has malformed records, schemas in a context, or two schemas with
        /// one id; or topics require schema ids while the registry is off or deleted.
        SchemasNotServed "schemas-not-served"
            "follow \"When schemas are not served\" in docs/schemas.md";
    }
    Notice {
        /// A setting has no effect, or a variable is misspelt.
        SettingUnused "setting-unused"
            "remove the setting";
        /// A node cannot compare its clock with another, or a single node has returned after more
        /// than an hour.
        ClockUnconfirmed "clock-unconfirmed"
            "check the node's clock and start the nodes that are down; the deletions resume by themselves";
        /// A broker has set aside logs that the metadata do not place on it. They go when their
        /// topic is purged.
        StrayLogs "stray-logs"
            "remove the directories once you know that other brokers have their records";
        /// Something that has expired stays in the store, for example because of a pin or a lock.
        DeletionDelayed "deletion-delayed"
            "if records must leave the object store by a deadline, remove the cause and run `ottla remote sweep`";
        /// This cluster is empty or new to its store, which has earlier backups of another one.
        StoreHasBackups "store-has-backups"
            "do nothing if the clusters only share the store; if `ottla topic list` shows that this one has lost its topics, \
             restore a backup into new data directories, as docs/backup.md describes";
    }
    // Later codes go to the end, so that the released ones keep their numbers.
    Warning {
        /// The cluster was made read-only, and is no standby.
        ClusterReadOnly "cluster-read-only"
            "finish the switch with `ottla mirror switch` at the standby, \
             or run `ottla cluster writable` if this cluster should stay active";
        /// Clients use more than half of a node's limit for connections or for their state. The
        /// problem names the clients that hold the most, and says which of them are refused.
        ClientLimitNear "client-limit-near"
            "correct or restart the application that holds the most, or raise the limit";
    }
    Notice {
        /// One client holds unusually many connections, groups, members, producer ids,
        /// transactional ids, sessions or metric series.
        ClientStateLarge "client-state-large"
            "check whether the application leaks; see docs/shared-clusters.md";
    }
    Warning {
        /// The metrics and the console lack the lag of some groups, because a node has too many, or
        /// because two measurements in a row ran out of time.
        GroupLagIncomplete "group-lag-incomplete"
            "find idle groups with `ottla group list --state Empty`; if their consumers will not return, delete them with \
             `ottla group delete`, or lower offsets.retention.minutes";
        /// A transaction has been open for 20 s longer than `transaction.max.timeout.ms`.
        /// Compaction and `read_committed` consumers stop at it.
        TransactionHanging "transaction-hanging"
            "find the transaction with `ottla txn list --hanging`, and end it with `ottla txn abort`";
        /// The retention or compaction of a log has stopped. The message names the reason.
        CleanupStopped "cleanup-stopped"
            "see \"When a log keeps growing\" in docs/troubleshooting.md";
    }
    Error {
        /// A broker is still checking its logs after a crash. It does not serve them yet, and may
        /// find damage.
        LogsRecovering "logs-recovering"
            "wait for the broker, for example with `ottla cluster health --wait`";
    }
    Warning {
        /// A partition's only replica may have lost its last records in a crash. The usual cause is
        /// a write that a power failure left unfinished, which costs no synced record. The node
        /// cannot tell that from damage.
        RecordsInDoubt "records-in-doubt"
            "have the producers check their last records from before the crash; see \"Records may be lost\" in docs/disks.md";
    }
    Error {
        /// Writes to some partitions have waited for ten seconds, and none of them was committed.
        WritesStalled "writes-stalled"
            "check the disks and links of the partitions' in-sync replicas, which `ottla topic describe` lists; if they work, \
             save the output of `ottla debug bundle` and restart the leader";
    }
    Warning {
        /// The mirror of a standby is paused, so a failover would lose everything since the pause.
        StandbyPaused "standby-paused"
            "run `ottla mirror resume`";
        /// The cluster has three or more racks, and the loss of one would stop the quorum, or
        /// partitions with three or more replicas.
        RackCritical "rack-critical"
            "spread the voters with `ottla quorum add` and `remove`, and the replicas with `ottla reassign plan --balance`";
        /// The controller is replacing unavailable replicas, or will begin at the time that the
        /// message gives.
        HealingPending "healing-pending"
            "start or repair the broker, or let healing finish; `ottla broker drain` keeps a broker's replicas during long maintenance";
        /// The controller will not replace some unavailable replicas. The message gives the reason.
        HealingBlocked "healing-blocked"
            "start or repair the broker, or remove the obstacle; see docs/zones.md";
        /// A move's target is down or its disk is full or has failed, or a decommission has no
        /// destination for some replicas.
        MoveBlocked "move-blocked"
            "start or repair the broker that the moves wait for, add a broker, or run `ottla reassign cancel`";
        /// A broker has been down for `balance.repair.after.ms`, or for 30 minutes if healing is
        /// off. Moves no longer wait for it.
        BrokerLost "broker-lost"
            "start the node; if it is gone for good, run `ottla broker decommission`, which needs enough other brokers for its replicas";
        /// A node's `--peers` or `--join` names a running node of another cluster.
        PeerForeign "peer-foreign"
            "compare `ottla cluster status` at the client ports of those nodes, and read their logs; correct a wrong address, or see \
             \"A node has created its own cluster\" in docs/cluster.md";
        /// Some brokers lack a listener that others have, so its clients cannot use their partitions.
        ListenersDiffer "listeners-differ"
            "add the listener to those brokers and restart them one at a time, unless you are removing it from all";
    }
    Error {
        /// A listener has none of the keys that sign its tokens, so no token can log in there.
        TokenKeysMissing "token-keys-missing"
            "check sasl.oauthbearer.jwks.endpoint.url, and that the node reaches and trusts the issuer; do not restart another \
             node until then";
    }
    Warning {
        /// A share group's dead letters are written without their records, because somebody may
        /// read the letters but not the records' topic. Sending such a record back works only while
        /// its topic retains it.
        DeadLettersWithheld "dead-letters-withheld"
            "allow that user to read the queue's topic, or deny it the dead-letter topic; see docs/queues.md";
        /// ACLs name groups, but a token of the last hour has not said which groups its user has.
        /// Every Deny for a group applies to that user, and no Allow.
        GroupsUnknown "groups-unknown"
            "correct acl.groups.claim or acl.groups.issuers, or give that user a group at the provider; see docs/company-login.md";
        /// The node cannot use the identity provider of `oidc.issuer`, or the provider rejects the
        /// cluster's client or a redirect URI. Or a sign-in or a renewal has failed in the last five
        /// minutes, although the provider knew the person.
        SignInFailing "sign-in-failing"
            "check that the node reaches the provider, and compare the oidc.* settings with the client's registration; see \
             docs/company-login.md";
        /// A replica had records that its leader lacks, after an election from outside the ISR and
        /// the ELR. They may have been acknowledged, so the replica has set them aside. The message
        /// names their offsets and their directory.
        RecordsSetAside "records-set-aside"
            "copy the files within a day, and produce the records that you need again; see \"Records were set aside\" in docs/disks.md";
        /// A broker still sends heartbeats, but has asked to be fenced. Its disk or a request thread
        /// hangs, or it receives no metadata.
        BrokerStalled "broker-stalled"
            "check the broker's disks and quorum port, its log and the kernel's log; it returns by itself; do not restart it while \
             a partition waits for it, because that can lose records that only it has";
    }
    Error {
        /// A node has started without a data directory. Either its disk is not mounted, or
        /// partitions without a leader may need the records in it.
        DiskMissing "disk-missing"
            "mount the disk or list its directory in --data again, and restart the node; if the disk is lost for good, give up \
             its records with `ottla partition elect`";
    }
    Warning {
        /// Automatic balancing withholds replicas from a broker, because its settings would delete
        /// records, fail clients or crowd a rack. The message names the setting.
        BalancingBlocked "balancing-blocked"
            "give the broker the setting that the others have, and restart it; see docs/moving.md";
        /// A new replica copies more slowly than producers write to its partition, so its move or
        /// repair does not end.
        MoveFallsBehind "move-falls-behind"
            "raise the throttle with `ottla reassign throttle`, and check the network and the disks of the broker and its \
             leaders; otherwise slow the producers, or end the move with `ottla reassign cancel`";
        /// A schedule delivers nothing in some partitions, because its target is missing or refuses a
        /// record, or because a record cannot be read. No record is lost.
        ScheduleBlocked "schedule-blocked"
            "make the target accept the record, or give the record up with `ottla schedule skip`";
        /// Records of a schedule have been due for more than a minute, or have been hidden by an open
        /// transaction for that long.
        ScheduleLate "schedule-late"
            "`ottla schedule describe` shows what each partition waits for";
        /// A data directory is in use although its disk is not mounted, so mounting the disk would
        /// hide its records.
        DiskNotMounted "disk-not-mounted"
            "before you mount the disk, stop the node and move the directory, as \"When a disk is not mounted\" in docs/cluster.md \
             describes; if the disk is no longer in use, remove its line from /etc/fstab and restart the node";
    }
}

impl Code {
    /// How long a problem must last before it is listed. An ordinary failover causes these problems
    /// for a shorter time.
    pub(super) const fn grace(self) -> Duration {
        match self {
            Self::LeaderUnreachable | Self::TransactionStuck | Self::QueueStalled => {
                Duration::from_secs(10)
            }
            _ => Duration::ZERO,
        }
    }
}
