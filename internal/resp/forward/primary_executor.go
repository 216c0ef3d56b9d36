// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"time"

	"lateral/cache"
	"lateral/internal/borrow"
	"lateral/internal/order"
	"lateral/internal/resp/command"
	"lateral/internal/resp/keyspace"
	"lateral/internal/resp/wire"
	"lateral/internal/valuecodec"
)

// PrimaryConfig configures a PrimaryExecutor. All fields are required.
type PrimaryConfig struct {
	Keyspace    *keyspace.Keyspace
	Table       *command.Table
	AnswerLimit func() int // bytes of one reply
	// Receivers counts the subscribers of this member that a message will reach. A script needs a number
	// before the origin has published anything.
	Receivers func(channel string, shard bool) int
	Logger    *slog.Logger
}

// A PrimaryExecutor carries out the requests that other members forward to the primary, in a session of
// this member's Keyspace. Its Handle is an order.Handler.
type PrimaryExecutor struct {
	config  PrimaryConfig
	session *keyspace.Session
	runner  command.Runner
	out     wire.Writer

	// Of the current request.
	request  *order.Request
	readOnly bool

	// Of the current unit.
	outcome   outcome
	published int // bytes in outcome.publish
}

// maxMessages bounds what one forwarded command or transaction may publish.
const maxMessages = 16 << 20

// Why a unit has not been carried out.
var (
	errUnloaded = errors.New("a region is being loaded")
	errBound    = errors.New("the script uses a key of a region that is not ordered, and has not named it in KEYS")
)

// NewPrimaryExecutor returns a PrimaryExecutor. id is that of its session.
func NewPrimaryExecutor(c PrimaryConfig, id uint64) *PrimaryExecutor {
	x := &PrimaryExecutor{config: c, session: c.Keyspace.NewSession(context.Background(), id, primaryHost{})}
	x.runner = command.Runner{
		Session: x.session,
		Table:   c.Table,
		Host:    primaryHost{x},
		Scripts: &command.Scripts{Private: true}, // the origin has replaced the hashes that it knows
		Logger:  c.Logger,
	}
	return x
}

// Handle carries out the first units of a request, and answers with their outcomes.
func (x *PrimaryExecutor) Handle(r *order.Request) {
	in := valuecodec.Reader{Rest: borrow.String(r.Payload)}
	database, ok := x.configure(in.Text())
	if !ok {
		r.Decline()
		return
	}
	x.request = r
	defer x.release()
	x.session.InGroup(func() { x.handleUnits(&in, database) })
}

func (x *PrimaryExecutor) release() {
	x.request = nil
	x.outcome = outcome{}
	if cap(x.out.B) > wire.MaxKeptBuffer {
		x.out.B = nil
	}
}

// configure is the inverse of the settings in Sender.encode. It fails if the origin has another map of
// databases.
func (x *PrimaryExecutor) configure(settings string) (database int64, ok bool) {
	r := valuecodec.Reader{Rest: settings}
	x.out.RESP3 = readFlag(&r)
	x.readOnly = readFlag(&r)
	x.out.Limit = min(x.config.AnswerLimit(), cache.MaxValue)
	sum := r.Uint64()
	x.session.Origin = r.Uint64()
	database = int64(r.Uvarint())
	return database, r.Bad == "" && sum == x.config.Keyspace.MapSum()
}

func (x *PrimaryExecutor) handleUnits(in *valuecodec.Reader, database int64) {
	began := time.Now()
	var reply []byte
	x.session.Preempt = 0
	for {
		err := x.runUnit(in, database)
		waiter := x.session.TakeWaiter()
		switch {
		case waiter != nil: // an origin sends a command that may block alone
			x.park(waiter)
			return
		case err == nil:
			reply = x.outcome.append(reply)
		case len(reply) > 0: // the origin sends the rest again
		case err == errUnloaded:
			x.request.Defer()
			return
		default:
			x.request.Decline()
			return
		}
		x.session.ServeWaiters()
		x.session.Preempt = 1 // a slow script sends the group so far, which must have the answer for these writes
		if err != nil || in.Rest == "" || len(reply) >= maxBatchBytes || time.Since(began) >= timeSlice {
			x.request.Answer(reply)
			return
		}
	}
}

// park leaves a blocked pop to the session that writes one of its keys.
func (x *PrimaryExecutor) park(w *keyspace.Waiter) {
	r, resp3 := x.request, x.out.RESP3
	r.Park(w.Delegate(func(reply []byte, err error) {
		if err != nil {
			failure := wire.Writer{RESP3: resp3}
			failure.Error(command.ReplyOf(err))
			reply = failure.B
		}
		o := outcome{reply: borrow.String(reply)}
		r.Answer(o.append(nil))
	}))
}

