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
	Node      string            `json:"node"` // the NodeID of this run of the process
	Started   time.Time         `json:"started"`
	Now       time.Time         `json:"now"`
	Stopping  bool              `json:"stopping,omitempty"` // the node is handing its data over before it stops; use another node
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
	// UnknownVariables describes each environment variable that begins with LATERAL_ and has no
	// effect.
	UnknownVariables []string `json:"unknown_variables,omitempty"`
	// UndefinedAuxiliaries describes each line that gives a region an auxiliary that no line defines.
	UndefinedAuxiliaries []string      `json:"undefined_auxiliaries,omitempty"`
	Backup               *BackupStatus `json:"backup,omitempty"` // nil without Redis databases, and on a witness
	Access               ClientAccess  `json:"access,omitzero"`
	TLS                  []TLSStatus   `json:"tls,omitempty"` // one for each set of certificate files in use

	// Profiles holds this node's profile, followed by the profile of each linked peer.
	// The profiles must not be modified.
	Profiles []*Profile `json:"profiles,omitempty"`
}

// The values of ClientAccess.FailoverObstacle.
const (
	FailoverLoopback   = "its Redis port listens only on loopback"
	FailoverIPVersion  = "it links with the other hosts over one IP version, but its Redis port listens only on the other; set --announce-ip"
	FailoverNoPassword = "it has no password, and so refuses clients on other hosts"
)

// ClientAccess says which credentials a service asks of its clients.
type ClientAccess struct {
	Password bool `json:"password,omitempty"` // Redis clients must log in
	// FailoverObstacle says why Sentinel or Cluster clients on other hosts cannot use this host. It is
	// "" if they can, or if the service offers neither protocol.
	FailoverObstacle string `json:"failover_obstacle,omitempty"`
	// PathFailures lists the announced addresses of other hosts that this host has tried in vain.
	PathFailures []PathFailure `json:"path_failures,omitempty"`
	BlockedPeers []BlockedPeer `json:"blocked_peers,omitempty"`
	// ImportSource is the address of the server that clients are passed through to during a live import, or "".
	// ImportFailure says why that server cannot serve this host's clients, or is "". ImportRefusal says why it
	// refuses the host's own login, or is "".
	ImportSource  string `json:"import_source,omitempty"`
	ImportFailure string `json:"import_failure,omitempty"`
	ImportRefusal string `json:"import_refusal,omitempty"`
}

