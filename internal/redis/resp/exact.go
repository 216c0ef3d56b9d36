// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"

	"lateral/cache"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
	"lateral/internal/regions/exact"
)

// An exact region, in the terms of packages keyspace and forward. Its commands run on the leader of its
// Raft group. Server.openRegion chooses this.

// serveExact lets this member run the commands of a region while it leads, and returns the route to the
// leader.
func (s *Server) serveExact(r *keyspace.Region) forward.Route {
	handle := forward.NewTxHandler(s.executorConfig(), forward.TxConfig{
		Region:      r,
		ScriptTime:  s.config.ExactScriptTime,
		MaxMessages: exact.MaxWrite,
	})
	state := s.config.Exact(r.Name())
	state.Handle(func(tx *exact.Tx, request []byte) []byte { return handle(exactTx{tx}, request) })
	return exactRoute{state}
}

type exactTx struct{ *exact.Tx }

func (exactTx) Fence(written cache.Stamp) int64 { return exact.Fence(written) }

type exactRoute struct{ *exact.Region }

func (r exactRoute) Flush()       { r.Group.Drive() }
func (r exactRoute) Joined() bool { return r.Group.Now() != 0 }

func (r exactRoute) Result(raw []byte, err error) ([]byte, error) {
	reply, err := r.Region.Result(raw, err)
	if errors.Is(err, exact.ErrNoHandler) {
		return nil, forward.ErrNotRun
	}
	return reply, err
}

// exactCopy is this member's copy, for local reads and for listings of a database of several regions.
// Its clock is that of the group.
type exactCopy struct {
	keyspace.Store // has the node's clock
	state          *exact.Region
}

func (c exactCopy) Get(_ int64, key string) (cache.Element, bool) { return c.state.Local().Get(key) }

func (c exactCopy) Asks() bool        { return false }
func (c exactCopy) Loaded(int64) bool { return c.Store.Loaded(c.Store.Now()) }
func (c exactCopy) Ahead() int64      { return c.Now() - c.Store.Now() }

func (c exactCopy) Now() int64 {
	if now := c.state.Group.Now(); now != 0 {
		return now
	}
	return c.Store.Now()
}
