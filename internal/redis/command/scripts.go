// SPDX-License-Identifier: Apache-2.0

package command

import (
	"cmp"
	"fmt"
	"strings"
	"sync"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/library"
	"lateral/internal/redis/script"
	"lateral/internal/redis/wire"
)

const runsScript = Atomic | Script | NoScript

var scriptCommands = []Command{
	{Name: "EVAL", Arity: -3, Flags: Write | runsScript, Keys: Keys{NumKeys: 2}, Category: "scripting",
		Control: eval{}.runText, ForForwarding: rememberScript,
		Usage: "script numkeys [key …] [arg …]", Summary: "runs a Lua script"},
	{Name: "EVAL_RO", Arity: -3, Flags: ReadOnly | runsScript, Keys: Keys{NumKeys: 2}, Category: "scripting",
		Control: eval{readOnly: true}.runText, ForForwarding: rememberScript,
		Usage: "script numkeys [key …] [arg …]", Summary: "runs a read-only Lua script"},
	{Name: "EVALSHA", Arity: -3, Flags: Write | ByHash | runsScript, Keys: Keys{NumKeys: 2}, Category: "scripting",
		Control: eval{}.runStored, ForForwarding: withScriptText("EVAL"),
		Usage: "sha1 numkeys [key …] [arg …]", Summary: "runs a loaded script by its SHA1 digest"},
	{Name: "EVALSHA_RO", Arity: -3, Flags: ReadOnly | ByHash | runsScript, Keys: Keys{NumKeys: 2}, Category: "scripting",
		Control: eval{readOnly: true}.runStored, ForForwarding: withScriptText("EVAL_RO"),
		Usage: "sha1 numkeys [key …] [arg …]", Summary: "runs a loaded read-only script by its SHA1 digest"},
	{Name: "SCRIPT", Arity: -2, Flags: Container | NoScript | Connection, Category: "scripting", Control: runScript,
		ForForwarding: rememberLoaded,
		Usage:         "LOAD|EXISTS|FLUSH|KILL …", Summary: "manages loaded scripts, and kills the running script"},
}

// rememberScript caches the script of an EVAL that is being forwarded, so that a later EVALSHA on
// this host finds it.
func rememberScript(r *Runner, args [][]byte) [][]byte {
	r.loadScript(args[1], scriptCached) // the host that runs the script reports any error
	return args
}

// rememberLoaded caches the script of a SCRIPT LOAD that is being forwarded, so that an EVALSHA
// later in the same transaction finds it.
func rememberLoaded(r *Runner, args [][]byte) [][]byte {
	if len(args) == 3 && isWord(args[1], "load") {
		rememberScript(r, args[1:])
	}
	return args
}

// withScriptText returns a ForForwarding function that turns EVALSHA into EVAL, or EVALSHA_RO into
// EVAL_RO, by replacing the hash with the script's source. name is the resulting command.
func withScriptText(name string) func(*Runner, [][]byte) [][]byte {
	word := []byte(name)
	return func(r *Runner, args [][]byte) [][]byte {
		sc := r.Scripts.find(args[1])
		// Clear an unknown hash, so that the request fails with NOSCRIPT even if the other host
		// still has a script that was flushed here.
		if sc == nil {
			return append([][]byte{args[0], nil}, args[2:]...)
		}
		return append([][]byte{word, sc.source}, args[2:]...)
	}
}

// An eval implements EVAL, EVALSHA, FCALL and their read-only variants.
type eval struct {
	readOnly     bool
	functionCall [][]byte // the request, if it is FCALL or FCALL_RO
}

func (e eval) runText(r *Runner, w *wire.Writer, args [][]byte) error {
	keys, argv, err := splitScriptArguments(args[2:])
	if err != nil {
		return err
	}
	sc, err := r.loadScript(args[1], scriptCached)
	if err != nil {
		return err
	}
	return e.run(r, w, sc, keys, argv)
}

const errNoScript = wire.Error("NOSCRIPT No matching script. Please use EVAL.")

func (e eval) runStored(r *Runner, w *wire.Writer, args [][]byte) error {
	if len(args[1]) != sumLength { // Redis checks the hash length before the number of keys
		return errNoScript
	}
	keys, argv, err := splitScriptArguments(args[2:])
	if err != nil {
		return err
	}
	stored := r.Scripts.find(args[1])
	if stored == nil {
		return errNoScript
	}
	sc, err := stored.compile()
	if err != nil {
		return err
	}
	return e.run(r, w, sc, keys, argv)
}

