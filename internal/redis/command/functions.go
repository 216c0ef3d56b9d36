// SPDX-License-Identifier: Apache-2.0

package command

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/redis/library"
	"lateral/internal/redis/wire"
	"lateral/internal/transfer/rdb"
)

// This file calls and lists functions. functions_change.go loads and deletes their libraries.

var functionCommands = []Command{
	{Name: "FCALL", Arity: -3, Flags: Write | ByFunction | runsScript, Keys: Keys{NumKeys: 2}, Category: "scripting",
		Control: eval{}.runFunction,
		Usage:   "function numkeys [key …] [arg …]", Summary: "calls a function"},
	{Name: "FCALL_RO", Arity: -3, Flags: ReadOnly | ByFunction | runsScript, Keys: Keys{NumKeys: 2}, Category: "scripting",
		Control: eval{readOnly: true}.runFunction,
		Usage:   "function numkeys [key …] [arg …]", Summary: "calls a function that has the flag no-writes"},
	{Name: "FUNCTION", Arity: -2, Flags: Container | NoScript | Connection | ManagesLibraries, Category: "scripting", Control: runFunction,
		Usage: "LOAD|DELETE|FLUSH|LIST|STATS|KILL|DUMP|RESTORE …", Summary: "manages the function libraries of all hosts"},
}

// A LibraryHost does the parts of FUNCTION that wait for other hosts. Its methods are not called
// within a transaction.
type LibraryHost interface {
	// ChangeLibraries applies an edit, and waits until all hosts have the result.
	ChangeLibraries(library.Edit) error
	// AwaitLibraries waits until this host has every change that has been acknowledged.
	AwaitLibraries() error
	// RemoteCall returns the slow function that another host is running, or nil.
	RemoteCall() *library.Call
}

// NeedsLibraries reports whether a valid request lists or changes the function libraries. Such a
// request waits for a primary, like a command on keys.
func (cmd *Command) NeedsLibraries(args [][]byte) bool {
	return cmd.Has(ManagesLibraries) && !hasAnyWord(args[1:2], "kill", "stats", "help")
}

func (e eval) runFunction(r *Runner, w *wire.Writer, args [][]byte) error {
	f := r.libraries().Function(text(args[1]))
	if f == nil {
		return wire.Error("ERR Function not found")
	}
	keys, argv, err := splitScriptArguments(args[2:])
	if err == ErrInteger {
		return wire.Error("ERR Bad number of keys provided")
	}
	if err != nil {
		return err
	}
	sc, err := f.Script()
	if err != nil {
		return err
	}
	e.functionCall = args
	return e.run(r, w, sc, keys, argv)
}

// Poll implements script.Host. It also shows a slow function in FUNCTION STATS.
func (h *scriptHost) Poll(took time.Duration) (held int) {
	if args := h.functionCall; args != nil && h.slowCall == nil {
		h.slowCall = &library.Call{Function: string(args[1]), Began: time.Now().Add(-took)}
		for _, arg := range args[:min(len(args), ManyWords)] {
			h.slowCall.Request = append(h.slowCall.Request, bytes.Clone(prefix(arg, maxEcho)))
		}
		h.runner.Libraries.SlowCall.Store(h.slowCall)
	}
	return h.Script.Poll(took)
}

func runFunction(r *Runner, w *wire.Writer, args [][]byte) error {
	switch sub, rest := args[1], args[2:]; {
	case isWord(sub, "flush") && len(rest) > 1, isWord(sub, "restore") && len(rest) > 2:
		return wire.Error(fmt.Sprintf("ERR unknown subcommand or wrong number of arguments for '%s'. Try FUNCTION HELP.", sub))
	case isWord(sub, "load") && len(rest) > 0:
		return loadLibrary(r, w, rest[:len(rest)-1], rest[len(rest)-1])
	case isWord(sub, "restore") && len(rest) > 0:
		return restoreLibraries(r, w, rest[0], rest[1:])
	case isWord(sub, "delete") && len(rest) == 1:
		w.OK()
		return r.changeLibraries(func(s *library.Set) (*library.Set, error) { return s.Without(text(rest[0])) })
	case isWord(sub, "flush"):
		return flushLibraries(r, w, rest)
	case isWord(sub, "list"):
		return listLibraries(r, w, rest)
	case isWord(sub, "dump") && len(rest) == 0:
		all, err := r.latestLibraries()
		w.Bytes(rdb.LibraryPayload(all.Sources()))
		return err
	case isWord(sub, "stats") && len(rest) == 0:
		writeFunctionStats(r, w)
		return nil
	case isWord(sub, "kill") && len(rest) == 0:
		return killScript(r, w)
	}
	return ErrSubcommand
}

func (r *Runner) latestLibraries() (_ *library.Set, err error) {
	if !r.Session.Transaction().Active() {
		err = r.LibraryHost.AwaitLibraries()
	}
	return r.libraries(), err
}

func listLibraries(r *Runner, w *wire.Writer, options [][]byte) error {
	pattern, hasPattern, withCode := "*", false, false
	for ; len(options) > 0; options = options[1:] {
		switch {
		case isWord(options[0], "withcode") && !withCode:
			withCode = true
		case !isWord(options[0], "libraryname") || hasPattern:
			return wire.Error(fmt.Sprintf("ERR Unknown argument %.128s", options[0]))
		case len(options) == 1:
			return wire.Error("ERR library name argument was not given")
		default:
			pattern, hasPattern, options = strings.ToLower(text(options[1])), true, options[1:]
		}
	}
	all, err := r.latestLibraries()
	listed := slices.DeleteFunc(all.All(), func(lib *library.Library) bool { return !MatchGlob(pattern, strings.ToLower(lib.Name)) })
	w.Array(len(listed))
	for _, lib := range listed {
		writeLibrary(w, lib, withCode)
	}
	return err
}

func writeLibrary(w *wire.Writer, lib *library.Library, withCode bool) {
	if withCode {
		w.Map(4)
	} else {
		w.Map(3)
	}
	writeBulks(w, "library_name", lib.Name, "engine", "LUA", "functions")
	w.Array(len(lib.Functions))
	for _, f := range lib.Functions {
		w.Map(3)
		writeBulks(w, "name", f.Name, "description")
		w.BulkOrNull(f.Description, f.HasDescription)
		w.Bulk("flags")
		writeWords(w, "", f.Flags)
	}
	if withCode {
		writeBulks(w, "library_code", lib.Source)
	}
}

// writeBulks writes consecutive strings of an array or map that the caller has begun.
func writeBulks(w *wire.Writer, texts ...string) {
	for _, text := range texts {
		w.Bulk(text)
	}
}

func writeFunctionStats(r *Runner, w *wire.Writer) {
	call := r.Libraries.SlowCall.Load()
	if call == nil && !r.Session.Transaction().Active() {
		call = r.LibraryHost.RemoteCall()
	}
	w.Map(2)
	w.Bulk("running_script")
	if call == nil {
		w.Null()
	} else {
		w.Map(3)
		writeBulks(w, "name", call.Function, "command")
		w.Array(len(call.Request))
		for _, arg := range call.Request {
			w.Bytes(arg)
		}
		w.Bulk("duration_ms")
		w.Int(max(time.Since(call.Began).Milliseconds(), 0))
	}
	libraries, functions, _ := r.libraries().Size()
	w.Bulk("engines")
	w.Map(1)
	w.Bulk("LUA")
	w.Map(2)
	w.Bulk("libraries_count")
	w.Int(int64(libraries))
	w.Bulk("functions_count")
	w.Int(int64(functions))
}
