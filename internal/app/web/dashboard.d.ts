// SPDX-License-Identifier: Apache-2.0

// The JSON that the dashboard receives. The Go types of the same names, in packages web,
// cache, internal/ops/health and internal/ops/history, document the fields.

interface Hello { writes: boolean, feed: string[], more: number, history?: boolean, diagnose?: boolean, tree?: boolean }
interface View {
  now: string, host: string, service: string, version: string, complete: boolean, expected: number, present: number, nodes: number, java_nodes?: number
  problems?: Problem[], notes?: string[], grids: Grid[], missing: MissingView[], java: JavaView[], losses: LossView[], disputes: DisputeView[]
  hosts: { name: string, services: ServiceView[] }[], regions: RegionView[], stable: string[], order?: OrderStatus
  loopback?: boolean, standalone?: boolean, redis?: boolean
}
interface ListedHost { id: string, name: string, addrs?: string[], state: string, primary?: boolean, witness?: boolean, ephemeral?: boolean, votes?: boolean }
interface LightStatus { leased: boolean, local_reads: number, relayed_reads: number }
interface OrderStatus { hosts?: ListedHost[], light?: LightStatus, primary?: string, is_primary?: boolean, problem?: string }
interface Grid { cluster: string, group: string, expected: number, present: number, members: GridMember[], rows?: Cell[][] }
interface GridMember { name: string, addr?: string, pid?: number, stale?: boolean, up: number, want: number }
interface Cell { state: 'self' | 'up' | 'missing' | 'none', protocol?: string, lag_ms?: number, most?: boolean, changes?: number }
interface MissingView { from: string, to: string, reason: string, remedy: string }
interface JavaView { from: string, to: string, protocol: string, direction: string, changes: number, lag_ms: number }
interface LossView { service: string, kind: string, way: string, region?: string, class?: string, why: string, count: number, key?: string, last: string }
interface DisputeView { service: string, region: string, key: string, nodes: string[], gap_ms: number, last: string }
interface ServiceView {
  name: string, pid?: number, endpoints: string[], up: number, want: number, heard?: string, stale?: boolean, asked?: boolean
  version?: string, started?: string, unready?: string[], error?: string, node?: string, load?: Load
}
interface Load {
  process: number, limit: number, data: number, data_limit: number, full?: boolean, refusing?: boolean, operations: number, clients?: number
  ordered?: boolean, primary?: boolean, persists?: boolean, disk_bytes?: number, disk_problems?: string[], disk_warnings?: string[]
}
interface ClusterClients {
  hosts: number, total: number, clients: ClientView[] | null, slow: SlowCommand[] | null, causes: SlowCause[] | null, waits: LongWait[] | null
  notes: string[] | null
}
interface ClientView {
  host: string, id: number, addr: string, name: string, user: string, library: string, flags: string, command: string, database: number, age_s: number, idle_s: number
  running?: boolean
}
interface SlowCommand { host: string, id: number, at: string, took_ns: number, words: string[], addr: string, name: string }
interface LongWait { host: string, at: string, event: string, count: number, longest_ns: number }
interface SlowCause { command: string, client: string, hosts: string[], count: number, total_ns: number, longest_ns: number }
interface RegionView {
  region: string, service: string, here?: boolean, mode: string, elements: number, max_objects: number, bytes: number, size: number, limit?: number, hits: number, gets: number
  evictions: number, expired: number, disks?: number, on_disk?: number, disk_bytes?: number, lag_ms: number, changes: number
  stale_most_ns?: number, stale_now_ns?: number, unready?: string, trouble?: string, remarkable?: boolean
  databases?: string[], persists?: boolean
}

