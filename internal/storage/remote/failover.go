// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/valkey-io/valkey-go"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/remote/masters"
)

// redialEvery is how often to look for a replacement for a lost server.
const redialEvery = 2 * time.Second

// followFailover replaces a standalone server after a failover, in two cases:
//
//   - The server has become a replica. With a managed service, its address then leads to the new
//     master, but open connections stay with the old server.
//   - Several servers are configured (FailoverServers in JCS), and the current one is unreachable.
func (s *Server) followFailover(ctx context.Context) {
	isAway := len(s.c.Addrs) > 1 && !s.tracked(s.single)
	isReadOnly := s.replica.Load() && !s.c.GetOnly
	if !isAway && !isReadOnly || time.Since(s.redialled) < redialEvery {
		return
	}
	s.redialled = time.Now()
	err := s.finder.Discover(ctx)
	// The lookup has closed its own connection to the replica, and a new connection may reach the master.
	if errors.Is(err, masters.ErrReplica) {
		err = s.finder.Discover(ctx)
	}
	layout := s.finder.Layout()
	if err != nil || layout.Mode != standaloneMode || layout.Masters[0] == s.single && !s.replica.Load() {
		return
	}
	addr := layout.Masters[0]
	cl, err := s.dial(addr)
	if err != nil {
		return
	}
	// If the new server was never a replica, it has missed the writes to the previous server.
	// Ignore its data from before the outage.
	if since := s.down.Load(); addr != s.single && !s.wasPromoted(cl) {
		up := time.Now()
		if since != nil {
			up = *since
		}
		s.distrust(cache.StampAt(s.c.Now().Add(time.Until(up)-s.c.Silent).UnixMilli(), 0))
	}
	s.replica.Store(false)
	s.replaceClient(&cl, standaloneMode, addr)
	s.c.Log.Info("remote tier: connected to another server", "servers", strings.Join(s.c.Addrs, ","), "at", addr)
}

// tracked reports whether a master's invalidations are arriving, or its tracking connection has not
// failed yet.
func (s *Server) tracked(addr string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.trackers[addr]
	return t == nil || t.up.Load() || t.why.Load() == nil
}

// wasPromoted reports whether a server was a replica before, in which case it has the data of its
// predecessor.
func (s *Server) wasPromoted(cl valkey.Client) bool {
	info := s.info(cl, "replication")
	return strings.Contains(info, "second_repl_offset:") && !strings.Contains(info, "second_repl_offset:-1")
}

// info returns a section of INFO, "" if the user lacks the permission.
func (s *Server) info(cl valkey.Client, section string) string {
	ctx, cancel := context.WithTimeout(context.Background(), s.c.Timeout)
	defer cancel()
	text, err := cl.Do(ctx, cl.B().Info().Section(section).Build()).ToString()
	if err != nil {
		return ""
	}
	return text
}

// warnEvicts logs a warning if the server evicts keys when it is full. If it evicted a tombstone,
// an older write that arrives late would bring the key back.
func (s *Server) warnEvicts(cl valkey.Client) {
	if policy := s.evictionPolicy(cl); policy != "" {
		s.c.Log.Warn("remote tier: the server may evict tombstones; set maxmemory-policy to noeviction", "servers", strings.Join(s.c.Addrs, ","), "policy", policy)
	}
}

// evictionPolicy returns the server's maxmemory-policy if the server is known to evict keys, and
// otherwise "".
func (s *Server) evictionPolicy(cl valkey.Client) string {
	about := s.info(cl, "memory")
	field := func(name string) string {
		_, value, _ := strings.Cut(about, "\n"+name+":")
		value, _, _ = strings.Cut(value, "\r")
		return value
	}
	most, policy := field("maxmemory"), field("maxmemory_policy")
	if most == "" || most == "0" || policy == "noeviction" { // without a limit nothing is evicted
		return ""
	}
	return policy
}

// distrust makes all regions ignore the server's versions up to a stamp, because the server has
// missed the removals and updates that its predecessor received.
func (s *Server) distrust(upTo cache.Stamp) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.tiers {
		t.mu.Lock()
		t.stale = upTo
		t.strings = format.Floors{format.Floor{Op: cache.RemoveAll}: upTo}
		t.mu.Unlock()
		sleep.Wake(t.sweeps)
	}
}
