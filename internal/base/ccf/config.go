// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"cmp"
	"net/netip"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/cache"
)

// A Source is the content of one cache.ccf.
type Source struct {
	Name string // the file name in findings
	Data []byte

	unreadable bool // Load could not read the file, and has already reported that
}

// A Pos is a position in a file. The zero Pos stands for a setting that is not written anywhere.
type Pos struct {
	File string
	Line int // counted from 1; 0 for an override, which has no line
}

// String prints the place as file:line, or "default" for the zero Pos.
func (p Pos) String() string {
	switch {
	case p == Pos{}:
		return "default"
	case p.Line == 0:
		return p.File
	}
	return p.File + ":" + strconv.Itoa(p.Line)
}

// A Config is the validated configuration of one service. A program may adjust it before use, for
// example with PersistByDefault. As long as it is not being changed, many goroutines may read it at
// once.
type Config struct {
	Files       []string    `json:"files"`
	Default     Region      `json:"default"`     // settings of regions that no file declares; its Name is ""
	Regions     []Region    `json:"regions"`     // in the order of the files, jcs.system ones first
	Auxiliaries []Auxiliary `json:"auxiliaries"` // in the order of the files; includes disk tiers that no region uses
	Findings    []Finding   `json:"findings"`    // warnings and notes; Parse returns the errors separately

	// MaxMemory is lateral.MaxMemory in bytes, nil if no file sets it; 0 is no limit.
	MaxMemory *int64 `json:"max_memory,omitempty"`

	// OnDemand lists regions that no file declares, but whose settings differ from Default. A node
	// creates such a region when it is first used, locally or by a peer. Parse leaves the field
	// empty.
	OnDemand []Region `json:"-"`
	// Databases maps Redis databases and key prefixes to regions, on a node that serves Redis
	// clients. Peers compare it with their own mapping. Parse leaves the field empty.
	Databases []Database `json:"-"`
	// Directives holds the settings from a redis.conf and from redis-server flags, keyed by the
	// names that CONFIG GET uses. A node applies the eviction and appendfsync settings among them.
	// Parse leaves the field empty.
	Directives map[string]cache.Setting `json:"-"`
	// Flags holds the service's other flags that normally have the same value on all hosts.
	Flags map[string]cache.Setting `json:"-"`

	errs      Errors
	blocks    []*block // every group of attributes, with its effective values
	onMachine bool     // the Config is a result of OnMachine
	// forDatabases holds the attributes of jcs.default that restrict Redis databases too; see databases.go.
	forDatabases map[*key]bool
}

// DatabasePrefix followed by a number, as in RespDB0, is the name of the region for a Redis
// database that is not mapped to another region. A peer cannot make a node create such a region
// from jcs.default.
const DatabasePrefix = "RespDB"

// Region returns the settings of the named region. If the region is in neither Regions nor
// OnDemand, it returns false, with the settings of jcs.default or of an undeclared Redis database.
func (c *Config) Region(name string) (Region, bool) {
	if i := indexOfRegion(c.Regions, name); i >= 0 {
		return c.Regions[i], true
	}
	// OnDemand may hold thousands of Redis databases, in the order of their numbers. A program may
	// have added other regions anywhere, so a failed binary search proves nothing.
	i, found := sort.Find(len(c.OnDemand), func(i int) int {
		return cmp.Or(len(name)-len(c.OnDemand[i].Name), strings.Compare(name, c.OnDemand[i].Name))
	})
	if !found {
		i = indexOfRegion(c.OnDemand, name)
	}
	if i >= 0 {
		return c.OnDemand[i], true
	}
	r := c.Default
	// A node without Redis clients, such as a Go program, has databases if it has ordered regions. It stores
	// them if it stores any of those regions.
	if strings.HasPrefix(name, DatabasePrefix) {
		ordered := slices.DeleteFunc(slices.Concat([]Region{c.Default}, c.Regions), func(g Region) bool { return g.Mode != ModeOrdered })
		if len(ordered) > 0 {
			r = c.DatabaseRegion()
			r.Persist = slices.ContainsFunc(ordered, func(g Region) bool { return g.Persist })
		}
	}
	r.Name = name
	return r, false
}

