// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/valkey-io/valkey-go"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/format"
)

// connect returns a client for servers without Sentinel. Several addresses are either nodes of a
// Cluster, or standalone servers that replace each other (FailoverServers in JCS). Among standalone
// servers it uses the first that answers and is not a replica.
func (s *Server) connect() (valkey.Client, error) {
	fenced := s.option()
	wrapSockets(&fenced, s.fence.guard)
	cl, err := valkey.NewClient(fenced)
	if err == nil || len(s.c.Addrs) < 2 {
		return cl, err
	}
	// The addresses do not work as a Cluster, so try each as a standalone server.
	errs := make([]error, 0, len(s.c.Addrs))
	for _, addr := range s.c.Addrs {
		o := s.option()
		o.InitAddress, o.ForceSingleClient = []string{addr}, true
		one, oerr := valkey.NewClient(o)
		if oerr != nil {
			errs = append(errs, fmt.Errorf("%s: %w", addr, oerr))
			continue
		}
		mode, role := s.hello(one)
		if mode != "cluster" && role != "replica" {
			s.single = addr
			return one, nil
		}
		one.Close()
		if mode == "cluster" {
			return nil, err
		}
		errs = append(errs, fmt.Errorf("%s: is a replica", addr))
	}
	return nil, errors.Join(errs...)
}

// hello asks a server for its mode, and whether it is a master or a replica. Both are "" if the
// request fails.
func (s *Server) hello(cl valkey.Client) (mode, role string) {
	ctx, cancel := context.WithTimeout(context.Background(), s.c.Timeout)
	defer cancel()
	m, err := cl.Do(ctx, cl.B().Hello().Protover(3).Build()).AsMap()
	if err != nil {
		return "", ""
	}
	text := func(name string) string {
		v := m[name]
		s, _ := v.ToString()
		return s
	}
	return text("mode"), text("role")
}

// redialEvery is how often to look for a replacement for a lost server.
const redialEvery = 2 * time.Second

// followFailover reconnects after a failover, in two cases:
//
//   - The server has become a replica. With a managed service, its address then leads to the new
//     master, but open connections stay with the old server.
//   - Several standalone servers are configured, and the current one is unreachable.
func (s *Server) followFailover() {
	away := s.single != "" && !s.tracked(s.single)
	if !s.replica.Load() && !away || s.c.GetOnly && !away || time.Since(s.redialled) < redialEvery {
		return
	}
	s.redialled = time.Now()
	before := s.single
	cl, err := s.connect()
	if err != nil {
		return
	}
	if _, role := s.hello(cl); role == "replica" || s.single == before && !s.replica.Load() {
		cl.Close()
		return
	}
	// If the new server was never a replica, it has missed the writes to the previous server.
	// Ignore its data from before the outage.
	if since := s.down.Load(); s.single != before && !s.wasPromoted(cl) {
		up := time.Now()
		if since != nil {
			up = *since
		}
		s.distrust(cache.StampAt(s.c.Now().Add(time.Until(up)-s.c.Silent).UnixMilli(), 0))
	}
	s.replica.Store(false)
	s.replaceClient(cl)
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

// replaceClient switches to a new client, and stops all trackers so that they are reopened for the
// new server.
func (s *Server) replaceClient(cl valkey.Client) {
	old := s.client.Swap(&cl)
	s.mu.Lock()
	over := s.trackers
	s.trackers, s.mode = map[string]*tracker{}, string(cl.Mode())
	s.mu.Unlock()
	s.beginGap()
	for _, t := range over {
		t.end()
	}
	if old != nil {
		(*old).Close()
	}
	s.c.Log.Info("remote tier: connected to another server", "servers", strings.Join(s.c.Addrs, ","), "at", s.single)
}