// EndpointStatus describes one endpoint of a node. An endpoint is what a lateral auxiliary in the
// ccf file configures: a listener, a discovery group, and the links to the other endpoints in that
// group.
type EndpointStatus struct {
	Endpoint  string           `json:"endpoint"` // the auxiliary's name in the ccf
	ID        string           `json:"id"`
	Cluster   string           `json:"cluster"`
	Listen    string           `json:"listen,omitempty"` // "" with Receive=false
	Group     string           `json:"group,omitempty"`  // the multicast group for discovery, such as "224.0.0.1:6780"
	Discovery string           `json:"discovery"`        // the state of discovery, in words
	Members   []Member         `json:"members"`          // the known members, this endpoint first
	Links     []LinkStatus     `json:"links"`            // this endpoint's links
	Matrix    []Row            `json:"matrix"`           // the links of all members, as each last reported them
	Log       LogStatus        `json:"log"`
	Counters  map[string]int64 `json:"counters"`
	Stable    StableStatus     `json:"stable"`
	Leases    []LeaseStatus    `json:"leases,omitempty"` // per member, if a region is strict
	// JavaDown maps the address of each unconnected Java node to the cause.
	JavaDown map[string]string `json:"java_down,omitempty"`
	// JavaUnconnected lists the Java nodes that this endpoint can reach, but that have not connected
	// to it and therefore send it no changes.
	JavaUnconnected []UnconnectedJavaNode `json:"java_unconnected,omitempty"`
	// JavaRejectedPuts maps the address of each Java node that has closed its connection after a put
	// in the last ten minutes to the key and region of that put.
	JavaRejectedPuts map[string]string `json:"java_rejected_puts,omitempty"`
	// JavaNodes lists the Java nodes seen in the discovery group, whether connected or not.
	JavaNodes  []JavaNode `json:"java_nodes,omitempty"`
	ListenOnly bool       `json:"listen_only,omitempty"` // the endpoint only observes Java nodes; see Observed
	Standalone bool       `json:"standalone,omitempty"`  // the endpoint opens no port and accepts no peers
	Observed   *Observed  `json:"observed,omitempty"`
	// Relayed counts the changes that a bridge (Bridge=true) has forwarded between JCS generations.
	Relayed []Relayed `json:"relayed,omitempty"`
	// JavaLosses counts the changes that could not be exchanged with Java nodes, or that a bridge
	// has forwarded although some nodes may be unable to read them.
	JavaLosses []JavaLoss `json:"java_losses,omitempty"`
	Security   Security   `json:"security"`
	// Apart explains why the cluster may have members that this endpoint does not know about, or
	// that do not know about it. Such a partition does not show as a link that is down, but the
	// mesh counts as incomplete. Normally the node is then not ready; Served is set if it serves
	// anyway.
	Apart  string `json:"apart,omitempty"`
	Served bool   `json:"apart_but_served,omitempty"`
	// Others lists the clusters with a different name that were seen in the discovery group, as
	// address → name.
	Others map[string]string `json:"others,omitempty"`
	// MissingRoute is the command that adds a route to Group, if discovery cannot reach other hosts without one.
	MissingRoute string `json:"missing_route,omitempty"`
	// NoInterface says why discovery has no interface that could reach another host.
	NoInterface string `json:"no_interface,omitempty"`
	// Unheard lists the linked peers whose multicast announcements used to arrive, and no longer do.
	// UnheardCause is the cause, if this node can tell.
	Unheard      []string `json:"unheard,omitempty"`
	UnheardCause string   `json:"unheard_cause,omitempty"`
	// PeersUnreadable says why the file with the peers of the previous process could not be read.
	PeersUnreadable string `json:"peers_unreadable,omitempty"`
	// MissingPeers lists the peers that may be running behind a partition, and that discovery no
	// longer reports. Invalidated regions keep their values only briefly meanwhile.
	MissingPeers []MissingPeer `json:"missing_peers,omitempty"`
}

// A MissingPeer is a former peer that is unreachable, and did not shut down cleanly.
type MissingPeer struct {
	Name  string    `json:"name"` // host/service.endpoint, or the address of a Java node
	Java  bool      `json:"java,omitempty"`
	Since time.Time `json:"since"`
}

// Security says how an endpoint authenticates members.
type Security struct {
	Secrets   []string   `json:"secrets,omitempty"`   // fingerprints of the cluster secrets, the one for sending first
	CertFile  string     `json:"cert_file,omitempty"` // set if links are authenticated with the operator's own certificates
	Ends      string     `json:"ends,omitempty"`      // a warning that the certificate has expired or will expire soon
	Expired   bool       `json:"expired,omitempty"`   // the certificate has expired
	Java      string     `json:"java,omitempty"`      // a warning that Java nodes are admitted without authentication
	Open      string     `json:"open,omitempty"`      // a warning that any host that reaches the endpoint may join
	Strangers []Stranger `json:"strangers,omitempty"` // peers that were rejected in the last few minutes
	// Optional is set while peers without the secret are accepted too (AllowUnauthenticatedPeers).
	Optional bool `json:"optional,omitempty"`
	// Plain lists the linked peers that do not use the secret while Optional is set, as host/service.
	Plain []string `json:"plain,omitempty"`
	// Outsiders lists the addresses of the other machines that run nodes of this cluster, and that this
	// endpoint does not link with because it has no secret.
	Outsiders []string `json:"outsiders,omitempty"`
	// Rotates is set if the endpoint takes part in the rotations of the other services on its machine.
	Rotates bool `json:"rotates,omitempty"`
	// Rotation describes the latest secret rotation by lateral rotate. It is nil if there has been
	// none.
	Rotation *Rotation `json:"rotation,omitempty"`
}

