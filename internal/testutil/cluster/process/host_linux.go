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

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
	"lateral/web"
)

// transferTimeout bounds a start or a stop, in which all data may cross a slow link.
const transferTimeout = 2 * lab.MaxWait

// A Host is a machine with one service. Its files outlast the service's processes.
type Host struct {
	*lab.Host
	T    testing.TB
	Proc *lab.Proc   // that was started last
	HTTP *web.Client // of its socket

	Witness bool

	// A change applies from the next start on.
	Program string
	Flags   []string            // of lateral run
	Env     []string            // of lateral run
	Sockets map[string]*os.File // that systemd would hold for the service, by name

	service    string
	socket     string // for Redis clients; "" is the default port
	systemdPID int    // the pid of process 1 of its Machine, if that has booted
}

// Path returns that of a file of the host. The runtime directory is run, the data is below state,
// and lateral join writes to etc.
func (h *Host) Path(name string) string { return filepath.Join(h.Dir, name) }

// Write replaces a file of the host.
func (h *Host) Write(name, text string) {
	h.T.Helper()
	h.check(os.WriteFile(h.Path(name), []byte(text), 0o600))
}

// UseFile makes the service a named one with a cache.ccf of the host, as in an installation that
// was not invited. It serves Redis clients at the socket resp.
func (h *Host) UseFile(service, file string, moreFlags ...string) {
	h.service, h.socket = service, h.Path("resp")
	h.Flags = append([]string{"--service", service, "--config", h.Path(file), "--runtime-dir", h.Path("run"), "--resp", h.socket}, moreFlags...)
	h.Env = append(h.Env, "STATE_DIRECTORY="+h.Path("state")) // the flag is not in every release
}

// environment keeps the program's default directories within the host's.
func (h *Host) environment() []string {
	return append(os.Environ(), "HOME="+h.Dir, "XDG_CONFIG_HOME=", "XDG_STATE_HOME="+h.Path("state"), "STATE_DIRECTORY=",
		"LATERAL_RUNTIME_DIR="+h.Path("run"), "CONFIGURATION_DIRECTORY="+h.Path("etc"))
}

// Launch starts the service, and does not wait for it.
func (h *Host) Launch() {
	h.T.Helper()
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

// Stop ends the service as systemd does, and requires the exit status 0.
func (h *Host) Stop() {
	h.T.Helper()
	h.Proc.Signal(syscall.SIGTERM)
	if status := h.AwaitExit(); status != 0 {
		h.T.Fatalf("%s ends with status %d", h.Name, status)
	}
}

// AwaitExit returns the exit status of the service, which is -1 after a kill.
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

// Kill is kill -9.
func (h *Host) Kill() { h.Proc.Kill() }

// Pause freezes the service. Its kernel still accepts connections and acknowledges packets.
func (h *Host) Pause() { h.Proc.Stop() }

// Resume ends a pause.
func (h *Host) Resume() { h.Proc.Cont() }

// PowerOff kills the service so that no peer learns of it. The host stays cut off until Heal.
func (h *Host) PowerOff() {
	h.Pause()
	h.CableOut()
	h.Kill()
}

// SetClock sets by how much the service's wall clock is ahead. It needs Options.Clocks.
func (h *Host) SetClock(ahead time.Duration) {
	h.T.Helper()
	h.Write("clock.new", ahead.String())
	h.check(os.Rename(h.Path("clock.new"), h.Path("clock")))
}

// Dial connects a program on the host to the service's Redis listener. Any goroutine may call it.
func (h *Host) Dial(ctx context.Context) (conn net.Conn, err error) {
	if h.socket != "" {
		return new(net.Dialer).DialContext(ctx, "unix", h.socket)
	}
	h.Do(func() { conn, err = new(net.Dialer).DialContext(ctx, "tcp", "127.0.0.1:6379") })
	return conn, err
}

// Client returns a new Redis client on the host, with a deadline in ten minutes.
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
