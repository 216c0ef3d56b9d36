// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"strings"
	"time"
)

// Status is the state of one node, and what it knows of its cluster. The command line, the
// HTTP API and the dashboard show this same value; its JSON form is a stable interface.
type Status struct {
	Version   string            `json:"version"`
	Host      string            `json:"host"`
	Service   string            `json:"service"`
	PID       int               `json:"pid"`
	Node      string            `json:"node"` // id of this incarnation
	Started   time.Time         `json:"started"`
	Now       time.Time         `json:"now"`
	Stopping  bool              `json:"stopping,omitempty"` // it hands its sessions over before it stops: use another node
	Files     []string          `json:"files"`
	Endpoints []EndpointStatus  `json:"endpoints"`
	Regions   []RegionStatus    `json:"regions"`
	Warnings  []string          `json:"warnings,omitempty"`
	Databases map[string]string `json:"databases,omitempty"` // number or key prefix → region, which may not exist yet
	Memory    MemoryStatus      `json:"memory,omitzero"`
	Order     *OrderStatus      `json:"order,omitempty"` // nil without ordered regions

	Persistence *PersistenceStatus `json:"persistence,omitempty"` // nil unless a region has Persist
	Differences []HostDifference   `json:"differences,omitempty"`
	Overridden  []Override         `json:"overridden,omitempty"`
	// UnknownVariables describes each variable of the process that begins with LATERAL_ and has no effect.
	UnknownVariables []string      `json:"unknown_variables,omitempty"`
	Backup           *BackupStatus `json:"backup,omitempty"` // nil without Redis databases, and on a witness
	Access           ClientAccess  `json:"access,omitzero"`
}

// ClientAccess says which credentials a service asks of its clients.
type ClientAccess struct {
	Password bool     `json:"password,omitempty"`  // Redis clients must log in
	OpenHTTP []string `json:"open_http,omitempty"` // the addresses of --http, if that has no token
}

// EndpointStatus is one lateral auxiliary of a node: a listener, a discovery group and the
// links to the other endpoints of that group.
type EndpointStatus struct {
	Endpoint  string           `json:"endpoint"` // the auxiliary's name in the ccf
	ID        string           `json:"id"`
	Cluster   string           `json:"cluster"`
	Listen    string           `json:"listen,omitempty"` // "" with Receive=false
	Group     string           `json:"group,omitempty"`  // discovery, "224.0.0.1:6780"
	Discovery string           `json:"discovery"`        // the state of discovery, in words
	Members   []Member         `json:"members"`          // the known members, this endpoint first
	Links     []LinkStatus     `json:"links"`            // own links
	Matrix    []Row            `json:"matrix"`           // rows of all members, as last received
	Log       LogStatus        `json:"log"`
	Counters  map[string]int64 `json:"counters"`
	Stable    StableStatus     `json:"stable"`
	Leases    []LeaseStatus    `json:"leases,omitempty"` // of all members, if a region is strict
	// JavaDown has the Java nodes to which there is no connection: address → cause.
	JavaDown map[string]string `json:"java_down,omitempty"`
	// JavaNodes are those seen in the discovery group, with or without connections.
	JavaNodes  []JavaNode `json:"java_nodes,omitempty"`
	ListenOnly bool       `json:"listen_only,omitempty"` // it is an observer: see Observed
	Standalone bool       `json:"standalone,omitempty"`  // it has no port and takes no peers
	Observed   *Observed  `json:"observed,omitempty"`
	// Relayed is what a bridge (Bridge=true) has forwarded between generations.
	Relayed []Relayed `json:"relayed,omitempty"`
	// JavaLosses are changes that were not exchanged between Java nodes and others, and those
	// that a bridge has forwarded though not all nodes can read them.
	JavaLosses []JavaLoss `json:"java_losses,omitempty"`
	Security   Security   `json:"security"`
	// Apart says why there may be members that this endpoint does not know, or that do not
	// know it, though all known links exist: its mesh is then not complete. Served: it is
	// ready all the same.
	Apart  string `json:"apart,omitempty"`
	Served bool   `json:"apart_but_served,omitempty"`
	// Others are clusters with other names that were seen in the group: address → name.
	Others map[string]string `json:"others,omitempty"`
	// MissingRoute is the command that adds a route to Group, if discovery cannot reach other hosts without one.
	MissingRoute string `json:"missing_route,omitempty"`
}

