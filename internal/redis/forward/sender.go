// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A Client is the interface through which a Sender uses the client's connection.
type Client interface {
	// Restrictions returns the ACL user and command renames that apply to the client's scripts.
	// Denied reports a command that one of those scripts was not allowed to run.
	Restrictions() (*acl.User, acl.Renames)
	Denied(*acl.Denial)
	// Track is called before a command is forwarded, so that its keys can be tracked for
	// client-side caching.
	Track(cmd *command.Command, args [][]byte)
	// Record and RecordErrors receive what the executing host has measured.
	command.Recorder
	RecordErrors(command.ErrorCount)
	// RecordAction receives a flush or SWAPDB that has taken effect on the executing host.
	RecordAction(keyspace.Action)
	// Returned must answer a unit that the executing host sent back because it needs more data from
	// this host.
	Returned(u Unit)
	// NotePublished is called when a forwarded command has published messages that another node is
	// still delivering. The argument is that node, or 0 if it did not identify itself.
	// AwaitPublished waits for the delivery, because the next call may go to a different host and
	// overtake the messages.
	NotePublished(by cache.NodeID)
	AwaitPublished()
	// SendReplies sends what has been written so far.
	SendReplies()
	// SendLongReply sends what has been written so far, and then reply, which it does not copy. It is
	// not called while the client is muted.
	SendLongReply(reply string)
	// Muted reports whether the client has turned replies off. The result must not change while
	// commands are pending, and SendReplies must send nothing while it is true.
	Muted() bool

	// Closing reports whether the connection is about to close. Nothing more is sent after that.
	Closing() bool
	// CloseInDoubt closes the connection instead of replying, because the command's outcome is
	// unknown.
	CloseInDoubt(why error)
	// Conn returns the connection, so that a waiting request can be withdrawn when it ends.
	Conn() Conn

	// Suspend marks the client as blocked until resume is called. The returned context is cancelled
	// when the client should stop waiting, and GiveUp then writes the reply.
	Suspend(args [][]byte, timeout time.Duration) (_ context.Context, resume func())
	GiveUp(cause error)
	// Watch returns a context that is cancelled if the client hangs up before stop is called.
	Watch() (_ context.Context, stop func())
	// Abandoned reports whether the client hung up during a wait, and if so closes the connection.
	Abandoned() bool
	// OutwaitsImports reports whether the client's commands wait for an import without a time limit.
	OutwaitsImports() bool
	// Unlocked calls wait, and allows pub/sub messages and invalidations to be sent to the client
	// meanwhile.
	Unlocked(wait func())
}

// A Sender forwards the commands of one client to other hosts, and writes their replies. It is not
// safe for concurrent use. Arguments passed to it must stay valid while Pending reports true.
type Sender struct {
	client Client
	runner *command.Runner
	out    *wire.Writer

	// Repeating is set while commands are sent that have already run and been counted on this host,
	// whose writes a failover has discarded. They have waited for that failover, so they are sent only
	// while the client is still connected.
	Repeating bool

	// The pending commands, which will be sent together.
	target  Target // nil if there are no units
	units   []Unit
	singles [][][]byte // backing array for Unit.Commands of single-command units
	bytes   int        // total size of the pending arguments
	pop     *eagerPop  // set if the only unit comes from AddPop

	// the target whose commands are answered with LOADING, or nil; see RefuseRest
	refused  Target
	settings []byte // a buffer for encode
	notRun   bool   // the target returned ErrNotRun for the pending commands after Submit
	// the last reply was an array, which for EXEC means that the transaction ran
	executed bool

	submittedAt time.Duration  // when Submit was called, as a keyspace.Monotonic
	lap         command.Lap    // the delivered units whose time comes with a later outcome
	sample      command.Sample // a buffer for Client.Record
}

// NewSender returns a Sender that writes replies to out.
func NewSender(client Client, runner *command.Runner, out *wire.Writer) *Sender {
	return &Sender{client: client, runner: runner, out: out}
}

// maxBatchBytes bounds the bytes of several commands that are sent together, and of their outcomes.
const maxBatchBytes = 256 << 10

// Pending reports whether commands wait to be sent or answered. The Sender may be nil.
func (s *Sender) Pending() bool { return s != nil && len(s.units) > 0 }

// PendingFor reports whether commands for target are pending. s may be nil.
func (s *Sender) PendingFor(target Target) bool { return s.Pending() && s.target == target }

// Flush sends the pending commands and answers them. The Sender may be nil.
func (s *Sender) Flush() {
	if !s.Pending() {
		return
	}
	if pop := s.pop; pop != nil {
		s.target.Block(s, pop.cmd, pop.args, pop.timeout)
	} else {
		s.send(s.target, s.units)
	}
	s.reset()
}

