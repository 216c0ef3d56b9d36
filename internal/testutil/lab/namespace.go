// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// A namespaceThread is an OS thread with its own network, mount and hostname namespaces. The
// namespaces exist as long as the thread or any process that it forked.
type namespaceThread struct {
	tid  int
	work chan func()
	done chan struct{}
}

// newNamespaceThread starts a thread in new namespaces. The caller must close it.
func newNamespaceThread() (*namespaceThread, error) {
	s := &namespaceThread{work: make(chan func()), done: make(chan struct{})}
	ready := make(chan error)
	go s.run(ready)
	if err := <-ready; err != nil {
		<-s.done
		return nil, err
	}
	return s, nil
}

func (s *namespaceThread) run(ready chan<- error) {
	// Stay locked to the thread after changing its namespaces. The runtime then terminates the
	// thread when this goroutine exits, and never clones other threads from it.
	runtime.LockOSThread()
	if unix.Gettid() == os.Getpid() {
		// This is the main thread, which represents the process in /proc/self and must keep its
		// namespaces. Keep it locked, so that a new goroutine is forced onto a different thread.
		held := make(chan struct{})
		go func() {
			defer close(held)
			s.run(ready)
		}()
		<-held
		runtime.UnlockOSThread()
		return
	}
	defer close(s.done)
	s.tid = unix.Gettid()
	if err := unix.Unshare(unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWUTS); err != nil {
		ready <- fmt.Errorf("unshare network, mounts and hostname: %w", err)
		return
	}
	// Make all mounts private, or mounts made in this namespace would also appear on the real
	// machine.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		ready <- fmt.Errorf("make mounts private: %w", err)
		return
	}
	ready <- nil
	for f := range s.work {
		f()
	}
}

// do runs f on the thread.
func (s *namespaceThread) do(f func()) {
	done := make(chan struct{})
	s.work <- func() {
		defer close(done)
		f()
	}
	<-done
}

func (s *namespaceThread) doErr(f func() error) (err error) {
	s.do(func() { err = f() })
	return err
}

// path returns the /proc path of one of the thread's namespaces, such as "net".
func (s *namespaceThread) path(ns string) string {
	return fmt.Sprintf("/proc/%d/task/%d/ns/%s", os.Getpid(), s.tid, ns)
}

// killProcesses kills every process in the thread's network namespace. These can only be the
// processes that the test started there, and their descendants.
func (s *namespaceThread) killProcesses() {
	own, err := os.Readlink(s.path("net"))
	if err != nil {
		return
	}
	links, _ := filepath.Glob("/proc/[0-9]*/ns/net") // the pattern is valid
	for _, l := range links {
		// The test process itself never matches, because /proc shows the namespace of its main
		// thread.
		if ns, err := os.Readlink(l); err != nil || ns != own {
			continue
		}
		if pid, err := strconv.Atoi(strings.Split(l, "/")[2]); err == nil {
			_ = unix.Kill(pid, unix.SIGKILL) // the process may have just exited
		}
	}
}

func (s *namespaceThread) close() {
	close(s.work)
	<-s.done
}
