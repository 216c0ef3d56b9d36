// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// Config configures a handler. All fields except AdmitReply are required.
type Config struct {
	Keyspace *keyspace.Keyspace
	Scripts  *command.Scripts // the node's script cache
	// Publish executes PUBLISH in a session. It calls sent if the reply has to wait for the
	// message's delivery.
	Publish func(ks *keyspace.Session, args [][]byte, shard bool, sent func()) (receivers int, err error)
	// Barrier waits until the peers have received this host's writes to replicated regions.
	Barrier func(context.Context) error
	// AdmitReply returns an error if a session does not have the memory for a reply of this size.
	// It may be nil.
	AdmitReply func(ks *keyspace.Session, size int) error
}

// sessionID is the ID of the session that runs forwarded commands. Client sessions count up from 1.
const sessionID = math.MaxUint32

// maxReply is the size limit of a reply, chosen to fit in one replication message.
const maxReply = 3 << 29

// NewHandler returns the handler of the replication.RESP service. It runs commands forwarded by
// other hosts in a session of this host's Keyspace.
func NewHandler(e forward.ExecutorConfig, c Config) replication.Handler {
	s := &primaryScope{config: c, originKeyspaces: map[uint64]*keyspace.Keyspace{}}
	s.session = c.Keyspace.NewSession(context.Background(), sessionID, s)
	s.session.RetriesMisses = true
	s.Out.Admit = c.admitter(s.session)
	x := forward.NewExecutor(e, s, s.session)
	return func(r *replication.Request) {
		s.request, s.relayed, s.onlyReads = r, r.Relayed(), true
		defer s.release()
		decoded, found := r.Decoded.(*forward.Decoded)
		if !found {
			decoded = forward.Decode(e.Table, borrow.String(r.Payload))
		}
		// A Decoded can run only once, so a postponed request must be decoded again.
		r.Decoded = nil
		s.session.InGroup(func() { s.finish(x.Run(decoded)) })
	}
}

// NewDecoder returns the decoder that prepares requests for the handler from NewHandler.
func NewDecoder(table *command.Table) replication.Decoder {
	return func(payload string) any { return forward.Decode(table, payload) }
}

