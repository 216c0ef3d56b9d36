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
	// check reads for staleness; the only faults are restarts and those of Sick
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
	Witness   bool   // the last host that is not a light host is a witness
	Stateless bool   // no host has a disk, so all are ephemeral
	Takeover  string // TakeoverAfter; "" is the default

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

	// For flavour survival, in addition to Witness, Takeover, Sync and Multicast. Default clusters
	// use some of these too.
	Named    bool `json:",omitempty"` // the invitation has a DNS name that lists all hosts, and no address
	Compares bool `json:",omitempty"` // replicas are compared throughout the run
	Always   bool `json:",omitempty"` // appendfsync always
	// Load is how long a host takes to read its files. It relays meanwhile, if there is a primary.
	Load       time.Duration `json:",omitempty"`
	Password   bool          `json:",omitempty"`
	FullMemory bool          `json:",omitempty"` // keys with a TTL are evicted for each write
}

// DefaultSettings are what a story starts from.
func DefaultSettings() Settings {
	return Settings{Regions: []string{"Rep"}, Heartbeat: time.Second, LinkTimeout: 3 * time.Second, Member: 20 * time.Second,
		StaleMax: 2 * time.Second, WhenDown: "serve", Log: 64, Bound: 6, Acks: "1", AckTimeout: 250 * time.Millisecond, Lease: time.Second}
}

