// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/memnet"
)

// The modes of a mesh's region.
const replicate, invalidate = "replicate", "invalidate"

// A cluster is some nodes of one process, which find each other by multicast.
type cluster struct {
	setup setup
	net   *memnet.Net // nil: loopback
	nodes []node
	links counter
}

func newCluster(mode string, attributes ...string) *cluster {
	c := &cluster{setup: multicast(append(attributes, fmt.Sprint("IssueRemoveOnPut=", mode == invalidate))...)}
	c.setup.drops = mode == invalidate
	return c
}

// inMemory is a cluster whose network is in memory; in a synctest bubble its time is virtual.
// Its nodes stop without a handover: close cuts the network, and each would poll all its peers until the timeout.
func inMemory(mode string) *cluster {
	c := newCluster(mode, "TcpListenerPort=57462", "DrainTimeout=0")
	c.setup.tcp = slices.DeleteFunc(c.setup.tcp, func(attribute string) bool {
		name, _, _ := strings.Cut(attribute, "=")
		return slices.Contains([]string{"TcpListenerHost", "Interface", "ClusterName"}, name)
	})
	c.net = memnet.New()
	return c
}

// onLoopback is a cluster over TCP. Its timeouts are long, since a hundred nodes may share two cores with other work.
func onLoopback(mode string) *cluster {
	return newCluster(mode, "OpenTimeOut=10000", "LinkTimeout=30s")
}

func addr(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}) }

// start opens one more node.
func (c *cluster) start() error {
	i := len(c.nodes) + 1
	config := lateral.Config{Service: fmt.Sprint("node", i), Host: fmt.Sprint("host", i), Logger: slog.New(&c.links)}
	if c.net != nil {
		config.Network = c.net.Host(addr(i)).Edge()
	}
	n, err := openNode(config, c.setup.String())
	if err != nil {
		return err
	}
	c.nodes = append(c.nodes, n)
	return nil
}

// form starts n nodes, all at once or as many as batch says, each when those
// before are linked, and returns when every pair is.
func (c *cluster) form(ctx context.Context, n, batch int) (took time.Duration, err error) {
	begin := time.Now()
	for i := range n {
		if err := c.start(); err != nil {
			return 0, err
		}
		if batch > 0 && i%batch == batch-1 {
			if _, err := c.linked(ctx, begin); err != nil {
				return 0, err
			}
		}
	}
	return c.linked(ctx, begin)
}

// linked waits until both ends of every pair of nodes have a link.
func (c *cluster) linked(ctx context.Context, since time.Time) (time.Duration, error) {
	err := c.links.wait(ctx, len(c.nodes)*(len(c.nodes)-1))
	return time.Since(since), err
}

// close ends all nodes at once.
func (c *cluster) close() {
	var all sync.WaitGroup
	// The network is cut first. Otherwise each node reacts to the end of every other, which for hundreds at once takes
	// a third of the run's CPU time.
	for i := 0; c.net != nil && i < len(c.nodes); i++ {
		for j := range i {
			c.net.Partition(addr(i+1), addr(j+1))
		}
	}
	for _, n := range c.nodes {
		all.Go(func() { n.Close() })
	}
	all.Wait()
}

// put writes what every other node hears of: a value, or where values do not
// travel the removal of one.
func (c *cluster) put(ctx context.Context, key string, size int) error {
	cmd := cache.Command{Op: cache.Put, Region: regionName, Key: key, Value: cache.Value{Bytes: string(make([]byte, size))}}
	if c.setup.drops {
		cmd = cache.Command{Op: cache.Remove, Region: regionName, Key: key}
	}
	_, err := c.nodes[0].Do(ctx, cmd)
	return err
}

// A counter counts the ends of links that are up, by what nodes log: to ask
// each node would cost more than what is measured.
type counter struct {
	mu    sync.Mutex // guards what follows
	up    int
	ever  int // ends that ever came up
	news  chan struct{}
	count map[string]int // other messages
}

// numbers are addresses and such, which make every line another.
var numbers = regexp.MustCompile(`[0-9][0-9.:]*`)

// Enabled is of slog.Handler, as are the other methods with capitals.
func (c *counter) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelDebug }

// Handle counts.
func (c *counter) Handle(_ context.Context, r slog.Record) error {
	what := r.Message
	r.Attrs(func(a slog.Attr) bool {
		if a.Key == "cause" || a.Key == "error" {
			what += ": " + numbers.ReplaceAllString(a.Value.String(), "n")
		}
		return true
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.count == nil {
		c.count = map[string]int{}
	}
	c.count[what]++
	switch r.Message {
	case "link up":
		c.up++
		c.ever++
	case "link down", "link replaced":
		c.up--
	default:
		return nil
	}
	if c.news != nil {
		close(c.news)
		c.news = nil
	}
	return nil
}

// said lists what nodes said most.
func (c *counter) said() string {
	lines := slices.SortedFunc(maps.Keys(c.count), func(a, b string) int { return c.count[b] - c.count[a] })
	var b strings.Builder
	for _, l := range lines[:min(len(lines), 25)] {
		fmt.Fprintf(&b, "\n%8d %.160s", c.count[l], l)
	}
	return b.String()
}

// WithAttrs is of slog.Handler.
func (c *counter) WithAttrs([]slog.Attr) slog.Handler { return c }

// WithGroup is of slog.Handler.
func (c *counter) WithGroup(string) slog.Handler { return c }

// wait returns when so many ends are up.
func (c *counter) wait(ctx context.Context, want int) error {
	for {
		c.mu.Lock()
		up := c.up
		if c.news == nil {
			c.news = make(chan struct{})
		}
		news := c.news
		c.mu.Unlock()
		if up == want {
			return nil
		}
		select {
		case <-news:
		case <-ctx.Done():
			c.mu.Lock()
			defer c.mu.Unlock()
			return fmt.Errorf("%d of %d ends of links are up (%d came up in all), and nodes said %s: %w", up, want, c.ever, c.said(), ctx.Err())
		}
	}
}
