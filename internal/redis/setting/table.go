// SPDX-License-Identifier: Apache-2.0

package setting

import (
	"math"

	"lateral/internal/base/cache"
	"lateral/internal/storage/eviction"
	"lateral/internal/transfer/archive/retention"
)

// Clients and commands.
var (
	RequirePass = add(Setting{Name: "requirepass", Type: text("PASSWORD"), Scope: Cluster, When: AsAccess, OwnFlag: "resp-password-file", EmptyFlagIsUnset: true,
		Help: "Password for Redis clients. It also applies to --http without a token, and to the hosts that have no password of their own."})
	MaxClients = add(Setting{Name: "maxclients", Type: integer(1, math.MaxInt32), Default: "10000", Scope: Host, Hosts: cache.MayDiffer,
		Help: "Maximum number of clients on this host. It is lowered to what the open-file limit and maxmemory allow."})
	Timeout = add(Setting{Name: "timeout", Type: integer(0, math.MaxInt32), Default: "0", Scope: Cluster, NoVariable: true,
		Help: "Seconds after which an idle client is disconnected; 0 means never."})
	OutputLimits = add(Setting{Name: "client-output-buffer-limit", Type: outputLimits, Default: "normal 0 0 0 replica 256mb 64mb 60 pubsub 32mb 8mb 60", Scope: Cluster,
		Help: "Disconnect a client that has this much unread output. For each class, give a hard limit, a soft limit, and the seconds for which the soft limit may be exceeded."})
	Notify = add(Setting{Name: "notify-keyspace-events", Type: classes, Scope: Cluster,
		Help: "Classes of keyspace notifications, such as Egx."})
	TrackedKeys = add(Setting{Name: "tracking-table-max-keys", Type: integer(1, MaxTrackedKeys), Default: "1000000", Scope: Cluster, Hosts: cache.MayDiffer,
		Help: "Maximum number of keys that are tracked for client-side caching."})
	BusyThreshold = add(Setting{Name: "busy-reply-threshold", Alias: "lua-time-limit", Type: integer(0, math.MaxInt64), Default: "5000", Scope: Cluster,
		Help: "Milliseconds that a script may run before other clients get the error BUSY."})
	ChannelDefault = add(Setting{Name: "acl-pubsub-default", Type: oneOf("allchannels resetchannels"), Default: "resetchannels", Scope: Cluster,
		Help: "Whether new ACL users may use all pub/sub channels."})
)

// MaxTrackedKeys is the largest value of TrackedKeys.
const MaxTrackedKeys = 1_000_000

// Memory and eviction.
var (
	MaxMemory = add(Setting{Name: "maxmemory", Type: size, Scope: Host, Hosts: cache.MayDiffer, When: InForceUnlessLight,
		Help: "Memory limit of the process."})
	_ = add(Setting{Name: eviction.PolicyName, Type: ofEviction(eviction.PolicyName, "POLICY"), Default: eviction.Defaults[eviction.PolicyName], Scope: Cluster, Published: true, When: InForceUnlessLight,
		Help: "Which keys are evicted when memory is full."})
	_ = add(Setting{Name: eviction.DatabasePolicy + anyDatabase, Type: ofEviction(eviction.DatabasePolicy, "POLICY"), Scope: Cluster, Published: true, When: InForceUnlessLight,
		Help: "Eviction policy of database N. Default: the value of maxmemory-policy."})
	_ = add(Setting{Name: eviction.DatabaseLimit + anyDatabase, Type: ofEviction(eviction.DatabaseLimit, "SIZE"), Default: "0", Scope: Cluster, Published: true, When: InForceUnlessLight,
		Help: "Memory limit for the keys of database N; 0 means no limit."})
	_ = add(Setting{Name: eviction.LogFactorName, Type: ofEviction(eviction.LogFactorName, "N"), Default: eviction.Defaults[eviction.LogFactorName], Scope: Cluster, Published: true,
		Help: "How slowly a key's access counter grows, for the LFU policies."})
	_ = add(Setting{Name: eviction.DecayName, Type: ofEviction(eviction.DecayName, "N"), Default: eviction.Defaults[eviction.DecayName], Scope: Cluster, Published: true,
		Help: "Minutes without an access after which a key's LFU counter is decremented."})
)