interface Name { key: string, group?: string, binary?: boolean, cut?: boolean }
interface Facts { type: string, members?: number, columns?: string[], rows?: string[][], bytes: number, size: number, left_ms?: number }
interface Listed { id: string, name: Name, facts?: Facts }
interface Folder extends Listed { keys: number, bytes?: number }
interface TreeLevel { folders: Folder[], keys: Listed[], omitted: number, scanned: number, next?: string }
interface Shown {
  name: Name, kind: 'text' | 'tree' | 'hex' | 'json' | 'table', facts?: Facts, text: string, cut?: boolean, bytes: number, form: string, written: string, accessed: string
  stamp: string, eternal: boolean, max_life_s: number, max_idle_s: number, lateral: boolean, tags?: string[]
}
interface Holding {
  member: string, own?: boolean, state: string, stamp: string, writer?: string, error?: string, floor?: string
  refused?: { stamp: string, why: string }, left_ns?: number, bypassed?: boolean, held?: boolean
}
interface Verification {
  regions: { region: string, verdict: string, total?: number, more?: boolean, why?: string[], differences?: { key: string, lacked: string[] }[] }[]
}
interface Change { at: string, region: string, name: Name, kind: string, op?: string, peer?: boolean, node?: string, bytes?: number }
interface Batch { events: Change[], missed?: number }

type Level = 0 | 1 | 2
type Unit = 'count' | 'rate' | 'ratio' | 'seconds' | 'bytes'
interface Finding {
  kind: string, subject: string, level: Level, saw: string, cause?: string, since: number, until: number
  topic?: string, why?: string, do?: string, members?: string[], at_us?: number
}
interface Tile { topic: string, title: string, level: Level, headline: string, detail: string, code?: string }
interface Health { now: number, tiles: Tile[], notes: string[], status?: Status }
interface Status {
  now: string, healthy: boolean, summary: string, hosts: StatusHost[], databases: StatusDatabase[]
  backup: { at: string, host: string } | null, survives: { text: string[] }, problems: Problem[], warnings: Problem[]
  sql_witness?: SQLWitness
}
interface SQLWitness { server: string, used: boolean, ready: boolean, hosts?: { state: string }[] }
interface StatusHost {
  name: string, id?: string, address?: string, self?: boolean, role: string, phase: string, reported: boolean, version?: string
  memory: number, memory_limit: number, keys: number, clients: number, lag_ms: number, on_disk: boolean, light?: LightStatus
}
interface StatusDatabase { name: string, region: string, service: string, policy: string, keys: number, size: number, limit?: number, evictions: number }
interface Problem { code: string, level: Level, host?: string, subject?: string, key?: string, text: string, why?: string, remedy?: string, details?: string[] }
interface Line { label: string, values: number[] }
interface Chart { id: string, title: string, unit: Unit, floor: number, lines: Line[] }
interface Timeline { from: number, step: number, points: number, charts: Chart[], events: Finding[], members: string[], notes: string[], latency?: Latency }
interface Latency { p50: number, p99: number }
interface RankedKey extends Listed { region: string }
interface Amount { keys: number, bytes: number, lasting_keys: number, lasting_bytes: number }
interface Category extends Amount { name: string, size?: number, limit?: number }
interface PrefixLine extends Amount { region: string, name: Name, start: string, depth: number }
interface LargeKey extends RankedKey { type: string, bytes: number }
interface Usage {
  host: string, notes: string[] | null, total: Amount, scanned: number
  regions: Category[] | null, types: Category[] | null, prefixes: PrefixLine[] | null, largest: LargeKey[] | null
}
interface BusyKey extends RankedKey { rate: number, hosts: { host: string, rate: number }[] }
interface Traffic { rate: number, keys: BusyKey[] }
interface Activity { reads: Traffic, writes: Traffic, hosts: number, notes: string[] | null }

/** The answers to GET requests, by path. */
interface Answers {
  keys: { keys: Listed[], total: number }
  tree: TreeLevel
  clients: ClusterClients
  element: Shown
  why: { held: Holding[], why: string[], do: string }
  health: Health
  timeline: Timeline
  usage: Usage
  activity: Activity
}

/** The results of actions, by name. */
interface Results { remove: { found: boolean }, clear: { count: number }, verify: Verification, diagnose: string }

type ServerEvent = { event: 'hello', data: Hello } | { event: 'view', data: View } | { event: 'feed', data: Batch }
