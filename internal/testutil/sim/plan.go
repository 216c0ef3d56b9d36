// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// MaxNodes is the size of the largest cluster.
const MaxNodes = 7

// A Plan is a schedule of faults and client operations for one cluster.
type Plan struct {
	Seed    uint64 // 0 for a story
	Flavour string
	Nodes   int // number of hosts; Steps says when their nodes start
	Set     Settings
	Steps   []Step // by time
	End     time.Duration

	// These fields enable checks beyond convergence; see check_service.go.
	Available bool // check availability; at most one host is faulty or restarting at a time
	// Fresh enables the check for stale reads. The only faults are restarts and faults of the hosts
	// in Sick.
	Fresh bool
	Sick  []int // the faulty host, or two hosts that cannot reach each other
}

// Settings holds the configuration that all nodes share, and the properties of their environment.
type Settings struct {
	Regions     []string // names of regions, most of which are defined in ccfText
	Heartbeat   time.Duration
	LinkTimeout time.Duration
	Member      time.Duration // MemberTimeout
	StaleMax    time.Duration
	WhenDown    string // serve, bypass, drop
	AllowGet    bool
	Log         int    // KiB
	Bound       int    // MaxObjects of Top, of light hosts and of the Bystander
	Acks        string // of Ses
	AckTimeout  time.Duration
	Lease       time.Duration // of Str
	OneSeed     bool          // every node lists the first only
	Floating    bool          // every node also lists the floating address

	// With ordered regions.
	Witness   bool // the last host that is not a light host is a witness
	Stateless bool // no host has a disk, so all are ephemeral

	// With persistent regions.
	Discovered bool          // a node lists only the peers running at its start, as with multicast
	Sync       time.Duration // duration of a sync on a healthy disk
	Bystander  int           // the host without Persist, which holds Bound keys; 0 if there is none

	// For a default cluster, which uses the product's own ccf settings rather than the plan's.
	Multicast bool          // the network delivers multicast
	Tick      time.Duration // how far each reading advances a wall clock
	// Sweeps makes the run continue until expired keys are swept, and then compare digests too.
	// This doubles its cost.
	Sweeps bool

	// Timeout is how long one client on each host waits before it disconnects and retries its
	// write. With 0 there is no such client.
	Timeout time.Duration `json:",omitempty"`

	// Lights is the number of light hosts, which hold up to Bound keys of a database.
	Lights int `json:",omitempty"`

	// Ephemeral makes the last host that is not a light host ephemeral, in flavour arbiter.
	Ephemeral bool `json:",omitempty"`
	// Slowness multiplies the pauses of database clients, which makes a long plan cheaper. 0 means 1.
	Slowness int `json:",omitempty"`

	// For flavour survival, in addition to Witness, Sync and Multicast. Default clusters
	// use some of these too.
	Named    bool `json:",omitempty"` // the invitation has a DNS name that lists all hosts, and no address
	Compares bool `json:",omitempty"` // replicas are compared throughout the run
	Always   bool `json:",omitempty"` // appendfsync has its default, always; otherwise it is everysec
	Mixed    bool `json:",omitempty"` // database 1 has appendfsync always, although the others have everysec
	// Exact gives the plan's own databases Mode=exact. They must then behave as with Always, although
	// appendfsync is everysec.
	Exact bool `json:",omitempty"`
	// Load is how long a host takes to read its files. It relays meanwhile, if there is a primary.
	Load       time.Duration `json:",omitempty"`
	Password   bool          `json:",omitempty"`
	FullMemory bool          `json:",omitempty"` // keys with a TTL are evicted for each write
	Functions  bool          `json:",omitempty"` // clients load and call functions
	Redis88    bool          `json:",omitempty"` // clients use INCREX, XNACK and the other additions of Redis 8.8
	Changes    bool          `json:",omitempty"` // probes also change libraries, settings, users and passwords
	Abandons   bool          `json:",omitempty"` // clients abandon changes of libraries, settings and users
}

// DefaultSettings are what a story starts from.
func DefaultSettings() Settings {
	return Settings{Regions: []string{"Rep"}, Heartbeat: time.Second, LinkTimeout: 3 * time.Second, Member: 20 * time.Second,
		StaleMax: 2 * time.Second, WhenDown: "serve", Log: 64, Bound: 6, Acks: "1", AckTimeout: 250 * time.Millisecond, Lease: time.Second}
}