// A Rotation is a replacement of the cluster's secret, as one node sees it.
type Rotation struct {
	Fingerprint string `json:"fingerprint,omitempty"` // identifies the new secret
	Pending     bool   `json:"pending,omitempty"`     // the old secret is still valid
	// Awaited lists the hosts that are not known to have reached this node's stage of the rotation.
	Awaited  []AwaitedHost `json:"awaited,omitempty"`
	Problem  string        `json:"problem,omitempty"`  // why this node cannot continue the rotation
	File     string        `json:"file,omitempty"`     // the file in which this node stores the secret
	Volatile []string      `json:"volatile,omitempty"` // the nodes that have no file in which to store the secret
	Reached  []string      `json:"reached,omitempty"`  // the nodes known to have the new secret, including light hosts
	Excluded []string      `json:"excluded,omitempty"` // the removed hosts, which are not sent the new secret
	// Departed lists the names and addresses that any rotation has excluded, and that have not been invited again.
	Departed []string `json:"departed,omitempty"`
	// MachineWide is set if all services that share the secret take part, which they do not in an older release.
	MachineWide bool `json:"machine_wide,omitempty"`
}

// A RotationPlan describes whom a rotation of the secret would involve, as one service sees it.
type RotationPlan struct {
	Endpoint string   `json:"endpoint,omitempty"` // the endpoint that would begin; "" if none can
	Secrets  []string `json:"secrets,omitempty"`  // fingerprints of the configured and the valid secrets
	File     string   `json:"file,omitempty"`     // the machine's secret file, if the service uses it
	Peers    []string `json:"peers,omitempty"`    // the known peers, including stopped and removed ones
	// Risks lists the nodes that a rotation would lock out, or that would still admit a removed host.
	Risks []AwaitedHost `json:"risks,omitempty"`
	// Dismissed lists the hosts that a takeover has removed and that may still return. They prevent a rotation.
	Dismissed []string `json:"dismissed,omitempty"`
}

// An AwaitedHost is a host that a Rotation is waiting for.
type AwaitedHost struct {
	Name string `json:"name"`
	Why  string `json:"why,omitempty"` // "" if the host's answer is merely in transit
}

// WhyAcceptsOld is the AwaitedHost.Why of a service whose own rotation has not finished.
const WhyAcceptsOld = "it still accepts the old secret"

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

// StableStatus describes the stable time: the time up to which every change has been replicated to
// all members.
type StableStatus struct {
	Known bool `json:"known"` // false if this node cannot tell up to when all members have all changes
	// Millis is how far the slowest member lags: all members have every change that is older than
	// this many milliseconds.
	Millis int64  `json:"millis"`
	Holder string `json:"holder,omitempty"` // the member that is furthest behind, host/service.endpoint
	Linked bool   `json:"linked"`           // Holder is linked, so the delay is ordinary replication lag
}

// LeaseStatus describes the leases between this node and one member. A strict region is served from
// memory only while the node holds a lease from every member.
type LeaseStatus struct {
	Host     string        `json:"host,omitempty"`
	Service  string        `json:"service,omitempty"`
	Endpoint string        `json:"endpoint,omitempty"`
	ID       string        `json:"id,omitempty"`
	Addr     string        `json:"addr,omitempty"` // set for a configured member that was never reached
	Held     time.Duration `json:"held_ns"`        // remaining time of the lease that this node holds from the member
	Granted  time.Duration `json:"granted_ns"`     // remaining time of the lease that this node has granted to the member
	// Why explains why this node holds no lease from the member, which stops it from serving.
	Why string `json:"why,omitempty"`
}