// splitScriptArguments splits "numkeys [key …] [arg …]" into KEYS and ARGV.
func splitScriptArguments(args [][]byte) (keys, argv [][]byte, err error) {
	n, err := ParseInt(args[0])
	rest := args[1:]
	switch {
	case err != nil:
		return nil, nil, err
	case n > int64(len(rest)):
		return nil, nil, errTooManyKeys
	case n < 0:
		return nil, nil, wire.Error("ERR Number of keys can't be negative")
	}
	return rest[:n], rest[n:], nil
}

// run runs a compiled script as a transaction, and writes its reply.
func (e eval) run(r *Runner, w *wire.Writer, sc *script.Script, keys, argv [][]byte) error {
	ks, from := r.Session, len(w.B)
	if err := e.checkFlags(ks, sc.Flags); err != nil {
		return err
	}
	host := scriptHosts.Get().(*scriptHost)
	defer host.release()
	host.functionCall = e.functionCall
	prepare := func() {
		host.runner, host.readOnly, host.declared, host.wrote = r, e.readOnly || sc.ReadOnly, sc.Declared, false
		ks.AllowOOM, host.lastError = sc.AllowOOM, ""
		host.reply = wire.Writer{B: host.reply.B[:0], Failed: w.Failed, Limit: w.Limit, Admit: w.Admit}
		host.run.Prepare(sc, host, keys, argv)
		if ks.Keyspace().Budget().Measured() {
			host.run.Heap, host.reply.Admit = ks, host.reserve
		}
	}
	// Prepare the first attempt before the transaction takes the command lock.
	prepare()
	tx, repeats := ks.Transaction(), false
	attempt := func() {
		// The transaction may be restarted. Each further attempt needs a fresh interpreter state,
		// and drops the previous reply.
		if repeats {
			w.Truncate(from)
			host.run.ReturnSeed()
			prepare()
		}
		repeats = true
		r.Meter.restart()
		w.Failed = host.noteOwnError
		killed := host.Run(ks, &host.run, func() { host.run.Do(w, r.ScriptTime) })
		w.Failed = host.reply.Failed
		if host.slowCall != nil {
			r.Libraries.SlowCall.CompareAndSwap(host.slowCall, nil)
			host.slowCall = nil
		}
		tx.Refuse(cmp.Or(killed, host.run.Refusal()))
	}
	var err error
	if host.readOnly || ks.Attempt().Active() { // A replica's attempt is abandoned before its first write.
		err = tx.RunReadOnly(attempt)
	} else {
		err = tx.Run(true, attempt)
	}
	// The primary will get this request again.
	if (tx.Cancelled() || ks.Missed()) && ks.WritePermit.Held() {
		host.run.ReturnSeed()
	}
	return err
}

// checkFlags runs before a script whose shebang line allows writes. It refuses the script in these
// cases:
//   - The command is EVAL_RO or EVALSHA_RO.
//   - There are too few replicas.
//   - Memory is at its limit, and the script does not have the flag allow-oom.
func (e eval) checkFlags(ks *keyspace.Session, flags script.Flags) error {
	if !flags.Declared || flags.ReadOnly {
		return nil
	}
	if e.readOnly {
		return wire.Error("ERR Can not execute a script with write flag using *_ro command.")
	}
	if ks.WritePermit.Held() && ks.WritePermit.NeedsReplicas() {
		if err := ks.WritePermit.CheckReplicas(); err != nil {
			return err
		}
	}
	if flags.AllowOOM {
		return nil
	}
	// The script has asked to be refused at the memory limit, and the primary's limit may be lower
	// than this replica's. Functions have that check by default, so they are attempted like SET NX.
	if attempt := ks.Attempt(); attempt.Active() && e.functionCall == nil {
		return attempt.Abandon()
	}
	return ks.CheckMemory()
}

// EffectiveCommand returns a row that describes what a request can do: EVAL_RO for a script or
// function with the no-writes flag, EVAL for a change of the function libraries, and cmd otherwise.
func (r *Runner) EffectiveCommand(cmd *Command, args [][]byte) *Command {
	switch {
	case cmd.ChangesLibraries(args):
		return r.Table.Lookup([]byte("EVAL"))
	case cmd.Has(Script) && r.declaresNoWrites(cmd, args[1]):
		return r.Table.Lookup([]byte("EVAL_RO"))
	}
	return cmd
}