// indexOfRegion returns the position of the named region, or -1. Unlike slices.IndexFunc, it does
// not copy each Region.
func indexOfRegion(list []Region, name string) int {
	for i := range list {
		if list[i].Name == name {
			return i
		}
	}
	return -1
}

// Auxiliary returns the auxiliary of that name.
func (c *Config) Auxiliary(name string) (Auxiliary, bool) {
	for _, a := range c.Auxiliaries {
		if a.Name == name {
			return a, true
		}
	}
	return Auxiliary{}, false
}

// A Region is one region's settings with the defaults filled in
// (JCS: engine.CompositeCacheAttributes and engine.ElementAttributes).
type Region struct {
	Name        string   `json:"name"`
	Auxiliaries []string `json:"auxiliaries"` // in lookup order; empty: memory only

	// Mode is ModeLocal, ModeInvalidate, ModeReplicate or ModeOrdered. If it is "", the
	// JCS keys determine how the region is shared. ModeReplicate overrides AllowPut and
	// IssueRemoveOnPut of the region's endpoints.
	Mode string `json:"mode,omitempty"`
	// Exact is true if the files say Mode=exact. The region is a database, so Mode is ModeOrdered.
	Exact bool `json:"exact,omitempty"`

	// MaxObjects limits the elements in memory, and 0 keeps none there. With a Mode and in a Redis
	// database, -1 means no limit.
	MaxObjects int `json:"max_objects"`
	// MaxBytes limits the size of the keys and values in memory. 0 means no limit.
	MaxBytes int64 `json:"max_bytes"`
	// Acks is the number of peers that must hold a value before its put returns. -1 means all
	// linked peers and at least one; -3 means all linked peers, even if there are none.
	Acks       int           `json:"acks"`
	AckTimeout time.Duration `json:"ack_timeout_ns"`

	// WhenLinkDown is what an invalidated region does while a link is down: serve, bypass or drop.
	WhenLinkDown string `json:"when_link_down"`
	// StaleMax is how long the region is still served from memory while a link is down, unless
	// WhenLinkDown is bypass.
	StaleMax   time.Duration `json:"stale_max_ns"`
	RespMap    string        `json:"resp_map,omitempty"`
	RespNotify string        `json:"resp_notify,omitempty"`

	// Persist stores the region in the state directory. It has no effect in an invalidated region.
	Persist bool `json:"persist,omitempty"`
	// PersistWait applies after all nodes have stopped. It is how long the first node to start
	// waits for the others, which may have newer files.
	PersistWait     time.Duration `json:"persist_wait_ns"`
	persistExplicit bool          // a file sets Persist explicitly

	Founders   int  `json:"founders,omitempty"` // processes needed to found an exact region; 0 is automatic
	LocalReads bool `json:"local_reads,omitempty"`
	Witness    bool `json:"witness,omitempty"`

	Strict bool          `json:"strict"`   // removals wait until no node serves the old value
	Lease  time.Duration `json:"lease_ns"` // duration of the leases of a strict region, from 100 ms to a minute

	Policy string `json:"policy"` // eviction policy: lru, lhmlru, fifo, mru or soft; "" is Lateral's own

	UseShrinker      bool          `json:"use_shrinker"`
	ShrinkerInterval time.Duration `json:"shrinker_interval_ns"`
	MaxMemoryIdle    time.Duration `json:"max_memory_idle_ns"` // the shrinker evicts elements that are idle for longer; < 0 is off
	MaxSpoolPerRun   int           `json:"max_spool_per_run"`  // elements that the shrinker handles per run; -1 is no limit
	// JCS's SpoolChunkSize; it is validated, but the node does not use it
	SpoolChunk int  `json:"spool_chunk"`
	DiskUpdate bool `json:"disk_update"` // every put is written to disk (UPDATE), not only what is evicted (SWAP)

	UseLateral bool `json:"use_lateral"`
	UseRemote  bool `json:"use_remote"`
	UseDisk    bool `json:"use_disk"`

	Attr  cache.Attributes `json:"attributes"` // default attributes of the region's elements
	Where Pos              `json:"where"`
}