// Security says how an endpoint authenticates members.
type Security struct {
	Secrets   []string   `json:"secrets,omitempty"`   // fingerprints of the cluster secrets, the one for sending first
	CertFile  string     `json:"cert_file,omitempty"` // links are authenticated by the operator's own certificates
	Ends      string     `json:"ends,omitempty"`      // that certificate has expired or will soon, in words
	Expired   bool       `json:"expired,omitempty"`   // the certificate
	Java      string     `json:"java,omitempty"`      // Java nodes are admitted although there is a secret, in words
	Open      string     `json:"open,omitempty"`      // any host that reaches the endpoint may join; what that means, in words
	Strangers []Stranger `json:"strangers,omitempty"` // refused in the last minutes
	// Optional is set while peers without the secret are accepted too (AllowUnauthenticatedPeers).
	Optional bool `json:"optional,omitempty"`
	// Rotation is the latest one of lateral rotate; nil if there has been none.
	Rotation *Rotation `json:"rotation,omitempty"`
}

// A Rotation is a replacement of the cluster's secret, as one node sees it.
type Rotation struct {
	Fingerprint string        `json:"fingerprint,omitempty"` // of the new secret
	Pending     bool          `json:"pending,omitempty"`     // the old one is still valid
	Awaited     []AwaitedHost `json:"awaited,omitempty"`     // those that are not known to have come as far as this node
	Problem     string        `json:"problem,omitempty"`     // why this node cannot go on
	File        string        `json:"file,omitempty"`        // in which it keeps the secret
	Volatile    []string      `json:"volatile,omitempty"`    // the nodes that have no such file
	Reached     []string      `json:"reached,omitempty"`     // the nodes that are known to have the new secret, light hosts too
}

// An AwaitedHost is one that a Rotation waits for.
type AwaitedHost struct {
	Name string `json:"name"`
	Why  string `json:"why,omitempty"` // "" if its answer is only under way
}

// A Stranger is an unauthenticated peer that was refused.
type Stranger struct {
	Addr  string    `json:"addr"`
	Why   string    `json:"why"` // the last reason
	Count int64     `json:"count"`
	Last  time.Time `json:"last"`
}

// String returns address and reason in a line.
func (s Stranger) String() string {
	if rest, ok := strings.CutPrefix(s.Why, "it "); ok {
		return "neighbour " + s.Addr + " " + rest
	}
	return "neighbour " + s.Addr + ": " + s.Why
}

// StableStatus is the time up to which every change is replicated to all members.
type StableStatus struct {
	Known  bool   `json:"known"`            // false: no such time is known
	Millis int64  `json:"millis"`           // how long ago that was
	Holder string `json:"holder,omitempty"` // the member that is furthest behind, host/service.endpoint
	Linked bool   `json:"linked"`           // it has a link: the delay is that of normal replication
}

// LeaseStatus has the leases between a strict region and one member.
type LeaseStatus struct {
	Host     string        `json:"host,omitempty"`
	Service  string        `json:"service,omitempty"`
	Endpoint string        `json:"endpoint,omitempty"`
	ID       string        `json:"id,omitempty"`
	Addr     string        `json:"addr,omitempty"` // of a configured member that was never reached
	Held     time.Duration `json:"held_ns"`        // for how long this node may rely on it
	Granted  time.Duration `json:"granted_ns"`     // for how long it may rely on this node
	Why      string        `json:"why,omitempty"`  // why there is no lease from it, so that nothing is served
}

