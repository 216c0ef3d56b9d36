// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"time"

	"lateral/internal/storage/remote"
)

// Slots is the number of hash slots of a Cluster. A single server counts as the master of them all.
const Slots = 16384

// maxNodes bounds the nodes accepted from a server's reply, since each may cost connections.
const maxNodes = 1000

// A Layout says which master has which slots. It is immutable.
type Layout struct {
	Mode    string      // standalone, sentinel or cluster; "" before the first answer
	Masters []string    // sorted
	Nodes   []string    // the masters and replicas of a Cluster, sorted
	ranges  []slotRange // sorted
}

type slotRange struct {
	first, last int
	master      string
}

// Layout returns the latest known layout. The pointer changes only when the layout does.
func (c *Client) Layout() *Layout { return c.layout.Load() }

// Master returns the address of a slot's master, or "" if the slot has none.
func (l *Layout) Master(slot int) string {
	i := sort.Search(len(l.ranges), func(i int) bool { return l.ranges[i].last >= slot })
	if i == len(l.ranges) || l.ranges[i].first > slot {
		return ""
	}
	return l.ranges[i].master
}

// MasterOf returns the address of the master that owns a key, or "".
func (l *Layout) MasterOf(key string) string { return l.Master(Slot(key)) }

// LastSlot returns the highest slot of a master. A key in that slot stays on the master longest,
// because valkey-cli moves the lowest slots first.
func (l *Layout) LastSlot(master string) (slot int) {
	for _, r := range l.ranges {
		if r.master == master {
			slot = r.last
		}
	}
	return slot
}

// Slot returns the hash slot of a key, as in Valkey's Cluster specification: CRC-16/XMODEM of the
// key, or of its first text in braces if that is not empty.
func Slot(key string) int {
	_, rest, _ := strings.Cut(key, "{")
	if end := strings.IndexByte(rest, '}'); end > 0 {
		key = rest[:end]
	}
	var sum uint16
	for i := range len(key) {
		x := sum>>8 ^ uint16(key[i])
		x ^= x >> 4
		sum = sum<<8 ^ x<<12 ^ x<<5 ^ x
	}
	return int(sum % Slots)
}

// tags returns, for each slot, the smallest positive number that hashes to the slot.
var tags = sync.OnceValue(func() *[Slots]int32 {
	var all [Slots]int32
	for n, left := 1, Slots; left > 0; n++ {
		if slot := Slot(strconv.Itoa(n)); all[slot] == 0 {
			all[slot], left = int32(n), left-1
		}
	}
	return &all
})

// OwnerField is the field of the hash OwnerKey that holds the owner ID. That random ID identifies
// the Lateral cluster which uses the key prefix.
const OwnerField = "owner"

// OwnerKey returns the key that stores the owner ID. It is also the prefix of all other keys that
// belong to no database.
func (c *Client) OwnerKey() string { return c.Prefix + ":%" }

// KeyInSlot returns a key that hashes to the given slot and belongs to no database.
func (c *Client) KeyInSlot(slot int) string { return fmt.Sprintf("%s{%d}", c.OwnerKey(), tags()[slot]) }

func (c *Client) setSource(addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.source = addr
}

// Discover reads the layout from the first server that can provide it. It must not be called
// concurrently.
func (c *Client) Discover(ctx context.Context) (first error) {
	sources := c.sources()
	if c.Master != "" {
		sources, first = c.dialer.SentinelMaster(ctx)
	}
	for _, addr := range sources {
		next, err := c.layoutAt(ctx, addr)
		if err == nil {
			err = c.checkOwner(ctx, addr, next)
		}
		if err == nil {
			c.adoptLayout(addr, next)
			return nil
		}
		first = cmp.Or(first, err)
	}
	return first
}

// sources returns the addresses to ask for the layout, starting with the node that answered last
// time. While a master of a Cluster is failing, the list starts with the next node instead, since
// the previous source may be partitioned and unaware of a failover.
func (c *Client) sources() []string {
	all := slices.Clone(c.Addrs)
	known, _ := c.known()
	for _, addr := range slices.Concat(c.Layout().Nodes, known) {
		if !slices.Contains(all, addr) {
			all = append(all, addr)
		}
	}
	c.mu.Lock()
	first := max(slices.Index(all, c.source), 0)
	c.mu.Unlock()
	if c.Layout().Mode == "cluster" && c.Failure().Err != nil {
		first++
	}
	return slices.Concat(all[first:], all[:first])
}

// ErrSentinel means that an address which should be a data server is a Sentinel.
var ErrSentinel = errors.New("is a Sentinel")

// SentinelMasters returns the names of the masters that the first Sentinel to answer monitors. It
// fails if no configured address is a Sentinel.
func (c *Client) SentinelMasters(ctx context.Context) ([]string, error) {
	return c.dialer.SentinelMasters(ctx)
}