// A SilentMember is an unreachable member: it still counts as a member, although there is no link
// to it.
type SilentMember struct {
	Endpoint string `json:"endpoint"`         // this node's endpoint, to whose mesh the member belongs
	Name     string `json:"name,omitempty"`   // host/service.endpoint, "" if this node only knows it from peers
	ID       string `json:"id"`               // the ID of the member's last known run
	Listed   bool   `json:"listed,omitempty"` // the member is in the member list of the ordered regions
	Strict   bool   `json:"strict,omitempty"` // strict regions are not served because of this member
	// Remembered is set if the member is known only as a peer of an earlier process, or as a Java node.
	Remembered bool `json:"remembered,omitempty"`
	// Dropped is the number of elements of invalidated regions that this node dropped when the
	// member was forgotten.
	Dropped int `json:"dropped,omitempty"`
}

// A Member is an endpoint that discovery considers alive.
type Member struct {
	ID       string    `json:"id,omitempty"` // "" while only its address is known
	Host     string    `json:"host,omitempty"`
	Service  string    `json:"service,omitempty"`
	Endpoint string    `json:"endpoint,omitempty"`
	Addr     string    `json:"addr,omitempty"`
	Also     []string  `json:"also,omitempty"` // further configured addresses of the member, which may be host names
	PID      int       `json:"pid,omitempty"`
	Node     string    `json:"node,omitempty"`
	Source   string    `json:"source"` // multicast, static, dns, peer, link, self
	Heard    time.Time `json:"heard"`
	Stale    bool      `json:"stale,omitempty"` // unseen for several announcement periods
	Receive  bool      `json:"receive"`         // the member listens and receives changes
	Role     string    `json:"role,omitempty"`  // "observer" if the member only observes Java nodes (ListenOnly)
}

// A Row is one member's report of its links, and forms one row of EndpointStatus.Matrix.
type Row struct {
	ID    string    `json:"id"`
	Heard time.Time `json:"heard"`
	Up    []string  `json:"up"` // ids of the members it has a link with
	// Down maps each member without a link to the cause. The key is the member's ID, or its address
	// while the ID is unknown.
	Down map[string]string `json:"down,omitempty"`
}

// A Party identifies one end of a link.
type Party struct {
	Host     string `json:"host"`
	Service  string `json:"service"`
	Endpoint string `json:"endpoint"`
	Addr     string `json:"addr"`
	PID      int    `json:"pid,omitempty"`
}

// LinkStatus is one link of this node.
type LinkStatus struct {
	From      Party  `json:"from"`
	To        Party  `json:"to"`
	PeerID    string `json:"peer_id"`
	Local     string `json:"local"`
	Remote    string `json:"remote"`
	Direction string `json:"direction"` // in, out
	// Protocol is "mesh" for Lateral's own protocol, or jcs-1.3, jcs-2, jcs-3 or jcs-4. The JCS
	// protocols have no versions, acknowledgements or authentication.
	Protocol string      `json:"protocol"`
	Since    time.Time   `json:"since"`
	Lag      Lag         `json:"lag"`
	Behind   Behind      `json:"behind"`
	Travel   Propagation `json:"propagation"`
	Regions  []string    `json:"regions"` // shared with that peer
	// Differ lists the shared regions that the peer configures differently, as name → the peer's
	// mode.
	Differ map[string]string `json:"differ,omitempty"`
	// Skew is the peer's clock minus this node's clock. It is an upper bound, or an estimate for a
	// Java node.
	Skew     time.Duration `json:"skew_ns"`
	Siblings []Sibling     `json:"siblings,omitempty"`
	// Trouble explains why the link is unhealthy: one end cannot keep up, or the link keeps
	// breaking.
	Trouble string `json:"trouble,omitempty"`
	// Differences are the settings that have another value at the peer.
	Differences []SettingDifference `json:"differences,omitempty"`
}

// A Sibling is another endpoint of the same process as a linked peer. It shows that the sibling's
// discovery group should have one more member, so the mesh counts as incomplete until that group
// has found the sibling.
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