// A Step is one fault, client operation or check in a plan. Stories use the same syntax. In the
// tables below, N, M, A and B are host numbers, R is a region, K a key and V a value.
//
// Nodes, network and disks:
//
//	start N                 starts a new incarnation of node N
//	crash N                 the host fails at once; data in flight is lost
//	exit N                  kill -9 on a running host; data already written is still sent
//	stop N                  shuts the node down cleanly
//	block A B               silently drops what A sends to B
//	part A B                drops both directions
//	heal [A B]              heals all links, or the link between A and B
//	reset A B               breaks every connection between A and B
//	delay A B TIME          delays what A sends to B
//	rate A B BYTES          limits A to B to BYTES per second; 0 removes the limit
//	hole A B BYTES          drops larger writes from A to B (an MTU black hole); 0 ends this
//	roll HOW GAP WAIT N...  terminates each node in turn (stop, exit or crash) and starts it GAP later;
//	                        WAIT is the time until the next node, or "ready"
//	client R K TIME         increments K on a random node at this interval, until the plan ends
//	slow N TIME             node N waits TIME before each read; 0s ends this
//	skew N TIME             sets the wall clock of node N off by TIME
//	disk N                  gives node N a disk for Rep and Top, before it starts
//	wipe N                  empties the disk of node N, unless the node is running
//	own N                   moves the floating address to host N, breaking the old owner's connections
//	spread                  makes the floating address lead each dial to another host
//	behind N M              puts node N, before it starts, in a container on host M; other hosts
//	                        see M's address, and cannot dial N
//
// Databases. ROLE is primary or follower (a replica). For end, break, lag, cut, pause, freeze and
// throttle it may also be light. FOR is the duration of the fault:
//
//	end ROLE HOW GAP            terminates the node (stop, exit, crash or silence), and starts it GAP later
//	swap ROLE HOW DISK GAP      restarts the node with an old, empty or cloned disk
//	break ROLE                  breaks the connection with one other node
//	lag ROLE WAYS TIME FOR      delays the host's packets; WAYS is in, out or both
//	cut ROLE WITH WAYS HOW FOR  makes links drop, reject or flap; WITH is one other host, all, or most
//	                            (all but one host, which is partitioned along with it)
//	pause ROLE FOR              partitions the host while its clients are idle
//	freeze ROLE WHAT FOR        suspends the process or the machine
//	throttle ROLE PERIOD FOR    lets the process run for only a tenth of each period
//	failover ROLE               requests a failover: a primary to any host, a follower to itself
//	clock ROLE TIME             sets the wall clock off by TIME
//	outage HOW APART GAP        terminates all hosts at intervals of APART, and starts them GAP later
//	dwindle HOW                 terminates in turn as many hosts as the cluster can spare, then restarts them
//	await                       waits until the cluster has recovered from all earlier faults
//
// Flavour arbiter, in addition. Its steps are postponed by the time spent in await and sql-heals:
//
//	cut ROLE world WAYS HOW FOR  also cuts the host's path to the SQL server, as pause does
//	sql ROLE|all FAULT FOR       impairs paths to the SQL server (arbiter_server.go); with 0s until sql-heals
//	sql-heals                    waits until all faults of the SQL server have ended
//	sql-loses HOW COMMITS        drops the table, or loses the last commits in a restore or a failover
//	sql-off ROLE APART FOR       turns the setting off and on again, on the other hosts APART later
//	disk-fails ROLE HOW FOR      makes the disk full, slow or failing
//
// Persistent regions:
//
//	misfire N TIME  cuts the power TIME after N begins to start
//	strand N TIME   partitions N for TIME, and then cuts its power
//	ballast         overwrites a key until the logs are due for a snapshot
//	sicken N HOW    makes N's disk slow, full, failing or thin (only its syncs fail)
//	cure N          repairs N's disk
//	reboot N        cleanly reboots host N, after its node has terminated
//	damage N        inverts a byte in one of N's files
//	erase N         gives N an empty disk
//	clone M N       gives N a copy of M's disk
//
// Flavour survival. HOST is primary, lossy, all or an index:
//
//	assemble                   waits for the new cluster, and sets it up
//	down HOST HOW              terminates a running host (stop, exit or crash)
//	up INDEX DISK ADDRESS      starts a host with its own, an old or an empty disk, at the same or a new address
//	spoil HOST HOW             makes the disk full, hanging or failing
//	mend                       repairs all disks
//	lossy HOST PERCENT         drops a share of the host's packets, until heal
//	impair HOST HOW WAYS AMOUNT FOR  makes the host's links lossy (AMOUNT in percent), slow (a delay),
//	                           flapping (the longest interval) or blocked; the other hosts must keep serving
//	isolate HOST               partitions the host, until heal
//	join                       adds a host to the cluster
//	leave HOST                 runs lateral leave
//	expel INDEX                runs lateral remove
//	takeover HOST HOW TIME PROBE  runs lateral takeover on HOST, TIME after it has lost the other hosts
//	                           (partition, crash or reboot), and lets them return; PROBE is read or write
//	probe read|write           sends requests to each host
//	progress                   checks that a majority with an in-sync replica serves
//	lose HOST HOW              fails as many hosts as status claims to survive, including HOST
//	split HOST TIME            partitions HOST and perhaps more hosts, if status claims to survive that
//	restart HOW APART ADDRESS  restarts all hosts in a random order, if status claims to survive that
//
// Client operations on cache regions:
//
//	put N R K V [acks=K] [life=TIME]  stores a value; V*n is V followed by n bytes
//	touch N R K TIME          sets a TTL, like EXPIRE; 0s removes the TTL, like PERSIST
//	field N R K F V           writes one field of a hash, like HSET; K begins with "hash"
//	add N R K TYPE M          adds member M to a set, zset, list or hash; K begins with "c:"
//	drop N R K TYPE M         removes member M, or the first item of a list
//	lock N R K HOLDER LIFE D  SET NX PX, pausing D between read and write; K begins with "lock"
//	unlock N R K HOLDER D     removes K if its value is HOLDER, D after reading it
//	remove N R K              removes a key, a prefix (K ends in ":") or a group ("g/")
//	clear N R                 removes all keys
//	get N R K                 reads a key
//	update N R K D1 D2        Region.Update: commits a new source version after D1, and invalidates D2 later
//	change N R K D1 D2        commits a new source version after D1, and calls Remove D2 later
//	take N R K                reads and removes a key; at most one client gets the value
//	load N R K D1 D2          GetOrLoad; the loader reads the source after D1, and returns D2 later
//	look                      checks and records what the nodes hold
//
// Only in stories:
//
//	go STEP    runs a step without waiting for it
//	show R     prints what every node holds
//	equal R    waits until all nodes hold the same data
//	wait TIME  lets time pass
type Step struct {
	At   time.Duration
	Verb string
	Args []string
}

