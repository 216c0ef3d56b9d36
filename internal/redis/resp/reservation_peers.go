// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A workRequest has a host hold a reservation, or without work end it. It travels as JSON.
type workRequest struct {
	Owner uint64
	keyspace.Work
	Pages int64 // bytes that are to be in free pages before the reply
}

// The refusals. Any other reply grants the reservation, as does that of an older build.
const (
	workBusy    = "busy" // other reservations take the room
	workRefused = "refused"
)

func (r workRequest) encode() string {
	text, _ := json.Marshal(r) // numbers cannot fail
	return string(text)
}

// handleWork is called in the read loop of a link, so a reservation ends before the next of its host begins.
func (s *Server) handleWork(text string, reply func(string)) {
	var r workRequest
	err := json.Unmarshal([]byte(text), &r)
	switch {
	case err != nil || min(r.Buffers, r.Results, r.Growth) < 0:
		reply(workRefused)
	case r.Total() == 0:
		s.space.Budget().Reserve(r.Owner, r.Work)
		reply("")
	default:
		go func() { reply(s.prepareWork(s.stopped, r)) }()
	}
}

func (s *Server) prepareWork(ctx context.Context, r workRequest) (reply string) {
	budget := s.space.Budget()
	granted := budget.Reserve(r.Owner, r.Work)
	if !granted && r.Total() > budget.MostWork() {
		return workRefused
	}
	if !granted {
		return workBusy
	}
	ctx, cancel := context.WithTimeout(ctx, peerPatience(r.Work))
	defer cancel()
	for budget.Clear(ctx) {
		if o := s.config.Order; o != nil && o.Acts() { // so no write of another client waits behind many evictions
			o.Barrier(ctx) // the command reports what makes it fail
		}
	}
	budget.Compact(r.Pages)
	return ""
}

// peerPatience bounds the wait for another host's part of a reservation. A silent one is soon no copy any more.
func peerPatience(w keyspace.Work) time.Duration {
	const bytesPerSecond = 8 << 20
	return 2*time.Second + time.Duration(w.Total()/bytesPerSecond)*time.Second
}

func (s *Server) askWork(ctx context.Context, process cache.NodeID, r workRequest) (reply string) {
	ctx, cancel := context.WithTimeout(ctx, peerPatience(r.Work))
	defer cancel()
	replies, _ := s.config.Bus.Ask(ctx, process, verbReserve, r.encode()) // without a reply the command takes its chance
	if len(replies) == 0 {
		return ""
	}
	return replies[0].Text
}

// clearOnPrimary returns when the keys that have to make room are gone from all copies.
func (s *Server) clearOnPrimary(ctx context.Context, r workRequest) error {
	for ctx.Err() == nil {
		var reply string
		if primary := s.primaryProcess(); primary != 0 {
			reply = s.askWork(ctx, primary, r)
		} else {
			reply = s.prepareWork(ctx, r)
		}
		switch reply {
		case workBusy:
			sleep.For(ctx, reservePoll)
		case workRefused:
			return noRoomFor(r.Work)
		default:
			return nil
		}
	}
	return wire.ErrNoRoom
}

// compact has the hosts free their pages at the same time.
func (s *Server) compact(ctx context.Context, r workRequest, hosts reach) {
	own := r
	own.Pages = r.Total() - s.budget.used.Load() // the buffers of this host's clients exist already
	r.Pages = r.Total()                          // another host receives what is in these
	var others sync.WaitGroup
	defer others.Wait()
	if hosts == allHosts && s.config.Order != nil {
		for _, process := range s.config.Order.OtherCopies() {
			others.Go(func() { s.askWork(ctx, process, r) })
		}
	}
	s.prepareWork(ctx, own)
}
