// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/borrow"
	"lateral/internal/resp/command"
	"lateral/internal/resp/keyspace"
	"lateral/internal/resp/wire"
	"lateral/internal/valuecodec"
)

// A Client is what a Sender needs of a connection.
type Client interface {
	// ReadOnly reports whether the user may only read.
	ReadOnly() bool
	// Track is called when a command is added to the pending ones.
	Track(cmd *command.Command, args [][]byte)
	// Resumed is called when a command that was suspended has been answered.
	Resumed(cmd *command.Command, args [][]byte)
	// Failed is called with the name of a command that the other member has answered with an error.
	Failed(name []byte)
	// SendReplies sends what has been written so far.
	SendReplies()

	// Closing reports whether the connection is to end. Nothing more is sent then.
	Closing() bool
	// CloseInDoubt ends the connection in place of a reply.
	CloseInDoubt(why error)
	// DelayRefusal slows down a client that would repeat a refused command at once. more says that
	// further commands of its pipeline are about to be refused.
	DelayRefusal(more bool)

	// Suspend begins the wait of a blocked read, until resume is called. The context ends when the
	// client is to stop waiting, and GiveUp then answers it.
	Suspend(timeout time.Duration) (_ context.Context, resume func())
	GiveUp(cause error)
	// Unlocked calls wait, and lets the client be sent messages and invalidations meanwhile.
	Unlocked(wait func())
}

// A Sender sends the commands of one client to other members, and writes their replies. It is not safe
// for concurrent use. The arguments that it is given must stay valid while Pending reports true.
type Sender struct {
	router *Router
	client Client
	runner *command.Runner
	out    *wire.Writer

	// The commands that are sent together next.
	target *Target // nil if there are no units
	units  []unit
	bytes  int // of their arguments

	executed bool // the last reply that was delivered is an array, as that of a transaction that has run
}

// NewSender returns a Sender that writes replies to out.
func (r *Router) NewSender(client Client, runner *command.Runner, out *wire.Writer) *Sender {
	return &Sender{router: r, client: client, runner: runner, out: out}
}

// maxBatchBytes bounds the bytes of several commands that are sent together, and of their outcomes.
const maxBatchBytes = 256 << 10

// Pending reports whether commands wait to be sent or answered. The Sender may be nil.
func (s *Sender) Pending() bool { return s != nil && len(s.units) > 0 }

// Flush sends the pending commands and answers them. The Sender may be nil.
func (s *Sender) Flush() {
	if s.Pending() {
		s.send(s.target, s.units)
		s.reset()
	}
}

func (s *Sender) reset() {
	clear(s.units)
	s.units = s.units[:0]
	s.target = nil
	s.bytes = 0
}

// Send adds a request to the pending ones. It is answered by Flush at the latest.
func (s *Sender) Send(reach Reach, cmd *command.Command, args [][]byte) {
	target := s.router.targets[reach.region]
	if reach.others || target != s.target {
		s.Flush()
	}
	if s.client.Closing() {
		return
	}
	if reach.others {
		s.runner.Fail(s.out, keyspace.ErrCrossRegion)
		return
	}
	if cmd.Has(command.Blocking) && cmd.Has(command.Write) {
		answered := s.popIfEmpty(target, cmd, args)
		if answered {
			return
		}
	}
	s.add(target, cmd, args)
}

func (s *Sender) add(target *Target, cmd *command.Command, args [][]byte) {
	size := wire.Size(args)
	s.makeRoom(target, size)
	s.addUnit(target, unit{commands: [][][]byte{s.prepare(cmd, args)}}, size)
}

// makeRoom sends the pending commands unless so many bytes for a target can join them.
func (s *Sender) makeRoom(target *Target, size int) {
	if target != s.target || s.bytes+size > maxBatchBytes {
		s.Flush()
	}
}

