// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// Config configures a handler. All fields are required.
type Config struct {
	Keyspace *keyspace.Keyspace
	Scripts  *command.Scripts // of the node
	// Publish carries out PUBLISH in a session. It calls sent if the reply has to wait for the message.
	Publish func(ks *keyspace.Session, args [][]byte, shard bool, sent func()) (receivers int, err error)
	// Barrier waits until the peers have what this member has written to replicated regions.
	Barrier func(context.Context) error
	// AdmitReply returns why a session has no memory for a reply of a size. It may be nil.
	AdmitReply func(ks *keyspace.Session, size int) error
}

// sessionID is that of forwarded commands. Those of clients count up from 1.
const sessionID = math.MaxUint32

// maxReply fits a message of the order.
const maxReply = 3 << 29

// NewHandler returns the handler of replication.RESP. It runs the commands of other members in a session of
// this member's Keyspace.
func NewHandler(e forward.ExecutorConfig, c Config) replication.Handler {
	s := &primaryScope{config: c, originKeyspaces: map[uint64]*keyspace.Keyspace{}}
	s.session = c.Keyspace.NewSession(context.Background(), sessionID, s)
	s.session.Repeated = true
	s.Out.Admit = c.admitter(s.session)
	x := forward.NewExecutor(e, s, s.session)
	return func(r *replication.Request) {
		s.request, s.relayed = r, r.Relayed()
		defer s.release()
		decoded, found := r.Decoded.(*forward.Decoded)
		if !found {
			decoded = forward.Decode(e.Table, borrow.String(r.Payload))
		}
		r.Decoded = nil // a request that is postponed runs again
		s.session.InGroup(func() { s.finish(x.Run(decoded)) })
	}
}

// NewDecoder returns the decoder that goes with such a handler.
func NewDecoder(table *command.Table) replication.Decoder {
	return func(payload string) any { return forward.Decode(table, payload) }
}

// A primaryScope is the forward.Scope of a group. It takes nothing back, so it checks a unit before that runs.
type primaryScope struct {
	forward.Caller
	config          Config
	session         *keyspace.Session
	originKeyspaces map[uint64]*keyspace.Keyspace // the maps of other members, by their sums

	pipeline

	// Of the current request.
	request  *replication.Request
	database int64
	relayed  bool
	origin   keyspace.OriginHost
	bound    *boundRun    // nil unless it is a BoundRequest
	await    func() error // what its last unit waits for after the commit, or nil

	// For light hosts (light.go).
	prepared        bool // it has had its first units
	invalidating    bool // the next units wait for their keys
	grantCandidates []grantCandidate

	// For a backing tier (tier.go).
	needsFetch bool            // the next units wait for their keys
	fetched    bool            // the request has waited for them
	listing    command.Request // the unit that has to run outside the group
}

func (s *primaryScope) release() {
	if s.bound != nil && s.bound.originKeyspace != nil {
		s.bound.originKeyspace.EndRequest()
	}
	s.request, s.bound, s.await = nil, nil, nil
	keyspace.EndBatch(s.session)
	s.needsFetch, s.listing = false, command.Request{}
	clear(s.grantCandidates)
	s.prepared, s.invalidating, s.grantCandidates = false, false, s.grantCandidates[:0]
}

// Why a unit has not been carried out.
var (
	errOtherMap = errors.New("the origin has another map of databases")
	errParked   = errors.New("the command waits for an item")
	errNoScript = errors.New("the primary lacks the script")
	errUnloaded = errors.New("the data is being loaded")
	errBound    = errors.New("the script uses a key of a region that is not ordered, and has not named it in KEYS")
)

// finish ends a request with the results of the executor.
func (s *primaryScope) finish(reply []byte, err error) {
	s.request.NeedsReplicas = s.session.WritePermit.TakeQuorate()
	needsOrigin := err != nil && err != errUnloaded && err != keyspace.ErrPreempted && err != errInvalidating && err != keyspace.ErrMissed
	s.grantKeys()
	switch {
	case err == errParked: // an origin sends a command that may block alone
	case needsOrigin:
		s.answer(forward.AppendReturned(reply))
	case len(reply) > 0: // after an error the origin sends the rest again
		s.answer(reply)
	case err == errInvalidating:
		s.request.Postpone()
	case err == keyspace.ErrMissed:
		s.answerMissed()
	default:
		s.request.Defer()
	}
}

