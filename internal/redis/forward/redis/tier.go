// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"slices"

	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// The primary's part for a backing tier. A group holds the gate, so it waits for no server. A unit that misses memory ends
// its request: the first unit is postponed, and a later one is sent again by its origin.

// readAhead reports whether the next units lack keys. A request that has waited goes on, and fetches what it still misses.
func (s *primaryScope) readAhead(units []forward.Unit) (lacking bool) {
	if !keyspace.MayReadAhead(s.session) || (s.fetched && s.Answered == 0) {
		return false
	}
	return keyspace.WantAhead(s.session, func(yield func(key []byte) bool) {
		for i := range units {
			for _, args := range units[i].Commands {
				if cmd := s.lookup(args); cmd != nil && !cmd.EachRead(args, yield) {
					return
				}
			}
		}
	})
}

// isBlocking reports whether a request is a command such as BRPOP, which an origin always sends by itself. Its timeout must
// not end the wait for the tier, or it would answer nil although the list has an item.
func (s *primaryScope) isBlocking(units []forward.Unit) bool {
	if len(units) != 1 || units[0].Multi || len(units[0].Commands) != 1 {
		return false
	}
	cmd := s.lookup(units[0].Commands[0])
	return cmd != nil && cmd.Has(command.Blocking)
}

// answerMissed ends a request whose first unit has missed.
func (s *primaryScope) answerMissed() {
	if s.listing.Command != nil {
		s.answerListing(s.listing)
		return
	}
	fetch, term := keyspace.SwapFetch(s.session, nil), s.session.WritePermit.Term()
	if fetch == nil { // the term has ended
		s.request.Defer()
		return
	}
	s.request.PostponeFor(func() { fetch.Run(term.Context()) }, func(resume func()) {
		keyspace.SwapFetch(s.session, fetch)
		s.fetched = true
		resume()
		s.fetched = false
		keyspace.EndBatch(s.session)
	})
}

// noteMiss follows a unit that has missed.
func (s *primaryScope) noteMiss(u *forward.Unit, requests []command.Request) {
	s.session.Transaction().TakeCancellation()
	miss := keyspace.TakeMiss(s.session)
	if miss == keyspace.MissedList && !u.Multi {
		s.listing = command.Request{Command: requests[0].Command, Args: slices.Clone(requests[0].Args)}
	}
}

// answerListing has a session of its own run a command such as DBSIZE, as for a client of the primary itself.
func (s *primaryScope) answerListing(q command.Request) {
	ctx := s.session.WritePermit.Term().Context()
	ks := s.session.Keyspace().NewSession(ctx, sessionID, s)
	ks.Restore(s.session.Selection())
	runner := command.Runner{Session: ks, Host: s}
	out := wire.Writer{RESP3: s.Out.RESP3, Limit: s.Out.Limit, Admit: s.config.admitter(ks)}
	s.request.AnswerAfter(func() []byte {
		ks.Share()
		runner.Run(q.Command, &out, q.Args)
		ks.Release()
		ks.WritePermit.NoteReadOfAll()
		err := ks.WritePermit.Finish().Await(ctx)
		if err != nil || ctx.Err() != nil {
			return nil // the origin sends it to the next primary
		}
		return forward.ReplyOf(out.B)
	})
}