// A Step is one thing that happens. Its words are those of stories:
//
//	start N                 node N is started, as a new incarnation
//	crash N                 its host is gone at once: bytes on their way are lost
//	exit N                  kill -9 on a host that lives: what was written goes out
//	stop N                  it shuts down and says goodbye
//	block A B               what A sends to B is dropped silently
//	part A B                both ways
//	heal [A B]              all ways, or those between A and B
//	reset A B               every connection between A and B breaks
//	delay A B TIME          of what A sends to B
//	rate A B BYTES          per second, of what A sends to B; 0 is no limit
//	hole A B BYTES          larger writes of A do not reach B (an MTU black hole); 0 ends that
//	roll HOW GAP WAIT N...  each node in turn ends by stop, exit or crash and is started GAP later;
//	                        WAIT is the time until the next, or "ready"
//	client R K TIME         increments K at some node with such pauses, to the end of the plan
//	end ROLE HOW GAP        the primary or a follower of the ordered regions ends by stop, exit, crash or silence,
//	                        and is started GAP later. Here and in break, lag, cut, pause, freeze and throttle, the role may be light
//	swap ROLE HOW DISK GAP  the same, with an old, empty or cloned disk
//	break ROLE              its connection with one other node breaks
//	lag ROLE WAYS TIME FOR  the ways in, out or both of its host have such a delay for a while
//	cut ROLE WITH WAYS HOW FOR  they drop, reject or flap: with one other host, with all, or (most) with all but
//	                        one, which is cut off too
//	pause ROLE FOR          it is cut off while its clients are idle
//	freeze ROLE WHAT FOR    its process or its machine stands still
//	throttle ROLE PERIOD FOR  it runs only for a tenth of each period
//	failover ROLE           it asks for a failover: the primary to any host, and a follower to itself
//	clock ROLE TIME         its wall clock is off by so much
//	diverge ROLE FOR        two hosts are cut for longer than TakeoverAfter, and this one writes more
//	outage HOW APART GAP    all hosts end by stop, exit or crash, APART after each other, and are started GAP later
//	dwindle HOW             as many hosts as the cluster can spare end in turn by stop, exit or silence, and then return
//	await                   waits until the cluster has recovered from all of that
//	slow N TIME             node N waits so long before each read; 0s ends it
//	skew N TIME             the wall clock of node N is off by so much
//	disk N                  node N, before its start, has a disk for Rep and Top
//	wipe N                  the disk of node N is emptied, unless the node runs
//	misfire N TIME          with persistent regions, like the next seven: the power fails so long after N begins to start
//	strand N TIME           N is cut off for so long, and then its power fails
//	ballast                 a client overwrites a key until the logs are due for a snapshot
//	sicken N HOW, cure N    the disk of N becomes slow, full, failing or thin (only its syncs fail), and good again
//	reboot N                the machine of N, whose node has ended, is shut down cleanly and booted
//	damage N                a byte in one of its files is inverted
//	erase N                 it gets an empty disk
//	clone M N               it gets a copy of the disk of M
//	assemble                in flavour survival, like the next twelve: waits for the new cluster, and sets it up
//	down HOST HOW           a running host ends by stop, exit or crash. HOST is primary, lossy, all or an index
//	up INDEX DISK ADDRESS   a host that is off starts with its own, an old or an empty disk, at the same or a new address
//	spoil HOST HOW, mend    its disk becomes full, hanging or failing; all disks are good again
//	lossy HOST PERCENT      it loses packets, until heal
//	impair HOST HOW WAYS AMOUNT FOR  its links are lossy (in percent), slow (by a time), flapping (at intervals up to a
//	                        time) or blocked for a while, and the other hosts have to serve meanwhile
//	isolate HOST            it is cut off, until heal
//	join, leave HOST, expel INDEX   the list of hosts changes, the last by lateral remove
//	probe read|write        a client tries each host
//	progress                a majority with a current copy has to serve
//	lose HOST HOW           as many hosts fail as status allows, among them this one
//	split HOST TIME         it is parted from the others, perhaps with some more, if status allows that
//	restart HOW APART ADDRESS   all hosts end and start in any order, if status allows that
//	own N                   the floating address moves to the host of node N; its connections end
//	spread                  the floating address leads each dial to another host
//	behind N M              node N, before its start, is in a container on the host of node M: others see M's
//	                        address, and do not reach it
//	put N R K V [acks=K] [life=TIME]   V*n is V followed by n bytes
//	touch N R K TIME        gives K a lifetime, as EXPIRE does; 0s ends that, as PERSIST does
//	field N R K F V         writes one field of a hash, as HSET does; its K begins with "hash"
//	add N R K TYPE M        adds a member to a set, zset, list or hash; its K begins with "c:"
//	drop N R K TYPE M       removes it; of a list the first item
//	lock N R K HOLDER LIFE D  SET NX PX, D between reading and writing; its K begins with "lock"
//	unlock N R K HOLDER D   removes K if its value is HOLDER, D after it was read
//	remove N R K            a K that ends in ":" is a prefix, "g/" is the group g
//	clear N R
//	get N R K
//	update N R K D1 D2      commits a new version at the source, D1 after the call and D2 before its end; then invalidates
//	change N R K D1 D2      the same by hand: commits D1 after the call, removes D2 later
//	take N R K              at most one taker gets the value
//	load N R K D1 D2        GetOrLoad; the source is read D1 after the call of the loader, D2 before its end
//	look                    what the nodes hold is noted
//	go STEP                 in a story: does not wait for the step
//	show R                  in a story: prints what every node holds
//	equal R                 in a story: waits until all nodes hold the same
//	wait TIME               in a story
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
	"clock": {2, 2}, "swap": {4, 4}, "diverge": {2, 2}, "dwindle": {1, 1}, "await": {0, 0}, "tier": {1, 4},
	"misfire": {2, 2}, "strand": {2, 2}, "ballast": {0, 0}, "freeze": {3, 3}, "sicken": {2, 2}, "cure": {1, 1}, "reboot": {1, 1}, "damage": {1, 1}, "erase": {1, 1}, "clone": {2, 2},
	"assemble": {0, 0}, "down": {2, 2}, "up": {3, 3}, "spoil": {2, 2}, "mend": {0, 0}, "lossy": {2, 2}, "impair": {5, 5}, "isolate": {1, 1}, "join": {0, 0}, "leave": {1, 1},
	"expel": {1, 1}, "probe": {1, 1}, "progress": {0, 0}, "lose": {2, 2}, "split": {2, 2}, "restart": {3, 3}}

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
