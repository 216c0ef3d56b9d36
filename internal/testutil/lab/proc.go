// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lab

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// maxLine is the length in bytes at which a line of output is split, so that an endless line does
// not need an unbounded read buffer.
const maxLine = 64 << 10

// A Proc is a process running on a host. Its methods are safe for concurrent use.
type Proc struct {
	PID int

	host        *Host
	commandLine string
	cmd         *exec.Cmd

	mu    sync.Mutex // guards lines and more
	lines []string   // stdout and stderr, in order of arrival
	// more is closed and replaced whenever a line is added.
	more  chan struct{}
	ended chan struct{} // closed when the process has exited and all its output has been read
	err   error         // the result of cmd.Wait; valid once ended is closed
}

// Start starts a program on the host. When the test ends, the process is killed, and its output is
// logged if the test failed.
func (h *Host) Start(name string, args ...string) *Proc {
	h.lab.t.Helper()
	cmd := exec.Command(name, args...)
	p, err := h.StartCmd(cmd)
	if err != nil {
		h.lab.t.Fatal(err)
	}
	return p
}

// StartCmd starts a prepared command on the host, or returns an error if it cannot be started. When
// the test ends, the process is killed, and its output is logged if the test failed. A service whose files
// have no secret is allowed to link without one.
func (h *Host) StartCmd(cmd *exec.Cmd) (*Proc, error) {
	if cmd.Dir == "" {
		cmd.Dir = h.Dir
	}
	admitPeers(cmd)
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	// The signal is sent when the parent thread exits. That is the host's thread, which lives as
	// long as the lab.
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	errout, err := cmd.StderrPipe()
	if err != nil {
		return nil, err
	}
	p := &Proc{host: h, commandLine: cmd.String(), cmd: cmd, more: make(chan struct{}), ended: make(chan struct{})}
	if err := h.ns.doErr(cmd.Start); err != nil {
		return nil, fmt.Errorf("%s: %s: %w", h.Name, p.commandLine, err)
	}
	p.PID = cmd.Process.Pid
	h.procsMu.Lock()
	h.procs = append(h.procs, p)
	h.procsMu.Unlock()
	var reading sync.WaitGroup
	reading.Go(func() { p.read(out) })
	reading.Go(func() { p.read(errout) })
	// cmd.Wait closes the pipes, so call it only after all output has been read.
	go func() {
		defer close(p.ended)
		reading.Wait()
		p.err = cmd.Wait()
	}()
	return p, nil
}

func (p *Proc) read(r io.Reader) {
	br := bufio.NewReaderSize(r, maxLine)
	for {
		line, err := br.ReadSlice('\n')
		if len(line) > 0 {
			p.mu.Lock()
			p.lines = append(p.lines, strings.TrimSuffix(string(line), "\n"))
			close(p.more)
			p.more = make(chan struct{})
			p.mu.Unlock()
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return
		}
	}
}

// Lines returns what the process has written to stdout and stderr so far.
func (p *Proc) Lines() []string {
	lines, _ := p.seen()
	return lines
}

func (p *Proc) seen() ([]string, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lines[:len(p.lines):len(p.lines)], p.more
}

// WaitLine waits for an output line that contains text and returns the first such line, which may
// have been printed before the call. It fails the test if the timeout expires or the process exits
// first.
func (p *Proc) WaitLine(text string, timeout time.Duration) string {
	p.host.lab.t.Helper()
	late := time.NewTimer(timeout)
	defer late.Stop()
	why := ""
	for {
		lines, more := p.seen()
		for _, l := range lines {
			if strings.Contains(l, text) {
				return l
			}
		}
		if why != "" {
			p.host.lab.t.Fatalf("%s: %s: no line with %q %s; it printed\n%s", p.host.Name, p.commandLine, text, why, strings.Join(lines, "\n"))
		}
		select {
		case <-more:
		case <-p.ended:
			why = fmt.Sprintf("before it ended (%v)", p.err)
		case <-late.C:
			why = "within " + timeout.String()
		}
	}
}

// ErrRunning is wrapped by the error from Wait if the process does not exit in time.
var ErrRunning = errors.New("still running")

// Wait waits for the process to exit and returns the result of exec.Cmd.Wait. After the timeout it
// returns an error that wraps ErrRunning.
func (p *Proc) Wait(timeout time.Duration) error {
	late := time.NewTimer(timeout)
	defer late.Stop()
	select {
	case <-p.ended:
		return p.err
	case <-late.C:
		return fmt.Errorf("%s: %s: pid %d %w after %v", p.host.Name, p.commandLine, p.PID, ErrRunning, timeout)
	}
}

// Signal sends a signal to the process, but not to its children.
func (p *Proc) Signal(s syscall.Signal) {
	p.host.lab.t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil {
		p.host.lab.t.Fatalf("%s: %s: signal %v: %v", p.host.Name, p.commandLine, s, err)
	}
}

// Kill sends SIGKILL and waits until the process has exited.
func (p *Proc) Kill() {
	p.host.lab.t.Helper()
	p.Signal(syscall.SIGKILL)
	p.awaitExit()
}

// awaitExit waits for the process to exit. It does not wait for the output pipes to close, because
// a child process may keep them open.
func (p *Proc) awaitExit() {
	for {
		// WNOWAIT leaves the reaping to cmd.Wait.
		err := unix.Waitid(unix.P_PID, p.PID, nil, unix.WEXITED|unix.WNOWAIT, nil)
		if err != unix.EINTR {
			return // the process has exited, or was already reaped (ECHILD)
		}
	}
}

// Stop sends SIGSTOP and waits until the process has stopped.
func (p *Proc) Stop() {
	p.host.lab.t.Helper()
	p.Signal(syscall.SIGSTOP)
	for {
		err := unix.Waitid(unix.P_PID, p.PID, nil, unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil)
		if err != unix.EINTR {
			return
		}
	}
}

// Cont resumes a stopped process with SIGCONT.
func (p *Proc) Cont() { p.host.lab.t.Helper(); p.Signal(syscall.SIGCONT) }

// cleanUp runs at the end of the test. It kills the process if necessary, and logs the output if
// the test failed.
func (p *Proc) cleanUp() {
	t := p.host.lab.t
	select {
	case <-p.ended:
	default:
		_ = p.cmd.Process.Kill() // the process may have just exited
		p.awaitExit()
		if err := p.Wait(MaxWait); errors.Is(err, ErrRunning) {
			t.Errorf("%s: %s left a child that holds its output", p.host.Name, p.commandLine)
		}
	}
	if t.Failed() {
		t.Logf("%s: %s (pid %d, %v) printed\n%s", p.host.Name, p.commandLine, p.PID, p.cmd.ProcessState, strings.Join(p.Lines(), "\n"))
	}
}
