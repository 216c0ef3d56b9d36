// SPDX-License-Identifier: Apache-2.0

package cli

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

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/ops/inspect"
)

const (
	packagedUnit     = "lateral.service"
	packagedStateDir = "/var/lib/lateral/lateral"
)

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// packageInstalled reports whether the package's lateral.service is installed and reads its files
// from ccffiles.SystemDir.
func packageInstalled() bool {
	hasUnit := func(dir string) bool { return exists(filepath.Join(dir, packagedUnit)) }
	return ccffiles.SystemDir() == "/etc/lateral" && slices.ContainsFunc([]string{"/usr/lib/systemd/system", "/lib/systemd/system"}, hasUnit)
}

func isPackaged(file string) bool {
	return packageInstalled() && filepath.Dir(file) == ccffiles.SystemDir()
}

// findNode sets m.node and m.status to the running node that uses m.path. A node without any files
// also matches if it would read m.path at its next start.
func (m *localMember) findNode(ctx context.Context) {
	running, _ := web.Discover(m.Dir())
	for _, a := range inspect.Ask(ctx, running) {
		hasFile := slices.ContainsFunc(a.Status.Files, func(name string) bool { return sameFile(name, m.path) })
		wouldTake := len(a.Status.Files) == 0 && !m.explicitConfig && (len(running) == 1 || a.Status.Service == service.DefaultName)
		if a.Err == nil && (hasFile || wouldTake) {
			m.node, m.status = a.Client, a.Status
		}
	}
}

// filesOf returns the absolute paths of a node's configuration files.
func filesOf(node inspect.Answer) (files []string, err error) {
	pid, err := processOf(node)
	if err != nil {
		return nil, err
	}
	for _, name := range node.Status.Files {
		if !filepath.IsAbs(name) {
			dir, err := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid))
			if err != nil {
				return nil, fmt.Errorf("the directory of its file %s is unknown: %w", name, err)
			}
			name = filepath.Join(dir, name)
		}
		files = append(files, name)
	}
	return files, nil
}

func sameFile(a, b string) bool {
	first, err := os.Stat(a)
	second, err2 := os.Stat(b)
	return err == nil && err2 == nil && os.SameFile(first, second)
}

// keyCount returns the number of keys that the node held when m.status was fetched, before the
// files were changed.
func (m *localMember) keyCount() (n int) {
	for _, r := range m.status.Regions {
		n += r.Elements
	}
	return n
}

// storedKeyCount returns the number of keys on this host. If no node is running, it counts the keys
// in the default data directory.
func (m *localMember) storedKeyCount(ctx context.Context) int {
	if dir := m.defaultDataDir(); m.node == nil && dir != "" {
		return service.StoredKeys(ctx, dir)
	}
	return m.keyCount()
}

// defaultDataDir returns where the server keeps its data unless a flag says otherwise, or "" if that is unknown.
func (m *localMember) defaultDataDir() string {
	options := service.Options{RuntimeDir: m.Dir(), OwnRuntimeDir: m.IsExplicit()}
	if m.packaged {
		options.StateDir = packagedStateDir
	}
	dir, err := options.FilesDir()
	if err != nil || m.explicitConfig {
		return ""
	}
	return dir
}

func (m *localMember) underSystemd() bool { return m.packaged && exists("/run/systemd/system") }

// unitName returns the name, without ".service", of the packaged systemd unit that runs the node,
// or "" if there is none.
func (m *localMember) unitName(ctx context.Context) string {
	if m.underSystemd() {
		return strings.TrimSuffix(packagedUnit, ".service")
	}
	if !packageInstalled() || filepath.Dir(m.path) != filepath.Join(ccffiles.SystemDir(), m.status.Service) {
		return ""
	}
	instance := "lateral@" + m.status.Service
	// The error is ignored, because is-active also fails for a unit that is still activating.
	state, _ := exec.CommandContext(ctx, "systemctl", "is-active", instance).Output()
	if !slices.Contains([]string{"active", "activating", "reloading"}, strings.TrimSpace(string(state))) {
		return ""
	}
	return instance
}

func (m *localMember) runCommand() string {
	if m.explicitConfig {
		return "lateral run --config " + shellWord(m.path)
	}
	return "lateral run"
}

func hasSecret(st *cache.Status) bool {
	return slices.ContainsFunc(st.Endpoints, func(e cache.EndpointStatus) bool { return len(e.Security.Secrets) > 0 })
}

// obstacleTimeout is how long a newly started node gets to find the other hosts. If it reports for
// longer that it cannot serve its databases, commands stop waiting for it.
const obstacleTimeout = 3 * time.Second

// readyTimeout is how long a command waits for a running node to become ready.
const readyTimeout = 30 * time.Second