// An Auxiliary is one jcs.auxiliary block.
type Auxiliary struct {
	Name       string            `json:"name"`
	Kind       cache.Kind        `json:"kind"`
	Factory    string            `json:"factory"`    // the class named in the file
	Generation string            `json:"generation"` // "1.3", "2", "3" or "4"
	Lateral    *Lateral          `json:"lateral,omitempty"`
	Disk       *Disk             `json:"disk,omitempty"` // set for indexed and block disk caches
	Remote     *Remote           `json:"remote,omitempty"`
	Other      map[string]string `json:"other,omitempty"` // for unsupported kinds: the written attributes, by their JCS 1.3 names
	Serializer string            `json:"serializer,omitempty"`
	Key        string            `json:"-"` // PreSharedKey of an EncryptingSerializer
	Cipher     string            `json:"-"` // AesCipherTransformation of an EncryptingSerializer
	Where      Pos               `json:"where"`
}

// A Disk holds the settings of a disk tier (JCS: auxiliary.disk.indexed.IndexedDiskCacheAttributes,
// auxiliary.disk.block.BlockDiskCacheAttributes).
type Disk struct {
	Path                   string        `json:"path"`         // "" is none: the regions stay in memory
	MaxElements            int           `json:"max_elements"` // per region; < 0 is no limit
	MaxBytes               int64         `json:"max_bytes"`    // per region; 0 is no limit
	MaxPurgatorySize       int           `json:"max_purgatory_size"`
	ShutdownSpoolTimeLimit time.Duration `json:"shutdown_spool_time_limit_ns"`
	// OptimizeAtRemoveCount is the number of removals between compactions. If it is ≤ 0, the file
	// is compacted when half of it is free.
	OptimizeAtRemoveCount int    `json:"optimize_at_remove_count"`
	OptimizeOnShutdown    bool   `json:"optimize_on_shutdown"`
	ClearDiskOnStartup    bool   `json:"clear_disk_on_startup"`
	Restore               string `json:"restore"` // when the files of the previous run are used: PROVEN, ALWAYS or NEVER
}

// A Remote holds the settings of a remote tier, which is a Valkey or Redis server. Where JCS has a
// name for a setting, it is used (auxiliary.remote.RemoteCacheAttributes).
type Remote struct {
	Servers              []string       `json:"servers"`     // host:port; if empty, the regions run without the tier
	MasterName           string         `json:"master_name"` // if set, Servers are Sentinels that monitor this master
	GetOnly              bool           `json:"get_only"`
	WriteThrough         bool           `json:"write_through"`
	Backing              bool           `json:"backing,omitempty"`
	GetTimeout           time.Duration  `json:"get_timeout_ns"`
	ZombieQueueMaxSize   int            `json:"zombie_queue_max_size"`
	UserName             string         `json:"user_name"`
	PasswordFile         string         `json:"password_file"`
	SentinelPasswordFile string         `json:"sentinel_password_file"`
	UseTLS               bool           `json:"use_tls"`
	CAFile               string         `json:"ca_file"`
	CertFile             string         `json:"cert_file"`
	KeyFile              string         `json:"key_file"`
	Database             int            `json:"database"`
	KeyPrefix            string         `json:"key_prefix"`
	MaxValueBytes        int64          `json:"max_value_bytes"`
	MaxQueuedBytes       int64          `json:"max_queued_bytes"`
	HeartbeatInterval    time.Duration  `json:"heartbeat_interval_ns"`
	LinkTimeout          time.Duration  `json:"link_timeout_ns"`
	DrainTimeout         time.Duration  `json:"drain_timeout_ns"`
	Where                map[string]Pos `json:"where"` // the position of each key that is written, by the key's name
}