// A SilentMember is an unreachable member: it is still counted though no link to it exists.
type SilentMember struct {
	Endpoint string `json:"endpoint"`          // of this node, in whose mesh the member is
	Name     string `json:"name,omitempty"`    // host/service.endpoint, "" if this node only knows it from peers
	ID       string `json:"id"`                // of that incarnation
	Listed   bool   `json:"listed,omitempty"`  // it is in the list of hosts
	Strict   bool   `json:"strict,omitempty"`  // strict regions are not served because of it
	Dropped  int    `json:"dropped,omitempty"` // after it was forgotten: elements of invalidated regions that this node dropped
}

// A Member is an endpoint that discovery considers alive.
type Member struct {
	ID       string    `json:"id,omitempty"` // "" while only its address is known
	Host     string    `json:"host,omitempty"`
	Service  string    `json:"service,omitempty"`
	Endpoint string    `json:"endpoint,omitempty"`
	Addr     string    `json:"addr,omitempty"`
	Also     []string  `json:"also,omitempty"` // further addresses at which it is dialled, as configured, possibly host names
	PID      int       `json:"pid,omitempty"`
	Node     string    `json:"node,omitempty"`
	Source   string    `json:"source"` // multicast, static, dns, peer, link, self
	Heard    time.Time `json:"heard"`
	Stale    bool      `json:"stale,omitempty"` // unseen for several announcement periods
	Receive  bool      `json:"receive"`         // it listens and receives changes
	Role     string    `json:"role,omitempty"`  // observer: it only observes Java nodes (ListenOnly)
}

// A Row is what one member reports of its own links.
type Row struct {
	ID    string    `json:"id"`
	Heard time.Time `json:"heard"`
	Up    []string  `json:"up"` // ids of the members it has a link with
	// Down has the cause for each missing link: id, or address while no id is known, → cause.
	Down map[string]string `json:"down,omitempty"`
}

// Party names one end of a link.
type Party struct {
	Host     string `json:"host"`
	Service  string `json:"service"`
	Endpoint string `json:"endpoint"`
	Addr     string `json:"addr"`
	PID      int    `json:"pid,omitempty"`
}

// LinkStatus is one link of this node.
type LinkStatus struct {
	From      Party       `json:"from"`
	To        Party       `json:"to"`
	PeerID    string      `json:"peer_id"`
	Local     string      `json:"local"`
	Remote    string      `json:"remote"`
	Direction string      `json:"direction"` // in, out
	Protocol  string      `json:"protocol"`  // mesh; jcs-1.3, jcs-2, jcs-3, jcs-4, which have no versions, no acknowledgements and no authentication
	Since     time.Time   `json:"since"`
	Lag       Lag         `json:"lag"`
	Behind    Behind      `json:"behind"`
	Travel    Propagation `json:"propagation"`
	Regions   []string    `json:"regions"` // shared with that peer
	// Differ has shared regions that are configured differently at the peer: name → its mode.
	Differ   map[string]string `json:"differ,omitempty"`
	Skew     time.Duration     `json:"skew_ns"` // its clock minus ours, at most
	Siblings []Sibling         `json:"siblings,omitempty"`
	// Trouble says why the link does not serve its purpose: one end does not keep up, or it flaps.
	Trouble string `json:"trouble,omitempty"`
	// Differences are the settings that have another value at the peer.
	Differences []SettingDifference `json:"differences,omitempty"`
}

// A Sibling is another endpoint of a linked peer's process: members of its group must find it
// there before the mesh is complete.
type Sibling struct {
	Endpoint string `json:"endpoint"`
	Cluster  string `json:"cluster"`
	Group    string `json:"group"`
	Receive  bool   `json:"receive"`
}

// Lag is how far a peer is behind this node's own changes.
type Lag struct {
	Changes uint64               `json:"changes"`
	Bytes   uint64               `json:"bytes"`
	Millis  int64                `json:"millis"` // age of the oldest change that it has not acknowledged
	Regions map[string]RegionLag `json:"regions,omitempty"`
}

