// What the node answers, for the type checker. The structures of the same names in the Rust code explain it.

export interface Welcome {
  node: number;
  release: string;
  user: string | null;
  may_change: boolean;
  is_cut_off: boolean;
}
export interface List<Row> {
  rows: Row[];
  page: number;
  pages: number;
  total: number;
}

export type Link =
  | { to: "message"; topic: string; partition: number; offset: number }
  | { to: "group"; group: string }
  | { to: "disks" }
  | { to: "recovery" };
export interface Alarm {
  level: string;
  title: string;
  advice: string;
  command: string | null;
  links: Link[];
}

export interface NodeRow {
  node: number;
  host: string;
  port: number;
  rack: string | null;
  is_alive: boolean;
  leads_metadata: boolean;
  leaders: number;
  replicas: number;
  disk: { total_bytes: number; free_bytes: number } | null;
  rack_rates: { to_nodes: number; to_consumers: number; to_unknown: number } | null;
  shared_rates: SharedRates | null;
}
export interface SharedRates {
  saved_bytes: number;
  direct_bytes: number;
  causes: string[];
  puts: number;
  gets: number;
}
export interface Overview {
  cluster: string;
  nodes: NodeRow[];
  topics: number;
  partitions: number;
  alarms: Alarm[];
  sees_cluster: boolean;
  has_shared_objects: boolean;
  moves: Moves | null;
}
export interface Move {
  topic: string;
  partition: number;
  from: number[];
  to: number[];
  bytes_left: number | null;
  waits_for: string;
  is_stuck: boolean;
}
export interface Moves {
  nodes: { node: number; state: string; waits_for: string | null }[];
  moving: number;
  moves: Move[];
  bytes_left: number | null;
  seconds_left: number | null;
}

export interface Rates {
  records_in: number;
  bytes_in: number;
  bytes_out: number;
}
export interface Moment extends Rates {
  at_ms: number;
  is_partial: boolean;
  lag: number | null;
  under_replicated: number;
  without_leader: number;
  produce_p99_us: Record<string, number>;
  log_bytes: Record<string, number>;
}
export interface EventRow {
  at_ms: number;
  kind: string;
  title: string;
  detail: string;
}
export interface History {
  interval_ms: number;
  moments: Moment[];
  events: EventRow[];
  has_changes: boolean;
  silent: number[];
}

export interface TopicRow {
  name: string;
  is_internal: boolean;
  partitions: number;
  replicas: number;
  records: number;
  is_mirror: boolean;
  has_gaps: boolean;
  bytes: number | null;
  disk_bytes: number | null;
  remote_bytes: number | null;
  unknown_remote: number;
  rates: Rates | null;
  unknown: number;
  unknown_replicas: number;
  without_leader: number;
  lacking_replicas: number;
}
export interface Compaction {
  dirty_ratio: number;
  last_pass_ms: number | null;
  freed_bytes: number;
  state: string;
  reason: string;
}
export interface PartitionRow {
  partition: number;
  leader: number | null;
  replicas: number[];
  moving_from: number[] | null;
  in_sync: number[];
  oldest: number | null;
  newest: number | null;
  bytes: number | null;
  compaction: Compaction | null;
  tiering: Tiering | null;
  losses: { gap: { start: number; end: number }; at_ms: number }[];
}
export interface Tiering {
  local_start: number;
  tiered_end: number | null;
  remote_bytes: number;
  idle: string | null;
  tier_error: string | null;
}
export type Resource = { topic: string } | { group: string } | { node: number | null };
export interface Config {
  name: string;
  value: string | null;
  with_unit: string | null;
  is_own: boolean;
  inherited: string | null;
  source: string;
  is_read_only: boolean;
  about: string;
}
export interface Topic extends TopicRow {
  list: List<PartitionRow>;
  configs: Config[];
  configs_problem: string | null;
  subjects: string[] | null;
  alarms: Alarm[];
}
export type DiskUse = Record<`${"total" | "topics" | "deleted" | "spare" | "other" | "free"}_bytes`, number>;
export interface LogDirRow {
  node: number;
  path: string;
  disk: { total_bytes: number; free_bytes: number } | null;
}
export interface Disks {
  log_dirs: LogDirRow[];
  nodes: Record<string, DiskUse | null>;
  topics: List<TopicRow>;
}

