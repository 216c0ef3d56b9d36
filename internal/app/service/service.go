// SPDX-License-Identifier: Apache-2.0

package service

import (
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"lateral"
	"lateral/internal/app/ccffiles"
	"lateral/internal/app/service/databases"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/ops/metrics"
	"lateral/internal/redis/clientpath"
	"lateral/internal/redis/resp"
)

// Options are the settings of a service. Their tags are the flags of lateral
// run.
type Options struct {
	File      string         `arg:"" optional:"" help:"A cache.ccf or a redis.conf; the same as --config."`
	Service   string         `placeholder:"NAME" help:"Name of this service, which also names its sockets and its data; default lateral."`
	Config    []string       `placeholder:"FILE" sep:"none" help:"A cache.ccf, a redis.conf, or a directory, which stands for all *.ccf in it, cache.ccf first. May be repeated. Default: ./cache.ccf, else ~/.config/lateral, else /etc/lateral, else none."`
	Beside    bool           `help:"Join the cluster of a Java process that runs on this host with the same files: listen 100 ports above each TcpListenerPort, and admit nodes that cannot authenticate. The default service name is then beside."`
	Join      string         `placeholder:"INVITATION" help:"Join the cluster of this invitation (from lateral invite --print) without writing configuration files. @FILE reads the invitation from a file."`
	JoinForce bool           `help:"With --join: join even if this host has keys and the cluster has none. lateral restore can bring the keys back."`
	Host      string         `placeholder:"NAME" help:"Name of this host in the cluster; by default its hostname."`
	Log       string         `enum:"text,json" default:"text" help:"Log format on standard error: text or json."`
	LogLevel  string         `placeholder:"LEVEL" default:"info" help:"debug, info, warn or error. @FILE reads the level from a file, at startup and at each SIGHUP."`
	BusyPoll  *time.Duration `placeholder:"DUR" help:"How long a thread may poll for a client's next request while a core is idle: 0 to 1ms; default 40us, or 0 under a quota of less than 2 CPUs."`

	MaxMemory string `group:"Memory and disk:" name:"maxmemory" placeholder:"SIZE" help:"Memory limit of the process, such as 512M, 2gb or 25%; 0 means no limit. Default: lateral.MaxMemory in the ccf, else the limit of the cgroup or ulimit, else half of the RAM."`

	ccffiles.Properties
	readyOptions
	hostOptions `group:"Cluster:"`
	RedisLine   []string `group:"Settings of this host:" placeholder:"LINE" sep:"none" help:"Any other line of a redis.conf. A line can also be written as a flag, such as --save 60 1."`
	respOptions `group:"Redis clients:"`
	httpOptions `group:"HTTP API and dashboard:"`

	// Origins maps the name of a flag to the flag or environment variable that set it.
	Origins map[string]string `kong:"-"`
	// SettingFlags holds the flags that are given for the rows of package setting with EmptyFlagIsUnset, by
	// name. The flags of the other rows are in RedisLine.
	SettingFlags map[string]string `kong:"-"`
	// OwnFlags holds the value and source of each flag that is not a row of package setting.
	OwnFlags   map[string]cache.Setting `kong:"-"`
	RedisFiles []string                 `kong:"-"` // Resolve moves each redis.conf from Config to here
	RedisTexts map[string][]byte        `kong:"-"` // the contents of the RedisFiles that the caller has already read
	redisFlags `kong:"-"`

	UnusedVariables []ccf.Finding `kong:"-"` // environment variables that have Lateral's prefix but no effect

	NoDefaultPort bool `kong:"-"` // if set, port 6379 is not opened by default

	StateDir      string           `kong:"-"` // the state directory that Resolve takes from dir; "" means the default
	RuntimeDir    string           `kong:"-"` // directory of the sockets
	OwnRuntimeDir bool             `kong:"-"` // RuntimeDir is not the default
	Now           func() time.Time `kong:"-"` // the wall clock; nil means the machine's clock
}

