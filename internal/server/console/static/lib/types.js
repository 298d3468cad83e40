// The responses of the HTTP API, as far as the console uses them. /v1/openapi.json has the full definitions.

/**
 * @typedef {import('./json.js').Int} Int
 * @typedef {import('./text.js').Bytes} Bytes
 *
 * @typedef {{allowed: boolean, needs?: string}} Permission
 * @typedef {Record<'read' | 'write' | 'share' | 'manage', Permission>} TopicPermissions
 * @typedef {{
 *   name: string, tenant: string, login_required: boolean, method: string, node: string, version: string,
 *   http?: string[], permissions: Record<'monitor' | 'administer' | 'manage_access', Permission>,
 *   topics?: Record<string, TopicPermissions>,
 * }} Identity
 *
 * @typedef {{severity: string, summary: string, cause: string, remedy: string, kind?: string, node?: string,
 *   topic?: string, href?: string}} Problem
 * @typedef {{
 *   node: string, alive: boolean, fault?: string, role: string, listen: string, http: string, attributes: Record<string, string> | null,
 *   disk_full: boolean, draining: boolean, leads: Int, copies: Int, copy_bytes: Int, missing: Int,
 * }} Node
 * @typedef {{
 *   node: string, started: string, disk_free_bytes?: Int, disk_size_bytes?: Int, appended_records: Int,
 *   appended_bytes: Int, fetched_records: Int, fetched_bytes: Int,
 * }} Usage
 * @typedef {{
 *   led: boolean, time: string, node: string, topics: number, rebalancing: boolean, nodes: Node[],
 *   problems: Problem[], usage: Usage[], bucket?: Bucket, busiest_topics?: TopicLoad[],
 * }} Cluster
 * @typedef {{topic: string, bytes_per_second: Int, hot_key?: boolean, stale?: boolean}} TopicLoad
 * @typedef {{local_bytes: Int, bucket_bytes: Int, backlog_bytes: Int}} Tiering
 * @typedef {Tiering & {location: string, healthy: boolean, topics: number, backlog_since?: string, recovery?: Recovery}} Bucket
 * @typedef {{age_ms?: number, stale_topic_count: number, failures: number, superseded: boolean}} Recovery
 *
 * @typedef {{
 *   id: Int, first_position: string, last_position: string, epoch: Int, records: Int, bytes: Int,
 *   bytes_per_second: Int, hot_key?: Bytes, hot_percent?: number, parents: Int[], children: Int[], leader?: string,
 *   created?: string, ended?: string, origin?: string, partition?: number,
 * }} Range
 * @typedef {{name: string, type: string, created: string, settings: Record<string, string>, records: Int,
 *   bytes: Int}} TopicBase
 * @typedef {TopicBase & {ranges: number, bytes_per_second: Int, stale?: boolean}} TopicRow
 * @typedef {TopicBase & {ranges: Range[], tiering?: Tiering}} Topic
 * @typedef {{topic: Topic, may: TopicPermissions}} TopicProps
 * @typedef {{from: string, to: string, step_us: number, counts: Int[], ranges?: {id: Int, counts: Int[]}[]}} Histogram
 *
 * @typedef {{
 *   key: Bytes, value: Bytes, headers: Record<string, Bytes | Bytes[]>, time: string, append_time: string,
 *   record_id: string, cursor?: string, deleted?: boolean, delta?: Int, sum?: Int, expires?: string, not_before?: string,
 *   kafka?: {partition: number, offset: Int},
 * }} LogRecord
 * @typedef {{attempt: number, time: string, consumer?: string, reason: string}} JobError
 * @typedef {LogRecord & {id: string, errors?: JobError[], attempts?: number, attempt?: number, died?: string, reason?: string,
 *   until?: string, consumer?: string, may_be_blocked?: boolean}} Job
 * @typedef {{
 *   state: string, attempts: number, due?: string, blocked?: boolean, paused?: boolean, redriven?: boolean, consumer?: string,
 *   lease_ends?: string, committing?: boolean, reason?: string, died?: string, canceled?: boolean, errors?: JobError[],
 * }} JobStatus
 * @typedef {{key: Bytes, value?: Bytes, sum?: Int, version?: string, expires?: string | null, written?: string}} Item
 *
 * @typedef {{lag_records: Int, lag_seconds: number, estimated?: boolean}} Lag
 * @typedef {{ready: Int, leased: Int, delayed: Int, retrying: Int, blocked: Int, estimated?: boolean}} Counts
 * @typedef {Lag & {topic: string, kind: string, name: string, paused?: boolean, members?: number, dead?: Int, state?: string,
 *   error?: string, counts?: Counts, missed?: Int, retention?: {setting: string, limit: string, percent: number}}} Reader
 * @typedef {{readers: Reader[], cursor?: string, partial?: boolean}} ReaderPage
 * @typedef {{partition: number, offset?: Int, start_offset: Int, end_offset: Int, lag_records?: Int, member?: string}} PartitionLag
 * @typedef {Lag & {paused?: boolean, state?: string, uncommitted_partitions?: number, members: (Lag & {member: string, parts: number})[],
 *   partitions?: PartitionLag[]}} Group
 * @typedef {{time: string, lag_records: Int, ready?: Int, leased?: Int, retrying?: Int, estimated?: boolean, after_gap?: boolean}} HistoryPoint
 * @typedef {{from: string, to: string, points: HistoryPoint[], limited?: boolean}} History
 * @typedef {{
 *   depth: Int, in_flight: Int, delayed: Int, dead: Int, missed: Int, oldest_seconds: number, paused?: boolean,
 *   settings: Record<string, string>, consumers?: {name: string, in_flight: Int, idle_seconds: number}[],
 *   counts?: Counts, rates?: {acked_per_second: number, failed_per_second: number, window_seconds: number},
 * }} Queue
 * @typedef {{name: string, default: string, allowed: string, meaning: string, unit?: string}} Setting
 * @typedef {{cause: string, severity: 'ok' | 'info' | 'warning' | 'critical', what: string, do?: string}} Finding
 * @typedef {Finding & {also?: string, more?: Finding[]}} Why
 */

export {};
