// SPDX-License-Identifier: Apache-2.0

package command

import (
	"cmp"
	"fmt"
	"sync"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/script"
	"lateral/internal/redis/wire"
)

const runsScript = Atomic | Script | NoScript

var scriptCommands = []Command{
	{Name: "EVAL", Arity: -3, Flags: Write | runsScript, Keys: Keys{NumKeys: 2}, Category: "scripting",
		Control: eval{}.runText, ForForwarding: rememberScript,
		Usage: "script numkeys [key …] [arg …]", Summary: "runs a script; see Scripts"},
	{Name: "EVAL_RO", Arity: -3, Flags: ReadOnly | runsScript, Keys: Keys{NumKeys: 2}, Category: "scripting",
		Control: eval{readOnly: true}.runText, ForForwarding: rememberScript,
		Usage: "script numkeys [key …] [arg …]", Summary: "the same, where it writes nothing"},
	{Name: "EVALSHA", Arity: -3, Flags: Write | ByHash | runsScript, Keys: Keys{NumKeys: 2}, Category: "scripting",
		Control: eval{}.runStored, ForForwarding: withScriptText("EVAL"),
		Usage: "sha1 numkeys [key …] [arg …]", Summary: "runs a script that was sent before"},
	{Name: "EVALSHA_RO", Arity: -3, Flags: ReadOnly | ByHash | runsScript, Keys: Keys{NumKeys: 2}, Category: "scripting",
		Control: eval{readOnly: true}.runStored, ForForwarding: withScriptText("EVAL_RO"),
		Usage: "sha1 numkeys [key …] [arg …]", Summary: "the same, where it writes nothing"},
	{Name: "SCRIPT", Arity: -2, Flags: Container | NoScript | Connection, Category: "scripting", Control: runScript,
		ForForwarding: rememberLoaded,
		Usage:         "LOAD|EXISTS|FLUSH|KILL …", Summary: "remembers scripts, and ends the one that runs"},
}

// rememberScript keeps a forwarded script for a later EVALSHA.
func rememberScript(r *Runner, args [][]byte) [][]byte {
	r.loadScript(args[1], scriptCached) // the member that runs it reports any error
	return args
}

// rememberLoaded lets EVALSHA follow SCRIPT LOAD in a forwarded transaction.
func rememberLoaded(r *Runner, args [][]byte) [][]byte {
	if len(args) == 3 && isWord(args[1], "load") {
		rememberScript(r, args[1:])
	}
	return args
}

// withScriptText replaces the hash of a known script by its text, for the command that takes that.
func withScriptText(name string) func(*Runner, [][]byte) [][]byte {
	word := []byte(name)
	return func(r *Runner, args [][]byte) [][]byte {
		sc := r.Scripts.find(args[1])
		if sc == nil { // the other member may still have one that was flushed
			return append([][]byte{args[0], nil}, args[2:]...)
		}
		return append([][]byte{word, sc.source}, args[2:]...)
	}
}

// An eval is a command that runs a script.
type eval struct{ readOnly bool }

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
	if len(args[1]) != sumLength { // as Redis, which checks this before the number of keys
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

// splitScriptArguments reads numkeys [key …] [arg …].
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

func (e eval) run(r *Runner, w *wire.Writer, sc *script.Script, keys, argv [][]byte) error {
	ks, from := r.Session, len(w.B)
	if err := e.checkFlags(ks, sc.Flags); err != nil {
		return err
	}
	host := scriptHosts.Get().(*scriptHost)
	defer host.release()
	prepare := func() {
		host.runner, host.readOnly, host.declared, host.wrote = r, e.readOnly || sc.ReadOnly, sc.Declared, false
		ks.AllowOOM = sc.AllowOOM
		host.reply = wire.Writer{B: host.reply.B[:0], Failed: w.Failed, Limit: w.Limit, Admit: w.Admit}
		host.run.Prepare(sc, host, keys, argv)
		if ks.Keyspace().Budget().Measured() {
			host.run.Heap, host.reply.Admit = ks, host.reserve
		}
	}
	prepare() // outside the gate
	tx, repeats := ks.Transaction(), false
	return tx.Run(true, func() {
		if repeats {
			w.Truncate(from)
			prepare()
		}
		repeats = true
		killed := host.Run(ks, &host.run, func() { host.run.Do(w, r.ScriptTime) })
		tx.Refuse(cmp.Or(killed, host.run.Refusal()))
	})
}

// checkFlags refuses a script that declares that it may write, before it begins.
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
	return ks.CheckMemory()
}

