// SPDX-License-Identifier: Apache-2.0

package loopback

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
)

// A Host is a simulated host, with its own loopback address and directories.
type Host struct {
	Name       string
	Addr       string
	portOffset int // added to the ports in Open-Xchange's stock cache.ccf files
	Dir        string
	Runtime    string
}

// shutdownTimeout is how long a service may take to shut down before it is killed.
const shutdownTimeout = 4 * time.Second

// A Proc is a service that runs as a child process.
type Proc struct {
	Host    *Host
	Service string
	Program string    // executable to run; "" means this program
	Args    []string  // further flags of lateral run
	Cmd     *exec.Cmd // nil before the first start
	ended   chan struct{}
}

// Name returns HOST/SERVICE.
func (p *Proc) Name() string { return p.Host.Name + "/" + p.Service }

func (p *Proc) LogFile() string { return filepath.Join(p.Host.Dir, p.Service+".log") }

// Socket returns the path of the service's control socket.
func (p *Proc) Socket() string { return filepath.Join(p.Host.Runtime, p.Service+".sock") }

// Client returns a client of the service.
func (p *Proc) Client() *web.Client { return web.NewClient(p.Service, p.Socket()) }

// Start starts the service. The caller must have locked its goroutine to its OS thread, because the
// kernel kills the process when that thread exits.
func (p *Proc) Start() error {
	program := p.Program
	if program == "" {
		var err error
		if program, err = os.Executable(); err != nil {
			return err
		}
	}
	log, err := os.OpenFile(p.LogFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	state := filepath.Join(p.Host.Dir, "state")
	if err := os.MkdirAll(state, 0o700); err != nil {
		return err
	}
	cmd := exec.Command(program, "run", "--service", p.Service, "--host", p.Host.Name,
		"--config", filepath.Join(p.Host.Dir, p.Service), "--runtime-dir", p.Host.Runtime, "--dir", state)
	cmd.Args = append(cmd.Args, p.Args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), isFlagVariable)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, childAttr()
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start of %s: %w", p.Name(), err)
	}
	p.Cmd, p.ended = cmd, make(chan struct{})
	go func() {
		cmd.Wait() // the service's log has the reason for a failure
		close(p.ended)
	}()
	return nil
}

// Running reports whether the process was started and has not ended.
func (p *Proc) Running() bool {
	if p.Cmd == nil {
		return false
	}
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

// Kill ends the process with SIGKILL and waits for it.
func (p *Proc) Kill() {
	p.Cmd.Process.Kill()
	<-p.ended
}

func (p *Proc) terminate() {
	if p.Running() {
		p.Cmd.Process.Signal(syscall.SIGTERM)
	}
}

// wait waits for the process to exit, and kills it after shutdownTimeout.
func (p *Proc) wait() {
	if p.Cmd == nil {
		return
	}
	late := time.AfterFunc(shutdownTimeout, func() { p.Cmd.Process.Kill() })
	<-p.ended
	late.Stop()
}

// Tail returns the last lines of the service's log, indented.
func (p *Proc) Tail() string {
	b, err := os.ReadFile(p.LogFile())
	if err != nil {
		return "  " + err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	return "  " + strings.Join(lines[max(0, len(lines)-12):], "\n  ")
}

// Timeouts for a mesh to form, and for a change to reach other services. On an idle
// machine each takes well under a second.
const (
	FormTimeout  = 20 * time.Second
	ReachTimeout = 5 * time.Second
)

// PollUntil calls f once per interval until it returns true or the timeout has elapsed. It returns
// the elapsed time, and whether f succeeded.
func PollUntil(ctx context.Context, timeout, interval time.Duration, f func() bool) (took time.Duration, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	began := time.Now()
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for !f() {
		select {
		case <-ctx.Done():
			return time.Since(began), false
		case <-tick.C:
		}
	}
	return time.Since(began), true
}

// FormatDuration formats a duration, rounded to a tenth of a millisecond.
func FormatDuration(d time.Duration) string { return d.Round(100 * time.Microsecond).String() }

// Do runs a command in the service.
func (p *Proc) Do(ctx context.Context, c cache.Command) (cache.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, ReachTimeout)
	defer cancel()
	client := p.Client()
	defer client.Close()
	return client.Do(ctx, c)
}

// Holds reports whether the service has the value locally, without asking its peers. An empty value
// checks that the key is absent.
func (p *Proc) Holds(ctx context.Context, region, key, value string) bool {
	rep, err := p.Do(ctx, cache.Command{Op: cache.Get, Origin: cache.LocalOnly, Region: region, Key: key})
	return err == nil && rep.Found == (value != "") && rep.Element.Value.Bytes == value
}

// isFlagVariable reports whether an environment entry may set a flag of lateral run. Such variables
// are meant for the user's own service, and must not reach the child processes. With LATERAL_JOIN,
// for example, a child would join the user's real cluster.
func isFlagVariable(entry string) bool {
	return strings.HasPrefix(entry, "LATERAL_")
}
