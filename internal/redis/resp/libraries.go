// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"lateral/internal/base/coherence"
	"lateral/internal/db/replication"
	"lateral/internal/db/shared"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/library"
	"lateral/internal/redis/wire"
)

// This file connects FUNCTION to the other hosts. Package library describes the guarantees.

// sharesLibraries reports whether a library would reach all nodes that have this node's keys. Nodes
// without databases have no shared settings.
func (s *Server) sharesLibraries() bool {
	isLocal := func(r *keyspace.Region) bool { return coherence.Mode(r.Mode()) == coherence.Local }
	return s.config.Replicator != nil || s.space.Regions().All(isLocal)
}

// importedLibraries returns the registry for the libraries of an import, or nil to skip them.
func (s *Server) importedLibraries() *library.Registry {
	if !s.sharesLibraries() {
		return nil
	}
	return s.libraries
}

func (s *Server) checkLibraryHosts() error {
	if !s.sharesLibraries() {
		return wire.Error("ERR functions need a region with Mode=ordered, through which they reach the other hosts (see docs/jcs/modes.md)")
	}
	return nil
}

// checkLibraryRequest applies the checks of a read or write to a request that needs the libraries.
func checkLibraryRequest(c *client, cmd *command.Command, args [][]byte) error {
	s := c.server
	switch {
	case s.space.Busy():
		return keyspace.ErrScriptBusy
	case cmd.ChangesLibraries(args) && s.config.Replicator != nil && s.config.Replicator.LacksReplicas():
		return keyspace.ErrNoReplicas
	case !cmd.AddsLibraries(args):
		return nil
	}
	// A full cache is no reason to refuse a library, because libraries have their own limit.
	return s.checkLibraryHosts()
}

// libraryHost adapts a client to command.LibraryHost.
type libraryHost struct{ c *client }

// wait calls f while the client holds no lock.
func (h libraryHost) wait(timeout time.Duration, f func(context.Context) error) (err error) {
	ctx, cancel := context.WithTimeout(h.c.session.Context(), timeout)
	defer cancel()
	h.c.beginWait()
	defer h.c.endWait()
	err = f(ctx)
	if errors.Is(err, replication.ErrBusy) {
		return keyspace.ErrScriptBusy
	}
	return err
}

func (h libraryHost) ChangeLibraries(edit library.Edit) error {
	request := h.c.beginChange()
	editIfWanted := func(s *library.Set) (*library.Set, error) {
		if err := request.checkWanted(); err != nil {
			return nil, err
		}
		return edit(s)
	}
	return h.wait(library.ChangeTimeout, func(ctx context.Context) error { return h.c.server.libraries.Change(ctx, editIfWanted) })
}

func (h libraryHost) AwaitLibraries() error {
	o := h.c.server.config.Replicator
	if o == nil || !o.HasView() || o.Reads.HasLease() {
		return nil
	}
	// The primary's libraries arrive before any of its replies.
	return h.wait(library.ChangeTimeout, h.c.server.config.Shared.AwaitCurrent)
}

func (h libraryHost) RemoteCall() (call *library.Call) {
	peers := h.c.server.config.Bus
	if !peers.Linked() {
		return nil
	}
	// FUNCTION STATS must answer even if some host does not, so errors are ignored.
	h.wait(receiptTimeout, func(ctx context.Context) error {
		replies, err := peers.Survey(ctx, 0, verbSlowCall, "")
		for i := 0; i < len(replies) && call == nil; i++ {
			json.Unmarshal([]byte(replies[i].Text), &call)
		}
		return err
	})
	return call
}

// storeDraft stores the changes that a transaction has made to the libraries, and waits until all
// hosts have them. If that fails, the reply of EXEC would be false, so the connection is closed
// without it.
func (h libraryHost) storeDraft(lock *shared.Lock) {
	c := h.c
	draft := c.runner.TakeDraft()
	if !draft.Committed {
		return
	}
	err := library.Put(lock, draft.Before, draft.After)
	if err == nil {
		err = h.wait(library.ChangeTimeout, c.server.config.Shared.Replicate)
	}
	if err != nil {
		forwardClient{c}.CloseInDoubt(err)
		closeAtOnce(c.conn)
	}
}

func writeLibraryMemory(all *library.Set, r *infoReport) {
	const codePerByte = 8 // an estimate of the compiled form
	libraries, functions, bytes := all.Size()
	r.line("number_of_functions", functions)
	r.line("number_of_libraries", libraries)
	r.line("used_memory_vm_functions", codePerByte*bytes)
	r.line("used_memory_functions", bytes)
}
