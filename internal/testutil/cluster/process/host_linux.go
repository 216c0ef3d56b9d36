// SPDX-License-Identifier: Apache-2.0

package process

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lateral/internal/app/web"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

// transferTimeout bounds the start or stop of a service, during which the whole data set may have
// to cross a slow link.
const transferTimeout = 2 * lab.MaxWait

// A Host is a network namespace that runs one Lateral service. Its files survive restarts of the
// service.
type Host struct {
	*lab.Host
	T    testing.TB
	Proc *lab.Proc   // the most recently started process
	HTTP *web.Client // a client for the service's HTTP socket

	Witness bool

	// Changes to the following fields take effect at the service's next start.
	Program string
	Flags   []string            // arguments for "lateral run"
	Env     []string            // extra environment for "lateral run"
	Sockets map[string]*os.File // sockets passed as by systemd's socket activation, by name

	service    string
	socket     string // the Unix socket for Redis clients; "" means TCP port 6379
	systemdPID int    // the PID of the Machine's systemd, or 0 unless a Machine is booted
}

// Path returns the path of a file in the host's directory. The subdirectory "run" is the runtime
// directory, "state" holds the data, and "etc" holds what "lateral join" writes.
func (h *Host) Path(name string) string { return filepath.Join(h.Dir, name) }

// Write creates or replaces a file in the host's directory.
func (h *Host) Write(name, text string) {
	h.T.Helper()
	h.check(os.WriteFile(h.Path(name), []byte(text), 0o600))
}

// UseFile configures a named service that reads a cache.ccf from the host's directory, as in an
// installation that does not use invitations. The service serves Redis clients on the Unix socket
// Path("resp").
func (h *Host) UseFile(service, file string, moreFlags ...string) {
	h.service, h.socket = service, h.Path("resp")
	h.Flags = append([]string{"--service", service, "--config", h.Path(file), "--runtime-dir", h.Path("run"), "--resp", h.socket}, moreFlags...)
	// Use the environment variable, because some releases have no flag for the state directory.
	h.Env = append(h.Env, "STATE_DIRECTORY="+h.Path("state"))
}

// environment returns the environment for lateral processes. It points the program's default
// directories into the host's directory.
func (h *Host) environment() []string {
	return append(os.Environ(), "HOME="+h.Dir, "XDG_CONFIG_HOME=", "XDG_STATE_HOME="+h.Path("state"), "STATE_DIRECTORY=",
		"LATERAL_RUNTIME_DIR="+h.Path("run"), "CONFIGURATION_DIRECTORY="+h.Path("etc"))
}

// Launch starts the service, and does not wait for it.
func (h *Host) Launch() {
	h.T.Helper()
	// Socket activation requires LISTEN_PID to be the service's own PID, so a shell sets it and
	// then execs the service.
	cmd := exec.Command("sh", slices.Concat([]string{"-c", `LISTEN_PID=$$ exec "$@"`, "sh", h.Program, "run"}, h.Flags)...)
	var names []string
	for name, socket := range h.Sockets {
		names, cmd.ExtraFiles = append(names, name), append(cmd.ExtraFiles, socket)
	}
	cmd.Env = slices.Concat(h.environment(), h.Env, []string{fmt.Sprint("LISTEN_FDS=", len(names)), "LISTEN_FDNAMES=" + strings.Join(names, ":")})
	proc, err := h.StartCmd(cmd)
	h.check(err)
	h.Proc = proc
	h.HTTP = web.NewClient(h.service, h.Path("run/"+h.service+".sock"))
	h.T.Cleanup(h.HTTP.Close)
}

// AwaitStarted waits until the service has read its files and opened its sockets.
func (h *Host) AwaitStarted() {
	h.T.Helper()
	h.Proc.WaitLine("msg=started", lab.MaxWait)
}

// Boot starts the service, and waits until it is ready.
func (h *Host) Boot() {
	h.T.Helper()
	h.Launch()
	h.AwaitStarted()
	h.AwaitReady()
}

// Stop sends the service SIGTERM, as systemd does, and fails the test unless it exits with status 0.
func (h *Host) Stop() {
	h.T.Helper()
	h.Proc.Signal(syscall.SIGTERM)
	if status := h.AwaitExit(); status != 0 {
		h.T.Fatalf("%s ends with status %d", h.Name, status)
	}
}

// AwaitExit waits for the service to exit and returns its exit status, or -1 if a signal killed it.
func (h *Host) AwaitExit() int {
	h.T.Helper()
	return h.exitStatus(h.Proc.Wait(transferTimeout))
}

// Restart stops the service cleanly, and returns when it is ready again.
func (h *Host) Restart() {
	h.T.Helper()
	h.Stop()
	h.Boot()
}

// Kill sends the service SIGKILL and waits until it has exited.
func (h *Host) Kill() { h.Proc.Kill() }

// Pause freezes the service with SIGSTOP. The kernel still accepts connections and acknowledges
// packets for it.
func (h *Host) Pause() { h.Proc.Stop() }

// Resume continues a paused service.
func (h *Host) Resume() { h.Proc.Cont() }

// PowerOff simulates a power failure: it disconnects the host before killing the service, so no
// peer sees a connection close. The host stays disconnected until Heal.
func (h *Host) PowerOff() {
	h.Pause()
	h.CableOut()
	h.Kill()
}

// SetClock sets how far the service's wall clock is ahead of the real time. It requires
// Options.Clocks.
func (h *Host) SetClock(ahead time.Duration) {
	h.T.Helper()
	h.Write("clock.new", ahead.String())
	h.check(os.Rename(h.Path("clock.new"), h.Path("clock")))
}

// Dial connects to the service's Redis listener, as an application on the same host would. Any
// goroutine may call it.
func (h *Host) Dial(ctx context.Context) (conn net.Conn, err error) {
	if h.socket != "" {
		return new(net.Dialer).DialContext(ctx, "unix", h.socket)
	}
	h.Do(func() { conn, err = new(net.Dialer).DialContext(ctx, "tcp", "127.0.0.1:6379") })
	return conn, err
}

// Client returns a new Redis client connected to the service. The connection's deadline is ten
// minutes from the call.
func (h *Host) Client() *respconn.Conn {
	h.T.Helper()
	conn, err := h.Dial(h.T.Context())
	h.check(err)
	conn.SetDeadline(time.Now().Add(10 * time.Minute))
	return respconn.New(h.T, conn)
}

func (h *Host) exitStatus(err error) int {
	h.T.Helper()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	h.check(err)
	return 0
}

func (h *Host) check(err error) {
	h.T.Helper()
	if err != nil {
		h.T.Fatalf("%s: %v", h.Name, err)
	}
}
