// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/redis/command"
	"lateral/internal/redis/library"
	"lateral/internal/redis/resp/host"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/backup"
	"lateral/internal/transfer/passthrough"
	"lateral/internal/transfer/restore"
)

// This file implements LATERAL.IMPORT, with which the "lateral import" tool uploads a file for
// package restore to load:
//
//	PART bytes     appends to the file
//	PLAN options   starts the job, with restore.Options as JSON
//	LOAD           lets the job go beyond its plan, and change the data
//	STATUS         returns the restore.Status as JSON, when the job ends or after a moment
//	CANCEL         cancels the job unless it has changed data; so does disconnecting
//	VERSIONS       returns a version for each region, as JSON; every later write gets a higher version.
//	               It also marks the start of a merge: the next job does not undo later removals
//	GATE request   carries out a passthrough.Request, and returns the passthrough.Reply; both are JSON
//	ABANDON        lets clients use the data that an interrupted import has left

// An upload is the state of one client's import.
type upload struct {
	// file receives the upload. It is nil before the first PART, and after PLAN has passed it to
	// the job.
	file     *os.File
	keep     func() bool // cancels the cleanup that closes the file when the connection ends
	job      *restore.Job
	cancel   context.CancelCauseFunc
	hasEnded chan struct{}
	// removals is started by VERSIONS, and is nil again after PLAN has passed it to the job.
	removals     *journal.RemovalWatch
	keepRemovals func() bool // cancels the cleanup that stops removals when the connection ends
	// isMover is true for the command that runs a move. The gate disconnects it if another command takes over.
	isMover bool
}

// imports tracks the running import jobs of a server.
type imports struct {
	ctx     context.Context // the parent of the jobs' contexts
	stop    context.CancelCauseFunc
	mu      sync.Mutex // held to start a job, and to cancel ctx
	running sync.WaitGroup
}

// StopImports cancels the jobs that have not changed any data yet, and waits for all jobs to finish.
func (s *Server) StopImports() {
	s.imports.mu.Lock()
	s.imports.stop(host.ErrStopping)
	s.imports.mu.Unlock()
	s.imports.running.Wait()
}

func (all *imports) start(run func()) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.ctx.Err() != nil {
		run() // returns at once, because the job is cancelled
	} else {
		all.running.Go(run)
	}
}

// reservedImport restricts LATERAL.IMPORT to trusted clients, because an upload could fill the
// disk. Any client may send ABANDON.
func reservedImport(args [][]byte) (tool string) {
	if wire.IsWord(args[1], "abandon") {
		return ""
	}
	return "lateral import"
}

func runImport(c *Client, args [][]byte) error {
	u := &c.upload
	is := func(word string, words int) bool { return len(args) == words && wire.IsWord(args[1], word) }
	switch {
	case c.server.host.Bulk == nil:
		return wire.Error("ERR this listener does not accept imports")
	case c.server.host.IsLight():
		return cache.ErrLight
	case is("abandon", 2):
		return abandonImport(c)
	case is("gate", 3):
		return controlGate(c, args[2])
	case is("versions", 2):
		return reportVersions(c)
	case is("part", 3):
		c.session.MayWait()
		c.out.OK()
		return appendUpload(c, args[2])
	case is("plan", 3) && u.file != nil:
		c.out.OK()
		return loadUpload(c, args[2])
	case is("load", 2) && u.job != nil:
		if err := c.CheckInCharge(); err != nil {
			return err
		}
		u.job.Proceed()
		c.out.OK()
		return nil
	case is("status", 2) && u.job != nil:
		return reportImport(c)
	case is("cancel", 2) && u.job != nil:
		u.cancel(errors.New("interrupted"))
		c.out.OK()
		return nil
	}
	return command.ErrSyntax
}

// importDir returns a private directory for an import's files, and a cleanup function that removes
// the directory if it is temporary and empty.
func (s *Server) importDir() (dir string, remove func(), err error) {
	if s.host.SaveDir != "" {
		dir = filepath.Join(s.host.SaveDir, archive.ImportDir)
		err = s.archive.PrepareDir(dir)
		if err == nil {
			return dir, func() {}, nil
		}
	}
	// Fall back to a temporary directory, because a service that persists nothing may have no state
	// directory.
	dir, err = os.MkdirTemp("", "lateral-import")
	return dir, func() { os.Remove(dir) }, err
}

func appendUpload(c *Client, part []byte) error {
	u := &c.upload
	if u.file == nil {
		dir, remove, err := c.server.importDir()
		if err != nil {
			return err
		}
		defer remove()
		file, err := os.CreateTemp(dir, "upload")
		if err != nil {
			return err
		}
		os.Remove(file.Name()) // unlink the open file, so that a crash leaves nothing behind
		u.file = file
		u.keep = context.AfterFunc(c.session.Context(), func() { discardUpload(file) })
	}
	_, err := u.file.Write(part)
	return err
}

func discardUpload(file *os.File) {
	vfs.CloseGradually(file)
	// remove again, because some systems cannot remove a file while it is open
	os.Remove(file.Name())
}

