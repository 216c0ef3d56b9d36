// SPDX-License-Identifier: Apache-2.0

package pipelines

import (
	"fmt"
	"math/rand/v2"
	"time"

	"lateral/internal/cluster/invitation"
	"lateral/internal/testutil/cluster"
)

// A topology is a kind of cluster, whose first primary is host 1.
type topology struct {
	name    string
	options cluster.Options
	serving []int // the hosts that serve clients
}

func withWitness(host int) string {
	return invitation.Regions + "UdpDiscoveryEnabled=false\n" + map[int]string{3: "Witness=true"}[host]
}

var topologies = []topology{
	{"two hosts and a witness", cluster.Options{Hosts: 3, File: withWitness}, []int{1, 2}},
	{"three hosts", cluster.Options{Hosts: 3}, []int{1, 2, 3}},
	{"three hosts and a light host", cluster.Options{Hosts: 4, Light: 4}, []int{1, 2, 3, 4}},
}

// A fault hits one host, and has ended when inject returns.
type fault struct {
	name   string
	host   int
	fatal  bool // the host's clients lose their connections
	inject func(c *cluster.Cluster, host int)
}

// deafTime is how long a host still sends after it has stopped receiving. The writes of that time reach the
// next primary, but are not acknowledged.
const deafTime = 40 * time.Millisecond

func cutFor(d time.Duration) func(*cluster.Cluster, int) {
	return func(c *cluster.Cluster, host int) {
		for _, other := range c.Running() {
			if other != host {
				c.Block(other, host)
			}
		}
		time.Sleep(deafTime)
		c.Isolate(host)
		time.Sleep(d)
		c.Heal()
	}
}

var faults = []fault{
	{"a false suspicion of the primary", 1, false, cutFor(900 * time.Millisecond)},
	{"a partition of the primary", 1, false, cutFor(7 * time.Second)},
	{"a false suspicion of a replica", 2, false, cutFor(900 * time.Millisecond)},
	{"a power failure of the primary", 1, true, func(c *cluster.Cluster, host int) {
		c.Isolate(host)
		time.Sleep(deafTime)
		c.PowerFail(host)
		time.Sleep(2 * time.Second)
	}},
}

// A script is what one client sends. The last pipeline ends with QUIT.
type script struct {
	prefix    string
	host      int
	pipelines [][]request
	pauses    []time.Duration // before each pipeline; the fault begins after faultDelay
}

const (
	faultDelay     = 20 * time.Millisecond
	clientsPerHost = 12
)

// A scenario is everything that a seed determines.
type scenario struct {
	topology topology
	fault    fault
	scripts  []script
}

// Combinations is the number of consecutive seeds that covers each fault in each kind of cluster.
var Combinations = uint64(len(topologies) * len(faults))

func newScenario(seed uint64) scenario {
	random := rand.New(rand.NewPCG(seed, 0))
	n := int(seed % Combinations)
	s := scenario{topology: topologies[n/len(faults)], fault: faults[n%len(faults)]}
	for _, host := range s.topology.serving {
		for i := 0; i < clientsPerHost && !(s.fault.fatal && host == s.fault.host); i++ {
			s.scripts = append(s.scripts, newScript(random, fmt.Sprintf("h%d.%d:", host, i), host))
		}
	}
	return s
}

func newScript(random *rand.Rand, prefix string, host int) script {
	s, g := script{prefix: prefix, host: host}, generator{random: random, prefix: prefix}
	// The pipelines arrive before the fault, while the host is deaf, while it still has its lease, and later.
	for _, longest := range []time.Duration{faultDelay, 2*deafTime + faultDelay, 600 * time.Millisecond} {
		s.pauses = append(s.pauses, time.Duration(random.Int64N(int64(longest))))
		s.pipelines = append(s.pipelines, g.pipeline(1+random.IntN(12)))
	}
	last := &s.pipelines[len(s.pipelines)-1]
	*last = append(*last, request{"QUIT"})
	return s
}