// Effective returns a row that only reads for a script with the flag no-writes, and else the command's own.
func (r *Runner) Effective(cmd *Command, args [][]byte) *Command {
	if !cmd.Has(Script) {
		return cmd
	}
	source := args[1]
	if stored := r.Scripts.find(source); stored != nil {
		source = stored.source
	}
	if script.FlagsOf(text(source)).ReadOnly {
		return r.Table.Lookup([]byte("EVAL_RO"))
	}
	return cmd
}

// A scriptHost carries out the commands of one run of a script.
type scriptHost struct {
	keyspace.Script
	runner   *Runner
	run      script.Run
	readOnly bool
	declared bool                 // it has flags, by which the memory was checked before it began
	wrote    bool                 // a command that may write has been admitted
	reply    wire.Writer          // of the last command
	reserve  func(size int) error // admitReply, bound once
}

// scriptHosts spares a short script most of its garbage.
var scriptHosts = sync.Pool{New: func() any {
	h := new(scriptHost)
	h.reserve = h.admitReply
	return h
}}

// release drops what refers to the client, and allows the reuse of the host.
func (h *scriptHost) release() {
	const keptReply = 16 << 10
	reply := h.reply.B
	*h = scriptHost{reserve: h.reserve}
	if cap(reply) <= keptReply {
		h.reply.B = reply
	}
	scriptHosts.Put(h)
}

// logNotice is the lowest level of redis.log that Redis logs by default.
const logNotice = 2

func (h *scriptHost) Log(level int, text string) {
	if level >= logNotice {
		h.runner.Logger.Info("RESP script", "client", h.runner.Session.Client(), "text", wire.Excerpt(text))
	}
}

func (h *scriptHost) Call(args [][]byte) []byte {
	if cap(h.reply.B) > wire.MaxKeptBuffer { // the script has its own copy, and may need the room
		h.reply.B = nil
	}
	h.reply.Truncate(0)
	h.reply.RESP3 = h.run.RESP3()
	cmd := h.resolve(args)
	if cmd != nil && cmd.Keyless != nil && len(args) == 2 {
		cmd = cmd.Keyless
	}
	err := h.admit(cmd, args)
	if err != nil {
		h.runner.Fail(&h.reply, err)
	} else {
		h.runner.Run(cmd, &h.reply, args)
	}
	if doomed := h.runner.Session.Transaction().Doomed(); doomed != nil {
		h.run.Cancel(doomed)
	}
	return h.reply.B
}

// admitReply claims one buffer, since the reply to a command of a script stays on this host.
func (h *scriptHost) admitReply(size int) error { return h.runner.Session.Reserve(size) }

func (h *scriptHost) admit(cmd *Command, args [][]byte) error {
	switch {
	case cmd == nil:
		return unknownInScript(args[0])
	case !cmd.Takes(len(args)):
		return wire.Error("ERR Wrong number of args calling Redis command from script")
	case cmd.Has(NoScript):
		return wire.Error("ERR This Redis command is not allowed from script")
	case h.readOnly && cmd.Replicates():
		return wire.Error("ERR Write commands are not allowed from read-only scripts.")
	}
	if err := h.permit(cmd, args); err != nil {
		return err
	}
	if err := h.runner.Host.AdmitFromScript(cmd, args); err != nil {
		return err
	}
	if !cmd.TouchesData() {
		return nil
	}
	ks := h.runner.Session
	if err := ks.SelectErr(); err != nil {
		return err
	}
	if cmd.Has(DenyOOM) && !h.wrote && !h.declared { // as in Redis, a script that has written is not stopped halfway
		if err := ks.CheckMemory(); err != nil {
			return err
		}
	}
	if cmd.Has(Write) && !cmd.Has(DenyOOM) && !h.declared {
		ks.AllowOOM = true // for the rest of the script
	}
	if cmd.Has(Write) && !h.wrote {
		h.wrote = true
		ks.AllowMoves(!cmd.Has(DenyOOM))
	}
	if h.LeftDatabase() || cmd.Has(OtherDatabases) { // the regions of its own were loaded when it began
		return h.RequireLoaded(cmd.Regions(nil, ks, args))
	}
	return nil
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
