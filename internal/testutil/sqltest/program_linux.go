// SPDX-License-Identifier: Apache-2.0

package sqltest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"lateral/internal/testutil/lab"
)

// nobody is the user and group ID of the servers when the test runs as root, which PostgreSQL and PgBouncer refuse.
const nobody = 65534

// A directory holds the files of one server, and runs programs as the owner of those files.
type directory struct {
	t    testing.TB
	path string
}

// newDirectory does not use t.TempDir, because other users cannot enter that, and its path is too long for a socket.
func newDirectory(t testing.TB) directory {
	t.Helper()
	path, err := os.MkdirTemp("/tmp", "sqltest")
	d := directory{t, path}
	d.check(err)
	t.Cleanup(func() { d.check(os.RemoveAll(path)) })
	d.own(path)
	return d
}

func (d directory) check(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d directory) own(path string) {
	if os.Getuid() == 0 {
		d.check(os.Chown(path, nobody, nobody))
	}
}

func (d directory) file(name string) string { return filepath.Join(d.path, name) }

// WriteFile creates a file that the server can read, and returns its path.
func (d directory) WriteFile(name, text string) string {
	d.t.Helper()
	d.check(os.WriteFile(d.file(name), []byte(text), 0o600))
	d.own(d.file(name))
	return d.file(name)
}

// findProgram returns the path of an installed program. Debian keeps the servers outside an ordinary user's PATH.
func findProgram(t testing.TB, name string) string {
	t.Helper()
	if name == "mysqld" { // Debian's mysqld is MariaDB
		name = lab.Tool(t, "servers/mysql/bin/mysqld")
		if _, err := os.Stat(name); err != nil {
			t.Skip("needs MySQL, which .ci/run servers installs with micromamba")
		}
	}
	candidates, _ := filepath.Glob("/usr/lib/postgresql/*/bin/" + name) // the pattern is valid
	for _, candidate := range append(candidates, name, "/usr/sbin/"+name) {
		if path, err := exec.LookPath(candidate); err == nil {
			return path
		}
	}
	lab.Missing(t, "needs "+name+", which .ci/run install provides")
	return ""
}

func (d directory) command(name string, args ...string) *exec.Cmd {
	d.t.Helper()
	cmd := exec.Command(findProgram(d.t, name), args...)
	// A starting MariaDB deletes all temporary tables in TMPDIR, so servers must not share that directory.
	cmd.Dir, cmd.Env = d.path, []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C", "HOME=" + d.path, "TMPDIR=" + d.path}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	// MySQL is installed in the source tree, which other users may be unable to read.
	if os.Getuid() == 0 && name != "mysqld" {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
	}
	return cmd
}

// output runs a command, and returns its standard output without the final newline.
func output(cmd *exec.Cmd, input string) (string, error) {
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s: %w\n%s%s", cmd, err, out, exit.Stderr)
	}
	return strings.TrimSuffix(string(out), "\n"), err
}

func (d directory) run(name string, args ...string) string {
	d.t.Helper()
	out, err := output(d.command(name, args...), "")
	d.check(err)
	return out
}

// A daemon is a running server process.
type daemon struct{ cmd *exec.Cmd }

// startDaemon starts a server, on host unless host is nil. Its output is appended to the file "log".
func (d directory) startDaemon(host *lab.Host, cmd *exec.Cmd) *daemon {
	d.t.Helper()
	log, err := os.OpenFile(d.file("log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	d.check(err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	if host != nil {
		host.Do(func() { err = cmd.Start() })
	} else {
		err = cmd.Start()
	}
	d.check(err)
	return &daemon{cmd}
}

func (d directory) logIfFailed() {
	if log, _ := os.ReadFile(d.file("log")); d.t.Failed() {
		d.t.Logf("the server's log ends with\n%s", log[max(len(log)-4000, 0):])
	}
}

// signalAll signals the process and its children. PostgreSQL has a child for each connection, in its own process group.
func (d *daemon) signalAll(signal syscall.Signal) {
	pid := d.cmd.Process.Pid
	_ = syscall.Kill(pid, syscall.SIGSTOP) // no new children
	children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", pid))
	for child := range strings.FieldsSeq(string(children)) {
		if childPID, err := strconv.Atoi(child); err == nil {
			_ = syscall.Kill(childPID, signal) // the child may have just exited
		}
	}
	_ = syscall.Kill(pid, signal)
}

// end sends a signal, and waits until the process has exited.
func (d *daemon) end(signal syscall.Signal) {
	d.signalAll(syscall.SIGCONT)
	_ = d.cmd.Process.Signal(signal)
	_ = d.cmd.Wait() // the exit status only reflects the signal
}