func (s *Sender) reset() {
	clear(s.singles)
	s.singles = s.singles[:0]
	clear(s.units)
	s.units = s.units[:0]
	s.target, s.pop = nil, nil
	s.bytes, s.notRun = 0, false
}

// Add adds a request to the pending ones. It is answered by Flush at the latest.
func (s *Sender) Add(target Target, cmd *command.Command, args [][]byte) {
	if cmd.Has(command.Blocking) {
		// A read from the end of a stream is sent first, so that the primary resolves "$".
		if read, blocks := s.ParseBlockingRead(cmd, args); blocks && !read.FromEnd {
			s.Block(target, cmd, args, read.Timeout)
			return
		}
	}
	size := wire.Size(args)
	s.flushUnlessFits(target, size)
	byHash := s.runner.Scripts.Has(cmd.ScriptHash(args))
	u := Unit{Single: cmd, byHash: byHash}
	if byHash {
		s.client.Track(cmd, args)
	} else {
		if cmd.Has(command.ByHash) {
			u.Requests = []command.Request{{Command: cmd, Args: args}}
		}
		args = s.prepare(cmd, args)
	}
	s.singles = append(s.singles, args)
	u.Commands = slices.Clip(s.singles[len(s.singles)-1:])
	admitted := s.admit(target, &u)
	if !admitted {
		s.singles = slices.Delete(s.singles, len(s.singles)-1, len(s.singles))
		return
	}
	s.addUnit(target, u, size)
}

// AddTransaction adds a transaction to the pending commands. It retains the arguments of the queued
// commands.
func (s *Sender) AddTransaction(target Target, watched *keyspace.Watchlist, queued []command.Request) {
	u, size := Unit{Multi: true, Requests: queued, Watched: watchedKeys(watched), Commands: make([][][]byte, 0, len(queued))}, 0
	if len(u.Watched) > 0 {
		u.Watchlist = new(*watched)
	}
	selects := false
	for _, q := range queued {
		u.Commands = append(u.Commands, s.prepare(q.Command, q.Args))
		size += wire.Size(q.Args)
		selects = selects || q.Command.Has(command.Selects)
	}
	s.flushUnlessFits(target, size)
	admitted := s.admit(target, &u)
	if admitted {
		s.addUnit(target, u, size)
	}
	if selects {
		s.flushAndSelect(queued)
	}
}

// Acknowledge queues a status reply to be written after the replies of the pending commands. MULTI
// and the commands that it queues are answered this way, so that pipelined transactions share a
// round trip.
func (s *Sender) Acknowledge(status string) {
	last := &s.units[len(s.units)-1]
	w := wire.Writer{B: last.trailer}
	w.Simple(status)
	last.trailer = w.B
}

// WriteInOrder writes finished replies after the replies of the pending commands.
func (s *Sender) WriteInOrder(replies []byte) {
	if len(replies) > 0 && s.client.Muted() { // The trailer of a muted command is dropped with its reply.
		s.Flush()
	}
	switch {
	case s.Pending():
		last := &s.units[len(s.units)-1]
		last.trailer = append(last.trailer, replies...)
	case !s.client.Closing():
		s.out.B = append(s.out.B, replies...)
	}
}

func (s *Sender) writeTrailer(u *Unit) {
	// Drop the trailer if the connection is closing. The unit's own reply may be missing, and the
	// client would mistake the trailer for that reply.
	if !s.client.Closing() {
		s.out.B = append(s.out.B, u.trailer...)
	}
}

func watchedKeys(watched *keyspace.Watchlist) (keys []WatchedKey) {
	for key, version := range watched.Stamps() {
		keys = append(keys, WatchedKey{string(valuecodec.AppendText(nil, key.Region.Name())) + key.Name, version})
	}
	return keys
}

// flushAndSelect sends and answers a transaction. If the transaction ran, it repeats the
// transaction's SELECT commands in the local session and discards their replies.
func (s *Sender) flushAndSelect(queued []command.Request) {
	s.Flush()
	if !s.executed {
		return
	}
	from := len(s.out.B)
	for _, q := range queued {
		if q.Command.Has(command.Selects) {
			s.runner.Run(q.Command, s.out, q.Args)
		}
	}
	s.out.Truncate(from)
}

// flushUnlessFits flushes the pending commands unless a unit of this size for target can be sent
// with them.
func (s *Sender) flushUnlessFits(target Target, size int) {
	if target != s.target || s.bytes+size > maxBatchBytes {
		s.Flush()
	}
}