// Behind holds upper bounds on the replication lag between this node and a peer, based on the
// peer's reports. Peers report with each heartbeat, so even on an idle mesh the values can reach
// two heartbeat intervals.
type Behind struct {
	// Millis is the maximum age of the changes, by any member, that the peer is missing. It is -1
	// if unknown.
	Millis int64 `json:"millis"`
	// Heard is the maximum age of the peer's changes that this node is missing. It is -1 if
	// unknown.
	Heard int64 `json:"heard"`
}

// Propagation measures how long a peer takes to apply and acknowledge changes. One change per 100
// ms is sampled. While nothing is written, heartbeats are measured instead.
type Propagation struct {
	Minute Spread `json:"minute"` // in the last minute
	All    Spread `json:"all"`    // since the start

	Times Histogram `json:"times"` // the samples of All as a histogram, for monitoring systems
}

// A Spread summarizes a set of durations. The percentiles may be up to 25% too high.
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
	First uint64 `json:"first"` // number of the oldest change that the log still holds
	Next  uint64 `json:"next"`  // number of the next change
	Bytes int    `json:"bytes"`
	Limit int    `json:"limit"`
}

// RegionStatus is one region of a node.
type RegionStatus struct {
	Region      string   `json:"region"`
	Mode        string   `json:"mode"` // such as "ordered" or "invalidate"
	Auxiliaries []string `json:"auxiliaries"`
	Policy      string   `json:"policy"`
	MaxObjects  int      `json:"max_objects"`
	Elements    int      `json:"elements"`
	Tombstones  int      `json:"tombstones"`
	Bytes       int64    `json:"bytes"` // size of keys and values
	Digest      string   `json:"digest,omitempty"`
	Ready       bool     `json:"ready"`             // the region has everything that peers held when they were first linked
	Unready     string   `json:"unready,omitempty"` // why the region is not ready
	Stats       Stats    `json:"stats"`
	// Incomplete explains why the region may be missing elements although it is ready.
	Incomplete string `json:"incomplete,omitempty"`
	// Unwritable says why every write fails now, such as for lack of replicas or of a majority.
	Unwritable string `json:"unwritable,omitempty"`
	// JavaNode describes a Java node that has a region of this database's name. The two share no keys.
	JavaNode string `json:"java_node,omitempty"`
	// Full is set while writes that need more space are rejected because of a limit of this region.
	// It says which limit.
	Full string `json:"full,omitempty"`

	// Collisions lists the latest conflicts between concurrent read-modify-write commands in a
	// replicated region, the most recent first. If there are any, ModeAt tells the operator where
	// to change the mode: it is the file and line that sets the region's Mode, or "" if no line
	// does.
	Collisions []Collision `json:"collisions,omitempty"`
	ModeAt     string      `json:"mode_at,omitempty"`

	// StaleMost and StaleNow are upper bounds on how stale a value served from memory can be.
	// StaleMost holds whichever link fails (LinkTimeout, plus any StaleMax), and StaleNow holds for the
	// present state of the links. They apply to invalidated regions, and to local regions with a
	// remote tier. They are 0 if the region is strict, or is not served from memory.
	StaleMost time.Duration `json:"stale_most_ns,omitempty"`
	StaleNow  time.Duration `json:"stale_now_ns,omitempty"`

	Disks   []DiskStatus   `json:"disks,omitempty"`   // in lookup order
	Remotes []RemoteStatus `json:"remotes,omitempty"` // in lookup order

	Strict bool `json:"strict,omitempty"` // the region is served from memory only while it holds leases
	// Lease is how much longer a strict region may be served unless leases are renewed. It is 0 if
	// the region may not be served.
	Lease time.Duration `json:"lease_ns,omitempty"`
}