// A Lateral holds the settings of an endpoint: a listener and its links to peers (JCS:
// auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes).
type Lateral struct {
	// TcpServers lists peers as host:port. It omits the entries that the file's JCS generation
	// could not reach.
	TcpServers      []string `json:"tcp_servers"`
	TcpListenerPort int      `json:"tcp_listener_port"`
	TcpListenerHost string   `json:"tcp_listener_host"` // "" binds every address

	Receive                bool `json:"receive"`   // false: no listener
	AllowGet               bool `json:"allow_get"` // this node may ask its peers
	PutOnlyMode            bool `json:"put_only_mode"`
	AllowPut               bool `json:"allow_put"`
	IssueRemoveOnPut       bool `json:"issue_remove_on_put"`
	FilterRemoveByHashCode bool `json:"filter_remove_by_hash_code"`

	SocketTimeOut      time.Duration `json:"socket_time_out_ns"`
	OpenTimeOut        time.Duration `json:"open_time_out_ns"`
	ZombieQueueMaxSize int           `json:"zombie_queue_max_size"`

	UdpDiscoveryEnabled bool       `json:"udp_discovery_enabled"`
	UdpDiscoveryAddr    netip.Addr `json:"udp_discovery_addr"`
	UdpDiscoveryPort    int        `json:"udp_discovery_port"`
	UdpTTL              int        `json:"udp_ttl"` // 0 is the system's default, which is 1

	// The remaining keys exist only in Lateral.
	ClusterName string `json:"cluster_name"` // "" is "default"
	// Interface lists the network interfaces for multicast, where "*" means all. If it is empty,
	// the routes decide.
	Interface []string `json:"interface"`
	// AdvertiseHost is the address that peers dial. If it is "", they use the source address of the
	// announcements.
	AdvertiseHost     string        `json:"advertise_host"`
	DnsPeers          []string      `json:"dns_peers"`            // name:port, or the name of an SRV record
	InvitedBy         []string      `json:"invited_by,omitempty"` // host:port of cluster nodes, needed only for the first link
	Standalone        bool          `json:"standalone,omitempty"` // no listener, no discovery and no peers
	LogBytes          int64         `json:"log_bytes"`
	ReconnectPorts    PortRange     `json:"reconnect_ports,omitzero"` // offered to Java nodes that do not reconnect
	Bridge            bool          `json:"bridge"`                   // relay between generations of JCS
	ListenOnly        bool          `json:"listen_only"`              // observe Java nodes, and change nothing
	HeartbeatInterval time.Duration `json:"heartbeat_interval_ns"`
	LinkTimeout       time.Duration `json:"link_timeout_ns"`
	MaxClockSkew      time.Duration `json:"max_clock_skew_ns"`
	AnnounceInterval  time.Duration `json:"announce_interval_ns"` // period of discovery announcements in the steady state
	MemberTimeout     time.Duration `json:"member_timeout_ns"`
	ForgetAfter       time.Duration `json:"forget_after_ns"` // how long a peer may be missing before it is forgotten; 0 is never
	// DrainTimeout is how long a stopping node waits for a handover that makes no progress.
	DrainTimeout time.Duration `json:"drain_timeout_ns"`

	// The next fields set this node's role in the replication of the ordered regions.
	Witness bool `json:"witness,omitempty"` // the node votes, but holds no data
	// Light makes the node cache only those keys of ordered regions that its clients read.
	Light         bool `json:"light,omitempty"`
	Ephemeral     bool `json:"ephemeral,omitempty"`      // the node leaves the cluster when it stops
	FoundingHosts int  `json:"founding_hosts,omitempty"` // hosts that must be linked before a new cluster starts

	// The next fields control which nodes may join. Relative paths have been resolved against the
	// directory of the ccf file.
	ClusterSecretFile string `json:"cluster_secret_file"`
	ClusterSecret     string `json:"-"` // the secret itself, as an alternative to ClusterSecretFile
	CertFile          string `json:"cert_file"`
	KeyFile           string `json:"key_file"`
	CAFile            string `json:"ca_file"`
	// SecretFound is set if no file names ClusterSecretFile, and the machine has supplied it.
	SecretFound bool `json:"secret_found,omitempty"`
	// AllowUnauthenticatedPeers admits Lateral nodes that have no secret. On an endpoint that has no
	// secret itself, it admits Java nodes too.
	AllowUnauthenticatedPeers bool           `json:"allow_unauthenticated_peers,omitempty"`
	AllowUnauthenticatedJCS   bool           `json:"allow_unauthenticated_jcs"`
	AllowJCSFrom              []netip.Prefix `json:"allow_jcs_from"` // if empty, any address is allowed

	// Where holds the position of each key that is written, by the key's name in this struct. A key
	// that is missing from the map has its default.
	Where map[string]Pos `json:"where"`
}