// Replication and persistence.
var (
	MinReplicas = add(Setting{Name: "min-replicas-to-write", Alias: "min-slaves-to-write", Type: integer(0, math.MaxInt32), Default: "0", Scope: Cluster,
		Help: "Refuse writes while there are fewer in-sync replicas than this."})
	MaxLag = add(Setting{Name: "min-replicas-max-lag", Alias: "min-slaves-max-lag", Type: integer(0, math.MaxInt32), Default: "10", Scope: Cluster,
		Help: "0 turns min-replicas-to-write off. All other values are equivalent."})
	LastCopyDelay = add(Setting{Name: "last-copy-max-delay", Type: integer(0, 1000), Default: "1000", Scope: Cluster,
		Help: "Milliseconds by which the last in-sync replica may delay writes."})
	DownAfter = add(Setting{Name: "down-after", Type: silence, Default: "500ms", Scope: Cluster,
		Help: "How long a host may be silent before the others continue without it. Raise it for noisy machines or distant zones."})
	AppendFsync = add(Setting{Name: "appendfsync", Type: syncMode, Default: syncAlways, Scope: Cluster,
		Help: "With always, a write is synced to disk before it is acknowledged. With everysec or no, writes are faster, but a power failure can lose the last second."})
	DatabaseFsync = add(Setting{Name: databaseFsync + anyDatabase, Type: databaseSyncMode, Scope: Cluster,
		Help: "When the writes of database N are synced to disk. Default: the value of appendfsync."})
	BackupEvery = add(Setting{Name: retention.BackupsName, Type: validatedBy("TIME", retention.ParseBackups), Default: retention.Off, Scope: Cluster, Hosts: cache.MayDiffer, EmptyFlagIsUnset: true,
		Help: "Interval of regular backups, such as 6h. The last 7 are kept; 1d,keep=30 keeps 30."})
	BackupDir = add(Setting{Name: "backup-dir", Type: directory, Scope: Start,
		Help: "An existing directory for backups, which hosts may share. Default: inside --dir."})
	KeepFlushed = add(Setting{Name: retention.FlushedName, Type: validatedBy("TIME", retention.ParseFlushed), Default: retention.DefaultFlushed, Scope: Cluster, Hosts: cache.MayDiffer, EmptyFlagIsUnset: true,
		Help: "How long lateral restore can undo a flush, such as 24h, 24h,max=2gb or off."})
	AppendOnly = add(Setting{Name: "appendonly", Type: yesOrNo, Scope: Start,
		Help: `With yes, the data is kept on disk. To keep nothing on disk, use --save "", because no alone does not turn persistence off.`})
	Dir = add(Setting{Name: "dir", Type: text("DIR"), Scope: Start, EmptyFlagIsUnset: true,
		Help: "Directory for the data. Default: $STATE_DIRECTORY, else an explicit --runtime-dir on a disk, else ~/.local/state/lateral."})
	Databases = add(Setting{Name: "databases", Type: integer(1, math.MaxInt32), Default: "16", Scope: Start, Hosts: cache.MustAgree, When: InForce,
		Help: "Number of databases."})
)

// Logs.
var (
	SlowMicros = add(Setting{Name: "slowlog-log-slower-than", Type: integer(-1, math.MaxInt64), Default: "10000", Scope: Cluster, Hosts: cache.MayDiffer,
		Help: "Add commands that take at least this many microseconds to the slow log; -1 turns the slow log off."})
	SlowLength = add(Setting{Name: "slowlog-max-len", Type: integer(0, math.MaxInt64), Default: "128", Scope: Cluster, Hosts: cache.MayDiffer,
		Help: "Maximum number of entries in the slow log."})
	SpikeMillis = add(Setting{Name: "latency-monitor-threshold", Type: integer(0, math.MaxInt64), Default: "0", Scope: Cluster, Hosts: cache.MayDiffer,
		Help: "Record events that take at least this many milliseconds for LATENCY; 0 turns the monitor off."})
	DenialsLength = add(Setting{Name: "acllog-max-len", Type: integer(0, math.MaxInt64), Default: "128", Scope: Cluster, Hosts: cache.MayDiffer,
		Help: "Maximum number of entries in ACL LOG."})
	LogLevel = add(Setting{Name: "loglevel", Type: oneOf("debug verbose notice warning nothing info warn error"), Scope: Start, OwnFlag: "log-level",
		Help: "The same as --log-level, but also accepts Redis's level names."})
	LogFormat = add(Setting{Name: "log-format", Type: oneOf("legacy logfmt json"), Scope: Start, OwnFlag: "log",
		Help: "The same as --log, but with Valkey's format names."})
	HideUserData = add(Setting{Name: "hide-user-data-from-log", Type: yesOrNo, Default: "no", Scope: Start,
		Help: "Keep key names and other client data out of the log."})
)