func (s Step) String() string { return strings.Join(append([]string{s.Verb}, s.Args...), " ") }

// arity is how many words a verb needs, and how many it may have.
var arity = map[string][2]int{"start": {1, 1}, "crash": {1, 1}, "exit": {1, 1}, "stop": {1, 1}, "block": {2, 2}, "part": {2, 2},
	"heal": {0, 2}, "reset": {2, 2}, "delay": {3, 3}, "slow": {2, 2}, "skew": {2, 2}, "put": {4, 6}, "touch": {4, 4}, "field": {5, 5}, "add": {5, 5}, "drop": {5, 5}, "lock": {6, 6}, "unlock": {5, 5}, "remove": {3, 3}, "clear": {2, 2},
	"get": {3, 3}, "take": {3, 3}, "update": {5, 5}, "change": {5, 5}, "load": {5, 5}, "look": {0, 0}, "show": {1, 1}, "equal": {1, 1}, "wait": {1, 1}, "own": {1, 1}, "spread": {0, 0}, "disk": {1, 1}, "wipe": {1, 1}, "behind": {2, 2},
	"rate": {3, 3}, "hole": {3, 3}, "roll": {4, 64}, "client": {3, 3},
	"end": {3, 3}, "break": {1, 1}, "lag": {4, 4}, "cut": {5, 5}, "pause": {2, 2}, "outage": {3, 3}, "throttle": {3, 3}, "failover": {1, 1},
	"clock": {2, 2}, "swap": {4, 4}, "dwindle": {1, 1}, "await": {0, 0}, "tier": {1, 4},
	"sql": {3, 3}, "sql-heals": {0, 0}, "sql-loses": {2, 2}, "sql-off": {3, 3}, "disk-fails": {3, 3},
	"misfire": {2, 2}, "strand": {2, 2}, "ballast": {0, 0}, "freeze": {3, 3}, "sicken": {2, 2}, "cure": {1, 1}, "reboot": {1, 1}, "damage": {1, 1}, "erase": {1, 1}, "clone": {2, 2},
	"assemble": {0, 0}, "down": {2, 2}, "up": {3, 3}, "spoil": {2, 2}, "mend": {0, 0}, "lossy": {2, 2}, "impair": {5, 5}, "isolate": {1, 1}, "join": {0, 0}, "leave": {1, 1},
	"expel": {1, 1}, "takeover": {4, 4}, "probe": {1, 1}, "progress": {0, 0}, "lose": {2, 2}, "split": {2, 2}, "restart": {3, 3}, "stall": {1, 1}}

