// What the commands print with --json, as far as the pages use it. Only the type checker reads this file.

export interface Log {
  topic: string; partition?: number; leader?: number; bytes: number; offsets: number; records_in: number; bytes_in: number; bytes_out: number;
  remote_bytes?: number; total_bytes?: number; leaderless: number; unreadable: number; mirror?: string; restoring: boolean;
}
export interface Consequence { kind: string; count: number | null; message: string }
export interface Lag { group: string; topic: string; partition: number; lag: number | null; behind_ms: number | null }
export interface Group { group: string; type: string; state: string; members: number; lag: number | null; unknown_partitions: number; records_out: number | null; worst: Lag | null }
export interface Client { principal: string; client_id: string; host: string; requests: number; bytes_in: number; bytes_out: number }
export interface Pushed { name: string; labels: Record<string, string>; value: number }
export interface Instance { instance_id: string; client_id: string; principal: string; software: string; pushed_at_ms: number; metrics: Pushed[] }
export interface Topic {
  name: string; partitions: number; replication_factor: number; internal: boolean; under_replicated_partitions: number; leaderless_partitions: number;
  retention_ms: number | null; retention_bytes: number | null; cleanup_policy: string | null;
}
export interface DeletedTopic { topic: string; topic_id: string; partitions: number; deleted_at_ms: number; kept_until_ms: number }
export interface Setting { key: string; value: string | null; source: string; read_only?: boolean; sensitive?: boolean }
/** An entry of settings.json. */
export interface About { documentation: string; used: boolean; is_integer: boolean; choices: string[]; default_for?: string }
export interface Partition {
  partition: number; leader: number | null; replicas: number[]; isr: number[]; log_start_offset: number | null; high_watermark: number | null; bytes: number | null;
  under_replicated?: boolean; remote_bytes?: number | null; local_start_offset?: number | null; remote_end_offset?: number | null;
}
export interface Description { name: string; configs: Setting[]; partitions: Partition[] }
export interface Broker { id: number; rack: string | null; host: string; port: number; state: string; assignments: string; controller: boolean; leaders: number; replicas: number; release: string | null }
export interface Assigned { topic: string; replicas: number; in_sync: number; leaders: number }
export interface Directory { path: string; error: string | null; cordoned: boolean; log_bytes: number; free_bytes: number | null; total_bytes: number | null }
export interface Loss { kind: string; name: string; stops_quorum: boolean; stopped_partitions: number }
export interface StoppedTopics { count: number; names: string[] }
export interface Offsets { start_offset: number; end_offset: number }
export interface DamagedReplica { topic: string; partition: number; broker: number; state: string; missing: Offsets[]; lost: Offsets[] }
export interface Problem { code: string; severity: string; node: number | null; affects: string[]; since_ms: number; message: string; cure: string }
export interface Happening { broker: number; kind: string; since_ms: number; until_ms: number | null; problem: Problem | null }
export interface Voter { id: number; role: string; process_roles: string[] | null; lag: number | null; silent: boolean; address: string | null }
export interface Move { topic: string; partition: number; adding: number[]; removing: number[]; copied_bytes: number; total_bytes: number; waits_for: number[] }
export interface PlannedMove { topic: string; partition: number; from: number[]; to: number[]; bytes: number }
export interface DirectoryMove { topic: string; partition: number; broker: number; to: string; copied_bytes: number; total_bytes: number }
export interface Member { member_id: string; client_id: string; host: string; assignment: { topic: string; partitions: number[] }[] | null }
/** Only share groups have these. */
export interface Counts { waiting?: number | null; lent?: number | null; dead?: number | null; delayed?: number | null; redelivered?: number | null; timed_out?: number | null; expired?: number | null }
export interface Progress extends Counts { topic: string; partition: number; committed_offset: number | null; log_end_offset: number | null; lag: number | null; client_id: string | null }
export interface Reset { topic: string; partition: number; before: number | null; after: number; log_end_offset: number }
export interface Transaction { transactional_id: string; state: string; producer_id: number; coordinator: number }
export interface Producer { topic: string; partition: number; producer_id: number; epoch: number; last_timestamp_ms: number | null; start_offset: number | null }
export interface User { name: string; mechanisms: string[] }
export interface Acl { permission: string; principal: string; host: string; operation: string; resource_type: string; pattern_type: string; name: string }
export interface MirrorLag { lag: number | null; lag_ms: number | null }
export interface MirrorSummary extends MirrorLag { name: string; state: string; healthy: boolean; standby: boolean; source: string[]; topics: number }
export interface MirroredPartition extends MirrorLag { partition: number; state: string; reason: string | null; end_offset: number | null; source_end_offset: number | null; missing: OffsetRange[] }
export interface OffsetRange { partition: number; start: number; end: number }
export interface Mirror extends MirrorLag {
  state: string; healthy: boolean; standby: boolean; users: number | null; differences: string[]; options: { source: string[]; throttle: number | null };
  synced_at_ms: number | null; groups: number; acls: number; quotas: number; complete: boolean; missed: string[]; problems: string[]; notes: string[];
  topics: { name: string; late_writes: OffsetRange[]; set_aside: OffsetRange[]; partitions: MirroredPartition[] }[];
}
export interface Transfers {
  broker: number; waiting_segments: number; waiting_bytes: number; waiting_since_ms: number | null; cache_bytes: number; uploaded_bytes: number; downloaded_bytes: number;
  put_requests: number; get_requests: number; list_requests: number; delete_requests: number; failed_requests: number; problems: string[];
}
export interface Backup { moment_ms: number; bytes: number }
export interface Quota { entity: Record<string, string | null>; key: string; value: number | null }

