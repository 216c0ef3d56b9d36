// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/ops/inspect"
	"lateral/internal/ops/sysinfo"
)

type stopCmd struct {
	Service string `placeholder:"NAME" help:"The service to stop, if this host has several."`
	inspect.Locator
}

func (*stopCmd) Help() string {
	return `Sends SIGTERM, and waits until the service has handed over its data, written it to
disk and exited. Ctrl-C only stops the waiting. For a systemd service, the command
prints the systemctl command to use instead.

Examples:

  lateral stop
  lateral stop --service web`
}

func (c *stopCmd) Run(ctx context.Context, s *console.Streams) error {
	running, err := c.Services(c.Service)
	if err != nil {
		return err
	}
	if len(running) > 1 {
		return &console.Problem{Saw: "several services are running: " + inspect.Names(running), Do: "choose one with --service"}
	}
	return stop(ctx, s, inspect.Ask(ctx, running)[0])
}

// stop sends SIGTERM to a service and waits for it to exit. It refuses to stop a service that
// systemd manages.
func stop(ctx context.Context, s *console.Streams, answer inspect.Answer) error {
	client := answer.Client
	pid, err := processOf(answer)
	if err != nil {
		return err
	}
	if command := systemctlStop(os.DirFS("/proc"), pid); command != "" {
		return &console.Problem{Saw: "service " + client.Service + " is managed by systemd", Why: "systemd may start it again", Do: command}
	}
	process, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	defer process.Release()
	// Do not signal a service that is already stopping. A second signal would make it exit without
	// handing over its data.
	if !answer.Status.Stopping {
		err = process.Signal(syscall.SIGTERM)
	}
	if err != nil {
		return fmt.Errorf("service %s, pid %d: %w", client.Service, pid, err)
	}
	if err := awaitExit(ctx, process, client.Service, s); err != nil {
		return err
	}
	s.Out.Printf("stopped %s\n", client.Service)
	return nil
}

// processOf returns the PID of a service in this process's PID namespace. A service in a container
// reports a different PID in its status.
func processOf(answer inspect.Answer) (int, error) {
	pid := answer.Status.PID
	// On Linux, ask the kernel for the PID behind the socket.
	if runtime.GOOS == "linux" {
		pid, _ = sysinfo.ProbeUnixSocket(answer.Client.Socket)
	}
	if pid <= 0 {
		return 0, cmp.Or[error](answer.Err,
			&console.Problem{Saw: "service " + answer.Client.Service + " runs in another container", Do: "stop that container"})
	}
	return pid, nil
}

// systemctlStop returns the systemctl command that stops the process, or "" if the process is not
// the main process of a systemd unit. Being in a unit's cgroup is not enough, because that is also
// true of any process started from a terminal or by cron.
func systemctlStop(proc fs.FS, pid int) string {
	id := strconv.Itoa(pid)
	groups, _ := fs.ReadFile(proc, id+"/cgroup")
	environment, _ := fs.ReadFile(proc, id+"/environ")
	isMain := slices.Contains(strings.Split(string(environment), "\x00"), "SYSTEMD_EXEC_PID="+id)
	for group := range strings.Lines(string(groups)) {
		unit := path.Base(strings.TrimSpace(group))
		// systemd sets SYSTEMD_EXEC_PID only since version 248, so Lateral's own units are also
		// recognized by name.
		ours := unit == "lateral.service" || strings.HasPrefix(unit, "lateral@")
		switch {
		case !strings.HasSuffix(unit, ".service"), !isMain && !ours:
		case strings.Contains(group, "/user@"):
			return "systemctl --user stop " + unit
		default:
			return "sudo systemctl stop " + unit
		}
	}
	return ""
}

const (
	stopPoll        = 20 * time.Millisecond
	stopNoticeDelay = 3 * time.Second
)

func awaitExit(ctx context.Context, process *os.Process, name string, s *console.Streams) error {
	poll := time.NewTicker(stopPoll)
	defer poll.Stop()
	notice := time.After(stopNoticeDelay)
	for process.Signal(syscall.Signal(0)) == nil && !isZombie(process.Pid) {
		select {
		case <-ctx.Done():
			return errors.New("interrupted; service " + name + " is still stopping")
		case <-notice:
			s.Err.Printf("waiting for %s to hand over its data and write it to disk\n", name)
		case <-poll.C:
		}
	}
	return nil
}

// isZombie reports whether a process has exited but its parent has not reaped it yet.
func isZombie(pid int) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	return strings.Contains(string(status), "\nState:\tZ") && strings.Contains(string(status), "\nThreads:\t1\n")
}