func (s *primaryScope) answer(reply []byte) {
	answerAfter(s.request, reply, keyspace.TakeDeferred(s.session), s.await, s.bound != nil)
}

// answerAfter answers a request when delay and await have returned. Either may be nil.
func answerAfter(r *replication.Request, reply []byte, delay func(), await func() error, bound bool) {
	if await == nil {
		r.AnswerDelayed(reply, delay)
		return
	}
	r.AnswerAfter(func() []byte {
		if delay != nil {
			delay()
		}
		return awaitAcknowledgement(reply, await, bound)
	})
}

// awaitAcknowledgement calls await. Its error becomes the reply of the last unit.
func awaitAcknowledgement(reply []byte, await func() error, bound bool) []byte {
	err := await()
	if err == nil {
		return reply
	}
	return forward.ReplaceLast(reply, func(result string) string {
		if bound { // the origin has to make its writes all the same
			return result + errorReply(err)
		}
		return errorReply(err)
	})
}

func errorReply(err error) string {
	var w wire.Writer
	w.Error(command.ReplyOf(err))
	return string(w.B)
}

// Configure is the inverse of primary.AppendSettings.
func (s *primaryScope) Configure(settings string) error {
	r := valuecodec.Reader{Rest: settings}
	sum := r.Uint64()
	s.session.Origin = r.Uint64()
	s.session.Preempt = 0
	s.database = int64(r.Uvarint())
	s.origin = keyspace.OriginHost{LacksReplicas: r.Byte() != 0, LacksRoom: r.Byte() != 0, Ahead: int64(r.Uvarint64())}
	s.session.OriginHost = &s.origin
	s.Out.SetCeiling(int(min(s.request.OriginRoom()/wire.ReplyCopies, maxReply)))
	space := s.config.Keyspace
	switch {
	case r.Bad != "":
		return forward.ErrBadUnit
	case r.Rest != "":
		s.request.KeepPayload() // a guest keeps the names of its map
		s.configureBound(r.Rest)
		return nil
	case sum != space.MapSum():
		space = s.originKeyspaces[sum]
	}
	if space == nil {
		return errOtherMap
	}
	space.Visit(s.session)
	return nil
}

func (s *primaryScope) Run(u *forward.Unit, wellFormed bool) error {
	if s.invalidating {
		return errInvalidating
	}
	if s.needsFetch {
		return keyspace.ErrMissed
	}
	if s.bound != nil {
		return s.runBound(u, wellFormed)
	}
	selected := s.session.TrySelect(s.database)
	if !wellFormed || !selected {
		return forward.ErrBadUnit
	}
	err := s.runUnit(u)
	switch waiter := s.session.TakeWaiter(); {
	case waiter == nil:
	case waiter.FromEnd: // the origin must know the ID, or it would miss the entries between two primaries
		waiter.Cancel()
		s.HandBack(u.Commands[0], waiter.Timeout)
	default:
		s.park(waiter)
		return errParked
	}
	return err
}

func (s *primaryScope) EndUnit() (written int) {
	s.session.ServeWaiters()
	s.session.Preempt = 1 // a slow script sends the group so far, which must have the answer for these writes
	crowded := keyspace.DeferAcks(s.session)
	s.await = keyspace.TakeAcks(s.session)
	if s.bound != nil {
		s.await = s.bound.withBarrier(s.await, s.config.Barrier)
	}
	if s.await != nil || crowded { // it ends the request, so that a failure is that of the last unit
		return cache.MaxValue
	}
	return 0
}

// park leaves a blocked read to the session that writes one of its keys.
func (s *primaryScope) park(w *keyspace.Waiter) {
	r := s.request
	r.Park(w.Delegate(s.session.WritePermit.Term(), func(reply []byte, err error) {
		if w.Missed() {
			r.Repeat()
			return
		}
		if err != nil {
			reply = []byte(errorReply(err))
		}
		delay, await := w.TakeWaits()
		answerAfter(r, forward.ReplyOf(reply), delay, await, false)
	}))
}