// Behind has upper bounds of how far the peer's regions are behind, by what the peer has
// reported. Peers report with each heartbeat, so on an idle mesh the values are up to two
// heartbeats.
type Behind struct {
	Millis int64 `json:"millis"` // maximum age of changes by any member that the peer lacks; -1 is not known
	Heard  int64 `json:"heard"`  // maximum age of changes by the peer that this node lacks; -1 is not known
}

// Propagation is how long changes took until the peer had applied and acknowledged them: one
// per 100 ms is measured, and heartbeats while nothing is written.
type Propagation struct {
	Minute Spread `json:"minute"` // in the last minute
	All    Spread `json:"all"`    // since the start

	Times Histogram `json:"times"` // of All, for monitoring systems
}

// A Spread summarises durations; percentiles are up to a quarter too large.
type Spread struct {
	Count uint64        `json:"count"`
	P50   time.Duration `json:"p50_ns"`
	P90   time.Duration `json:"p90_ns"`
	P99   time.Duration `json:"p99_ns"`
	Max   time.Duration `json:"max_ns"`
}

// RegionLag is the part of a Lag that belongs to one region.
type RegionLag struct {
	Changes uint64 `json:"changes"`
	Bytes   uint64 `json:"bytes"`
	Millis  int64  `json:"millis"`
}

// MissingLink is a link that should be there and is not.
type MissingLink struct {
	From   Party  `json:"from"`
	To     Party  `json:"to"`
	Reason string `json:"reason"`
}

// MeshStatus says whether the mesh is complete, for every service that was asked: no link is
// missing, and there is no fault.
type MeshStatus struct {
	Complete bool          `json:"complete"`
	Expected int           `json:"expected"` // links that members of the same group should have
	Present  int           `json:"present"`
	Nodes    int           `json:"nodes"` // processes known
	Links    []LinkStatus  `json:"links"`
	Missing  []MissingLink `json:"missing"`
	Faults   []Fault       `json:"faults,omitempty"`
	Notes    []string      `json:"notes,omitempty"`

	// JavaNodes is the number of connected Java processes. Nodes does not include them.
	JavaNodes int `json:"java_nodes,omitempty"`
}

// LogStatus is the state of a change log.
type LogStatus struct {
	First uint64 `json:"first"` // oldest change still held
	Next  uint64 `json:"next"`  // number of the next change
	Bytes int    `json:"bytes"`
	Limit int    `json:"limit"`
}

// RegionStatus is one region of a node.
type RegionStatus struct {
	Region      string   `json:"region"`
	Mode        string   `json:"mode"` // local, invalidate, replicate
	Auxiliaries []string `json:"auxiliaries"`
	Policy      string   `json:"policy"`
	MaxObjects  int      `json:"max_objects"`
	Elements    int      `json:"elements"`
	Tombstones  int      `json:"tombstones"`
	Bytes       int64    `json:"bytes"` // of keys and values
	Digest      string   `json:"digest,omitempty"`
	Ready       bool     `json:"ready"`             // it has all that peers held when they were first linked
	Unready     string   `json:"unready,omitempty"` // why not
	Stats       Stats    `json:"stats"`
	// Incomplete says why it may lack elements although it is ready.
	Incomplete string `json:"incomplete,omitempty"`
	// Unwritable says why every write fails now, such as for lack of replicas or of a majority.
	Unwritable string `json:"unwritable,omitempty"`
	// MergesWith names a peer or a cache's tier for which an ordered region keeps versions. Its writes are slower then.
	MergesWith string `json:"merges_with,omitempty"`
	// Full names the region's own limit, if writes that need room are refused because of it.
	Full string `json:"full,omitempty"`

	// Collisions are the latest of a replicated region, the most recent first. If there are any,
	// ModeAt is the file and line of the region's Mode, or "" if it has none.
	Collisions []Collision `json:"collisions,omitempty"`
	ModeAt     string      `json:"mode_at,omitempty"`

	// Of an invalidated region: how stale served elements can be at most, whichever link fails
	// (LinkTimeout + StaleMax), and at present. 0 if it is strict, or not served from memory.
	StaleMost time.Duration `json:"stale_most_ns,omitempty"`
	StaleNow  time.Duration `json:"stale_now_ns,omitempty"`

	Disks   []DiskStatus   `json:"disks,omitempty"`   // in the order in which they are asked
	Remotes []RemoteStatus `json:"remotes,omitempty"` // in the order in which they are asked

	Exact *ExactStatus `json:"exact,omitempty"` // of a region with Mode=exact

	Strict bool          `json:"strict,omitempty"`   // served under leases only
	Lease  time.Duration `json:"lease_ns,omitempty"` // for how long it may be served if no lease is renewed; 0: it may not
}