// runUnit has written nothing if it fails.
func (x *PrimaryExecutor) runUnit(in *valuecodec.Reader, database int64) error {
	u, ks := readUnit(in), x.session
	selected := ks.TrySelect(database)
	if in.Bad != "" || !selected {
		return errBadUnit
	}
	requests := make([]command.Request, 0, 1)
	for _, args := range u.commands {
		cmd := x.config.Table.LookupValid(args)
		if cmd == nil || cmd.Has(command.Connection) {
			return errBadUnit
		}
		requests = append(requests, command.Request{Command: cmd, Args: args})
	}
	if err := command.Preview(ks, requests, x.admit); err != nil {
		return err
	}
	changed, err := x.watchedChanged(u.watched)
	if err != nil {
		return err
	}
	x.outcome, x.published = outcome{}, 0
	x.out.Truncate(0)
	ks.Hits, ks.Misses = 0, 0
	ks.ReadClock()
	switch {
	case changed:
		x.out.NullArray()
	case u.multi:
		x.runTransaction(requests)
	case len(requests) == 1:
		x.runCommand(requests[0])
	default:
		return errBadUnit
	}
	ks.EndRequest()
	x.outcome.reply = borrow.String(x.out.B)
	x.outcome.hits, x.outcome.misses = uint64(ks.Hits), uint64(ks.Misses)
	return x.cancellation()
}

func (x *PrimaryExecutor) runCommand(q command.Request) {
	several := q.Command.Has(command.Atomic) || q.Command.ReadsSeveral(q.Args)
	if several && !q.Command.Has(command.Script) {
		x.session.Lock()
		defer x.session.Unlock()
	}
	x.runner.Run(q.Command, &x.out, q.Args)
}

// cancellation returns why a script has to start again.
func (x *PrimaryExecutor) cancellation() error {
	why := x.session.Transaction().TakeCancellation()
	if errors.Is(why, cache.ErrLoading) {
		return errUnloaded
	}
	return why
}

// admit fails unless all regions of a request are ordered here too, and loaded.
func (x *PrimaryExecutor) admit(q command.Request) error {
	ks := x.session
	if !x.request.Local() && !ordersOnly(ks, q.Command, q.Args) {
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

func (x *PrimaryExecutor) watchedChanged(keys []watchedKey) (bool, error) {
	var list keyspace.Watchlist
	for _, w := range keys {
		name := valuecodec.Reader{Rest: w.name}
		r := x.config.Keyspace.RegionNamed(name.Text())
		switch {
		case r == nil || !r.HasCommonVersions():
			return false, errBound
		case r.WhyUnloaded() != nil:
			return false, errUnloaded
		}
		list.Set(keyspace.Key{Region: r, Name: name.Rest}, w.version)
	}
	return list.Changed(), nil
}

func (x *PrimaryExecutor) runTransaction(requests []command.Request) {
	err := x.runner.Exec(&x.out, requests, func() error {
		x.published = 0
		return x.runner.RunQueued(&x.out, requests, func(command.Request) {})
	})
	if err != nil {
		x.out.Truncate(0)
		x.runner.Fail(&x.out, err)
	}
}

// primaryHost is the command.Host of a PrimaryExecutor, which has no connection.
type primaryHost struct{ x *PrimaryExecutor }

func (primaryHost) String() string   { return "forwarded" }
func (primaryHost) Failed(error)     {} // the origin counts the reply
func (primaryHost) Subscribed() bool { return false }
func (primaryHost) Unwatch()         {}

func (primaryHost) Watch(*wire.Writer, [][]byte) error { return errBadUnit }

func (primaryHost) Interruptible(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	cancel() // nothing may wait under the gate
	return ctx, cancel
}

// AdmitFromScript keeps a script from what only its origin has. It starts again there.
func (h primaryHost) AdmitFromScript(cmd *command.Command, args [][]byte) error {
	ks := h.x.session
	if h.x.readOnly {
		if err := cmd.CheckReadOnlyUser(args); err != nil {
			return err
		}
	}
	if !cmd.TouchesData() || ordersOnly(ks, cmd, args) {
		return nil
	}
	if ReachOf(ks, cmd, args).Forwarded() {
		return keyspace.ErrCrossRegion
	}
	if h.x.request.Local() {
		return nil
	}
	ks.Transaction().Cancel(errBound)
	return errBound
}

// Publish leaves a message to the origin: it must not be seen before the commit.
func (h primaryHost) Publish(args [][]byte, shard bool) (receivers int, err error) {
	x := h.x
	if err := command.CheckMessage(len(args[1]) + len(args[2])); err != nil {
		return 0, err
	}
	x.published += wire.Size(args)
	if x.published > maxMessages {
		return 0, wire.OverLimit("a transaction or script may publish %d MiB", maxMessages>>20)
	}
	kept := make([][]byte, len(args))
	for i, arg := range args {
		kept[i] = bytes.Clone(arg)
	}
	publish := func() { x.outcome.publish = append(x.outcome.publish, kept) }
	postponed := x.session.Transaction().AtCommit(wire.Size(args), publish)
	if !postponed {
		publish()
	}
	return x.config.Receivers(borrow.String(args[1]), shard), nil
}
