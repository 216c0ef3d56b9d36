// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"bytes"
	"slices"

	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/wire"
)

// A pipeline caches state across the units of a request, so that they get the same optimizations as
// the pipelined commands of a local client.
type pipeline struct {
	latest  *command.Command // the result of the last lookup
	clocked *command.Command // the fast command for which the clock was last read, or nil
	keys    [][]byte         // a buffer for Prepare
}

// lookup returns the command table entry for args, or nil if the command is unknown or has the
// wrong number of arguments.
func (s *primaryScope) lookup(args [][]byte) *command.Command {
	if c := s.latest; c == nil || !c.AcceptsArgCount(len(args)) || !wire.IsWord(args[0], c.Name) {
		s.latest = s.Runner.Table.LookupValid(args)
	}
	return s.latest
}

// Prepare gets ready to run units. It invalidates their keys on light hosts, queues the keys to
// fetch from a backing tier, and prefetches the first key of each command into the CPU cache.
func (s *primaryScope) Prepare(units []forward.Unit) {
	// Serve what other clients have written first. This request may have been queued for long, so it
	// is a sign of life only for the items that it adds itself.
	s.session.ServeWaiters()
	s.session.BeginBatch()
	s.clocked = nil
	s.request.Blocks = s.isBlocking(units)
	if s.bound == nil {
		s.invalidateNextUnits(units)
	}
	if s.bound != nil {
		return
	}
	s.selectFor(units...)
	s.needsFetch = !s.invalidating && s.readAhead(units)
	if len(units) == 1 {
		return
	}
	for i := range units {
		if cmd := units[i].Single; cmd != nil {
			s.keys = append(s.keys, cmd.FirstKey(units[i].Commands[0]))
		}
	}
	s.session.Warm(slices.CompactFunc(s.keys, bytes.Equal), 1)
	clear(s.keys)
	s.keys = s.keys[:0]
}

// selectFor selects the request's database. It does not open a database that has never been
// written if the units only read it, as they do when a light host looks into each database. No
// write can come in between, because the request holds the exclusive command lock.
func (s *primaryScope) selectFor(units ...forward.Unit) (selected bool) {
	ks := s.session
	needsRegion := func(u forward.Unit) bool { return u.Single == nil || !u.Single.OnlyLooksUp() }
	vacant := ks.SelectVacant(s.database)
	if vacant && !slices.ContainsFunc(units, needsRegion) && ks.MayReadVacant() {
		return true
	}
	return ks.TrySelect(s.database)
}

// readClock updates the session's time before a unit, unless the unit repeats the same fast command
// as the previous one.
func (s *primaryScope) readClock(requests []command.Request) {
	var quick *command.Command
	if len(requests) == 1 && requests[0].Command.Has(command.Fast|command.Stores) {
		quick = requests[0].Command
	}
	if quick == nil || quick != s.clocked {
		s.session.ReadClock()
	}
	s.clocked = quick
}

// RunSeries runs the leading units together if they repeat one command on the same collection, such
// as a run of RPUSH. If the command would be refused, it returns 0 and leaves the error to Run.
func (s *primaryScope) RunSeries(units []forward.Unit, answered func() (more bool)) (done int) {
	cmd, n := s.series(units)
	if n < 2 || s.bound != nil || s.invalidating || s.needsFetch {
		return 0
	}
	ks, first := s.session, units[0].Commands[0]
	selected := ks.TrySelect(s.database)
	if !selected || s.refusal(cmd, first) != nil {
		return 0
	}
	var member func(i int) []byte
	if cmd.Member != nil {
		member = func(i int) []byte { return cmd.Member(units[i].Commands[0]) }
	}
	ks.Hits, ks.Misses = 0, 0
	ks.ReadClock()
	return ks.RunSeries(first[1], n, member, func(i int) (more bool) {
		s.Out.Truncate(0)
		s.Runner.Run(cmd, &s.Out, units[i].Commands[0])
		declined := len(s.Out.B) == 0
		// A large request ends the series, so that it is the last run of its command.Lap.
		large := command.IsLarge(units[i].Commands[0], len(s.Out.B))
		return !declined && answered() && !large
	})
}

// series returns the command of the first unit, and how many leading units repeat it on the same
// key. n is 0 if that command cannot be batched.
func (s *primaryScope) series(units []forward.Unit) (cmd *command.Command, n int) {
	cmd = units[0].Single
	if cmd == nil || !cmd.Has(command.Series) {
		return nil, 0
	}
	key := units[0].Commands[0][1]
	for n < len(units) && units[n].Single == cmd && cmd.JoinsSeries(units[n].Commands[0], key) {
		n++
	}
	return cmd, n
}

// refusal returns the error that currently prevents a command from running, or nil.
func (s *primaryScope) refusal(cmd *command.Command, args [][]byte) error {
	q := command.Request{Command: cmd, Args: args}
	if err := s.admit(q); err != nil {
		return err
	}
	return checkResources(s.session, []command.Request{q})
}