func loadUpload(c *Client, options []byte) error {
	var o restore.Options
	if err := json.Unmarshal(options, &o); err != nil {
		return command.ErrSyntax
	}
	file := c.upload.file
	c.upload.file = nil
	kept := c.upload.keep()
	if !kept { // the connection has ended, and the file is being discarded
		return context.Cause(c.session.Context())
	}
	return startImport(c, o, file, func() { discardUpload(file) })
}

// startImport starts a job that loads file in the background. done is called when the file is no
// longer needed, even after an error.
func startImport(c *Client, o restore.Options, file io.ReaderAt, done func()) error {
	s, u := c.server, &c.upload
	dir, remove, err := s.importDir()
	if err != nil {
		done()
		return err
	}
	removals := u.removals
	if removals != nil { // a load in place continues after the connection has ended
		u.keepRemovals()
		u.removals = nil
	}
	job := restore.New(restore.Config{Space: s.host.Keyspace, Node: s.host.Bulk, Snapshot: s.host.Snapshot,
		Dir: dir, Archive: s.archive, Logger: s.host.Logger, Libraries: s.importedLibraries(), Removals: removals}, o)
	ctx, cancel := context.WithCancelCause(s.imports.ctx)
	detach := context.AfterFunc(c.session.Context(), func() { cancel(errors.New("the importer has disconnected")) })
	ended, record := make(chan struct{}), actionsOf(c)
	u.job, u.cancel, u.hasEnded = job, cancel, ended
	s.imports.start(func() {
		defer close(ended)
		defer cancel(nil)
		job.Run(ctx, file)
		removals.Stop()
		if !o.OnlyChecks {
			record.load(o, job.Status())
		}
		detach()
		done()
		remove()
	})
	return nil
}

const statusInterval = 100 * time.Millisecond

func reportImport(c *Client) error {
	defer c.conn.BeginLongCommand()()
	select {
	case <-c.upload.hasEnded:
	case <-c.upload.job.Asking():
	case <-time.After(statusInterval):
	}
	return c.answer(c.upload.job.Status(), nil)
}

func reportVersions(c *Client) error {
	defer c.conn.BeginLongCommand()()
	s := c.server
	// A host that waits because of damaged files has no primary to ask. The job will explain that.
	if waits, _ := s.host.Bulk.Damage().Waits(false); waits {
		return c.answer(map[string]uint64(nil), nil)
	}
	c.upload.removals.Stop()
	c.upload.removals = s.host.Bulk.WatchRemovals()
	c.upload.keepRemovals = context.AfterFunc(c.session.Context(), c.upload.removals.Stop)
	s.host.Keyspace.OpenUsed()
	var names []string
	for _, r := range s.host.Keyspace.Regions() {
		names = append(names, r.Name())
	}
	return c.answer(s.host.Bulk.Settle(c.session.Context(), names))
}

// abandonImport implements ABANDON. It imports an empty file in merge mode, which changes no keys
// but removes the markers left by the interrupted import.
func abandonImport(c *Client) error {
	defer c.conn.BeginLongCommand()()
	if err := startImport(c, restore.Options{Merge: true, Evict: true, Incidental: true}, restore.EmptyFile(), func() {}); err != nil {
		return c.answer(nil, err)
	}
	c.upload.job.Proceed()
	<-c.upload.hasEnded
	if failure := c.upload.job.Status().Error; failure != "" {
		return c.answer(nil, errors.New(failure))
	}
	return c.answer("OK", nil)
}

// importedLibraries returns the registry for the libraries of an import, or nil to skip them.
func (s *Server) importedLibraries() *library.Registry {
	if !s.host.SharesLibraries() {
		return nil
	}
	return s.host.Libraries
}

// controlGate implements LATERAL.IMPORT GATE.
func controlGate(c *Client, request []byte) error {
	var q passthrough.Request
	if err := json.Unmarshal(request, &q); err != nil {
		return command.ErrSyntax
	}
	// A witness cannot ask the other hosts, which would then seem to be missing.
	if err := c.server.host.CheckRole(); err != nil {
		return err
	}
	defer c.conn.BeginLongCommand()()
	reply := c.server.gate.Control(c.session.Context(), q, c.conn.Kill)
	if q.Step == passthrough.Begin && reply.Error == "" {
		c.upload.isMover = true
	}
	return c.answer(reply, nil)
}

// CheckInCharge returns an error if the client must not change Lateral's keys or users, because the source of an
// import is in charge. The switch would discard such a change.
func (c *Client) CheckInCharge() error {
	if c.server.gate.IsOn() && !c.upload.isMover {
		return wire.Error("ERR " + cache.ErrPassedThrough.Error())
	}
	return nil
}

func runLayout(c *Client, _ [][]byte) error {
	if c.server.host.RegionStatus == nil {
		return errNoBackups
	}
	// The layout lists only open databases. An import selects a database and then asks for its
	// region, but SELECT does not open a database that has never been written.
	if c.session.InVacant() {
		c.session.OpenSelected()
	}
	layout := backup.LayoutOf(c.server.host.Keyspace, c.server.host.RegionStatus)
	layout.Functions = c.server.host.SharesLibraries()
	if c.server.archive != nil {
		layout.NotKept = c.server.archive.WhyNotKept()
	}
	layout.MaxRequest = c.server.connections.MaxValue()
	return c.answer(layout, nil)
}
