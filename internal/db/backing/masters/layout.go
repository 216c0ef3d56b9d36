// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"lateral/internal/storage/remote"
	"lateral/internal/storage/remote/epochs"
)

// Slots is the number of hash slots of a Cluster. A single server counts as the master of them all.
const Slots = epochs.Slots

const maxNodes = remote.MaxNodes

// A Layout says which master has which slots. It is immutable.
type Layout struct {
	Mode    string        // standalone, sentinel or cluster; "" before the first answer
	Masters []string      // sorted
	Nodes   []string      // the masters and replicas of a Cluster, sorted
	ranges  epochs.Claims // without IDs and epochs, whose changes do not affect requests
}

func newLayout(mode string, claims epochs.Claims, nodes []string) *Layout {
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
