// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"errors"
	"time"

	"github.com/valkey-io/valkey-go"

	"lateral/internal/base/cache"
	"lateral/internal/storage/remote/masters"
)

// Package masters finds the masters. This file connects to them, and decides what a cache does where
// a database would wait for an operator: it follows the new master, and ignores that master's old data.

// The values of Server.mode, as in masters.Layout.
const standaloneMode, sentinelMode, clusterMode = "standalone", "sentinel", "cluster"

// followMasters returns the addresses of the current masters, and connects to them if necessary.
func (s *Server) followMasters(ctx context.Context) ([]string, error) {
	if s.mode == standaloneMode {
		s.followFailover(ctx)
		return []string{s.single}, nil
	}
	previous := s.finder.Claims()
	err := s.finder.Discover(ctx)
	answers := s.finder.LastAnswers()
	switch {
	case answers.Reports != nil:
		s.resolveConflict(answers)
	// A replica can serve reads. Its address may also lead to a master later.
	case errors.Is(err, masters.ErrReplica) && len(s.c.Addrs) == 1:
		return s.c.Addrs, s.connect(standaloneMode, s.c.Addrs[0])
	case err != nil:
		return nil, err
	default:
		addrs := s.finder.Layout().Masters
		return addrs, s.connect(standaloneMode, addrs[0])
	}

	claims := s.finder.Claims()
	if s.c.Master != "" {
		return claims.Addrs(), s.followSentinels(ctx, claims[0].Addr)
	}
	s.fence.update(previous, claims, answers.Reports)
	if s.mode != clusterMode {
		err = s.connect(clusterMode, "")
	}
	return claims.Addrs(), err
}

// resolveConflict decides whether to follow reported masters whose epochs are not higher than the known ones.
//
// If all Sentinels or nodes keep reporting lower epochs for Config.Silent, Valkey has been set up again. A cache
// can follow without an operator, provided that it ignores the data of the new masters.
func (s *Server) resolveConflict(a masters.Answers) {
	s.conflict = a.Conflict
	switch {
	// A cache cannot check which server has its writes, so it follows a master that an operator has assigned.
	case a.IsTie:
		s.finder.FollowReported()
		s.conflict, s.rebuiltSince = nil, time.Time{}
	case a.Conflict == nil, !a.IsComplete:
		s.rebuiltSince = time.Time{}
	case s.rebuiltSince.IsZero():
		s.rebuiltSince = time.Now()
	case time.Since(s.rebuiltSince) >= s.c.Silent:
		s.c.Log.Warn("remote tier: Valkey has been set up again, so its earlier data is ignored", "reason", a.Conflict)
		s.distrust(cache.StampAt(s.c.Now().UnixMilli(), 0))
		s.finder.FollowReported()
		s.conflict, s.rebuiltSince = nil, time.Time{}
	}
}

// followSentinels connects to the master at addr, unless it is in use already. It does not use valkey-go's
// Sentinel client, because that believes any single Sentinel.
func (s *Server) followSentinels(ctx context.Context, addr string) error {
	if addr == s.single {
		return nil
	}
	// Leave the old master even if the new master cannot be reached yet.
	s.replaceClient(nil, s.mode, "")
	if err := s.finder.CheckMaster(ctx, addr); err != nil {
		return err
	}
	return s.connect(sentinelMode, addr)
}

// connect replaces the client for reads and writes. addr is the master, or "" for a Cluster.
func (s *Server) connect(mode, addr string) error {
	cl, err := s.dial(addr)
	if err == nil {
		s.warnEvicts(cl)
		s.replaceClient(&cl, mode, addr)
	}
	return err
}

// dial returns a client for the server at addr, or for the Cluster if addr is "".
func (s *Server) dial(addr string) (valkey.Client, error) {
	o := s.dialer.Option()
	if addr == "" {
		masters.WrapSockets(&o, s.fence.guard)
	} else {
		o.InitAddress, o.ForceSingleClient = []string{addr}, true
	}
	return valkey.NewClient(o)
}

// replaceClient switches to a new client, which may be nil. It stops all trackers, so that they are reopened
// for the new servers.
func (s *Server) replaceClient(cl *valkey.Client, mode, addr string) {
	s.beginGap()
	old := s.client.Swap(cl)
	s.mu.Lock()
	over := s.trackers
	s.trackers, s.mode, s.single = map[string]*tracker{}, mode, addr
	s.mu.Unlock()
	for _, t := range over {
		t.end()
	}
	if old != nil {
		(*old).Close()
	}
}