// declaresNoWrites reports whether a script has the flag no-writes. The script is given by its
// source, its hash or the name of its function.
func (r *Runner) declaresNoWrites(cmd *Command, source []byte) bool {
	if cmd.Has(ByFunction) {
		f := r.libraries().Function(text(source))
		return f != nil && f.ScriptFlags().ReadOnly
	}
	if stored := r.Scripts.find(source); stored != nil {
		source = stored.source
	}
	return script.FlagsOf(text(source)).ReadOnly
}

// A scriptHost runs the commands that a script calls, for one run of the script. It implements
// script.Host.
type scriptHost struct {
	keyspace.Script
	runner   *Runner
	run      script.Run
	readOnly bool
	// declared means that the script has a shebang line, so checkFlags has handled the memory
	// limit.
	declared bool
	wrote    bool                 // a command that may write has been admitted
	reply    wire.Writer          // the reply to the script's most recent command
	reserve  func(size int) error // the method value of admitReply, allocated only once

	lastError    string            // the text of the last error that a command has returned to the script
	noteOwnError func(text string) // the method value of noteUnlessPassedOn, allocated only once

	functionCall [][]byte      // the request, if it is FCALL or FCALL_RO
	slowCall     *library.Call // what FUNCTION STATS shows for this run; nil until the run is slow
}

// scriptHosts pools scriptHost values, which saves most of the allocations of a short script.
var scriptHosts = sync.Pool{New: func() any {
	h := new(scriptHost)
	h.reserve, h.noteOwnError = h.admitReply, h.noteUnlessPassedOn
	return h
}}

// release clears all references to the client, and returns h to the pool.
func (h *scriptHost) release() {
	const keptReply = 16 << 10
	reply := h.reply.B
	*h = scriptHost{reserve: h.reserve, noteOwnError: h.noteOwnError}
	if cap(reply) <= keptReply {
		h.reply.B = reply
	}
	scriptHosts.Put(h)
}

func (h *scriptHost) Log(level int, text string) {
	switch attempt := h.runner.Session.Attempt(); {
	case level < script.LogNotice:
	case attempt.Active(): // The line would be logged twice if the script wrote afterwards.
		attempt.Abandon()
	case h.runner.Session.Transaction().RequireExclusive() != nil: // A shared run may be repeated too.
	default:
		h.runner.Logger.Info("RESP script", "client", h.runner.Session.Client(), "text", wire.Excerpt(text))
	}
}

// NoteUndetermined implements script.Host. See Command.RunsInAttempt for why it abandons an attempt.
func (h *scriptHost) NoteUndetermined() {
	if attempt := h.runner.Session.Attempt(); attempt.Active() {
		attempt.Abandon()
	}
}

// Call implements script.Host. It runs one command of the script, and returns the encoded reply.
func (h *scriptHost) Call(args [][]byte) []byte {
	// Drop a large reply buffer. The script has copied the reply, and may need the memory.
	if cap(h.reply.B) > wire.MaxKeptBuffer {
		h.reply.B = nil
	}
	h.reply.Truncate(0)
	h.reply.RESP3 = h.run.RESP3()
	cmd := h.resolve(args).RowFor(args)
	err := h.admit(cmd, args)
	if err != nil {
		h.runner.Fail(&h.reply, err)
		h.runner.Meter.rejectCall(cmd)
	} else {
		began := h.runner.Meter.beginCall()
		h.runner.Run(cmd, &h.reply, args)
		h.runner.Meter.endCall(began, cmd, args, h.reply.B)
	}
	if IsError(h.reply.B, 0) {
		h.lastError = strings.TrimSuffix(string(h.reply.B[1:]), "\r\n")
	}
	// Stop the script early if its transaction will be discarded anyway.
	if doomed := h.runner.Session.Transaction().DiscardReason(); doomed != nil {
		h.run.Cancel(doomed)
	}
	return h.reply.B
}

// noteUnlessPassedOn counts an error in the script's own reply. If the script only passes on the error
// of a command, that error has already been counted.
func (h *scriptHost) noteUnlessPassedOn(text string) {
	passedOn := h.lastError != "" && strings.HasPrefix(text, h.lastError)
	if !passedOn && h.reply.Failed != nil {
		h.reply.Failed(text)
	}
}