// startUnit runs systemctl with verb, which is start or restart. It returns when the node is ready,
// or when the node is running but waits for other hosts. systemctl by itself would block for as
// long as the node waits.
func (m *localMember) startUnit(ctx context.Context, verb string) error {
	// Cancelling ends only the systemctl process. The job in systemd keeps running.
	restartCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	restarted := make(chan error, 1)
	go func() { restarted <- systemctl(restartCtx, packagedUnit, verb) }()
	poll := time.NewTicker(200 * time.Millisecond)
	defer poll.Stop()
	// Poll the new node while systemctl blocks. Stop if it has reported a reason why it cannot
	// serve for obstacleTimeout, or has been running for readyTimeout.
	old := m.status.Node
	absent, unhindered := time.Now(), time.Now()
	for time.Since(unhindered) < obstacleTimeout && time.Since(absent) < readyTimeout {
		select {
		case err := <-restarted:
			m.findNode(ctx)
			return err
		case <-poll.C:
		}
		st := m.currentStatus(ctx)
		if st.Node == old || st.Node == "" {
			absent = time.Now()
		}
		if st.Node == old || obstacleOf(&st) == "" {
			unhindered = time.Now()
		}
	}
	return nil
}

// currentStatus returns the node's status, or the zero value if no node answers.
func (m *localMember) currentStatus(ctx context.Context) (st cache.Status) {
	if m.node == nil {
		m.findNode(ctx)
		return m.status
	}
	ctx, cancel := context.WithTimeout(ctx, inspect.Timeout)
	defer cancel()
	st, _ = m.node.Status(ctx)
	return st
}

func systemctl(ctx context.Context, unit string, verbs ...string) error {
	for _, verb := range verbs {
		out, err := exec.CommandContext(ctx, "systemctl", verb, unit).CombinedOutput()
		if err != nil {
			return &console.Problem{Saw: fmt.Sprintf("systemctl %s %s: %v", verb, unit, err), Why: strings.TrimSpace(string(out)), Err: err,
				Do: "journalctl -u lateral -p warning says why; then run this command again"}
		}
	}
	return nil
}

const (
	// reloadTimeout is how long a node may take to begin its restart.
	reloadTimeout = 5 * time.Second
	// restartTimeout is how long a restarting node may take to save its data and load it again.
	restartTimeout = 5 * time.Minute
)

// restartInPlace sends SIGHUP, which makes a node restart if its cluster or its place in the
// cluster has changed, and waits for the restart. It returns false without an error if the node's
// process is not visible or the node does not begin to restart.
func (m *localMember) restartInPlace(ctx context.Context) (restarted bool, err error) {
	pid, err := processOf(inspect.Answer{Client: m.node, Status: m.status})
	if err != nil {
		return false, nil // the node runs in another container
	}
	process, err := os.FindProcess(pid)
	if err != nil {
		return false, err
	}
	defer process.Release()
	if err := process.Signal(syscall.SIGHUP); err != nil {
		return false, fmt.Errorf("service %s, pid %d: %w", m.status.Service, pid, err)
	}
	// A restarted node has a new node ID. First wait briefly for the restart to begin.
	_, began := m.awaitStatus(ctx, reloadTimeout, func(st *cache.Status) bool { return st.Stopping || st.Node != m.status.Node })
	if !began {
		return false, nil
	}
	// Then wait much longer for the new node to answer, unless the process exits.
	ended := func() bool { return process.Signal(syscall.Signal(0)) != nil || isZombie(pid) }
	runs := func(st *cache.Status) bool { return st.Node != "" && st.Node != m.status.Node }
	st, _ := m.awaitStatus(ctx, restartTimeout, func(st *cache.Status) bool { return runs(st) || ended() })
	if !runs(st) {
		return false, &console.Problem{Saw: "the server has stopped, and has not started with the new files", Why: "its output says why; the old files were restored",
			Do: "fix the problem, start the server with " + m.runCommand() + ", and run this command again"}
	}
	return true, nil
}

// isLinked reports whether the node has a link to another host now.
func (m *localMember) isLinked(ctx context.Context) bool {
	st, err := m.node.Status(ctx)
	return err == nil && len(peersOf(&st)) > 0
}

// awaitStatus polls the node's status until the callback accepts it, and reports false on timeout.
// While the node does not answer, the callback gets a zero status.
func (m *localMember) awaitStatus(ctx context.Context, maxWait time.Duration, wanted func(*cache.Status) bool) (*cache.Status, bool) {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	poll := time.NewTicker(50 * time.Millisecond)
	defer poll.Stop()
	for {
		var st cache.Status
		if m.node != nil {
			st, _ = m.node.Status(ctx)
		}
		if ctx.Err() == nil && wanted(&st) {
			return &st, true
		}
		select {
		case <-ctx.Done():
			return &st, false
		case <-poll.C:
		}
	}
}