export interface Subject { subject: string; version: number; id: number; format: string }
export interface WrittenWith { id: number | string | null; format: string | null }

export interface Message {
  key_schema?: WrittenWith; key_text?: string; key_error?: string; value_schema?: WrittenWith; value_text?: string; value_error?: string;
  topic: string; partition: number; offset: number; timestamp: number; truncated?: boolean; transaction?: string;
  key: string | null; key_base64?: string; value: string | null; value_base64?: string;
  headers: { key: string; value: string | null; value_base64?: string }[];
}

export interface ScheduleFigures { waiting: number | null; next_due_ms: number | null; late_ms: number | null }
export interface SchedulePartition extends ScheduleFigures { partition: number; leader: number | null; refused_offset: number | null; obstacle: string | null }
export interface Schedule extends ScheduleFigures { topic: string; target: string; state: string; replace: boolean; paused: boolean; delay_ms: number; partitions: SchedulePartition[] }
export interface WaitingRecord { due_ms: number; partition: number; offset: number; key: string | null; key_hex: string | null; value: string | null; value_bytes: number | null }

export interface Reports {
  "cluster status": {
    cluster_id: string; controller: number | null; topics: number; partitions: number; problems: Problem[]; not_checked: { node: number | null; reason: string; hides_errors?: boolean }[];
    leaderless_partitions: number; under_min_isr_partitions: number; under_replicated_partitions: number;
    brokers: { id: number; host: string; port: number; fenced: boolean; state: string }[]; quorum: { members: Voter[] } | null;
    survival: { checked_partitions: number; complete: boolean; losses: Loss[]; stopped_topics: StoppedTopics[] } | null;
    damaged_replicas: DamagedReplica[]; repairs: { broker: number; repaired_bytes: number; last_scrub_ms: number | null }[];
  };
  "cluster history": { step_ms: number; times_ms: number[]; series: Record<string, (number | null)[]>; events: Happening[]; warnings: string[] };
  top: { topics?: Log[]; partitions?: Log[]; clients?: Client[]; groups?: Group[]; lag?: Lag[]; client_metrics?: Instance[]; warnings: string[] };
  "broker list": { brokers: Broker[] };
  "broker describe": Broker & { directories: Directory[] | null; topics: { name: string; replicas: number; bytes: number }[]; assigned: Assigned[] };
  "broker config list": { settings: Setting[] };
  "reassign status": { moves: Move[]; directory_moves: DirectoryMove[]; throttle_bytes: number | null; automatic_balancing: boolean | null };
  "reassign plan": { moves: PlannedMove[]; bytes: number; estimated_seconds: number; warnings: string[]; problems: { topic: string; partition: number; message: string }[] };
  "mirror list": { mirrors: MirrorSummary[] };
  "mirror status": { mirrors: [Mirror] };
  "remote status": {
    url: string | null; remote_bytes: number; restored_from: string | null; inherited_bytes: number; last_sweep: { finished_at_ms: number } | null; brokers: (Transfers & { notes: string[] })[]; problems: string[];
    configured: boolean; down_brokers: number[]; checking: boolean; restoring: string[]; stored_backups: { partial: boolean; pinned: boolean; damage: string | null }[];
    backup: { enabled: boolean; interval_ms: number; count: number; oldest: Backup | null; newest: Backup | null; excluded_topics: string[]; verified_at_ms: number | null };
  };
  "backup status": { problems: string[] };
  "topic list": { topics: Topic[] };
  "topic alter": { topics: { status: string }[] };
  "topic deleted": { topics: DeletedTopic[] };
  "topic describe": { topics: [Description, ...Description[]] };
  find: {
    records: Message[]; searched: number; timed_out: boolean; has_more: boolean; resume: string; warnings?: string[];
    leaderless: number[]; unreadable: { partition: number; offset: number; reason: string }[]; uncommitted: number[]; undecoded?: { records: number; reason: string };
  };
  produce: { partitions: { partition: number; first_offset: number | null }[] };
  "schema list": { subjects: Subject[]; has_more: boolean };
  "schema show": Subject & { schema: string; versions: number[]; references: { name: string; subject: string; version: number }[]; used_by: { subject: string; version: number }[] };
  "schema register": { version: number };
  "schema diff": { lines: string[]; backward_problems: string[]; forward_problems: string[] };
  "schema config": { compatibility: string | null; mode: string | null };
  "producer list": { producers: Producer[] };
  "group describe": { groups: [Counts & { state: string; type: string; members: Member[]; coordinator: { id: number }; lag: number | null; partitions: Progress[]; problems?: string[] }] };
  "group config list": { settings: Setting[] };
  "group redrive": { records: number; topics: Record<string, number>; lost: number; has_more: boolean; warnings: string[] };
  "group reset-offsets": { partitions: Reset[] };
  "group import-offsets": { partitions: Reset[] };
  "schedule list": { schedules: Schedule[] };
  "schedule describe": Schedule;
  "schedule records": { records: WaitingRecord[] };
  "txn list": { transactions?: Transaction[]; producers?: Producer[] };
  "txn describe": { state: string; producer_id: number; epoch: number; timeout_ms: number; started_at_ms: number | null; topics: { topic: string; partitions: number[] }[] };
  "user list": { users: User[] };
  "acl list": { acls: Acl[] };
  "acl check": { allowed: boolean; reason: string };
  "quota list": { quotas: Quota[] };
}

export type Report<C> = C extends keyof Reports ? Reports[C] : unknown;

/** What a page acts on, and a command tells people only in sentences. `Facts` in the command line's `embedded.rs` describes the fields. */
export interface Facts {
  lacks_authorizer: boolean;
  lacks_registry: boolean;
  absent_topics: string[];
  doubts_about_schemas: string[];
  expired_certificates: string[];
}