func (s *Sender) addUnit(target *Target, u unit, size int) {
	s.makeRoom(target, size)
	if s.client.Closing() {
		return
	}
	s.units = append(s.units, u)
	s.target = target
	s.bytes += size
}

// prepare returns a request as the other member needs it.
func (s *Sender) prepare(cmd *command.Command, args [][]byte) [][]byte {
	s.client.Track(cmd, args)
	if cmd.ForForwarding == nil {
		return args
	}
	return cmd.ForForwarding(s.runner, args)
}

// Exec sends a transaction and answers it. No commands may be pending.
func (s *Sender) Exec(reach Reach, watched *keyspace.Watchlist, queued []command.Request) {
	if reach.others {
		s.out.Error("EXECABORT " + keyspace.ErrCrossRegion.Error())
		return
	}
	u := unit{multi: true}
	for _, q := range queued {
		if !canForward(q.Command) {
			s.out.Error("EXECABORT " + q.Command.Name + " cannot be part of a transaction in an exact region")
			return
		}
		u.commands = append(u.commands, s.prepare(q.Command, q.Args))
	}
	for key, version := range watched.All() {
		u.watched = append(u.watched, watchedKey{key.Name, version})
	}
	s.send(s.router.targets[reach.region], []unit{u})
}

// Watch answers WATCH, and records the versions that the other member has. No commands may be pending.
func (s *Sender) Watch(reach Reach, watched *keyspace.Watchlist, args [][]byte) {
	if reach.others {
		s.runner.Fail(s.out, keyspace.ErrCrossRegion)
		return
	}
	ks, target := s.runner.Session, s.router.targets[reach.region]
	request := [][]byte{args[0]}
	for _, key := range args[1:] {
		if !watched.Has(ks.Key(key)) { // a key that is watched already keeps its older version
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
	reply, err := s.callOne(target, request)
	if err != nil {
		watched.Fail(ks.Key(added[0])) // the transaction that follows must not run unguarded
		s.fail(target, unit{}, err)
		return
	}
	versions := valuecodec.Reader{Rest: firstOutcome(reply).reply}
	for _, key := range added {
		watched.Set(ks.Key(key), versions.Stamp())
	}
	s.out.OK()
}

// encode returns a request, and whether an event loop would not carry it out either.
func (s *Sender) encode(target *Target, units []unit) (request []byte, slow bool) {
	settings := make([]byte, 0, 128)
	settings = appendFlag(settings, s.out.RESP3)
	settings = appendFlag(settings, s.client.ReadOnly())
	if target == s.router.primary {
		settings = s.appendPrimarySettings(settings)
	} else {
		settings = appendFlag(settings, s.runner.Session.Database().Base == target.region)
		settings = append(settings, target.mapping...)
	}

	const framing = 16 // a guess at the bytes of a unit's lengths
	request = make([]byte, 0, s.bytes+framing*(len(units)+2))
	request = valuecodec.AppendText(request, borrow.String(settings))
	for i := range units {
		request = units[i].append(request)
		slow = slow || (target != s.router.primary && s.isSlow(&units[i]))
	}
	return request, slow
}

func (s *Sender) isSlow(u *unit) bool {
	return len(u.commands) > command.ManyWords || slices.ContainsFunc(u.commands, func(args [][]byte) bool {
		cmd := s.runner.Table.Lookup(args[0])
		return cmd == nil || cmd.Has(command.Script) || cmd.IsSlow(args)
	})
}

func (s *Sender) call(target *Target, units []unit) (reply []byte, err error) {
	ks := s.runner.Session
	ks.MayWait()
	ks.Turn.Leave()
	s.noteWrite(target)
	request, slow := s.encode(target, units)
	return target.Call(ks.Context(), request, slow)
}

// noteWrite records in the session which regions a request for a target may change.
func (s *Sender) noteWrite(target *Target) {
	ks := s.runner.Session
	if target != s.router.primary {
		ks.NoteWrite(target.region)
		return
	}
	for _, r := range ks.Database().Regions {
		if r.Ordered {
			ks.NoteWrite(r)
		}
	}
}

func (s *Sender) callOne(target *Target, args [][]byte) (reply []byte, err error) {
	return s.call(target, []unit{{commands: [][][]byte{args}}})
}

// send has units carried out, and answers them.
func (s *Sender) send(target *Target, units []unit) {
	for len(units) > 0 && !s.client.Closing() {
		reply, err := s.call(target, units)
		units = s.answer(target, units, reply, err)
	}
}

// answer writes the replies of a call. It returns the units that have not been carried out.
func (s *Sender) answer(target *Target, units []unit, reply []byte, err error) (rest []unit) {
	if err != nil {
		return s.answerFailure(target, units, err)
	}
	outcomes := valuecodec.Reader{Rest: borrow.String(reply)}
	for ; outcomes.Rest != "" && len(units) > 0 && !s.client.Closing(); units = units[1:] {
		o := readOutcome(&outcomes)
		if o.blocks() {
			s.retryBlocked(target, o.retry, time.Duration(o.timeout))
		} else {
			s.deliver(target, &units[0], &o)
		}
	}
	if len(s.out.B) >= wire.FlushSize {
		s.client.SendReplies()
	}
	return units
}

// answerFailure answers units with the error of their call. It returns those that are to be sent again.
func (s *Sender) answerFailure(target *Target, units []unit, err error) (rest []unit) {
	s.executed = false
	for i, u := range units {
		waited := target != s.router.primary && s.waitAfterFailure(target, u, err)
		switch {
		case !waited:
			s.fail(target, u, err)
		case errors.Is(err, cache.ErrNoMajority):
			return units[i+1:] // time has passed, and none of them has been carried out
		}
	}
	return nil
}

// deliver writes the reply of a unit that has been committed, and publishes its messages.
func (s *Sender) deliver(target *Target, u *unit, o *outcome) {
	from := len(s.out.B)
	for _, args := range o.publish {
		if cmd := s.runner.Table.LookupValid(args); cmd != nil && cmd.Has(command.MayReplicate) {
			s.runner.Run(cmd, s.out, args)
		}
	}
	s.out.Truncate(from) // the outcome has their replies
	if text, failed := strings.CutPrefix(o.reply, "-"); failed {
		s.out.Error(strings.TrimSuffix(text, "\r\n")) // so that it is counted
		if !u.multi {
			s.client.Failed(u.commands[0][0])
		}
	} else {
		s.out.B = append(s.out.B, o.reply...)
	}
	s.executed = strings.HasPrefix(o.reply, "*") && !strings.HasPrefix(o.reply, "*-")
	if target.route != nil {
		target.route.Count(o.hits, o.misses)
	}
	s.runner.Session.Hits += int64(o.hits)
	s.runner.Session.Misses += int64(o.misses)
}

// fail answers a unit that has no outcome.
//
// Workers of job queues survive what a restart of Redis causes: LOADING and closed connections.
// Celery and RQ exit on any other error, also on a connection on which they never block. So a
// region from which clients of this node take jobs fails in these two ways, and so does one that
// this node has no copy of yet. Counters and pushes keep INDOUBT, so that no library repeats them.
func (s *Sender) fail(target *Target, u unit, err error) {
	if s.client.Closing() {
		return
	}
	if target == s.router.primary {
		s.failOnPrimary(&u, err)
		return
	}
	isQueue := target.isQueue.Load()
	switch {
	case errors.Is(err, cache.ErrNoMajority) && (isQueue || !target.route.Joined()):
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

// accumulates reports whether a unit is a single command that counts or appends. Transactions and
// scripts may do that too, but workers send them.
func (s *Sender) accumulates(u unit) bool {
	if u.multi || len(u.commands) == 0 {
		return false
	}
	return s.runner.Table.LookupValid(u.commands[0]).Has(command.Accumulates)
}
