// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"context"
	"errors"
	"math"

	"lateral/cache"
	"lateral/internal/borrow"
	"lateral/internal/order"
	"lateral/internal/resp/command"
	"lateral/internal/resp/forward"
	"lateral/internal/resp/keyspace"
	"lateral/internal/resp/wire"
	"lateral/internal/valuecodec"
)

// Config configures a handler. All fields are required.
type Config struct {
	Keyspace *keyspace.Keyspace
	// Receivers counts the subscribers of this member that a message will reach. A script needs a number
	// before the origin has published anything.
	Receivers func(channel string, shard bool) int
}

// sessionID is that of forwarded commands. Those of clients count up from 1.
const sessionID = math.MaxUint32

// NewHandler returns the handler of order.RESP. It runs the commands of other members in a session of
// this member's Keyspace.
func NewHandler(e forward.ExecutorConfig, c Config) order.Handler {
	s := &scope{config: c}
	s.session = c.Keyspace.NewSession(context.Background(), sessionID, s)
	x := forward.NewExecutor(e, s, s.session)
	return func(r *order.Request) {
		s.request = r
		defer func() { s.request = nil }()
		s.session.InGroup(func() { s.finish(x.Handle(borrow.String(r.Payload))) })
	}
}

// A scope is the forward.Scope of a group. It takes nothing back, so it checks a unit before that runs.
type scope struct {
	forward.Caller
	config  Config
	session *keyspace.Session

	// Of the current request.
	request  *order.Request
	database int64
}

// maxMessages bounds what one forwarded command or transaction may publish.
const maxMessages = 16 << 20

// Why a unit has not been carried out.
var (
	errOtherMap = errors.New("the origin has another map of databases")
	errParked   = errors.New("the command waits for an item")
	errUnloaded = errors.New("a region is being loaded")
	errBound    = errors.New("the script uses a key of a region that is not ordered, and has not named it in KEYS")
)

// finish ends a request with the results of the executor.
func (s *scope) finish(reply []byte, err error) {
	switch {
	case err == nil:
		s.request.Answer(reply)
	case err == errParked: // an origin sends a command that may block alone
	case len(reply) > 0: // the origin sends the rest again
		s.session.ServeWaiters()
		s.request.Answer(reply)
	case err == errUnloaded:
		s.request.Defer()
	default:
		s.request.Decline()
	}
}

// Configure is the inverse of primary.AppendSettings.
func (s *scope) Configure(settings string) error {
	r := valuecodec.Reader{Rest: settings}
	sum := r.Uint64()
	s.session.Origin = r.Uint64()
	s.session.Preempt = 0
	s.database = int64(r.Uvarint())
	if r.Bad != "" || sum != s.config.Keyspace.MapSum() {
		return errOtherMap
	}
	return nil
}

func (s *scope) Run(u forward.Unit, wellFormed bool) error {
	selected := s.session.TrySelect(s.database)
	if !wellFormed || !selected {
		return forward.ErrBadUnit
	}
	err := s.runUnit(&u)
	if waiter := s.session.TakeWaiter(); waiter != nil {
		s.park(waiter)
		return errParked
	}
	return err
}

func (s *scope) EndUnit() (written int) {
	s.session.ServeWaiters()
	s.session.Preempt = 1 // a slow script sends the group so far, which must have the answer for these writes
	return 0
}

// park leaves a blocked pop to the session that writes one of its keys.
func (s *scope) park(w *keyspace.Waiter) {
	r, resp3 := s.request, s.Out.RESP3
	r.Park(w.Delegate(func(reply []byte, err error) {
		if err != nil {
			failure := wire.Writer{RESP3: resp3}
			failure.Error(command.ReplyOf(err))
			reply = failure.B
		}
		r.Answer(forward.ReplyOf(reply))
	}))
}