// runUnit has written nothing if it fails.
func (s *primaryScope) runUnit(u *forward.Unit) error {
	ks := s.session
	requests := slices.Grow(make([]command.Request, 0, 1), len(u.Commands))
	for _, args := range u.Commands {
		cmd := u.Single
		if cmd == nil {
			cmd = s.lookup(args)
		}
		if cmd == nil || cmd.Has(command.Connection) {
			return forward.ErrBadUnit
		}
		requests = append(requests, command.Request{Command: cmd, Args: args})
	}
	if err := command.Preview(ks, requests, s.admit); err != nil {
		return err
	}
	if err := s.findScript(u, requests); err != nil {
		return err
	}
	changed, err := s.watchedChanged(u.Watched)
	if err != nil {
		return err
	}
	if s.relayed && s.bound == nil && !slices.ContainsFunc(requests, runsOnce) {
		return s.runRelayed(u, requests, changed)
	}
	return s.runChecked(u, requests, changed)
}

// maxRelayed bounds the reply to a relayed read, if the limit of replies is higher. A reply is copied several times on
// its way to the link, outside the clients' budget, so a host that returns could else exhaust the primary's memory.
const maxRelayed = 8 << 20

// errLongReply returns a unit to its origin, which fetches such replies one at a time.
var errLongReply = errors.New("the reply is too long to be fetched beside others")

// runRelayed runs a unit that only reads, for an origin without a current copy.
func (s *primaryScope) runRelayed(u *forward.Unit, requests []command.Request, changed bool) error {
	limit, admit, tooLong := s.Out.Limit, s.Out.Admit, false
	s.Out.Limit, s.Out.Admit = min(limit, maxRelayed), func(int) error {
		tooLong = true // only a reply beyond the limit asks for more
		return wire.TooLong(maxRelayed)
	}
	err := s.runChecked(u, requests, changed)
	s.Out.Limit, s.Out.Admit = limit, admit
	if err == nil && tooLong {
		return errLongReply
	}
	return err
}

// runChecked runs a unit that is within reach. changed says that a watched key has.
func (s *primaryScope) runChecked(u *forward.Unit, requests []command.Request, changed bool) error {
	ks := s.session
	ks.Hits, ks.Misses = 0, 0
	s.readClock(requests)
	refusal := CheckReplicasOfAll(ks, requests)
	if refusal == nil && slices.ContainsFunc(requests, needsMemory) {
		refusal = ks.CheckMemory()
	}
	if refusal == nil && len(requests) == 1 && len(s.request.Payload) > wire.MaxKeptBuffer {
		refusal = ks.ReserveToStore(requests[0].Command.Work(requests[0].Args))
	}
	switch {
	case refusal != nil && u.Multi:
		s.Runner.Fail(&s.Out, command.Aborted(refusal))
	case refusal != nil:
		s.Runner.Fail(&s.Out, refusal)
	case changed, ks.Missed():
		s.Out.NullArray()
	case u.Multi:
		s.runTransaction(requests)
	case len(requests) == 1 && s.bound != nil:
		s.runInWriteBuffer(requests[0])
	case len(requests) == 1:
		s.runCommand(requests[0])
	default:
		return forward.ErrBadUnit
	}
	ks.EndRequest()
	if ks.Missed() {
		s.noteMiss(u, requests)
		return keyspace.ErrMissed
	}
	if s.request.FromLight() && s.bound == nil {
		s.noteGrantCandidates(requests)
	}
	return s.cancellation()
}

// findScript precedes each unit. That of a transaction has the texts of its scripts.
func (s *primaryScope) findScript(u *forward.Unit, requests []command.Request) error {
	var sum []byte
	if !u.Multi && len(requests) == 1 {
		sum = requests[0].Command.ScriptHash(requests[0].Args)
	}
	found := s.Runner.Scripts.Borrow(sum, s.config.Scripts)
	if sum != nil && !found {
		return errNoScript
	}
	return nil
}