// hostOptions are shortcuts for ccf keys that apply to all endpoints.
type hostOptions struct {
	Witness       bool   `help:"Only vote, and hold no data."`
	Light         bool   `help:"Cache only the keys that this host's clients read. The host stores no keys on disk, and does not vote."`
	Ephemeral     bool   `help:"Hold all keys, but leave the cluster when the server stops."`
	FoundingHosts uint16 `placeholder:"N" help:"Start a new cluster only when N hosts are connected, including witnesses. Use it if the invitation has a DNS name that lists only running hosts."`
}

// readyOptions determine when a service is ready.
type readyOptions struct {
	ReadyNodes int `placeholder:"N" help:"Report ready (GET /readyz) only after at least N nodes have all been linked. Default: as soon as the regions are synced."`
}

// httpOptions configure the HTTP API over TCP. It offers the same as the service's Unix socket,
// except profiles and the log level.
type httpOptions struct {
	HTTP              []string `name:"http" placeholder:"ADDR" sep:"none" help:"Also serve the HTTP API and the dashboard at PORT or HOST:PORT. May be repeated. Requires a token beyond loopback."`
	HTTPTokenFile     string   `name:"http-token-file" placeholder:"FILE" help:"Private file whose first line is the bearer token for full access."`
	HTTPReadTokenFile string   `name:"http-read-token-file" placeholder:"FILE" help:"Private file whose first line is a read-only token, for monitoring."`
	HTTPCert          string   `name:"http-cert" placeholder:"FILE" help:"TLS certificate (PEM, with its chain) for --http. Reloaded when it changes."`
	HTTPKey           string   `name:"http-key" placeholder:"FILE" help:"Private key for --http-cert, in a private file."`
	Metrics           string   `placeholder:"ADDR" help:"Serve /metrics, /healthz and /readyz, and nothing else, at PORT on loopback, at :PORT on all addresses, or at HOST:PORT. It needs no token."`
}

// respOptions configure the RESP API.
type respOptions struct {
	Resp                 []string `placeholder:"ADDR" sep:"none" help:"Serve Redis clients at PORT, HOST:PORT, a redis://, rediss:// or unix:// URL, or the path of a socket. :PORT means all addresses if there is a password, else loopback. May be repeated."`
	RespMap              string   `placeholder:"MAP" help:"Map databases and key prefixes to regions: 0=SessionCache,sess:*=SessionCache. Default: RespMap of the regions in the ccf."`
	RespPasswordFile     string   `placeholder:"FILE" help:"Private file whose first line is the password of Redis clients. Required beyond loopback."`
	RespReadPasswordFile string   `placeholder:"FILE" help:"Private file with the password of the read-only user 'reader'."`
}

// A service is a running node, together with the listeners, logs and metrics around it.
type service struct {
	given       Options  // the options before Resolve
	options     *Options // the options after Resolve
	plan        *Plan
	config      *ccf.Config // the same as plan.Config
	level       slog.LevelVar
	log         *slog.Logger
	logQueue    *logQueue
	inherited   inheritedListeners
	sockets     *storedSockets
	bounds      memoryBounds
	heap        *heapKeeper
	node        *lateral.Node
	filesRead   chan struct{} // closed when the node has read its files
	calls       *metrics.Calls
	http        *listeners
	metricsPort net.Listener // nil without --metrics
	clients     *listeners   // the RESP listeners
	databases   databases.Plan
	paths       clientpath.Checker
	peerPorts   redialChecker
	resp        atomic.Pointer[resp.Server]
	// restarts is set if the service is stopping in order to restart with new configuration files.
	restarts       bool
	stopping       atomic.Bool // shutdown has begun, though clients may still be served
	loadsRedisData atomic.Bool
	// linkIPNotServed is set while this host would announce the address of its links to Sentinel and
	// Cluster clients, although no Redis port listens on that IP version.
	linkIPNotServed atomic.Bool
	wasComplete     atomic.Bool // the mesh has been complete at least once; see unreadyReasons
}

// httpSockets are the Unix sockets of the HTTP API. all grants full rights, and view only allows
// viewing the dashboard.
type httpSockets struct{ all, view net.Listener }