// DiskStatus is what a region has on disk. Counters are since the start.
type DiskStatus struct {
	Name  string `json:"name"` // of the auxiliary
	Path  string `json:"path"`
	Works bool   `json:"works"`         // false: the region continues in memory
	Why   string `json:"why,omitempty"` // the reason for that
	// Fault is the last reason for which it did not work, also if it works again; Cause is the
	// same in one word: full, read_only, permission, io, locked, deleted, corrupt or other.
	Fault string `json:"fault,omitempty"`
	Cause string `json:"cause,omitempty"`

	Elements    int   `json:"elements"`
	Tombstones  int   `json:"tombstones"` // tombstones on disk
	Bytes       int64 `json:"bytes"`      // of keys and records
	FileBytes   int64 `json:"file_bytes"`
	MaxElements int   `json:"max_elements"` // < 0: unlimited
	MaxBytes    int64 `json:"max_bytes"`    // 0: unlimited
	Queued      int   `json:"queued"`       // waiting to be written

	Hits     uint64 `json:"hits"`
	Misses   uint64 `json:"misses"`
	Expired  uint64 `json:"expired"`  // values found or deleted after their lifetime
	Written  uint64 `json:"written"`  // values
	Removed  uint64 `json:"removed"`  // by removals, or because memory has a newer version
	Evicted  uint64 `json:"evicted"`  // the oldest ones, because of the limits
	Lost     uint64 `json:"lost"`     // values that were not stored: the queue was full, or the disk does not work
	Wiped    uint64 `json:"wiped"`    // started empty because more removals were queued than fit
	Harmed   uint64 `json:"harmed"`   // corrupt files, which were quarantined
	Packed   uint64 `json:"packed"`   // compactions of files
	Failures uint64 `json:"failures"` // attempts to use a disk that did not work
	Restored uint64 `json:"restored"` // elements and tombstones restored from the previous run
	Unproven uint64 `json:"unproven"` // files of the previous run that were not used: peers may have removed something since
}

