// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"lateral/internal/app/cli/preflight"
	"lateral/internal/app/console"
	"lateral/internal/base/ccf"
)

// invite, join and start share one procedure. The command writes the files that it wants, and apply
// does the rest, in this order:
//
//   - It checks that the server can start with the new files, while the old process is still
//     serving.
//   - It restarts the server.
//   - It enables the systemd unit, but only once the unit is running. An enabled unit that keeps
//     retrying would grab the port of a Redis server as soon as that server is briefly down.
//
// If a step fails, the files are restored, and the unit is left running or stopped as it was
// before.

// A pendingChange records which files a command has modified, and what the server must do to pick
// up the modifications.
type pendingChange struct {
	originals []originalFile
	messages  []string // printed once the start check has passed
	restart   bool     // a file changed that the server reads only at startup
	reset     bool     // the server must start as a new host
	rejoin    bool     // after the reset, still dial the known hosts
	// addsOnlyAddresses is set if the restart would serve only to find the cluster, so that a link makes it needless.
	addsOnlyAddresses bool
}

// An originalFile holds the content of a file before the change, for rolling back.
type originalFile struct {
	path    string
	content []byte
	existed bool
}

// isEmpty reports whether the change needs neither a restart nor a reset.
func (c *pendingChange) isEmpty() bool { return !c.restart && !c.reset }

func (c *pendingChange) addMessage(format string, args ...any) {
	c.messages = append(c.messages, fmt.Sprintf(format, args...))
}

// saveOriginal records the current content of a file for undo. It must be called before each write.
func (c *pendingChange) saveOriginal(path string) error {
	content, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	c.originals = append(c.originals, originalFile{path, content, err == nil})
	return nil
}

// undo restores the original files, and prints an error for each file that it cannot restore.
func (c *pendingChange) undo(s *console.Streams) {
	for _, o := range slices.Backward(c.originals) {
		if err := o.restore(); err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.Err.Printf("A file could not be restored: %v\n", err)
		}
	}
	c.originals = nil
}

func (o originalFile) restore() error {
	if !o.existed {
		return os.Remove(o.path)
	}
	if now, err := os.ReadFile(o.path); err == nil && bytes.Equal(now, o.content) {
		return nil
	}
	return writeConfig(o.path, o.content)
}

// apply calls write to modify the files, and then starts or restarts the local server with them.
// runs reports whether the server uses the files afterwards. If apply cannot start the server
// itself, it prints the command that does.
func (m *localMember) apply(ctx context.Context, s *console.Streams, write func() error) (runs bool, err error) {
	err = write()
	// A running server that has a secret needs no restart if nothing has changed.
	upToDate := m.node != nil && m.change.isEmpty() && hasSecret(&m.status)
	if err == nil && !upToDate {
		err = m.checkStart()
	}
	if err == nil && m.change.reset && m.node != nil {
		err = m.node.Reset(ctx, m.change.rejoin)
	}
	if err != nil {
		m.change.undo(s)
		return false, err
	}
	// The messages were held back until here, because a rollback would have made them untrue.
	for _, message := range m.change.messages {
		s.Err.Printf("%s\n", message)
	}
	switch {
	case upToDate:
		return true, nil
	case m.underSystemd():
		return true, m.activateUnit(ctx, s)
	case m.node == nil:
		s.Err.Printf("Start the server of this host with: %s\n", m.runCommand())
		return false, nil
	}
	return m.activateProcess(ctx, s)
}

// activateUnit starts or restarts lateral.service, and enables it. If the start fails, it restores
// the files, and restarts the old server if one was running.
func (m *localMember) activateUnit(ctx context.Context, s *console.Streams) error {
	ran := m.node != nil
	verb, message := "restart", "Restarting"
	// If no node answers and nothing has changed, use start rather than restart. The server may
	// still be loading its data, and must not be interrupted.
	if !ran && m.change.isEmpty() {
		verb, message = "start", "Starting"
	}
	s.Err.Printf("%s %s.\n", message, packagedUnit)
	err := m.startUnit(ctx, verb)
	// systemd continues the start after Ctrl-C, so enable the unit in that case too.
	if err == nil || ctx.Err() != nil {
		return cmp.Or(systemctl(context.WithoutCancel(ctx), packagedUnit, "enable"), ctx.Err())
	}
	// The error is ignored, because reset-failed fails for a unit that systemd has unloaded.
	_ = systemctl(ctx, packagedUnit, "stop", "reset-failed")
	m.change.undo(s)
	outcome := "The files were restored, and the server is stopped."
	if ran {
		again := m.startUnit(ctx, "start")
		if again == nil {
			outcome = "The server is running with its old files again. If it has moved keys to a restore point, lateral restore lists that point."
		} else {
			_ = systemctl(ctx, packagedUnit, "stop") // the first error is reported instead
		}
	}
	s.Err.Printf("%s\n", outcome)
	return err
}

// activateProcess restarts a server that does not run as lateral.service, and restores the files if
// that fails.
func (m *localMember) activateProcess(ctx context.Context, s *console.Streams) (restarted bool, err error) {
	restarted, err = m.restartInPlace(ctx)
	switch {
	case restarted:
		s.Err.Printf("The server of this host has restarted with the new files.\n")
	case ctx.Err() != nil:
		return false, ctx.Err()
	case err != nil:
		m.change.undo(s)
	case m.change.addsOnlyAddresses && m.isLinked(ctx): // a linked server refuses to restart
		return true, nil
	default:
		s.Err.Printf("The running server does not use the new files yet; its log says why. Stop it, and start it with: %s\n", m.runCommand())
	}
	return restarted, err
}

// server returns the local service as it would start with the current files. It reports false if
// the flags of that start are unknown.
func (m *localMember) server() (preflight.Service, bool) {
	finder := preflight.Finder{Parse: RunOptions, Locator: m.Locator}
	switch {
	case m.underSystemd():
		return finder.Packaged(), true
	case m.explicitConfig && m.node == nil:
		return preflight.Service{}, false
	}
	return finder.AtSocket(m.node)
}

// checkStart returns an error if the server could not start with the current files, because of a
// configuration error or a port in use. It checks nothing if this command is not going to start the
// server.
func (m *localMember) checkStart() error {
	if m.node == nil && !m.underSystemd() {
		return nil
	}
	server, known := m.server()
	if !known {
		return nil
	}
	for _, f := range lintStart([]preflight.Service{server}).Findings {
		if f.Severity == ccf.Error {
			return &console.Problem{Saw: f.File + ": " + f.Saw, Why: "the server would not start; nothing was changed", Do: f.Do}
		}
	}
	return nil
}
