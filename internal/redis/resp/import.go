// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/reclaim"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/restore"
)

// This file implements LATERAL.IMPORT, with which the "lateral import" tool uploads a file for
// package restore to load:
//
//	PART bytes     appends to the file
//	LOAD options   starts the job, with restore.Options as JSON
//	STATUS         returns the restore.Status as JSON, when the job ends or after a moment
//	CANCEL         cancels the job unless it has changed data; so does disconnecting
//	VERSIONS       returns a version for each region, as JSON; every later write gets a higher version
//	GATE request   carries out a passthrough.Request, and returns the passthrough.Reply; both are JSON
//	ABANDON        lets clients use the data that an interrupted import has left

// An upload is the state of one client's import.
type upload struct {
	// file receives the upload. It is nil before the first PART, and after LOAD has passed it to
	// the job.
	file     *os.File
	keep     func() bool // cancels the cleanup that closes the file when the connection ends
	job      *restore.Job
	cancel   context.CancelCauseFunc
	hasEnded chan struct{}
}

// imports tracks the running import jobs of a server.
type imports struct {
	mu      sync.Mutex
	cancels map[*restore.Job]context.CancelCauseFunc
	closed  bool
	running sync.WaitGroup
}

// close cancels the jobs that have not changed any data yet, and waits for all jobs to finish.
func (all *imports) close() {
	all.mu.Lock()
	all.closed = true
	for _, cancel := range all.cancels {
		cancel(errStopping)
	}
	all.mu.Unlock()
	all.running.Wait()
}

func (all *imports) start(job *restore.Job, cancel context.CancelCauseFunc, run func()) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.closed {
		cancel(errStopping)
		run()
		return
	}
	if all.cancels == nil {
		all.cancels = map[*restore.Job]context.CancelCauseFunc{}
	}
	all.cancels[job] = cancel
	all.running.Go(func() {
		run()
		cancel(nil)
		all.mu.Lock()
		defer all.mu.Unlock()
		delete(all.cancels, job)
	})
}

// reservedImport restricts LATERAL.IMPORT to trusted clients, because an upload could fill the
// disk. Any client may send ABANDON.
func reservedImport(args [][]byte) (tool string) {
	if wire.IsWord(args[1], "abandon") {
		return ""
	}
	return "lateral import"
}

func runImport(c *client, args [][]byte) error {
	u := &c.upload
	is := func(word string, words int) bool { return len(args) == words && wire.IsWord(args[1], word) }
	switch {
	case c.server.config.Bulk == nil:
		return wire.Error("ERR this listener does not accept imports")
	case c.server.isLight():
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
	case is("load", 3) && u.file != nil:
		c.out.OK()
		return loadUpload(c, args[2])
	case is("status", 2) && u.job != nil:
		reportImport(c)
		return nil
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
	if s.config.SaveDir != "" {
		dir = filepath.Join(s.config.SaveDir, archive.ImportDir)
		err = os.MkdirAll(dir, 0o700)
		if err == nil {
			return dir, func() {}, nil
		}
	}
	// Fall back to a temporary directory, because a service that persists nothing may have no state
	// directory.
	dir, err = os.MkdirTemp("", "lateral-import")
	return dir, func() { os.Remove(dir) }, err
}

func appendUpload(c *client, part []byte) error {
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
	reclaim.Close(file)
	// remove again, because some systems cannot remove a file while it is open
	os.Remove(file.Name())
}

func loadUpload(c *client, options []byte) error {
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
func startImport(c *client, o restore.Options, file io.ReaderAt, done func()) error {
	s, u := c.server, &c.upload
	dir, remove, err := s.importDir()
	if err != nil {
		done()
		return err
	}
	job := restore.New(restore.Config{Space: s.space, Node: s.config.Bulk, Snapshot: s.config.Snapshot,
		Forward: s.router.RunBatch, Dir: dir, Archive: s.archive, Logger: s.log, Libraries: s.importedLibraries()}, o)
	ctx, cancel := context.WithCancelCause(context.Background())
	detach := context.AfterFunc(c.session.Context(), func() { cancel(errors.New("the importer has disconnected")) })
	ended, record := make(chan struct{}), actionsOf(c)
	u.job, u.cancel, u.hasEnded = job, cancel, ended
	s.imports.start(job, cancel, func() {
		defer close(ended)
		job.Run(ctx, file)
		record.load(o, job.Status())
		detach()
		done()
		remove()
	})
	return nil
}

const statusInterval = 100 * time.Millisecond

func reportImport(c *client) {
	defer beginLongCommand(c)()
	select {
	case <-c.upload.hasEnded:
	case <-time.After(statusInterval):
	}
	status, _ := json.Marshal(c.upload.job.Status())
	c.out.Bytes(status)
}

func reportVersions(c *client) error {
	defer beginLongCommand(c)()
	s := c.server
	s.space.OpenUsed()
	var names []string
	for _, r := range s.space.Regions() {
		names = append(names, r.Name())
	}
	versions, err := s.config.Bulk.Settle(c.session.Context(), names)
	if err != nil {
		return finishLongCommand(c, "", err)
	}
	text, _ := json.Marshal(versions)
	c.out.Bytes(text)
	return nil
}

// abandonImport implements ABANDON. It imports an empty file in merge mode, which changes no keys
// but removes the markers left by the interrupted import.
func abandonImport(c *client) error {
	defer beginLongCommand(c)()
	if err := startImport(c, restore.Options{Merge: true, Evict: true, Incidental: true}, restore.EmptyFile(), func() {}); err != nil {
		return finishLongCommand(c, "", err)
	}
	<-c.upload.hasEnded
	if failure := c.upload.job.Status().Error; failure != "" {
		return finishLongCommand(c, "", errors.New(failure))
	}
	return finishLongCommand(c, "OK", nil)
}

// awaitAdmitted is called when an import has blocked access to a region. It waits for the commands
// that had already passed that check. It waits about a second for busy clients. A client that is
// busy for longer is waiting for a peer or its socket, and checks the region again afterwards.
func (s *Server) awaitAdmitted() {
	const maxWait, pause = time.Second, time.Millisecond
	s.space.WithCommandLock(func() {}) // Wait for a running script, and for the commands queued behind it.
	busy := slices.DeleteFunc(s.allClients(), betweenRequests)
	for end := time.Now().Add(maxWait); len(busy) > 0 && time.Now().Before(end); {
		time.Sleep(pause)
		busy = slices.DeleteFunc(busy, betweenRequests)
	}
	s.space.WithCommandLock(func() {})
}

// betweenRequests reports whether a client is idle or waiting, rather than executing a command.
func betweenRequests(c *client) bool {
	free := c.mu.TryLock()
	if free {
		c.mu.Unlock()
	}
	return free || c.waiting.Load()
}