// admit reports whether a unit may be sent to target. If not, it writes an error reply, unless the
// connection is closing.
func (s *Sender) admit(target Target, u *Unit) bool {
	if s.client.Closing() {
		return false
	}
	if s.Refuses(target) {
		s.executed = false
		s.Refuse(keyspace.ErrLoading)
		s.recordRejected(u)
		return false
	}
	return true
}

func (s *Sender) addUnit(target Target, u Unit, size int) {
	s.units = append(s.units, u)
	s.target = target
	s.bytes += size
}

// includeScript replaces the script hash in a unit with the script's text.
func (s *Sender) includeScript(u *Unit) {
	args := u.Commands[0]
	u.Requests = []command.Request{{Command: u.Single, Args: args}}
	u.Commands[0] = u.Single.ForForwarding(s.runner, args)
	u.byHash = false
}

// prepare reports a command to Client.Track, and returns its arguments in the form that the
// executing host needs.
func (s *Sender) prepare(cmd *command.Command, args [][]byte) [][]byte {
	s.client.Track(cmd, args)
	if cmd.ForForwarding == nil {
		return args
	}
	return cmd.ForForwarding(s.runner, args)
}

func newBuffer(size int) []byte { return make([]byte, 0, size) }

// encode encodes units as a request, in memory obtained from buffer.
func (s *Sender) encode(target Target, units []Unit, buffer func(size int) []byte) (request []byte) {
	if u := &units[0]; u.request != nil {
		return u.request
	}
	s.encodeSettings(target)
	request = buffer(len(s.settings) + sizeOf(units))
	request = valuecodec.AppendText(request, borrow.String(s.settings))
	user, renames := s.client.Restrictions()
	for _, u := range units {
		if user.Restricted || len(renames) > 0 {
			u = s.guarded(u, user, renames)
		}
		request = u.append(request)
	}
	return request
}

func (s *Sender) encodeSettings(target Target) {
	s.settings = appendFlag(s.settings[:0], s.out.RESP3)
	s.settings = appendFlag(s.settings, false) // keyspace.Session.PuttingBack
	s.settings = target.AppendSettings(s.settings, s.runner.Session)
}

// ErrImporting is the result of a request that did not run, because an import has blocked its database for too long.
var ErrImporting = fmt.Errorf("%w: an import is loading it", cache.ErrLoading)

// call sends units to target and blocks until the reply arrives. If the first attempt did not run,
// it keeps trying until the client hangs up.
func (s *Sender) call(target Target, units []Unit) (reply []byte, err error) {
	ks := s.runner.Session
	ks.MayWait()
	ks.WritePermit.Release()
	s.client.AwaitPublished()
	s.NoteWrite()
	request := s.encode(target, units, newBuffer)
	if !s.notRun && !s.Repeating {
		began := keyspace.Monotonic()
		reply, err = target.Call(ks.Context(), request)
		s.noteRoundTrip(false, began, reply)
		if err != ErrNotRun {
			return reply, err
		}
	}
	// Withdraw the request if the client hangs up, because the client may repeat its command on
	// another connection.
	began := keyspace.Monotonic()
	wanted, stop := s.client.Watch()
	reply, err = target.Repeat(ks.Context(), wanted, s.client.Conn(), request)
	for err == ErrImporting && s.client.OutwaitsImports() {
		reply, err = target.Repeat(ks.Context(), wanted, s.client.Conn(), request)
	}
	s.noteRoundTrip(true, began, reply)
	stop()
	s.notRun = false
	if err == ErrNotRun {
		s.client.Abandoned()
	}
	return reply, err
}

// send sends units and writes their replies, making further calls for any units that were not
// executed.
func (s *Sender) send(target Target, units []Unit) {
	for len(units) > 0 && !s.client.Closing() {
		if s.Refuses(target) {
			s.answer(target, units, nil, cache.ErrLoading)
			return
		}
		reply, err := s.call(target, units)
		units = s.answer(target, units, reply, err)
	}
}

