// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"

	"lateral"
	"lateral/benchmarks/internal/harness"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
)

const (
	regionName = "Bench"
	jcs13Root  = "org.apache.jcs"
)

var background = context.Background()

// A setup is the text of a cache.ccf with one region. What it does not name has the default of the system that reads it.
type setup struct {
	root       string // the Java package of the class names; Lateral knows those of all generations
	maxObjects int
	drops      bool     // IsLateral=false: a put invalidates the copies of the others
	noAcks     bool     // Acks=0: writes do not wait for peers, as in JCS
	tcp        []string // attributes of the lateral TCP auxiliary; a local region has none
	more       []string // whole lines, which override the others
}

func (s setup) String() string {
	root := cmp.Or(s.root, jcs13Root)
	auxiliary := "LTCP"
	if s.tcp == nil {
		auxiliary = ""
	}
	lines := []string{
		"jcs.default=" + auxiliary,
		"jcs.default.cacheattributes=" + root + ".engine.CompositeCacheAttributes",
		fmt.Sprint("jcs.default.cacheattributes.MaxObjects=", s.maxObjects),
		"jcs.default.elementattributes=" + root + ".engine.ElementAttributes",
		fmt.Sprint("jcs.default.elementattributes.IsLateral=", !s.drops),
		"jcs.region.Bench=" + auxiliary,
	}
	if s.noAcks {
		lines = append(lines, "jcs.default.cacheattributes.Acks=0")
	}
	if s.tcp != nil {
		lines = append(lines,
			"jcs.auxiliary.LTCP="+root+".auxiliary.lateral.socket.tcp.LateralTCPCacheFactory",
			"jcs.auxiliary.LTCP.attributes="+root+".auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes")
	}
	for _, attribute := range s.tcp {
		lines = append(lines, tcpAttribute+attribute)
	}
	return strings.Join(append(lines, s.more...), "\n") + "\n"
}

const tcpAttribute, regionAttribute = "jcs.auxiliary.LTCP.attributes.", "jcs.region.Bench.cacheattributes."

// writeTo makes a directory with the file cache.ccf.
func (s setup) writeTo(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "cache.ccf"), []byte(s.String()), 0o600)
}

// multicast is a replicated region whose nodes find each other on loopback, and ignore those of other runs.
func multicast(attributes ...string) setup {
	return setup{maxObjects: 4_000_000, noAcks: true, tcp: append([]string{
		"TcpListenerPort=0", "TcpListenerHost=127.0.0.1", "Interface=lo", "ClusterName=" + clusterName(),
		"UdpDiscoveryEnabled=true", "UdpDiscoveryAddr=224.0.0.1", "UdpDiscoveryPort=16780",
	}, attributes...)}
}

func clusterName() string { return fmt.Sprint("bench-", os.Getpid()) }

// soloKinds are the regions of a node without peers: two local ones, and one that keeps a log for peers.
var soloKinds = []string{"tinylfu", "lru", "replicated"}

func solo(kind string, maxObjects int) setup {
	s := setup{maxObjects: maxObjects, noAcks: true}
	switch kind {
	case "lru":
		s.more = []string{regionAttribute + "MemoryCacheName=org.apache.jcs.engine.memory.lru.LRUMemoryCache"}
	case "replicated":
		s.tcp = []string{"TcpListenerHost=127.0.0.1", "TcpListenerPort=0", "UdpDiscoveryEnabled=false", "IssueRemoveOnPut=false"}
	}
	return s
}

// A node is Lateral, embedded as in any Go program.
type node struct {
	*lateral.Node
	region *lateral.Region[string]
}

// openNode does not wait for the node. The configuration may lack a host and a logger.
func openNode(c lateral.Config, ccfText string) (n node, err error) {
	c.Host = cmp.Or(c.Host, "bench")
	c.Logger = cmp.Or(c.Logger, slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})))
	c.CCF, err = ccf.Parse(ccf.Source{Name: "cache.ccf", Data: []byte(ccfText)})
	if err != nil {
		return n, err
	}
	n.Node, err = lateral.Open(background, c)
	if err != nil {
		return n, err
	}
	n.region, err = lateral.In(n.Node, regionName, lateral.Text)
	if err != nil {
		return n, errors.Join(err, n.Close())
	}
	return n, nil
}

// openReady keeps the second in which a new node looks for an earlier one out of the measurements.
func openReady(s setup) (node, error) {
	n, err := openNode(lateral.Config{Service: "writer"}, s.String())
	if err != nil {
		return n, err
	}
	if err := n.await(1); err != nil {
		return n, errors.Join(err, n.Close())
	}
	return n, nil
}

// await returns when the node is ready, and in a complete mesh of so many nodes.
func (n node) await(nodes int) error {
	ctx, cancel := context.WithTimeout(background, ordinary)
	defer cancel()
	if nodes > 1 {
		if err := n.WaitComplete(ctx, nodes); err != nil {
			return err
		}
	}
	return n.WaitReady(ctx)
}

func (n node) regionStatus() cache.RegionStatus {
	for _, s := range n.Status().Regions {
		if s.Region == regionName {
			return s
		}
	}
	return cache.RegionStatus{}
}

// putMany puts a value under the keys with the numbers below count.
func (n node) putMany(count int, key func(int) string, value string) error {
	for i := range count {
		if err := n.region.Put(background, key(i), value); err != nil {
			return err
		}
	}
	return nil
}

// checkEqual waits for the acknowledgements of all peers, and fails unless the drivers hold what the node holds.
func (n node) checkEqual(peers ...*harness.Driver) error {
	if err := n.Barrier(background); err != nil {
		return err
	}
	own := n.regionStatus()
	for _, p := range peers {
		theirs, err := p.Words(ordinary, "digest")
		if err != nil {
			return err
		}
		if want := []string{own.Digest, strconv.Itoa(own.Elements)}; !slices.Equal(theirs, want) {
			return fmt.Errorf("the digest and the number of elements are %v here, and %v at %s", want, theirs, p.Name)
		}
	}
	return nil
}

// startPeer starts a node in a driver, and does not wait for it.
func startPeer(r *harness.Run, service string, s setup) (*harness.Driver, error) {
	dir := filepath.Join(r.Dir, service)
	if err := s.writeTo(dir); err != nil {
		return nil, err
	}
	return r.Drive(service, filepath.Join(dir, "log"), exec.Command(harness.Self, driverCommand, "lateral", service, dir))
}

// profileCPU writes a profile of this process, until pprof.StopCPUProfile.
func profileCPU(path string) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	return pprof.StartCPUProfile(file)
}
