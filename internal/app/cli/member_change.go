// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strings"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/app/ccffiles"
	"lateral/internal/app/cli/preflight"
	"lateral/internal/app/console"
	"lateral/internal/ops/sysinfo"
)

// invite, join and start share one procedure. A command writes the files of its goal, and apply does the rest:
//
//  1. It checks that the server can start with them, while the old process still serves.
//  2. It restarts the server.
//  3. It enables the unit, but only once that runs. A unit that keeps trying would take the port of a Redis that pauses.
//
// If a step fails, the files are put back, and the unit is running or stopped as it was before.

// A pendingChange is what a command has done to the files of a host, and what must follow from that.
type pendingChange struct {
	originals []originalFile
	messages  []string // they are printed when the check has passed
	restart   bool     // the server reads the changed files only when it starts
	reset     bool     // the server starts as a new host
	rejoin    bool     // after the reset it still dials the hosts that it has known
}

// An originalFile is a file as it was before the change.
type originalFile struct {
	path    string
	content []byte
	existed bool
}

func (c *pendingChange) isEmpty() bool { return !c.restart && !c.reset }

func (c *pendingChange) addMessage(format string, args ...any) {
	c.messages = append(c.messages, fmt.Sprintf(format, args...))
}

// saveOriginal must precede each write of a file.
func (c *pendingChange) saveOriginal(path string) error {
	content, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	c.originals = append(c.originals, originalFile{path, content, err == nil})
	return nil
}

// undo puts the files back, and says which ones it cannot.
func (c *pendingChange) undo(s *console.Streams) {
	for _, o := range slices.Backward(c.originals) {
		if err := o.restore(); err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.Err.Printf("A file could not be put back: %v\n", err)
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

// apply calls write, and has the local server run with the result. If it cannot start a server, it says how to.
func (m *localMember) apply(ctx context.Context, s *console.Streams, write func() error) (runs bool, err error) {
	err = write()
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

func (m *localMember) activateUnit(ctx context.Context, s *console.Streams) error {
	ran := m.node != nil
	verb, message := "restart", "Restarting"
	if !ran && m.change.isEmpty() { // it may be reading its files
		verb, message = "start", "Starting"
	}
	s.Err.Printf("%s %s.\n", message, packagedUnit)
	err := m.startUnit(ctx, verb)
	if err == nil || ctx.Err() != nil { // after Ctrl-C, systemd goes on with the start
		return cmp.Or(systemctl(context.WithoutCancel(ctx), packagedUnit, "enable"), ctx.Err())
	}
	_ = systemctl(ctx, packagedUnit, "stop", "reset-failed") // the second fails for a unit that systemd has unloaded
	m.change.undo(s)
	outcome := "The files are as they were, and the server is stopped."
	if ran {
		again := m.startUnit(ctx, "start")
		if again == nil {
			outcome = "The server runs with its old files again. If it has set keys aside, lateral restore lists them."
		} else {
			_ = systemctl(ctx, packagedUnit, "stop") // the first error is the one to report
		}
	}
	s.Err.Printf("%s\n", outcome)
	return err
}

func (m *localMember) activateProcess(ctx context.Context, s *console.Streams) (restarted bool, err error) {
	restarted, err = m.restartInPlace(ctx)
	switch {
	case restarted:
		s.Err.Printf("The server of this host has restarted with them.\n")
	case ctx.Err() != nil:
		return false, ctx.Err()
	case err != nil:
		m.change.undo(s)
	default:
		s.Err.Printf("The running server does not use them yet; its log says why. Stop it, and start it with: %s\n", m.runCommand())
	}
	return restarted, err
}

// server returns the local server as it would start now. It reports false if the flags of that start are unknown.
func (m *localMember) server() (preflight.Service, bool) {
	finder := preflight.Finder{Parse: RunOptions, Locator: m.Locator}
	switch {
	case m.underSystemd():
		return finder.Packaged(), true
	case m.explicitConfig && m.node == nil:
		return preflight.Service{}, false
	}
	return finder.Behind(m.node)
}

// checkStart returns what would keep the server from starting, if this command is the one to start it.
func (m *localMember) checkStart() error {
	if m.node == nil && !m.underSystemd() {
		return nil
	}
	server, known := m.server()
	if !known {
		return nil
	}
	for _, f := range lintServices([]preflight.Service{server}).Findings {
		if f.Severity == ccf.Error {
			return &console.Problem{Saw: f.File + ": " + f.Saw, Why: "the server would not start; nothing was changed", Do: f.Do}
		}
	}
	for _, a := range ccffiles.Linking(server.Config) {
		if l := a.Lateral; !listensOn(&m.status, l.TcpListenerPort) && m.isPortTaken(l.TcpListenerHost, l.TcpListenerPort) {
			return portTakenProblem(l.TcpListenerPort, "stop that program, or choose another port with --mesh-port")
		}
	}
	if server.Account == nil { // a process keeps its flags, and a unit that the operator has altered may have others
		return nil
	}
	for _, l := range server.Listeners {
		switch {
		case !m.isPortTaken(l.Host, l.Port):
		case l.API == preflight.Redis:
			return portTakenProblem(l.Port, fmt.Sprintf("stop and disable that program, or run Lateral beside it on another port:\n"+
				"    echo LATERAL_PORT=%d | sudo tee -a %s\nlateral import --help says how to copy the data of a Redis server", l.Port+1, server.FlagsFile))
		default:
			return portTakenProblem(l.Port, "stop that program, or choose another port in "+server.FlagsFile)
		}
	}
	return nil
}

func portTakenProblem(port int, do string) error {
	return &console.Problem{Saw: fmt.Sprint("another program has port ", port), Why: "the server would not start; nothing was changed", Do: do}
}

func listensOn(st *cache.Status, port int) bool {
	return slices.ContainsFunc(st.Endpoints, func(e cache.EndpointStatus) bool { return strings.HasSuffix(e.Listen, fmt.Sprint(":", port)) })
}

// isPortTaken reports whether another program than the server listens at a port. systemd may hold it for the server.
func (m *localMember) isPortTaken(address string, port int) bool {
	ip, _ := netip.ParseAddr(address) // the zero value stands for any address
	owners, err := sysinfo.OwnersOf("tcp", ip, uint16(port))
	isOwn := func(p sysinfo.Process) bool {
		return p.PID == m.status.PID || (m.underSystemd() && (p.PID == 1 || isOfPackagedUnit(p.PID)))
	}
	hidden := errors.Is(err, sysinfo.ErrHidden) && !m.underSystemd() // even root may be denied a look at the unit's process
	return (len(owners) > 0 || hidden) && !slices.ContainsFunc(owners, isOwn)
}

func isOfPackagedUnit(pid int) bool {
	groups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	return bytes.Contains(groups, []byte("/"+packagedUnit+"\n"))
}
