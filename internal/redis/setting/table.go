// SPDX-License-Identifier: Apache-2.0

package setting

import (
	"math"

	"lateral/internal/storage/eviction"
	"lateral/internal/transfer/archive/retention"
)

// Clients and commands.
var (
	RequirePass = add(Setting{Name: "requirepass", Type: text("PASSWORD"), Scope: Cluster,
		Help: "Password of Redis clients. Other users can see arguments, so use lateral config set requirepass -, or in a container the variable."})
	MaxClients = add(Setting{Name: "maxclients", Type: integer(1, math.MaxInt32), Default: "10000", Scope: Host, Harmless: true,
		Help: "Most clients of this host, as far as open files and memory allow."})
	Timeout = add(Setting{Name: "timeout", Type: integer(0, math.MaxInt32), Default: "0", Scope: Cluster,
		Help: "Seconds after which an idle client is disconnected; 0 is never."})
	OutputLimits = add(Setting{Name: "client-output-buffer-limit", Type: outputLimits, Default: "normal 0 0 0 replica 256mb 64mb 60 pubsub 32mb 8mb 60", Scope: Cluster,
		Help: "Unread output at which a client is disconnected: class, hard limit, soft limit and its seconds."})
	Notify = add(Setting{Name: "notify-keyspace-events", Type: classes, Scope: Cluster,
		Help: "Classes of keyspace notifications, such as Egx."})
	TrackedKeys = add(Setting{Name: "tracking-table-max-keys", Type: integer(1, MaxTrackedKeys), Default: "1000000", Scope: Cluster, Harmless: true,
		Help: "Most keys in the caches of clients."})
	BusyThreshold = add(Setting{Name: "busy-reply-threshold", Alias: "lua-time-limit", Type: integer(0, math.MaxInt64), Default: "5000", Scope: Cluster,
		Help: "Milliseconds of a script after which other clients get BUSY."})
	ChannelDefault = add(Setting{Name: "acl-pubsub-default", Type: oneOf("allchannels resetchannels"), Default: "resetchannels", Scope: Cluster,
		Help: "Whether new users have all channels."})
)

// MaxTrackedKeys is the largest value of TrackedKeys.
const MaxTrackedKeys = 1_000_000

// Memory and eviction.
var (
	MaxMemory = add(Setting{Name: "maxmemory", Type: size, Scope: Host, Harmless: true,
		Help: "Memory limit of the process."})
	_ = add(Setting{Name: eviction.PolicyName, Type: ofEviction(eviction.PolicyName, "POLICY"), Default: eviction.Defaults[eviction.PolicyName], Scope: Cluster, Published: true,
		Help: "Which keys are evicted at the limit."})
	_ = add(Setting{Name: eviction.DatabasePolicy + anyDatabase, Type: ofEviction(eviction.DatabasePolicy, "POLICY"), Scope: Cluster, Published: true,
		Help: "The policy of database N."})
	_ = add(Setting{Name: eviction.DatabaseLimit + anyDatabase, Type: ofEviction(eviction.DatabaseLimit, "SIZE"), Default: "0", Scope: Cluster, Published: true,
		Help: "Limit of the data of database N; 0 is none."})
	_ = add(Setting{Name: eviction.LogFactorName, Type: ofEviction(eviction.LogFactorName, "N"), Default: eviction.Defaults[eviction.LogFactorName], Scope: Cluster, Published: true,
		Help: "How slowly a key's counter for the lfu policies grows with its uses."})
	_ = add(Setting{Name: eviction.DecayName, Type: ofEviction(eviction.DecayName, "N"), Default: eviction.Defaults[eviction.DecayName], Scope: Cluster, Published: true,
		Help: "Minutes without a use after which a key's counter for the lfu policies falls by one."})
)