// RemoteStatus is the state of a remote tier of a region. Counters are since the start.
type RemoteStatus struct {
	Name    string        `json:"name"`                 // of the auxiliary
	Servers string        `json:"servers"`              // host:port,host:port, as configured
	Mode    string        `json:"mode,omitempty"`       // standalone, sentinel, cluster; "" before the first connection
	Works   bool          `json:"works"`                // false: invalidations may be missing
	Why     string        `json:"why,omitempty"`        // the reason for that
	Missing time.Duration `json:"missing_ns,omitempty"` // for how long they may have been missing
	Tracked []string      `json:"tracked,omitempty"`    // masters whose invalidations arrive
	Refuses string        `json:"refuses,omitempty"`    // the server's error for writes, which are queued; "" if it accepts them
	Cause   string        `json:"cause,omitempty"`      // the same in one word: readonly, noreplicas, misconf, noperm, oom, loading, masterdown, clusterdown or other
	Through bool          `json:"through,omitempty"`    // writes wait for the server (WriteThrough)
	Stage   string        `json:"stage,omitempty"`      // of a tier that has all keys: copying, on or returning
	Denied  []string      `json:"denied,omitempty"`     // of such a tier, on the primary: the rules that the ACL of its user lacks
	Evicts  string        `json:"evicts,omitempty"`     // likewise: which master has a policy that evicts
	// LacksReplica lists, likewise, the masters of which a replica is down or stuck.
	LacksReplica []string `json:"lacks_replica,omitempty"`

	Queued int           `json:"queued"`           // changes waiting to be written
	Lag    time.Duration `json:"lag_ns,omitempty"` // age of the oldest of them

	Hits          uint64 `json:"hits"`
	Misses        uint64 `json:"misses"`
	Expired       uint64 `json:"expired"`       // values found after their lifetime
	Written       uint64 `json:"written"`       // values
	Removed       uint64 `json:"removed"`       // removals written, including those of elements that were never written
	Lost          uint64 `json:"lost"`          // values that were not stored: the queue was full, they were too large or waited too long, or the server is full
	Wiped         uint64 `json:"wiped"`         // the region was emptied there because more removals were queued than fit
	Failures      uint64 `json:"failures"`      // attempts at writing that failed
	Invalidations uint64 `json:"invalidations"` // invalidated keys reported by the server
	Kept          uint64 `json:"kept"`          // of these: memory had the same version
	Dropped       uint64 `json:"dropped"`       // of these: dropped from memory, if they were there
	Gaps          uint64 `json:"gaps"`          // how often invalidations may have been missed, and the connection was restored
	Odd           uint64 `json:"odd"`           // answers that are not a valid version of an element
}

// Stats counts events in a region since the start.
type Stats struct {
	Hits       uint64 `json:"hits"`       // found in memory (JCS: HitCountRam)
	AuxHits    uint64 `json:"aux_hits"`   // found in an auxiliary (JCS: HitCountAux)
	Misses     uint64 `json:"misses"`     // not found (JCS: MissCountNotFound)
	Expired    uint64 `json:"expired"`    // found but expired (JCS: MissCountExpired)
	Puts       uint64 `json:"puts"`       // by callers on this node
	Removes    uint64 `json:"removes"`    // by callers on this node
	Evictions  uint64 `json:"evictions"`  // for lack of capacity
	Shrunk     uint64 `json:"shrunk"`     // removed by the shrinker
	Received   uint64 `json:"received"`   // changes of peers applied
	Stale      uint64 `json:"stale"`      // changes of peers that were older than what was held
	Overwrites uint64 `json:"overwrites"` // concurrent overwrites detected
	Filtered   uint64 `json:"filtered"`   // removals skipped because the value was the same (FilterRemoveByHashCode)
	Skewed     uint64 `json:"skewed"`     // changes of peers refused because their clock is too far ahead
	Gaps       uint64 `json:"gaps"`       // how often a link may have missed removals, so that the region was emptied
	GapDrops   uint64 `json:"gap_drops"`  // elements dropped because a link may have missed their removal
	// Values loaded by GetOrLoad or from auxiliaries.
	Fills         uint64 `json:"fills"`          // kept
	RejectedFills uint64 `json:"rejected_fills"` // not kept: the key was invalidated meanwhile, or a newer version is known
	Bypassed      uint64 `json:"bypassed"`       // gets that did not read memory because a link was down (WhenLinkDown)

	Unleased uint64 `json:"unleased,omitempty"` // gets that a strict region did not serve from memory for lack of a lease

	Collisions uint64 `json:"collisions,omitempty"` // dependent writes that missed an earlier write of a peer: see Collision

	SyncIn     uint64 `json:"sync_in"`     // elements received by a sync
	SyncOut    uint64 `json:"sync_out"`    // elements sent by a sync
	SyncRounds uint64 `json:"sync_rounds"` // digest comparisons made
	// Bytes of frames of syncs, elements included, of the last one that found a difference, in
	// both directions.
	SyncBytesIn   uint64 `json:"sync_bytes_in"`
	SyncBytesOut  uint64 `json:"sync_bytes_out"`
	SyncLastBytes uint64 `json:"sync_last_bytes"`
}
