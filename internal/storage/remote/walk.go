// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/valkey-io/valkey-go"
)

// ErrMoved ends a walk that has gone over all masters, and may have missed keys all the same.
var ErrMoved = errors.New("the remote tier has changed a master or is moving slots")

// walkPage is about how many keys a walk asks for at once.
const walkPage = 1024

// Walk passes on each key that the queue or the server has from its start to its end, once. That includes keys whose
// newest version is a removal.
func (t *Tier) Walk(ctx context.Context, page func(keys []string) error) error {
	pending := t.pendingKeys()
	listed := make(map[string]bool, len(pending))
	for _, key := range pending {
		listed[key] = true
	}
	for keys := range slices.Chunk(pending, walkPage) {
		if err := page(keys); err != nil {
			return err
		}
	}
	return t.s.walk(ctx, t.hash+":", func(keys []string) error {
		return page(slices.DeleteFunc(keys, func(key string) bool { return listed[key] }))
	})
}

func (t *Tier) pendingKeys() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var keys []string
	for _, b := range t.pendingLocked() {
		keys = slices.AppendSeq(keys, maps.Keys(b.notes))
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// walk passes on the keys that begin with a prefix, without that.
func (s *Server) walk(ctx context.Context, prefix string, page func(keys []string) error) error {
	s.awaitTried(ctx)
	losses, masters := s.Losses(), s.trackedMasters()
	if !s.tracking() {
		return ErrDown
	}
	before, err := s.layout(ctx, masters)
	if err != nil {
		return err
	}
	for _, addr := range masters {
		if err := s.walkMaster(ctx, addr, prefix, page); err != nil {
			return err
		}
	}
	after, err := s.layout(ctx, masters)
	if err == nil && (before != after || before.moving || losses != s.Losses()) {
		return ErrMoved
	}
	return err
}

func (s *Server) walkMaster(ctx context.Context, addr, prefix string, page func(keys []string) error) error {
	var seen recentKeys
	for at, first := uint64(0), true; first || at != 0; first = false {
		keys, next, err := s.scanMaster(ctx, addr, prefix, at, walkPage)
		if err != nil {
			return err
		}
		at, keys = next, slices.DeleteFunc(keys, seen.repeats)
		if len(keys) == 0 {
			continue
		}
		if err := page(keys); err != nil {
			return err
		}
	}
	return nil
}

// recentKeys has the last keys of a scan. SCAN repeats keys when the server's table shrinks, and then only those of the
// buckets that have been merged with the one at its cursor. These are the last that it has visited.
type recentKeys struct{ newer, older map[string]bool }

// repeats adds a key, and reports whether it has come before.
func (r *recentKeys) repeats(key string) bool {
	const generation = 8 * walkPage
	if r.newer[key] || r.older[key] {
		return true
	}
	if r.newer == nil || len(r.newer) >= generation {
		r.newer, r.older = map[string]bool{}, r.newer
	}
	r.newer[key] = true
	return false
}

// A layout says which master of a Cluster has which keys.
type layout struct {
	slots  string
	moving bool // a key may be on another master than its slot, or on one that is not known yet
}

const clusterSlots = 16384

// layout asks each master for its own slots, which it knows first.
func (s *Server) layout(ctx context.Context, masters []string) (l layout, err error) {
	ctx, cancel := s.within(ctx, s.c.Timeout)
	defer cancel()
	var covered int64
	for _, addr := range masters {
		cl, err := s.master(addr)
		if err != nil {
			return l, err
		}
		if all, _ := s.data(); all == nil || all.Mode() != valkey.ClientModeCluster {
			return l, nil
		}
		replies := cl.DoMulti(ctx, cl.B().ClusterSlots().Build(), cl.B().ClusterNodes().Build())
		rows, err := replies[0].ToArray()
		if err != nil {
			return l, s.failed(err)
		}
		for i := range rows {
			if masterOf(&rows[i], addr) != addr {
				continue
			}
			row, _ := rows[i].ToArray() // masterOf has checked it
			first, _ := row[0].AsInt64()
			last, _ := row[1].AsInt64()
			l.slots += fmt.Sprint(addr, " ", first, last, " ")
			covered += last - first + 1
		}
		nodes, _ := replies[1].ToString() // the ACL may forbid it
		l.moving = l.moving || strings.Contains(nodes, "->-") || strings.Contains(nodes, "-<-")
	}
	l.moving = l.moving || covered != clusterSlots
	return l, nil
}
