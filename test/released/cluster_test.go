// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"os/exec"
	"strconv"
	"testing"

	"github.com/redis/go-redis/v9"

	"lateral/internal/cluster/secret"
	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/program"
	"lateral/internal/testutil/release"
)

// A build is a lateral program.
type build struct {
	name, path string
	lacks      release.Feature
}

func (b build) has(f release.Feature) bool { return b.lacks&f == 0 }

// A pair is a release and the two builds that are tested against each other.
type pair struct {
	release.Release
	old, current build
}

func currentBuild(t *testing.T) build { return build{"current", program.Build(t), 0} }

func releasedBuild(t *testing.T, r release.Release) build {
	return build{r.Name, r.Program(t), ^r.Features}
}

// eachRelease runs a subtest for every release that has the features.
func eachRelease(t *testing.T, needs release.Feature, test func(*testing.T, pair)) {
	eachReleaseWithout(t, needs, 0, test)
}

// eachReleaseWithout runs a subtest for every release that has all features in needs and none in
// lacks.
func eachReleaseWithout(t *testing.T, needs, lacks release.Feature, test func(*testing.T, pair)) {
	eachReleaseThat(t, func(r release.Release) bool { return r.Has(needs) && r.Features&lacks == 0 }, test)
}

// eachRefusedRelease runs a subtest for every release that has the features in needs, but is too old to replicate databases with the current build.
func eachRefusedRelease(t *testing.T, needs release.Feature, test func(*testing.T, pair)) {
	eachReleaseWithout(t, needs, release.SharedDatabases, test)
}

// eachReleaseThat runs a subtest for every release that suits accepts. Releases before the latest need
// LATERAL_EXHAUSTIVE.
func eachReleaseThat(t *testing.T, suits func(release.Release) bool, test func(*testing.T, pair)) {
	lab.Long(t)
	if !suits(release.Latest()) {
		lab.Heavy(t)
	}
	t.Parallel()
	current := currentBuild(t)
	for _, r := range lab.Count([]release.Release{release.Latest()}, release.All) {
		if !suits(r) {
			continue
		}
		t.Run(r.Name, func(t *testing.T) {
			t.Parallel()
			test(t, pair{r, releasedBuild(t, r), current})
		})
	}
}

// bothWays runs a subtest for each order of the two builds.
func (p pair) bothWays(t *testing.T, test func(t *testing.T, first, second build)) {
	t.Run("old_first", func(t *testing.T) { test(t, p.old, p.current) })
	t.Run("current_first", func(t *testing.T) { test(t, p.current, p.old) })
}

// withAndWithoutSecret runs a subtest for plain links and one for encrypted links.
func withAndWithoutSecret(t *testing.T, test func(t *testing.T, secured bool)) {
	t.Run("plain", func(t *testing.T) { test(t, false) })
	t.Run("secret", func(t *testing.T) { test(t, true) })
}

// A layout describes a cluster.
type layout struct {
	hosts    int
	backed   bool // a backing Redis server stores all keys, and memory holds only some
	regions  []region
	secured  bool
	timeouts string // ccf lines appended to the configuration of an invited host
	invited  bool   // lateral invite and lateral join write the configuration
}

// A cluster has one node on each host of a lab.
type cluster struct {
	t       *testing.T
	network *process.Cluster
	nodes   []*node

	invitation string // the output of lateral invite, if the layout uses invitations
}

// newCluster configures the nodes, but starts none.
func newCluster(t *testing.T, l layout) *cluster {
	network := process.New(t, process.Options{Hosts: l.hosts}) // no Program here, because node.start chooses the build
	key := secret.New().Text()
	c := &cluster{t: t, network: network}
	for _, h := range network.Hosts {
		h.UseFile("s", "cache.ccf", "--host", h.Name)
		n := &node{Host: h, layout: l}
		n.Write("secret", key)
		c.nodes = append(c.nodes, n)
	}
	return c
}

func (c *cluster) startAll(b build) {
	c.t.Helper()
	for _, n := range c.nodes {
		n.start(b)
	}
}

// awaitMesh waits until all nodes are linked and ready. A ready node may still lack data, so use
// ledger.await to wait for that.
func (c *cluster) awaitMesh() {
	c.t.Helper()
	for _, n := range c.nodes {
		lab.Eventually(c.t, lab.MaxWait, func() error {
			_, err := n.run(n.build, "mesh", "--wait", "5s", "--nodes", strconv.Itoa(len(c.nodes)))
			return err
		})
	}
	for _, n := range c.nodes {
		n.AwaitReady()
	}
}

// A node is a test host that can run a different build after each restart.
type node struct {
	*process.Host
	layout layout

	// These fields describe the most recently started process.
	build build
	resp  map[string]*redis.Client // by region
}

func (n *node) String() string { return n.Name + " (" + n.build.name + ")" }

// member is the node's name in an exact region.
func (n *node) member() string { return n.Name + "/s" }

// start runs a build, and returns when its sockets are open.
func (n *node) start(b build) {
	n.T.Helper()
	if !n.layout.invited {
		n.Write("cache.ccf", configuration(n.layout, b, n.Dir))
	}
	n.build, n.Program = b, b.path
	n.Launch()
	n.resp = map[string]*redis.Client{}
	for db, r := range n.layout.regions {
		// Disable retries, because a retried command could take effect twice.
		client := redis.NewClient(&redis.Options{Network: "unix", Addr: n.Path("resp"), DB: db, Protocol: 2, DisableIdentity: true,
			MaxRetries: -1, DialerRetries: 1, DialTimeout: lab.MaxWait, ReadTimeout: lab.MaxWait, WriteTimeout: lab.MaxWait})
		n.T.Cleanup(func() { client.Close() })
		n.resp[r.name] = client
	}
	n.AwaitStarted()
}

// run runs a command of a build against the node, and returns its standard output.
func (n *node) run(b build, args ...string) (string, error) {
	out, err := n.Command(b.path, append(args, "--runtime-dir", n.Path("run"))...).Output()
	if exit, ok := err.(*exec.ExitError); ok {
		err = fmt.Errorf("lateral %q of %s at %s: %w\n%s%s", args, b.name, n, err, out, exit.Stderr)
	}
	return string(out), err
}