// Replication and persistence.
var (
	MinReplicas = add(Setting{Name: "min-replicas-to-write", Alias: "min-slaves-to-write", Type: integer(0, math.MaxInt32), Default: "0", Scope: Cluster,
		Help: "Current copies beside the primary without which writes are refused."})
	MaxLag = add(Setting{Name: "min-replicas-max-lag", Alias: "min-slaves-max-lag", Type: integer(0, math.MaxInt32), Default: "10", Scope: Cluster,
		Help: "0 turns min-replicas-to-write off."})
	LastCopyDelay = add(Setting{Name: "last-copy-max-delay", Type: integer(0, 1000), Default: "1000", Scope: Cluster,
		Help: "Milliseconds by which the last other copy may delay writes."})
	TakeoverAfter = add(Setting{Name: "takeover-after", Type: waitOrNever, Default: "30s", Scope: Cluster,
		Help: "In a cluster of two hosts, how long the replica waits for an unresponsive primary before it takes over, or never. If a host's own value is longer, that host uses its own value."})
	AppendFsync = add(Setting{Name: "appendfsync", Type: oneOf("everysec always no"), Default: "everysec", Scope: Cluster,
		Help: "With always, a write is synced before its reply."})
	BackupEvery = add(Setting{Name: retention.BackupsName, Type: validatedBy("TIME", retention.ParseBackups), Default: retention.Off, Scope: Cluster, Harmless: true,
		Help: "Make regular backups, and keep the last 7: 6h, or 1d,keep=30."})
	BackupDir = add(Setting{Name: "backup-dir", Type: directory, Scope: Start,
		Help: "An existing directory for regular backups, which hosts may share; default the state directory."})
	KeepFlushed = add(Setting{Name: retention.FlushedName, Type: validatedBy("TIME", retention.ParseFlushed), Default: retention.DefaultFlushed, Scope: Cluster, Harmless: true,
		Help: "For how long lateral restore can undo a flush: 24h, 24h,max=2gb or off."})
	AppendOnly = add(Setting{Name: "appendonly", Type: yesOrNo, Scope: Start,
		Help: "With yes, the data is kept on disk."})
	Dir = add(Setting{Name: "dir", Type: text("DIR"), Scope: Start,
		Help: "Where the data is kept; default $STATE_DIRECTORY, else ~/.local/state/lateral."})
	Databases = add(Setting{Name: "databases", Type: integer(1, math.MaxInt32), Default: "16", Scope: Start,
		Help: "Number of databases."})
)

// Logs.
var (
	SlowMicros = add(Setting{Name: "slowlog-log-slower-than", Type: integer(-1, math.MaxInt64), Default: "10000", Scope: Cluster, Harmless: true,
		Help: "Microseconds from which a command is in the slow log; -1 is never."})
	SlowLength = add(Setting{Name: "slowlog-max-len", Type: integer(0, math.MaxInt64), Default: "128", Scope: Cluster, Harmless: true,
		Help: "Entries of the slow log."})
	SpikeMillis = add(Setting{Name: "latency-monitor-threshold", Type: integer(0, math.MaxInt64), Default: "0", Scope: Cluster, Harmless: true,
		Help: "Milliseconds from which LATENCY records an event; 0 is never."})
	DenialsLength = add(Setting{Name: "acllog-max-len", Type: integer(0, math.MaxInt64), Default: "128", Scope: Cluster, Harmless: true,
		Help: "Entries of ACL LOG."})
	LogLevel = add(Setting{Name: "loglevel", Type: oneOf("debug verbose notice warning nothing info warn error"), Scope: Start,
		Help: "As --log-level, also with Redis's words."})
	LogFormat = add(Setting{Name: "log-format", Type: oneOf("legacy logfmt json"), Scope: Start,
		Help: "As --log, with Valkey's words."})
	HideUserData = add(Setting{Name: "hide-user-data-from-log", Type: yesOrNo, Default: "no", Scope: Start,
		Help: "Keep keys and other texts of clients out of the log."})
)