// admitReply reserves memory for the reply to a script's command. Only the script reads that reply,
// so no memory is needed for the further copies that sending it would take.
func (h *scriptHost) admitReply(size int) error { return h.runner.Session.Reserve(size) }

// admit returns an error if the script may not run the command. cmd is nil for an unknown command.
func (h *scriptHost) admit(cmd *Command, args [][]byte) error {
	switch {
	case cmd == nil:
		return unknownInScript(args[0])
	case !cmd.AcceptsArgCount(len(args)):
		return wire.Error("ERR Wrong number of args calling Redis command from script")
	case cmd.Has(NoScript):
		return wire.Error("ERR This Redis command is not allowed from script")
	case h.readOnly && cmd.Replicates():
		return wire.Error("ERR Write commands are not allowed from read-only scripts.")
	}
	if err := h.permit(cmd, args); err != nil {
		return err
	}
	ks := h.runner.Session
	if err := h.admitToSharedRun(cmd, args); err != nil {
		return err
	}
	if err := h.runner.Host.AdmitFromScript(cmd, args); err != nil {
		return err
	}
	if !cmd.TouchesData() {
		return nil
	}
	if err := ks.SelectErr(); err != nil {
		return err
	}
	// Check the memory limit only until the first write. As in Redis, a script that has written is
	// not stopped halfway.
	if !h.wrote && !h.declared {
		if err := cmd.CheckMemory(ks); err != nil {
			return err
		}
	}
	if cmd.Has(Write) && !cmd.Has(DenyOOM) && !h.declared {
		// As in Redis, a script that has written is not stopped for lack of memory. A write such as
		// DEL passes at the limit, so AllowOOM stays set for the rest of the script.
		ks.AllowOOM = true
	}
	h.wrote = h.wrote || cmd.Has(Write)
	// The regions of the script's own database were loaded when the script started, but those of
	// other databases may not be.
	if h.LeftDatabase() || cmd.Has(OtherDatabases) {
		return h.RequireLoaded(cmd.Regions(nil, ks, args))
	}
	return nil
}

// admitToSharedRun records the keys of a command if the script shares the command lock. If the command needs
// the exclusive lock, it stops the script instead.
func (h *scriptHost) admitToSharedRun(cmd *Command, args [][]byte) error {
	ks := h.runner.Session
	tx := ks.Transaction()
	switch {
	case !tx.Shared():
		return nil
	case ks.Attempt().Active() && !cmd.RunsInAttempt(args):
		return ks.Attempt().Abandon()
	case cmd.onlyReadsItsKeys(args), ks.Attempt().Active() && cmd.MayChangeNothing(args) && cmd.isConfined():
		cmd.beforeSharedRead(tx, args)
		return nil
	}
	return tx.RequireExclusive()
}

func unknownInScript(name []byte) error {
	const unknown = "ERR Unknown Redis command called from script"
	if instead := refusalHint(name); instead != "" {
		return wire.Error(fmt.Sprintf("%s: '%s' %s", unknown, name, instead))
	}
	return wire.Error(unknown)
}

func runScript(r *Runner, w *wire.Writer, args [][]byte) error {
	switch sub := args[1]; {
	case isWord(sub, "load") && len(args) == 3:
		sc, err := r.loadScript(args[2], scriptLoaded)
		if err != nil {
			return err
		}
		w.Bulk(sc.Sum)
	case isWord(sub, "exists") && len(args) > 2:
		w.Array(len(args) - 2)
		for _, sum := range args[2:] {
			w.IntOf(r.Scripts.find(sum) != nil)
		}
	case isWord(sub, "flush") && len(args) <= 3:
		if len(args) == 3 && !isFlushMode(args[2]) {
			return wire.Error("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
		}
		r.Scripts.Apply(scriptsFlushed, "")
		r.shareScript(scriptsFlushed, "")
		w.OK()
	case isWord(sub, "kill") && len(args) == 2:
		return killScript(r, w)
	default:
		return ErrSubcommand
	}
	return nil
}

func killScript(r *Runner, w *wire.Writer) error {
	killed, err := keyspace.KillScript(r.Session)
	if !killed {
		return cmp.Or[error](err, wire.Error("NOTBUSY No scripts in execution right now."))
	}
	w.OK()
	return nil
}
