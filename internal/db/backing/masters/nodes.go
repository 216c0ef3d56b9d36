// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"cmp"
	"context"
	"hash/crc32"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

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