// DiskStatus is what a region has on disk. Counters are since the start.
type DiskStatus struct {
	Name  string `json:"name"` // the auxiliary's name
	Path  string `json:"path"`
	Works bool   `json:"works"`         // false if the disk has failed, and the region uses only memory
	Why   string `json:"why,omitempty"` // why Works is false
	// Fault describes the most recent failure, even if the disk works again. Cause classifies it as
	// full, read_only, permission, io, locked, deleted, corrupt or other.
	Fault string `json:"fault,omitempty"`
	Cause string `json:"cause,omitempty"`

	Elements    int   `json:"elements"`
	Tombstones  int   `json:"tombstones"` // tombstones on disk
	Bytes       int64 `json:"bytes"`      // size of keys and records
	FileBytes   int64 `json:"file_bytes"`
	MaxElements int   `json:"max_elements"` // < 0: unlimited
	MaxBytes    int64 `json:"max_bytes"`    // 0: unlimited
	Queued      int   `json:"queued"`       // waiting to be written

	Hits    uint64 `json:"hits"`
	Misses  uint64 `json:"misses"`
	Expired uint64 `json:"expired"` // values that were found or deleted after their TTL ran out
	Written uint64 `json:"written"` // values written
	Removed uint64 `json:"removed"` // values deleted by removals, or because memory has a newer version
	Evicted uint64 `json:"evicted"` // oldest values deleted to stay within the limits
	Lost    uint64 `json:"lost"`    // values that were not stored: the queue was full, or the disk does not work
	// Wiped counts how often the tier was emptied because its queue overflowed with removals.
	Wiped    uint64 `json:"wiped"`
	Harmed   uint64 `json:"harmed"`   // corrupt files, which were quarantined
	Packed   uint64 `json:"packed"`   // compactions of files
	Failures uint64 `json:"failures"` // attempts to use a disk that did not work
	Restored uint64 `json:"restored"` // elements and tombstones restored from the previous run
	// Unproven counts the files of the previous run that were discarded, because they may hold keys
	// that peers removed while this node was down.
	Unproven uint64 `json:"unproven"`
}

// RemoteStatus is the state of a remote tier of a region. Counters are since the start.
type RemoteStatus struct {
	Name    string        `json:"name"`                 // the auxiliary's name
	Servers string        `json:"servers"`              // host:port,host:port, as configured
	Mode    string        `json:"mode,omitempty"`       // standalone, sentinel, cluster; "" before the first connection
	Works   bool          `json:"works"`                // false if invalidations from the server may be getting lost
	Why     string        `json:"why,omitempty"`        // why Works is false
	Missing time.Duration `json:"missing_ns,omitempty"` // how long invalidations may have been getting lost
	Tracked []string      `json:"tracked,omitempty"`    // masters whose invalidations arrive
	Refuses string        `json:"refuses,omitempty"`    // the server's error for writes, which are queued; "" if it accepts them
	// Cause classifies Refuses as readonly, noreplicas, misconf, noperm, oom, loading, masterdown,
	// clusterdown or other.
	Cause   string `json:"cause,omitempty"`
	Through bool   `json:"through,omitempty"` // writes wait for the server (WriteThrough)
	// Stage is set if the server is a backing tier, which holds all keys of a database. It is
	// "copying" while the keys are first copied to the server, "on" in normal operation, and
	// "returning" while they are read back so that the tier can be turned off.
	Stage string `json:"stage,omitempty"`
	// Denied lists the ACL rules that Lateral's user is missing on a backing tier. It is set only
	// on the primary.
	Denied []string `json:"denied,omitempty"`
	// Evicts is a warning that a master server of the backing tier has a maxmemory-policy that
	// evicts keys, which would lose data. It is set only on the primary.
	Evicts string `json:"evicts,omitempty"`
	// LacksReplica lists the masters of a backing tier that have a replica which is down or stuck.
	// It is set only on the primary.
	LacksReplica []string `json:"lacks_replica,omitempty"`
	// RejectedMaster says why a backing tier does not use the master that the Sentinels or the Cluster
	// report. The tier stays with the master that it knows, and Works describes that master.
	RejectedMaster string `json:"rejected_master,omitempty"`

	Queued int           `json:"queued"`           // changes waiting to be written
	Lag    time.Duration `json:"lag_ns,omitempty"` // age of the oldest queued change

	Hits    uint64 `json:"hits"`
	Misses  uint64 `json:"misses"`
	Expired uint64 `json:"expired"` // values that were found after their TTL ran out
	Written uint64 `json:"written"` // values written
	Removed uint64 `json:"removed"` // removals written, including those of elements that were never written
	Lost    uint64 `json:"lost"`    // values that were not stored: the queue was full, they were too large or waited too long, or the server is full
	// Wiped counts how often the region was emptied on the server because the queue overflowed with
	// removals.
	Wiped         uint64 `json:"wiped"`
	Failures      uint64 `json:"failures"`      // attempts at writing that failed
	Invalidations uint64 `json:"invalidations"` // invalidated keys reported by the server
	Kept          uint64 `json:"kept"`          // invalidations ignored because memory had the same version
	Dropped       uint64 `json:"dropped"`       // invalidations that dropped the key from memory, if it was there
	Gaps          uint64 `json:"gaps"`          // how often invalidations may have been missed, and the connection was restored
	Odd           uint64 `json:"odd"`           // values on the server that Lateral did not write, or that are too large
}

