// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// A leaderTarget is the Target of an exact region. It sends commands to the region's Raft leader.
type leaderTarget struct {
	Route
	region *keyspace.Region
	// which prefixes and database numbers belong to the region, encoded for each request
	mapping []byte
	isQueue atomic.Bool // a client of this node has sent a blocking pop; see Sender.fail
}

func (l *leaderTarget) AppendSettings(b []byte, ks *keyspace.Session) []byte {
	b = appendFlag(b, ks.Database().Base == l.region)
	return append(b, l.mapping...)
}

func (l *leaderTarget) WatchedName(key keyspace.Key) string { return key.Name }
func (l *leaderTarget) NoteWrite(ks *keyspace.Session)      { ks.NoteWrite(l.region) }

func (l *leaderTarget) IsSlow(table *command.Table, args [][]byte) bool {
	cmd := table.Lookup(args[0])
	return cmd == nil || cmd.Has(command.Script) || cmd.IsSlow(args)
}

func (l *leaderTarget) Fail(s *Sender, u Unit, err error) (waited bool) {
	waited = s.waitAfterFailure(l, u, err)
	if !waited {
		s.fail(l, u, err)
	}
	return waited
}

// Send adds a request that uses an exact region to the pending commands. It refuses a request that
// also uses another region.
func (s *Sender) Send(reach Reach, cmd *command.Command, args [][]byte) {
	target := s.router.targets[reach.region]
	if reach.others || !s.PendingFor(target) {
		s.Flush()
	}
	switch {
	case s.client.Closing():
	case reach.others:
		s.Refuse(keyspace.ErrCrossRegion)
	default:
		s.Add(target, cmd, args)
	}
}

// Exec sends a transaction to the leader of an exact region, and writes its reply. No commands may
// be pending.
func (s *Sender) Exec(reach Reach, watched *keyspace.Watchlist, queued []command.Request) {
	if reach.others {
		s.out.Error("EXECABORT " + keyspace.ErrCrossRegion.Error())
		return
	}
	u := Unit{Multi: true, Requests: queued}
	for _, q := range queued {
		if !canForward(q.Command) {
			s.out.Error("EXECABORT " + q.Command.Name + " cannot be part of a transaction in an exact region")
			return
		}
		u.Commands = append(u.Commands, s.prepare(q.Command, q.Args))
	}
	target := s.router.targets[reach.region]
	u.Watched = watchedKeys(target, watched)
	s.send(target, []Unit{u})
}

// Watch implements WATCH for keys of an exact region. It records the versions that the leader has.
// No commands may be pending.
func (s *Sender) Watch(reach Reach, watched *keyspace.Watchlist, args [][]byte) {
	if reach.others {
		s.runner.Fail(s.out, keyspace.ErrCrossRegion)
		return
	}
	ks, target := s.runner.Session, s.router.targets[reach.region]
	request := [][]byte{args[0]}
	for _, key := range args[1:] {
		if !watched.Has(ks.Key(key)) { // A key that is already watched keeps its older version.
			request = append(request, key)
		}
	}
	added := request[1:]
	if err := watched.Add(ks, args[1:]); err != nil {
		s.runner.Fail(s.out, err)
		return
	}
	if len(added) == 0 {
		s.out.OK()
		return
	}
	// Replace the local versions of the new keys with the leader's.
	reply, err := s.callOne(target, request)
	if err != nil {
		// Mark a key as changed, so that the following transaction cannot run unguarded.
		watched.Fail(ks.Key(added[0]))
		s.fail(target, Unit{}, err)
		return
	}
	versions := valuecodec.Reader{Rest: firstOutcome(reply).reply}
	for _, key := range added {
		watched.Set(ks.Key(key), versions.Stamp())
	}
	s.out.OK()
}

// fail answers a command or transaction whose call to the leader failed with err.
//
// Job queue workers such as Celery and RQ survive the failures that a Redis restart causes, LOADING
// and a closed connection, but exit on any other error. So if this node's clients use the region as
// a queue, a lost quorum is reported as LOADING, and an unknown outcome closes the connection. This
// applies to all connections, because a worker has some on which it never blocks. Increments and
// pushes still get INDOUBT, so that client libraries do not reconnect and repeat them.
//
// A region that this node has not joined yet also reports a lost quorum as LOADING.
func (s *Sender) fail(target *leaderTarget, u Unit, err error) {
	if s.client.Closing() {
		return
	}
	isQueue := target.isQueue.Load()
	switch {
	case errors.Is(err, cache.ErrNoMajority) && (isQueue || !target.Joined()):
		if isQueue {
			s.client.DelayRefusal(len(s.units) > 1)
		}
		s.out.Error("LOADING " + err.Error() + " (CLUSTERDOWN)")
	case errors.Is(err, cache.ErrInDoubt) && isQueue && !s.accumulates(u):
		s.client.CloseInDoubt(err)
	default:
		s.runner.Fail(s.out, err)
	}
}

// accumulates reports whether a unit is a single command that increments or appends, and so is
// unsafe to repeat. It reports false for transactions and scripts: queue workers send those, and
// would exit on the INDOUBT error (see Sender.fail).
func (s *Sender) accumulates(u Unit) bool {
	if u.Multi || len(u.Commands) == 0 {
		return false
	}
	return s.runner.Table.LookupValid(u.Commands[0]).Has(command.Accumulates)
}

func (*leaderTarget) SharesScripts() bool { return false }

// ReasonForWait reports a plain round trip. A failover of the databases does not concern an exact
// region, which has a leader of its own.
func (*leaderTarget) ReasonForWait(*keyspace.Session, time.Duration) keyspace.Wait {
	return keyspace.WaitPrimary
}

// Repeat calls the leader again. It ignores the context for withdrawing the request, because a call
// waits only briefly for a leader.
func (l *leaderTarget) Repeat(ctx, _ context.Context, request []byte, slow bool) ([]byte, error) {
	return l.Call(ctx, request, slow)
}