// Listeners.
var (
	Port = add(Setting{Name: "port", Type: port, Default: "6379", Scope: Start, Hosts: cache.AllOrNone, When: WithFailover, OwnFlag: "resp", EmptyFlagIsUnset: true,
		Help: "Port for Redis clients; 0 turns TCP off."})
	Bind = add(Setting{Name: "bind", Type: addresses, Scope: Start, OwnFlag: "resp", EmptyFlagIsUnset: true,
		Help: "Addresses to listen on. * means all IPv4 addresses, ::* all IPv6 addresses, and -ADDR is skipped if the host lacks it. Clients on other machines need a password. Default: 127.0.0.1, or all addresses with --requirepass or --protected-mode no."})
	ProtectedMode = add(Setting{Name: "protected-mode", Type: yesOrNo, Default: "yes", Scope: Start, Hosts: cache.MustAgree, When: InForce,
		Help: "With no, clients on other machines are served even without a password."})
	UsersFile = add(Setting{Name: "aclfile", Type: file, Scope: Start,
		Help: "A file with ACL users, in Redis's format."})
	Socket = add(Setting{Name: "unixsocket", Type: file, Scope: Start, EmptyFlagIsUnset: true,
		Help: "Serve Redis clients on a unix socket. Add --port to serve TCP as well."})
	SocketMode = add(Setting{Name: "unixsocketperm", Type: mode, Scope: Start, EmptyFlagIsUnset: true,
		Help: "Permissions of the unix sockets for Redis clients, in octal. Default: 600."})
	SocketGroup = add(Setting{Name: "unixsocketgroup", Type: text("GROUP"), Scope: Start, EmptyFlagIsUnset: true,
		Help: "Group that owns the unix sockets for Redis clients. The service's user must be a member."})
	TLSPort = add(Setting{Name: "tls-port", Type: port, Default: "0", Scope: Start, Hosts: cache.AllOrNone, When: WithFailover,
		Help: "Port for Redis clients with TLS; 0 turns TLS off."})
	TLSCertFile = add(Setting{Name: "tls-cert-file", Type: file, Scope: Start,
		Help: "Server certificate (PEM) for --tls-port."})
	TLSKeyFile = add(Setting{Name: "tls-key-file", Type: file, Scope: Start,
		Help: "Private key for --tls-cert-file. Other users must not be able to read the file."})
	TLSCAFile = add(Setting{Name: "tls-ca-cert-file", Type: file, Scope: Start, Hosts: cache.MustAgree, When: AsAuthorities,
		Help: "CA certificates (PEM) for verifying client certificates."})
	TLSCADir = add(Setting{Name: "tls-ca-cert-dir", Type: directory, Scope: Start,
		Help: "A directory of CA certificates for verifying client certificates."})
	TLSAuthClients = add(Setting{Name: "tls-auth-clients", Type: oneOf("yes no optional"), Default: "yes", Scope: Start, Hosts: cache.MustAgree, When: WithTLSFailover,
		Help: "Whether TLS clients must present a certificate."})
	TLSProtocols = add(Setting{Name: "tls-protocols", Type: text("VERSIONS"), Scope: Start,
		Help: "Allowed TLS versions. With only TLSv1.3, clients that use TLS 1.2 are refused."})
)

// Failover of Sentinel and Cluster clients.
var (
	SentinelPort = add(Setting{Name: "sentinel-port", Type: port, Default: "0", Scope: Start, Hosts: cache.AllOrNone,
		Help: "Port for Sentinel clients, usually 26379, on the addresses of --bind; 0 turns it off."})
	SentinelMasterName = add(Setting{Name: "sentinel-master-name", Type: masterNames, Default: "mymaster", Scope: Start, Hosts: cache.MustAgree, When: WithSentinel,
		Help: "Master names, separated by spaces or commas, for clients that pick theirs from a list, such as redis-py. Other clients may use any name."})
	ClusterClientPort = add(Setting{Name: "cluster-client-port", Type: port, Default: "0", Scope: Start, Hosts: cache.AllOrNone,
		Help: "Port for Cluster clients, usually 7379, on the addresses of --bind; 0 turns it off."})
	ClusterEnabled = add(Setting{Name: "cluster-enabled", Type: yesOrNo, Default: "no", Scope: Start, Hosts: cache.MustAgree,
		Help: "With yes, the ordinary ports serve Cluster clients too. Some other clients then mistake Lateral for a cluster, so prefer --cluster-client-port."})
	AnnounceIP = add(Setting{Name: "announce-ip", Alias: "cluster-announce-ip", Type: hostOrIP, Scope: Start, Hosts: cache.MustDiffer, When: WithFailover,
		Help: "IP address or DNS name at which Sentinel and Cluster clients reach this host. Default: the address of --bind, or else the address that the other hosts use."})
	AnnounceCheck = add(Setting{Name: "announce-check", Type: yesOrNo, Default: "yes", Scope: Start,
		Help: "With no, this host neither tries the announced ports of the other hosts, nor is tried by them. Use it if only clients can reach those ports."})
	AnnouncePort = add(Setting{Name: "announce-port", Alias: "cluster-announce-port", Type: port, Default: "0", Scope: Start,
		Help: "Port at which Sentinel and Cluster clients reach --port through NAT, or --tls-port if that is the only port; 0 means the same port."})
	AnnounceTLSPort = add(Setting{Name: "announce-tls-port", Alias: "cluster-announce-tls-port", Type: port, Default: "0", Scope: Start,
		Help: "Port at which Sentinel and Cluster clients reach --tls-port through NAT; 0 means the same port."})
	AnnounceClusterClientPort = add(Setting{Name: "announce-cluster-client-port", Type: port, Default: "0", Scope: Start,
		Help: "Port at which clients reach --cluster-client-port through NAT; 0 means the same port."})
	AnnounceSentinelPort = add(Setting{Name: "announce-sentinel-port", Type: port, Default: "0", Scope: Start,
		Help: "Port at which clients reach --sentinel-port through NAT; 0 means the same port."})
)
