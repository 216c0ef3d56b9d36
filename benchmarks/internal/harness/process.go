// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// A Process is a child process of a benchmark. It is killed when its Run ends, or when the
// benchmark program dies.
type Process struct {
	Name string
	PID  int
	Log  string // the output file, if the process was started by Launch or Drive

	ended chan struct{}
	err   error // the result of cmd.Wait; set before ended is closed
}

// Start starts a command in a process group of its own.
func (r *Run) Start(name string, cmd *exec.Cmd) (*Process, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return nil, errors.New("the run has ended")
	}
	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, new(syscall.SysProcAttr))
	cmd.SysProcAttr.Setpgid, cmd.SysProcAttr.Pdeathsig = true, syscall.SIGKILL
	p := &Process{Name: name, ended: make(chan struct{})}
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // the kernel sends Pdeathsig when the starting thread ends
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err == nil {
			p.err = cmd.Wait()
			close(p.ended)
		}
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	p.PID = cmd.Process.Pid
	r.processes = append(slices.DeleteFunc(r.processes, (*Process).HasEnded), p)
	return p, nil
}

// Complete runs a command and waits for it to exit.
func (r *Run) Complete(name string, cmd *exec.Cmd) error {
	p, err := r.Start(name, cmd)
	if err != nil {
		return err
	}
	return p.Wait()
}

// Launch starts a command whose output is appended to a file.
func (r *Run) Launch(name, log string, cmd *exec.Cmd) (*Process, error) {
	file, err := os.OpenFile(log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	cmd.Stderr = file
	if cmd.Stdout == nil {
		cmd.Stdout = file
	}
	p, err := r.Start(name, cmd)
	if err != nil {
		return nil, err
	}
	p.Log = log
	return p, nil
}

func (r *Run) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = true
	for _, p := range r.processes {
		p.Kill()
	}
}

// Wait waits for the process to exit. It returns an error unless the exit status is 0.
func (p *Process) Wait() error {
	<-p.ended
	if p.err != nil {
		return fmt.Errorf("%s: %w", p.Name, p.err)
	}
	return nil
}

// HasEnded reports whether the process has exited.
func (p *Process) HasEnded() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// Signal sends a signal to the process's group, which includes its children.
func (p *Process) Signal(s syscall.Signal) {
	if !p.HasEnded() { // after the exit, another process may reuse the PID
		syscall.Kill(-p.PID, s)
	}
}

// Kill sends SIGKILL and waits until the process has exited.
func (p *Process) Kill() {
	p.Signal(syscall.SIGKILL)
	<-p.ended
}

// Explain adds the last lines of the log to an error.
func (p *Process) Explain(err error) error {
	text, _ := os.ReadFile(p.Log) // an empty excerpt must not hide err
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return fmt.Errorf("%w\nlog of %s:\n%s", err, p.Name, strings.Join(lines[max(0, len(lines)-10):], "\n"))
}

// A Group holds the processes of one system under test.
type Group []*Process

// Kill kills all processes in the group.
func (g Group) Kill() {
	for _, p := range g {
		p.Kill()
	}
}

// Explain adds the last lines of all logs to an error.
func (g Group) Explain(err error) error {
	for _, p := range g {
		err = p.Explain(err)
	}
	return err
}

// CPU returns the CPU time used by the group's processes and by their children that have exited.
func (g Group) CPU() (used time.Duration) {
	for _, p := range g {
		used += CPU(p.PID) + childrenCPU(p.PID)
	}
	return used
}

// Most returns the largest value of read, such as Resident or Peak, among the group's processes.
func (g Group) Most(read func(pid int) int64) (most int64) {
	for _, p := range g {
		most = max(most, read(p.PID))
	}
	return most
}

// ResetPeaks resets the values that Peak reports. It ignores errors, because a system without
// clear_refs does not report peaks either.
func (g Group) ResetPeaks() {
	for _, p := range g {
		os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", p.PID), []byte("5"), 0)
	}
}

// Settle waits, for at most limit, until the processes use less than a tenth of a core. Deferred
// work, such as a garbage collection, is then charged to this system and does not slow down the
// next one.
func (g Group) Settle(limit time.Duration) {
	const step = 20 * time.Millisecond
	for range limit / step {
		before := g.CPU()
		time.Sleep(step)
		if g.CPU()-before < step/10 {
			return
		}
	}
}

// Await polls until done returns true. It returns an error after limit, or as soon as one of the
// processes exits.
func (g Group) Await(what string, limit time.Duration, done func() bool) error {
	for began := time.Now(); !done(); time.Sleep(min(5*time.Millisecond+time.Since(began)/50, 200*time.Millisecond)) {
		if slices.ContainsFunc(g, (*Process).HasEnded) {
			return fmt.Errorf("a process has ended during %s", what)
		}
		if time.Since(began) > limit {
			return fmt.Errorf("%s takes more than %v", what, limit)
		}
	}
	return nil
}

// FreePorts finds n free TCP ports on loopback. The port after each one is also free, for the
// failure detector of JGroups. FreePorts retries for up to 70 seconds, because the short
// connections of an earlier measurement can keep all ports in TIME_WAIT for a minute.
func FreePorts(n int) (ports []int, err error) {
	for deadline := time.Now().Add(70 * time.Second); len(ports) < n; {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if errors.Is(err, syscall.EADDRINUSE) && time.Now().Before(deadline) {
			time.Sleep(time.Second)
			continue
		}
		if err != nil {
			return nil, err
		}
		defer ln.Close()
		port := ln.Addr().(*net.TCPAddr).Port
		next, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port+1))
		if err != nil {
			continue
		}
		defer next.Close()
		ports = append(ports, port)
	}
	return ports, nil
}