// Stats counts events in a region since the start.
type Stats struct {
	Hits      uint64 `json:"hits"`      // found in memory (JCS: HitCountRam)
	AuxHits   uint64 `json:"aux_hits"`  // found in an auxiliary (JCS: HitCountAux)
	Misses    uint64 `json:"misses"`    // not found in memory, even if an auxiliary then had the key
	Expired   uint64 `json:"expired"`   // found but expired (JCS: MissCountExpired)
	Puts      uint64 `json:"puts"`      // puts by callers on this node
	Removes   uint64 `json:"removes"`   // removals by callers on this node
	Evictions uint64 `json:"evictions"` // elements evicted for lack of capacity
	// Shrunk counts the entries that periodic housekeeping has dropped, such as expired or idle
	// elements.
	Shrunk     uint64 `json:"shrunk"`
	Received   uint64 `json:"received"`   // changes of peers applied
	Stale      uint64 `json:"stale"`      // changes of peers that were older than the local version
	Overwrites uint64 `json:"overwrites"` // concurrent overwrites detected
	Filtered   uint64 `json:"filtered"`   // removals skipped because the value was the same (FilterRemoveByHashCode)
	Skewed     uint64 `json:"skewed"`     // changes of peers refused because their clock is too far ahead
	// Gaps counts how often the region was emptied because removals from a peer or tier may have
	// been missed.
	Gaps     uint64 `json:"gaps"`
	GapDrops uint64 `json:"gap_drops"` // elements dropped because a link may have missed their removal
	// The next two fields count values loaded by GetOrLoad or from auxiliaries.
	Fills uint64 `json:"fills"` // loaded values that were cached
	// RejectedFills counts the loaded values that were not cached: the key was invalidated
	// meanwhile, a newer version is known, or there was no free memory.
	RejectedFills uint64 `json:"rejected_fills"`
	Bypassed      uint64 `json:"bypassed"` // gets that did not read memory because a link was down (WhenLinkDown)

	Unleased uint64 `json:"unleased,omitempty"` // gets that a strict region did not serve from memory for lack of a lease

	// Collisions counts the read-modify-write commands that did not see an earlier write of a peer.
	// See [Collision].
	Collisions uint64 `json:"collisions,omitempty"`

	SyncIn     uint64 `json:"sync_in"`     // elements received by a sync
	SyncOut    uint64 `json:"sync_out"`    // elements sent by a sync
	SyncRounds uint64 `json:"sync_rounds"` // digest comparisons made
	// SyncBytesIn and SyncBytesOut count the bytes of all sync frames, including elements.
	// SyncLastBytes is the traffic, in both directions, of the last sync that found a difference.
	SyncBytesIn   uint64 `json:"sync_bytes_in"`
	SyncBytesOut  uint64 `json:"sync_bytes_out"`
	SyncLastBytes uint64 `json:"sync_last_bytes"`
}