// answer writes the replies from the result of a call. It returns the units that were not executed
// and must be sent again.
func (s *Sender) answer(target Target, units []Unit, reply []byte, err error) (rest []Unit) {
	defer s.dropIfMuted(len(s.out.B))
	if _, tooLarge := err.(wire.LimitError); tooLarge && len(units) > 1 {
		// None of the units has had an effect. Send them one by one, so that only the oversized
		// unit fails.
		for i := range units {
			s.send(target, units[i:i+1])
		}
		return nil
	}
	if err != nil {
		s.answerFailure(target, units, err)
		return nil
	}
	outcomes := valuecodec.Reader{Rest: borrow.String(reply)}
	for ; outcomes.Rest != "" && len(units) > 0 && !s.client.Closing(); units = units[1:] {
		o := readOutcome(&outcomes)
		switch {
		case o.blocks():
			s.answerBlocked(target, &o)
		// The executing host does not have the script, and ran nothing after this unit. Send it
		// again with the script's text.
		case o.returned() && units[0].byHash:
			s.includeScript(&units[0])
			return units
		case o.returned():
			// Client.Returned sends the unit again with different settings, so its stored encoding
			// is obsolete.
			units[0].request = nil
			s.client.Returned(units[0])
			// Keep flushAndSelect from repeating the unit's SELECT commands; Client.Returned has
			// already done so.
			s.executed = false
		default:
			s.deliver(&units[0], &o)
		}
		s.writeTrailer(&units[0])
	}
	if len(s.out.B) >= wire.FlushSize {
		s.client.SendReplies()
	}
	return units
}

// dropIfMuted discards the replies that were written from the given offset on, if the client has
// turned replies off.
func (s *Sender) dropIfMuted(from int) {
	if s.client.Muted() {
		s.out.Truncate(from)
	}
}

// answerFailure answers units with the error of their call.
func (s *Sender) answerFailure(target Target, units []Unit, err error) {
	s.executed = false
	for _, u := range units {
		if s.client.Closing() {
			break
		}
		target.Fail(s, u, err)
		if !errors.Is(err, cache.ErrInDoubt) && !s.client.Closing() {
			s.recordRejected(&u)
		}
		s.writeTrailer(&u)
	}
}

// deliver writes the reply of a unit that has been committed.
func (s *Sender) deliver(u *Unit, o *unitOutcome) {
	s.applySideEffects(o)
	s.Record(u, o.measurement(), o.reply, nil)
	// Send a long reply from the message in which it has arrived. The memory check for a message
	// reserves nothing for a copy, so several clients could make their copies from the same free memory.
	if len(o.reply) > wire.MaxKeptBuffer && o.reply[0] != '-' && !s.client.Muted() {
		s.client.SendLongReply(o.reply)
	} else {
		s.WriteReply(o.reply, o.measurement())
	}
	s.executed = strings.HasPrefix(o.reply, "*") && !strings.HasPrefix(o.reply, "*-")
}

// applySideEffects handles everything in the outcome of a committed unit except its reply: it
// notes published messages, reports ACL denials, and counts hits and misses.
func (s *Sender) applySideEffects(o *unitOutcome) {
	for _, args := range o.publish {
		s.reportDenial(args)
		if isPublished(args) {
			s.client.NotePublished(publisherOf(args))
		}
	}
	s.runner.Session.Hits += int64(o.hits)
	s.runner.Session.Misses += int64(o.misses)
}

// WriteReply writes a reply from the executing host to the client. An error is counted, unless the
// unit's measurement includes it.
func (s *Sender) WriteReply(reply string, m Measurement) {
	text, failed := strings.CutPrefix(reply, "-")
	if len(reply) > wire.MaxKeptBuffer {
		s.runner.Session.Keyspace().Budget().Prepare(len(reply))
	}
	if !failed || m.hasErrors() || s.Repeating {
		s.out.B = borrow.Append(s.out.B, reply)
		return
	}
	s.out.Error(strings.TrimSuffix(text, "\r\n"))
}

// Exchange sends one unit separately from the pending commands, and passes its reply to use instead
// of writing it. The caller must pass the measurement of its final exchange to Record.
func (s *Sender) Exchange(target Target, u Unit, use func(reply string, m Measurement) error) error {
	reply, err := s.call(target, []Unit{u})
	if err != nil {
		return err
	}
	o := firstOutcome(reply)
	defer s.applySideEffects(&o)
	return use(o.reply, o.measurement())
}

// RefuseRest makes the Sender answer all further commands for target with LOADING, until it is
// called with nil. Otherwise the end of a pipeline could run although its beginning was refused.
func (s *Sender) RefuseRest(target Target) { s.refused = target }

// Refuses reports whether commands for target are currently answered with LOADING (see RefuseRest).
// The Sender may be nil.
func (s *Sender) Refuses(target Target) bool {
	return s != nil && s.refused != nil && s.refused == target
}

// Refuse writes an error as the next reply.
func (s *Sender) Refuse(err error) { s.runner.Fail(s.out, err) }

// CloseInDoubt closes the connection instead of writing the next reply.
func (s *Sender) CloseInDoubt(why error) { s.client.CloseInDoubt(why) }