// A primaryScope is the forward.Scope that runs forwarded commands on the primary, under the
// exclusive command lock. It cannot roll back a unit (a command or transaction), so it checks each
// unit before running it.
type primaryScope struct {
	forward.Caller
	config          Config
	session         *keyspace.Session
	originKeyspaces map[uint64]*keyspace.Keyspace // other hosts' database maps, by MapSum

	pipeline

	// State of the current request.
	request  *replication.Request
	database int64
	relayed  bool
	// onlyReads is true while all units have been relayed reads, whose keys are noted in the session.
	onlyReads bool
	origin    keyspace.OriginHost
	bound     *boundRun    // nil unless the request is a BoundRequest
	await     func() error // the last unit's wait for acknowledgements after the commit, or nil

	// For light hosts (light.go).
	prepared        bool // Prepare has been called for the request's first units
	invalidating    bool // the next units must wait for other hosts; see invalidateNextUnits
	grantCandidates []grantCandidate

	// For a backing tier (tier.go).
	needsFetch bool // the next units must wait for keys from the tier
	fetched    bool // the request is resuming after such a wait
	// a command such as DBSIZE that must query the tier after the command lock is released
	listing command.Request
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

// Reasons why a unit was not executed.
var (
	errOtherMap = errors.New("the origin has another map of databases")
	errParked   = errors.New("the command waits for an item")
	errNoScript = errors.New("the primary lacks the script")
	errUnloaded = errors.New("the data is being loaded")
	errBound    = errors.New("the script uses a key of a region that is not ordered, and does not list it in KEYS")
)

// finish answers, postpones or defers the current request, depending on the executor's results.
func (s *primaryScope) finish(reply []byte, err error) {
	s.request.NeedsReplicas = s.session.WritePermit.TakeNeedsReplicas()
	// A blocking command is answered by the session that serves it, which may use any database.
	s.request.Relaxed = s.session.WritePermit.TakeRelaxed() && s.bound == nil && err == nil
	sawUncommitted := s.session.WritePermit.TakeUncommittedReads()
	s.request.ReadsCommitted = s.onlyReads && s.bound == nil && err == nil && !sawUncommitted
	needsOrigin := err != nil && err != errUnloaded && err != keyspace.ErrPreempted && err != errInvalidating && err != keyspace.ErrMissed
	s.grantKeys()
	switch {
	// A blocking command is waiting, and is answered when it is served. The request has nothing
	// else to answer, because blocking commands are sent alone.
	case err == errParked:
	case needsOrigin:
		s.answer(forward.AppendReturned(reply))
	// Answer the units that ran. If an error stopped the request, the origin sends the rest again.
	case len(reply) > 0:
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

// answerAfter answers r once delay and await have returned. Either function may be nil.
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

// awaitAcknowledgement calls await, and returns reply. If await fails, its error becomes the reply
// of the last unit.
func awaitAcknowledgement(reply []byte, await func() error, bound bool) []byte {
	err := await()
	if err == nil {
		return reply
	}
	return forward.ReplaceLast(reply, func(result string) string {
		// A BoundRequest's result contains writes that its sender must still apply, so append the
		// error to the result instead of replacing it.
		if bound {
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

// Configure decodes the settings written by primaryTarget.AppendSettings, and switches the session
// to the origin's database map.
func (s *primaryScope) Configure(settings string) error {
	r := valuecodec.Reader{Rest: settings}
	sum := r.Uint64()
	s.session.Origin = r.Uint64()
	s.session.Preempt = 0
	s.database = int64(r.Uvarint())
	s.origin = keyspace.OriginHost{LacksReplicas: r.Byte() != 0, LacksRoom: r.Byte() != 0, Ahead: int64(r.Uvarint64())}
	s.session.OriginHost = &s.origin
	s.Out.SetCeiling(int(min(s.request.OriginFreeMemory()/wire.ReplyCopies, maxReply)))
	space := s.config.Keyspace
	switch {
	case r.Bad != "":
		return forward.ErrBadUnit
	case r.Rest != "":
		// This is a BoundRequest, and its extra data follows. The keyspace built from that data
		// refers to the payload, so keep the payload from being reused.
		s.request.KeepPayload()
		s.configureBound(r.Rest)
		return nil
	case sum != space.MapSum():
		space = s.originKeyspaces[sum]
	}
	if space == nil {
		return errOtherMap
	}
	space.AttachSession(s.session)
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
	selected := s.selectFor(*u)
	if !wellFormed || !selected {
		return forward.ErrBadUnit
	}
	err := s.runUnit(u)
	switch waiter := s.session.TakeWaiter(); {
	case waiter == nil:
	// The read waits for new stream entries ($). Hand it back with $ resolved to an ID. If the
	// client's host resent $ after a failover, it would miss the entries added in between.
	case waiter.FromEnd:
		waiter.Cancel()
		s.HandBack(u.Commands[0], waiter.Timeout)
	default:
		s.park(waiter)
		return errParked
	}
	return err
}

func (s *primaryScope) EndUnit() (written int) {
	keyspace.ServeWaitersAfter(s.session, s.request.Origin())
	// If a later unit of this request runs a slow script, stop it at once, so that it restarts in a
	// new request. A slow script sends the writes made so far to the replicas, which must not get
	// them without their replies.
	s.session.Preempt = 1
	crowded := keyspace.DeferAcks(s.session)
	s.await = keyspace.TakeAcks(s.session)
	if s.bound != nil {
		s.await = s.bound.withBarrier(s.await, s.config.Barrier)
	}
	// If the reply must wait for acknowledgements, end the request by reporting a huge size. A
	// failed wait then affects only the last unit's reply.
	if s.await != nil || crowded {
		return cache.MaxValue
	}
	return 0
}

// park suspends the request until a session that writes one of its keys serves the blocked read.
func (s *primaryScope) park(w *keyspace.Waiter) {
	r, took := s.request, s.session.Stopwatch.Read()
	r.Park(w.Delegate(r, s.session.WritePermit.Term(), func(reply []byte, err error) {
		if w.Missed() || w.ClientGone() {
			r.Repeat()
			return
		}
		if err != nil {
			reply = []byte(errorReply(err))
		}
		delay, await := w.TakeWaits()
		answerAfter(r, forward.ReplyOf(reply, took), delay, await, false)
	}))
}

// runUnit checks and runs one unit. If it returns an error, it has written nothing.
func (s *primaryScope) runUnit(u *forward.Unit) error {
	ks := s.session
	requests := slices.Grow(make([]command.Request, 0, 1), len(u.Commands))
	for _, args := range u.Commands {
		cmd := u.Single
		if cmd == nil {
			cmd = s.lookup(args)
		}
		if cmd == nil || (cmd.Has(command.Connection) && !(u.Multi && cmd.ChangesLibraries(args))) {
			return forward.ErrBadUnit
		}
		requests = append(requests, command.Request{Command: cmd, Args: args})
	}
	// Before any command runs, make all checks that can send the unit back unexecuted.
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
	isRelayedRead := s.relayed && s.bound == nil && !slices.ContainsFunc(requests, runsOnce)
	s.onlyReads = s.onlyReads && isRelayedRead && len(u.Watched) == 0
	if isRelayedRead {
		return s.runRelayed(u, requests, changed)
	}
	return s.runChecked(u, requests, changed)
}

// maxRelayed bounds the reply to a read that a host relays because its replica is not in sync. A
// reply is copied several times on its way to the link, outside the clients' memory budget. Without
// this bound, a restarted host that relays all its reads could exhaust the primary's memory.
const maxRelayed = 8 << 20

// errLongReply sends a relayed read back because its reply exceeds maxRelayed. The sender then
// requests such long replies one at a time.
var errLongReply = errors.New("the reply is too long to be relayed together with other replies")

// runRelayed runs a read-only unit for an origin that has no lease, with the reply
// limited to maxRelayed.
func (s *primaryScope) runRelayed(u *forward.Unit, requests []command.Request, changed bool) error {
	command.Preview(s.session, requests, func(q command.Request) error {
		NoteReads(s.session, q.Command, q.Args)
		return nil
	})
	limit, admit, tooLong := s.Out.Limit, s.Out.Admit, false
	s.Out.Limit, s.Out.Admit = min(limit, maxRelayed), func(int) error {
		tooLong = true // Admit is called only for a reply that exceeds the limit.
		return wire.TooLong(maxRelayed)
	}
	err := s.runChecked(u, requests, changed)
	s.Out.Limit, s.Out.Admit = limit, admit
	if err == nil && tooLong {
		return errLongReply
	}
	return err
}

// runChecked runs a unit that has passed the checks of runUnit. changed is true if a watched key
// has changed.
func (s *primaryScope) runChecked(u *forward.Unit, requests []command.Request, changed bool) error {
	ks := s.session
	ks.Hits, ks.Misses = 0, 0
	s.readClock(requests)
	refusal := checkResources(ks, requests)
	if refusal == nil && len(requests) == 1 && len(s.request.Payload) > wire.MaxKeptBuffer {
		refusal = ks.ReserveToStore(requests[0].Command.EstimateMemory(requests[0].Args))
	}
	if refusal == nil && s.bound != nil {
		refusal = s.bound.watchErr
	}
	s.Runner.Meter.Rejected = refusal != nil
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
	// If a key was not in memory, the unit has had no effect and must run again.
	if ks.Missed() {
		s.noteMiss(u, requests)
		return keyspace.ErrMissed
	}
	if s.request.FromLight() && s.bound == nil {
		s.noteGrantCandidates(requests)
	}
	return s.cancellation()
}

// findScript makes the script that a single command refers to by hash available to the runner, or
// returns errNoScript. It must be called before each unit. Transactions always include the text of
// their scripts.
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

// runsOnce reports whether a command has effects or blocks, so that it cannot be abandoned and sent
// again.
func runsOnce(q command.Request) bool {
	return q.Command.Replicates() || q.Command.Has(command.Blocking)
}

// checkResources refuses a unit as a whole if memory, disks or replicas are lacking. Like Redis, it
// reports the lack of memory first.
func checkResources(ks *keyspace.Session, requests []command.Request) error {
	if err := command.CheckMemoryOfAll(ks, requests); err != nil {
		return err
	}
	return CheckWritableOfAll(ks, requests)
}

func (s *primaryScope) runCommand(q command.Request) {
	// The request's group already excludes other commands. Lock also suspends expiry and eviction.
	switch q.Command.Isolation(q.Args, true) {
	case command.Exclusive, command.OneInstant:
		s.session.Lock()
		defer s.session.Unlock()
	}
	s.runMeasured(q)
}

// cancellation returns the reason why the unit's script was cancelled and has to run again, or nil.
func (s *primaryScope) cancellation() error {
	why := s.session.Transaction().TakeCancellation()
	if errors.Is(why, cache.ErrLoading) {
		return errUnloaded
	}
	return why
}

// checkReach returns an error if the command uses a region that the primary cannot access on behalf
// of the forwarding host.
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

// admit returns an error unless all regions that a command uses are accessible and loaded.
func (s *primaryScope) admit(q command.Request) error {
	ks := s.session
	if err := s.checkReach(q.Command, q.Args); err != nil {
		return err
	}
	if !q.Command.TouchesData() {
		return nil
	}
	s.confirmIfNeeded(q.Command, q.Args)
	loaded := (ks.KnownLoaded() || ks.CheckLoaded()) && !q.Command.Has(command.OtherDatabases)
	if !loaded && !q.Command.Regions(nil, ks, q.Args).Loaded() {
		return errUnloaded
	}
	return nil
}

// confirmIfNeeded makes the reply independent of clocks, if a command uses an exact region.
func (s *primaryScope) confirmIfNeeded(cmd *command.Command, args [][]byte) {
	if footprintOf(s.session, cmd, args).confirms {
		s.request.Confirm()
	}
}

func (s *primaryScope) watchedChanged(keys []forward.WatchedKey) (changed bool, err error) {
	if s.bound != nil {
		return s.bound.watchedChanged(s.session, s.request)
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
		if r.Confirms {
			s.request.Confirm()
		}
		changed = changed || keyspace.Key{Region: r, Name: name.Rest}.Version() != w.Version
	}
	return changed, nil
}

func (s *primaryScope) runTransaction(requests []command.Request) {
	defer s.Runner.TakeDraft()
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

// Watch always fails, because WATCH is never forwarded. A host that needs the primary's versions
// uses BoundRequest.Watch.
func (*primaryScope) Watch(*wire.Writer, [][]byte) error { return forward.ErrBadUnit }

// AdmitFromScript checks a command called by a script. If the command needs a region that only the
// forwarding host has, the script is cancelled. That host then sends it again with the region's
// data, as a BoundRequest.
func (s *primaryScope) AdmitFromScript(cmd *command.Command, args [][]byte) error {
	ks := s.session
	if s.origin.LacksReplicas && writesDatabase(ks, cmd, args) {
		return keyspace.ErrNoReplicas
	}
	if err := CheckWritable(ks, cmd, args); err != nil {
		return err
	}
	if s.onlyReads {
		NoteReads(ks, cmd, args)
	}
	s.confirmIfNeeded(cmd, args)
	s.bound.noteReads(ks, cmd, args)
	if !cmd.TouchesData() || usesOnlyDatabases(ks, cmd, args) {
		return nil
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

func (s *primaryScope) notePublished() { s.NotePublished(s.request.MarkPublished()) }