// runsOnce reports whether a command cannot be taken back and sent again.
func runsOnce(q command.Request) bool {
	return q.Command.Replicates() || q.Command.Has(command.Blocking)
}

func needsMemory(q command.Request) bool { return q.Command.Has(command.DenyOOM) }

func (s *primaryScope) runCommand(q command.Request) {
	several := q.Command.Has(command.Atomic) || q.Command.ReadsSeveral(q.Args)
	if several && !q.Command.Has(command.Script) {
		s.session.Lock()
		defer s.session.Unlock()
	}
	s.runMeasured(q)
}

// cancellation returns why a script has to start again.
func (s *primaryScope) cancellation() error {
	why := s.session.Transaction().TakeCancellation()
	if errors.Is(why, cache.ErrLoading) {
		return errUnloaded
	}
	return why
}

// checkReach fails for a request that uses a region which this member cannot use for its origin.
func (s *primaryScope) checkReach(cmd *command.Command, args [][]byte) (err error) {
	switch {
	case usesOnlyDatabases(s.session, cmd, args):
		return nil
	case s.bound == nil:
		return errBound
	}
	for _, r := range cmd.Regions(nil, s.session, args) {
		err = cmp.Or(err, r.Conflict())
	}
	return err
}

// admit fails unless all regions of a request are within reach, and loaded.
func (s *primaryScope) admit(q command.Request) error {
	ks := s.session
	if err := s.checkReach(q.Command, q.Args); err != nil {
		return err
	}
	if !q.Command.TouchesData() {
		return nil
	}
	loaded := (ks.KnownLoaded() || ks.CheckLoaded()) && !q.Command.Has(command.OtherDatabases)
	if !loaded && !q.Command.Regions(nil, ks, q.Args).Loaded() {
		return errUnloaded
	}
	return nil
}

func (s *primaryScope) watchedChanged(keys []forward.WatchedKey) (changed bool, err error) {
	if s.bound != nil {
		return s.bound.watchedChanged(s.session)
	}
	for _, w := range keys {
		name := valuecodec.Reader{Rest: w.Name}
		r := s.session.Keyspace().RegionNamed(name.Text())
		switch {
		case r == nil || !r.HasCommonVersions():
			return false, errBound
		case r.WhyUnloaded() != nil:
			return false, errUnloaded
		}
		changed = changed || keyspace.Key{Region: r, Name: name.Rest}.Version() != w.Version
	}
	return changed, nil
}

func (s *primaryScope) runTransaction(requests []command.Request) {
	err := s.Runner.Exec(&s.Out, requests, func() error {
		s.bound.restart()
		return s.Runner.RunQueued(&s.Out, requests, s.beginCommand)
	})
	if err != nil {
		s.Out.Truncate(0)
		s.Runner.Fail(&s.Out, err)
	}
}

func (*primaryScope) String() string { return "forwarded" }

// Watch is never forwarded: an origin that lacks the versions asks for them by BoundRequest.Watch.
func (*primaryScope) Watch(*wire.Writer, [][]byte) error { return forward.ErrBadUnit }

// AdmitFromScript keeps a script from what only its origin has. It starts again as a BoundRequest.
func (s *primaryScope) AdmitFromScript(cmd *command.Command, args [][]byte) error {
	ks := s.session
	if s.origin.LacksReplicas && PlaceOf(ks, cmd, args) != Anywhere {
		return keyspace.ErrNoReplicas
	}
	if err := CheckReplicas(ks, cmd, args); err != nil {
		return err
	}
	s.bound.noteReads(ks, cmd, args)
	if !cmd.TouchesData() || usesOnlyDatabases(ks, cmd, args) {
		return nil
	}
	if forward.ReachOf(ks, cmd, args).Forwarded() {
		return keyspace.ErrCrossRegion
	}
	err := s.checkReach(cmd, args)
	if err != nil {
		ks.Transaction().Cancel(err)
	}
	return err
}

func (s *primaryScope) Publish(args [][]byte, shard bool) (receivers int, err error) {
	return s.config.Publish(s.session, args, shard, s.notePublished)
}

func (s *primaryScope) notePublished() { s.NotePublished(s.request.Publishes()) }