// runUnit has written nothing if it fails.
func (s *scope) runUnit(u *forward.Unit) error {
	ks := s.session
	requests := make([]command.Request, 0, 1)
	for _, args := range u.Commands {
		cmd := s.Runner.Table.LookupValid(args)
		if cmd == nil || cmd.Has(command.Connection) {
			return forward.ErrBadUnit
		}
		requests = append(requests, command.Request{Command: cmd, Args: args})
	}
	if err := command.Preview(ks, requests, s.admit); err != nil {
		return err
	}
	changed, err := s.watchedChanged(u.Watched)
	if err != nil {
		return err
	}
	ks.Hits, ks.Misses = 0, 0
	ks.ReadClock()
	switch {
	case changed:
		s.Out.NullArray()
	case u.Multi:
		s.runTransaction(requests)
	case len(requests) == 1:
		s.runCommand(requests[0])
	default:
		return forward.ErrBadUnit
	}
	ks.EndRequest()
	return s.cancellation()
}

func (s *scope) runCommand(q command.Request) {
	several := q.Command.Has(command.Atomic) || q.Command.ReadsSeveral(q.Args)
	if several && !q.Command.Has(command.Script) {
		s.session.Lock()
		defer s.session.Unlock()
	}
	s.Runner.Run(q.Command, &s.Out, q.Args)
}

// cancellation returns why a script has to start again.
func (s *scope) cancellation() error {
	why := s.session.Transaction().TakeCancellation()
	if errors.Is(why, cache.ErrLoading) {
		return errUnloaded
	}
	return why
}

// admit fails unless all regions of a request are ordered here too, and loaded.
func (s *scope) admit(q command.Request) error {
	ks := s.session
	if !s.request.Local() && !ordersOnly(ks, q.Command, q.Args) {
		return errBound
	}
	if !q.Command.TouchesData() {
		return nil
	}
	loaded := ks.CheckLoaded() && !q.Command.Has(command.OtherDatabases)
	if !loaded && !q.Command.Regions(nil, ks, q.Args).Loaded() {
		return errUnloaded
	}
	return nil
}

func (s *scope) watchedChanged(keys []forward.WatchedKey) (bool, error) {
	var list keyspace.Watchlist
	for _, w := range keys {
		name := valuecodec.Reader{Rest: w.Name}
		r := s.config.Keyspace.RegionNamed(name.Text())
		switch {
		case r == nil || !r.HasCommonVersions():
			return false, errBound
		case r.WhyUnloaded() != nil:
			return false, errUnloaded
		}
		list.Set(keyspace.Key{Region: r, Name: name.Rest}, w.Version)
	}
	return list.Changed(), nil
}

func (s *scope) runTransaction(requests []command.Request) {
	err := s.Runner.Exec(&s.Out, requests, func() error {
		s.Published = 0
		return s.Runner.RunQueued(&s.Out, requests, func(command.Request) {})
	})
	if err != nil {
		s.Out.Truncate(0)
		s.Runner.Fail(&s.Out, err)
	}
}

func (*scope) String() string { return "forwarded" }

// Watch is never forwarded: the origin has the same versions.
func (*scope) Watch(*wire.Writer, [][]byte) error { return forward.ErrBadUnit }

// AdmitFromScript keeps a script from what only its origin has. It starts again there.
func (s *scope) AdmitFromScript(cmd *command.Command, args [][]byte) error {
	ks := s.session
	if s.ReadOnly {
		if err := cmd.CheckReadOnlyUser(args); err != nil {
			return err
		}
	}
	if !cmd.TouchesData() || ordersOnly(ks, cmd, args) {
		return nil
	}
	if forward.ReachOf(ks, cmd, args).Forwarded() {
		return keyspace.ErrCrossRegion
	}
	if s.request.Local() {
		return nil
	}
	ks.Transaction().Cancel(errBound)
	return errBound
}

func (s *scope) Publish(args [][]byte, shard bool) (receivers int, err error) {
	if err := command.CheckMessage(len(args[1]) + len(args[2])); err != nil {
		return 0, err
	}
	s.Published += wire.Size(args)
	if s.Published > maxMessages {
		return 0, wire.OverLimit("a transaction or script may publish %d MiB", maxMessages>>20)
	}
	kept := forward.CloneArgs(args)
	publish := func() { s.PublishAtOrigin(kept) }
	postponed := s.session.Transaction().AtCommit(wire.Size(args), publish)
	if !postponed {
		publish()
	}
	return s.config.Receivers(borrow.String(args[1]), shard), nil
}