func parseStep(words []string) (Step, error) {
	background := len(words) > 0 && words[0] == "go"
	if background {
		words = words[1:]
	}
	if len(words) == 0 {
		return Step{}, fmt.Errorf("no words")
	}
	n, ok := arity[words[0]]
	if args := len(words) - 1; !ok || args < n[0] || args > n[1] {
		return Step{}, fmt.Errorf("%q: no such step, or not that many words", strings.Join(words, " "))
	}
	s := Step{Verb: words[0], Args: words[1:]}
	if background {
		s.Args = append(slices.Clone(s.Args), "&")
	}
	return s, nil
}

// background removes the marker that parseStep adds for the prefix "go", and reports whether it was
// there.
func (s *Step) background() bool {
	if n := len(s.Args); n > 0 && s.Args[n-1] == "&" {
		s.Args = s.Args[:n-1]
		return true
	}
	return false
}

func (s Step) node(i int) int {
	n, err := strconv.Atoi(s.Args[i])
	if err != nil || n < 1 || n > MaxNodes {
		panic(fmt.Sprintf("sim: step %q: word %d is no node", s, i+1))
	}
	return n
}

func (s Step) number(i int) int {
	n, err := strconv.Atoi(s.Args[i])
	if err != nil {
		panic(fmt.Sprintf("sim: step %q: word %d is no number", s, i+1))
	}
	return n
}

func (s Step) time(i int) time.Duration {
	d, err := time.ParseDuration(s.Args[i])
	if err != nil {
		panic(fmt.Sprintf("sim: step %q: word %d is no time", s, i+1))
	}
	return d
}

// String formats the plan for a failure report.
func (p *Plan) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d, %s, %d nodes, sick %v, %+v\n", p.Seed, p.Flavour, p.Nodes, p.Sick, p.Set)
	for _, s := range p.Steps {
		fmt.Fprintf(&b, "%14s  %s\n", s.At, s)
	}
	fmt.Fprintf(&b, "%14s  all is healed\n", p.End)
	return b.String()
}

// set applies a story's line "set NAME VALUE".
func (s *Settings) set(name, value string) (err error) {
	switch name {
	case "regions":
		s.Regions = strings.Split(value, ",")
	case "heartbeat":
		s.Heartbeat, err = time.ParseDuration(value)
	case "link-timeout":
		s.LinkTimeout, err = time.ParseDuration(value)
	case "member-timeout":
		s.Member, err = time.ParseDuration(value)
	case "stale-max":
		s.StaleMax, err = time.ParseDuration(value)
	case "when-link-down":
		s.WhenDown = value
	case "log":
		s.Log, err = strconv.Atoi(value)
	case "bound":
		s.Bound, err = strconv.Atoi(value)
	case "acks":
		s.Acks = value
	case "lease":
		s.Lease, err = time.ParseDuration(value)
	case "ack-timeout":
		s.AckTimeout, err = time.ParseDuration(value)
	default:
		err = fmt.Errorf("there is no setting %q", name)
	}
	return err
}