export interface Lag {
  lag: number | null;
  uncommitted: number;
  has_hidden_topics: boolean;
  unknown: number;
}
export interface GroupRow extends Lag {
  group: string;
  state: string | null;
  protocol: string | null;
  members: number | null;
  partitions: number | null;
  is_stuck: boolean;
  coordinator: number;
}
export interface Groups extends List<GroupRow> {
  missing: string[];
}
export type Assignment = Record<string, number[]> | null;
export interface Member {
  id: string;
  instance: string | null;
  client: string;
  host: string;
  protocol: string;
  assignment: Assignment;
  target: Assignment;
}
export interface OffsetRow {
  topic: string;
  partition: number;
  committed: number | null;
  next: number | null;
  newest: number | null;
  lag: number | null;
  is_stuck: boolean;
  reader: string | null;
}
export interface Group extends Lag {
  state: string;
  protocol: string;
  coordinator: number;
  is_stuck: boolean;
  members: Member[];
  offsets: List<OffsetRow>;
  topics: string[];
  alarms: Alarm[];
  held: { runs: HeldRun[]; total: number } | null;
  given_up: { runs: GivenUpRun[]; is_partial: boolean; configs: Config[] | null } | null;
}
export type GivenUpRun = Pick<HeldRun, "topic" | "partition" | "first" | "last"> & { time_ms: number };
export interface HeldRun {
  topic: string;
  partition: number;
  first: number;
  last: number;
  deliveries: number;
  is_dead: boolean;
  lock: { member: string; client: string; left_ms: number } | null;
}
export interface Step {
  partition: number;
  from: number | null;
  to: number;
  skipped: number;
}

export interface Shown {
  kind: "null" | "text" | "json" | "number" | "bytes";
  text: string;
  size: number;
  is_cut: boolean;
  problem?: string;
  rival?: string;
  schema?: {
    id: number | string;
    format: string | null;
    message?: string;
    problem: string | null;
    is_loading: boolean;
  };
}
export interface Message {
  partition: number;
  offset: number;
  timestamp_ms: number;
  key: Shown;
  value: Shown;
  headers: [Shown, Shown][];
}
export type Edges = Record<string, number>;
export interface Messages<One = Message> {
  messages: One[];
  before: Edges;
  positions: Edges;
  older: number;
  newer: number;
  is_end: boolean;
  is_cut_short: boolean;
  held_back: number;
  searched: number;
  unreadable: number;
  too_large: { partition: number; offset: number; reason: string }[];
  undecoded: [number, string] | null;
  missing: string[];
}
export interface Written {
  partition: number;
  offset: number;
}

export interface UserRow {
  user: string;
  mechanisms: string[];
}
export interface Acl {
  kind: string;
  pattern: string;
  name: string;
  principal: string;
  host: string;
  operation: string;
  permission: string;
}

export type EntityName = "Default" | { Named: string } | null;
export type Entity = Record<"user" | "client_id" | "ip", EntityName>;
export interface QuotaRow {
  entity: Entity;
  quota: string;
  value: string;
}

export interface SubjectRow {
  subject: string;
  version: number;
  id: number;
  format: "AVRO" | "PROTOBUF" | "JSON";
  is_deleted: boolean;
  compatibility: string;
  mode: string;
}

export interface Version {
  subject: string;
  version: number;
  id: number;
  schemaType: SubjectRow["format"];
  schema: string;
  deleted: boolean;
  references?: { name: string; subject: string; version: number }[];
  metadata?: object;
  ruleSet?: object;
}

export interface Subject {
  summary: SubjectRow;
  versions: number[];
  deleted: number[];
  shown: Version;
  against: Version | null;
}

export interface RecoveryRow {
  name: string;
  copies: string[];
  choice: string;
  loss: string;
  is_lossless: boolean;
  continues_at: number | null;
}

/** The answer to each question. */
export interface Answers {
  welcome: Welcome;
  login: null;
  /** Where the browser ends its session at the identity provider. */
  logout: string | null;
  /** Where a single sign-on begins. */
  "sign-on": string | null;
  overview: Overview;
  history: History;
  disks: Disks;
  recovery: { advice: string[]; groups: List<RecoveryRow> };
  topics: List<TopicRow>;
  topic: Topic;
  consumers: Groups;
  groups: Groups;
  group: Group;
  subjects: List<SubjectRow>;
  subject: Subject;
  "schema-defaults": { compatibilityLevel: string };
  settings: Config[];
  quotas: List<QuotaRow>;
  messages: Messages;
  export: Messages<string>;
  produce: Written;
  republish: Written;
  users: List<UserRow> & { in_file: number };
  acls: List<Acl> & { is_enforced: boolean };
  "create-topic": null;
  "empty-topic": null;
  "alter-settings": (string | null)[];
  "add-partitions": null;
  "delete-topic": null;
  "preview-reset": Step[];
  "reset-offsets": Edges;
  "delete-group": null;
  "set-user": string[];
  "delete-user": string[];
  "create-acl": null;
  "delete-acl": null;
  "set-quota": number | null;
  "check-schema": { is_compatible: boolean; messages: string[] };
  "register-schema": { id: number; version: number };
  "delete-schema": null;
  "set-compatibility": null;
}