func (c *Client) layoutAt(ctx context.Context, addr string) (*Layout, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Silent/2)
	defer cancel()
	about, err := c.hello(ctx, addr)
	switch {
	case err != nil:
		return nil, err
	case about["mode"] == "sentinel":
		return nil, fmt.Errorf("%s %w", addr, ErrSentinel)
	case about["mode"] == "cluster":
		return parseSlots(&c.pipeline(ctx, addr, Command{"CLUSTER", "SLOTS"})[0], addr)
	// Reconnect, because after a failover the DNS name of a managed server points to the new
	// master, while open connections stay with the old one.
	case about["role"] == "replica":
		c.mu.Lock()
		defer c.mu.Unlock()
		c.dropLocked(addr)
		return nil, fmt.Errorf("%s is a replica", addr)
	}
	l := &Layout{Mode: "standalone", Masters: []string{addr}, ranges: []slotRange{{0, Slots - 1, addr}}}
	if c.Master != "" {
		l.Mode = "sentinel"
	}
	return l, nil
}

func (c *Client) hello(ctx context.Context, addr string) (map[string]string, error) {
	reply := c.pipeline(ctx, addr, Command{"HELLO", "3"})[0]
	fields, _ := reply.AsMap()
	about := map[string]string{}
	for name, field := range fields {
		value, _ := field.ToAny()
		about[name] = fmt.Sprint(value)
	}
	return about, reply.Err
}

// parseSlots parses a reply to CLUSTER SLOTS. Each row has a first and a last slot, the master, and
// its replicas.
func parseSlots(reply *Reply, asked string) (*Layout, error) {
	l := &Layout{Mode: "cluster"}
	rows, _ := reply.ToArray()
	for i := range rows {
		row, _ := rows[i].ToArray()
		nodes := remote.NodesOf(&rows[i], asked)
		if len(nodes) == 0 {
			continue
		}
		first, _ := row[0].AsInt64()
		last, _ := row[1].AsInt64()
		l.ranges = append(l.ranges, slotRange{int(first), int(last) & (Slots - 1), nodes[0]})
		l.Masters, l.Nodes = append(l.Masters, nodes[0]), append(l.Nodes, nodes...)
	}
	slices.SortFunc(l.ranges, func(a, b slotRange) int { return cmp.Compare(a.first, b.first) })
	slices.Sort(l.Masters)
	slices.Sort(l.Nodes)
	l.Masters, l.Nodes = slices.Compact(l.Masters), slices.Compact(l.Nodes)
	if len(l.Nodes) == 0 || len(l.Nodes) > maxNodes {
		return nil, cmp.Or(reply.Err, fmt.Errorf("the Cluster of %s has %d nodes with slots", asked, len(l.Nodes)))
	}
	return l, nil
}

// checkOwner returns an error if a newly found server does not store this Lateral cluster's owner
// ID. Such a server holds other data, so every key would seem to be absent there. Examples are one
// of several standalone servers in a ccf file, or a remembered address that another Valkey Cluster
// has taken over.
func (c *Client) checkOwner(ctx context.Context, addr string, next *Layout) error {
	last := c.Layout()
	_, owner := c.known()
	continues := slices.ContainsFunc(next.Masters, func(m string) bool { return slices.Contains(last.Masters, m) })
	named := slices.Contains(c.Addrs, addr) && (len(c.Addrs) == 1 || next.Mode == "cluster")
	if continues || named || c.Master != "" || owner == "" {
		return nil
	}
	reply := c.Send(ctx, next.MasterOf(c.OwnerKey()), Command{"HGETALL", c.OwnerKey()})[0]
	if fields, _ := reply.AsStrMap(); fields[OwnerField] != owner {
		return cmp.Or(reply.Err, fmt.Errorf("%s lacks the keys of this cluster", addr))
	}
	return nil
}

func (c *Client) adoptLayout(source string, next *Layout) {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := c.Layout()
	// Ask the same node next time, unless Expect has just chosen another node for the next lookup.
	if c.lookups.awaited == nil || c.lookups.started {
		c.source = source
	}
	if reflect.DeepEqual(last, next) {
		return
	}
	c.layout.Store(next)
	c.failures[""] = Failure{time.Now(), errors.New("no master has the slot of the key")}
	for _, addr := range last.Masters {
		// Close the connections to a former master, which fails the requests that wait for it.
		if !slices.Contains(next.Masters, addr) {
			c.dropLocked(addr)
			delete(c.failures, addr)
		}
	}
	if !slices.Equal(last.Masters, next.Masters) {
		c.Log.Info("the masters of the tier", "masters", strings.Join(next.Masters, ","))
	}
}