// Listeners.
var (
	Port = add(Setting{Name: "port", Type: port, Default: "6379", Scope: Start,
		Help: "Port for Redis clients; 0 is no TCP."})
	Bind = add(Setting{Name: "bind", Type: addresses, Scope: Start,
		Help: "Addresses of --port; default 127.0.0.1, or all with --requirepass or --protected-mode no. * is all of IPv4, ::* all of IPv6, and -ADDR is left out if the host lacks it. Other hosts need a password."})
	ProtectedMode = add(Setting{Name: "protected-mode", Type: yesOrNo, Default: "yes", Scope: Start,
		Help: "With no, clients on other hosts are served without a password."})
	UsersFile = add(Setting{Name: "aclfile", Type: file, Scope: Start,
		Help: "A file with users."})
	Socket = add(Setting{Name: "unixsocket", Type: file, Scope: Start,
		Help: "Serve Redis clients at a unix socket; with --port at both."})
	SocketMode = add(Setting{Name: "unixsocketperm", Type: mode, Scope: Start,
		Help: "Octal mode of --unixsocket and of the sockets of --resp; default 600."})
	SocketGroup = add(Setting{Name: "unixsocketgroup", Type: text("GROUP"), Scope: Start,
		Help: "Group of the sockets of Redis clients, one that this user is in."})
	TLSPort = add(Setting{Name: "tls-port", Type: port, Default: "0", Scope: Start,
		Help: "Port for Redis clients with TLS; 0 is none."})
	TLSCertFile = add(Setting{Name: "tls-cert-file", Type: file, Scope: Start,
		Help: "Certificate (PEM) of --tls-port."})
	TLSKeyFile = add(Setting{Name: "tls-key-file", Type: file, Scope: Start,
		Help: "Key of --tls-cert-file, a private file."})
	TLSCAFile = add(Setting{Name: "tls-ca-cert-file", Type: file, Scope: Start,
		Help: "Authorities of the clients' certificates."})
	TLSCADir = add(Setting{Name: "tls-ca-cert-dir", Type: directory, Scope: Start,
		Help: "A directory with authorities of the clients' certificates."})
	TLSAuthClients = add(Setting{Name: "tls-auth-clients", Type: oneOf("yes no optional"), Default: "yes", Scope: Start,
		Help: "Whether clients must show a certificate."})
	TLSProtocols = add(Setting{Name: "tls-protocols", Type: text("VERSIONS"), Scope: Start,
		Help: "TLSv1.3 refuses clients of TLS 1.2."})
)

// Failover of Sentinel and Cluster clients.
var (
	SentinelPort = add(Setting{Name: "sentinel-port", Type: port, Default: "0", Scope: Start,
		Help: "Port for Sentinel clients, usually 26379, on the addresses of --bind; 0 is none."})
	SentinelMasterName = add(Setting{Name: "sentinel-master-name", Type: masterNames, Default: "mymaster", Scope: Start,
		Help: "Master names for clients that pick theirs from a list, such as redis-py. Other clients may use any name."})
	ClusterEnabled = add(Setting{Name: "cluster-enabled", Type: yesOrNo, Default: "no", Scope: Start,
		Help: "With yes, Cluster clients see the hosts as one shard."})
	AnnounceIP = add(Setting{Name: "announce-ip", Alias: "cluster-announce-ip", Type: hostOrIP, Scope: Start,
		Help: "IP address or DNS name at which Sentinel and Cluster clients reach this host; default that of --bind, or of its links."})
	AnnouncePort = add(Setting{Name: "announce-port", Alias: "cluster-announce-port", Type: port, Default: "0", Scope: Start,
		Help: "Port at which those clients reach --port through NAT, or --tls-port if there is only that; 0 is the same port."})
	AnnounceTLSPort = add(Setting{Name: "announce-tls-port", Alias: "cluster-announce-tls-port", Type: port, Default: "0", Scope: Start,
		Help: "Port at which those clients reach --tls-port through NAT; 0 is the same port."})
	AnnounceSentinelPort = add(Setting{Name: "announce-sentinel-port", Type: port, Default: "0", Scope: Start,
		Help: "Port at which clients reach --sentinel-port through NAT; 0 is the same port."})
)
