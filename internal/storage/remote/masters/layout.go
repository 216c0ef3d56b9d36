// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/sleep"
)

// A Layout says which master has which slots. It is immutable.
type Layout struct {
	Mode    string   // standalone, sentinel or cluster; "" before the first answer
	Masters []string // sorted
	Nodes   []string // the masters and replicas of a Cluster, sorted
	ranges  Claims   // without IDs and epochs, whose changes do not affect requests
}

func newLayout(mode string, claims Claims, nodes []string) *Layout {
	l := &Layout{Mode: mode, Masters: claims.Addrs(), ranges: claims.Routes()}
	if mode == "cluster" {
		l.Nodes = slices.Compact(slices.Sorted(slices.Values(slices.Concat(nodes, l.Masters))))
	}
	return l
}

// Layout returns the latest known layout. The pointer changes only when the layout does.
func (c *Client) Layout() *Layout { return c.layout.Load() }

// Master returns the address of a slot's master, or "" if the slot has none.
func (l *Layout) Master(slot int) string { return l.ranges.At(slot).Addr }

// MasterOf returns the address of the master that owns a key, or "".
func (l *Layout) MasterOf(key string) string { return l.Master(Slot(key)) }

// LastSlot returns the highest slot of a master. A key in that slot stays on the master longest,
// because valkey-cli moves the lowest slots first.
func (l *Layout) LastSlot(master string) (slot int) {
	for _, r := range l.ranges {
		if r.Addr == master {
			slot = r.Last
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

func (c *Client) adoptLayoutLocked(next *Layout) {
	last := c.Layout()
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
			delete(c.lookups.confirmed, addr)
		}
	}
	for _, addr := range last.Nodes {
		if !slices.Contains(next.Nodes, addr) {
			c.dropLocked(addr)
		}
	}
	if !slices.Equal(last.Masters, next.Masters) {
		c.Log.Info("the masters of the tier", "masters", strings.Join(next.Masters, ","))
	}
}

// lookups tracks how recent the layout is. That matters during a failover by Sentinel, because the old master keeps
// answering for several seconds, and only a new lookup shows that it has been replaced.
type lookups struct {
	succeeded time.Time            // when the last successful lookup began
	confirmed map[string]time.Time // by master; see Client.ConfirmedAt
	// awaited is non-nil while requests must wait for a fresh layout (see Client.Expect). It is
	// closed when that lookup has finished.
	awaited chan struct{}
	started bool // the running lookup began after the last call of Expect
}

// LookedUpAt returns when the last successful lookup of the layout began.
func (c *Client) LookedUpAt() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lookups.succeeded
}

// ConfirmedAt returns when a majority of the Sentinels or nodes last reported a server as a master
// that they can reach. A master that they cannot reach is about to be replaced.
func (c *Client) ConfirmedAt(master string) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lookups.confirmed[master]
}

// Expect tells the client that another host has found a new master for a slot. If the layout disagrees, requests wait
// until it has been read again.
func (c *Client) Expect(slot int, master string) {
	if current := c.Layout().Master(slot); current == master || current == "" {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lookups.awaited == nil {
		c.lookups.awaited = make(chan struct{})
	}
	c.lookups.started = false
	// Ask the new master for the layout, since other nodes may not know of the change yet.
	if c.Layout().Mode == "cluster" {
		c.source = master
	}
	c.Refresh()
}

// AwaitLayout waits for the lookup that Expect has requested, if there is one, for Config.Timeout at most.
func (c *Client) AwaitLayout(ctx context.Context) {
	c.mu.Lock()
	awaited := c.lookups.awaited
	c.mu.Unlock()
	if awaited == nil {
		return
	}
	sleep.Until(ctx, awaited, c.Timeout)
}

func (c *Client) beginLookup() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lookups.started = true
}

func (c *Client) endLookup(began time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.lookups.succeeded = began
	}
	if c.lookups.awaited != nil && c.lookups.started {
		close(c.lookups.awaited)
		c.lookups.awaited = nil
	}
}

// Nodes is the text of CLUSTER NODES. A line has the ID of a node, its address, its flags, five further fields, and its
// slots. Only the line with the flag myself shows moving slots, in brackets.
type Nodes string

// Nodes sends CLUSTER NODES to one master. It returns "" without a Cluster, or after an error.
func (c *Client) Nodes(ctx context.Context, addr string) Nodes {
	if c.Layout().Mode != "cluster" {
		return ""
	}
	return Nodes(c.Send(ctx, addr, Command{"CLUSTER", "NODES"})[0].text())
}

// A Share describes the slots of one master.
type Share struct {
	Node   string `json:"node"`  // the node ID, which survives a restart
	Slots  uint32 `json:"slots"` // a checksum of the list of slots
	Moving bool   `json:"moving,omitempty"`
}

func (n Nodes) withFlag(flag string) (shares []Share) {
	const slotsAt = 8
	for line := range strings.Lines(string(n)) {
		fields := strings.Fields(line)
		if len(fields) >= slotsAt && slices.Contains(strings.Split(fields[2], ","), flag) {
			slots := strings.Join(fields[slotsAt:], " ")
			shares = append(shares, Share{strings.Clone(fields[0]), crc32.ChecksumIEEE([]byte(slots)), strings.Contains(slots, "[")})
		}
	}
	return shares
}

// Own returns the ID and slots of the node that sent this reply, or zero.
func (n Nodes) Own() Share { return cmp.Or(n.withFlag("myself")...) }

// IsOwnOrFailed reports whether the node with the given ID is the node that answered, or is marked
// as failed. It is false for another node that is running or was removed, as after a planned
// failover.
func (n Nodes) IsOwnOrFailed(id string) bool {
	return slices.ContainsFunc(append(n.withFlag("myself"), n.withFlag("fail")...), func(s Share) bool { return s.Node == id })
}

// movesSlotWith reports whether the node that has answered is moving a slot to or from the node with an ID. Such a slot
// is shown as [SLOT->-ID] or [SLOT-<-ID].
func (n Nodes) movesSlotWith(id string) bool {
	return strings.Contains(string(n), "->-"+id+"]") || strings.Contains(string(n), "-<-"+id+"]")
}

// IsMovingSlotsWith reports whether any master is moving a slot to or from a node with one of the given IDs. It skips
// masters that are failing, and waits for the others for one heartbeat at most.
func (c *Client) IsMovingSlotsWith(ctx context.Context, ids ...string) bool {
	ctx, cancel := context.WithTimeout(ctx, c.Heartbeat)
	defer cancel()
	var moving atomic.Bool
	var requests sync.WaitGroup
	for _, addr := range c.Layout().Masters {
		if c.failureOf(addr).Err != nil {
			continue
		}
		requests.Go(func() {
			nodes := Nodes(c.pipeline(ctx, addr, Command{"CLUSTER", "NODES"})[0].text())
			if slices.ContainsFunc(ids, nodes.movesSlotWith) {
				moving.Store(true)
			}
		})
	}
	requests.Wait()
	return moving.Load()
}
