// SPDX-License-Identifier: Apache-2.0

package command

import (
	"errors"
	"fmt"
	"strings"

	"lateral/internal/redis/library"
	"lateral/internal/redis/script"
	"lateral/internal/redis/wire"
	"lateral/internal/transfer/rdb"
)

// ChangesLibraries reports whether a valid request may change the function libraries.
func (cmd *Command) ChangesLibraries(args [][]byte) bool {
	return cmd.Has(ManagesLibraries) && hasAnyWord(args[1:2], "load", "restore", "delete", "flush")
}

// AddsLibraries reports whether a valid request may add a function library.
func (cmd *Command) AddsLibraries(args [][]byte) bool {
	return cmd.Has(ManagesLibraries) && hasAnyWord(args[1:2], "load", "restore")
}

// LibrariesAddedBy returns the names of the libraries that a transaction may add. It skips invalid
// requests, which fail when they run.
func LibrariesAddedBy(queued []Request) (names []string) {
	for _, q := range queued {
		if !q.Command.AddsLibraries(q.Args) || len(q.Args) < 3 {
			continue
		}
		sources := []string{string(q.Args[len(q.Args)-1])}
		if isWord(q.Args[1], "restore") {
			sources, _ = rdb.DecodeLibraryPayload(q.Args[2])
		}
		for _, source := range sources {
			if name, err := library.NameOf(source); err == nil {
				names = append(names, name)
			}
		}
	}
	return names
}

// A LibraryDraft holds a transaction's changes of the function libraries, which only its own later
// commands see. The client's host stores the changes after the commit. If the transaction runs on
// the primary, the primary builds the same draft for the transaction's calls, and then drops it.
type LibraryDraft struct {
	Before, After *library.Set // nil until the first change
	Committed     bool
}

// TakeDraft returns and clears the draft. It must be called after a transaction that has a command
// for which ChangesLibraries is true.
func (r *Runner) TakeDraft() (d LibraryDraft) {
	d, r.draft = r.draft, LibraryDraft{}
	return d
}

// libraries returns the libraries as the running command sees them.
func (r *Runner) libraries() *library.Set {
	if r.draft.After != nil {
		return r.draft.After
	}
	return r.Libraries.Current()
}

func (r *Runner) changeLibraries(edit library.Edit) error {
	tx := r.Session.Transaction()
	if !tx.Active() {
		return r.LibraryHost.ChangeLibraries(edit)
	}
	before := r.libraries()
	after, err := edit(before)
	if err != nil {
		return err
	}
	if r.draft.Before == nil {
		r.draft.Before = before
		// If there is no commit to wait for, the primary has already committed the transaction.
		postponed := tx.AtCommit(0, func() { r.draft.Committed = true })
		r.draft.Committed = !postponed
	}
	r.draft.After = after
	return nil
}

// loadSources compiles the libraries whose code is new and runs their top levels, outside the event
// loop.
func (r *Runner) loadSources(sources ...string) ([]*library.Library, error) {
	r.Session.MayWait()
	var heap script.Heap
	if r.Session.Keyspace().Budget().Measured() {
		heap = r.Session
	}
	return r.libraries().LoadAll(sources, heap, r.Logger)
}

func loadLibrary(r *Runner, w *wire.Writer, options [][]byte, source []byte) error {
	for _, option := range options {
		if !isWord(option, "replace") {
			return wire.Error(fmt.Sprintf("ERR Unknown option given: %.128s", option))
		}
	}
	loaded, err := r.loadSources(text(source))
	if err != nil {
		return err
	}
	name := loaded[0].Name
	w.Bulk(name)
	return r.changeLibraries(func(s *library.Set) (*library.Set, error) {
		if len(options) == 0 && s.Library(name) != nil {
			return nil, wire.Error("ERR Library '" + name + "' already exists")
		}
		return s.With(library.Replace, loaded...)
	})
}

var restorePolicies = map[string]library.Policy{"append": library.Append, "replace": library.Replace, "flush": library.Flush}

func restoreLibraries(r *Runner, w *wire.Writer, payload []byte, options [][]byte) error {
	policy, known := library.Append, true
	if len(options) > 0 {
		policy, known = restorePolicies[strings.ToLower(text(prefix(options[0], maxEcho)))]
	}
	if !known {
		return wire.Error("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.")
	}
	sources, err := rdb.DecodeLibraryPayload(payload)
	if errors.Is(err, rdb.ErrPayload) {
		return wire.Error("ERR DUMP payload version or checksum are wrong")
	}
	if err != nil {
		return wire.Error("ERR " + err.Error())
	}
	loaded, err := r.loadSources(sources...)
	if err != nil {
		return err
	}
	w.OK()
	return r.changeLibraries(func(s *library.Set) (*library.Set, error) { return s.With(policy, loaded...) })
}

func flushLibraries(r *Runner, w *wire.Writer, options [][]byte) error {
	if len(options) > 0 && !isFlushMode(options[0]) {
		return wire.Error("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
	}
	w.OK()
	return r.changeLibraries(func(s *library.Set) (*library.Set, error) { return s.With(library.Flush) })
}
