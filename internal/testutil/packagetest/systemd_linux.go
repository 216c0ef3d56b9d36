// SPDX-License-Identifier: Apache-2.0

package packagetest

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lateral/internal/testutil/lab"
)

// NeedSystemd skips the test unless this machine can boot a systemd and has the given programs.
func NeedSystemd(t *testing.T, programs ...string) {
	t.Helper()
	if os.Getuid() != 0 {
		lab.Missing(t, "needs root")
	}
	for _, file := range append(programs, "/lib/systemd/systemd", "/usr/bin/dbus-daemon", "/usr/bin/dpkg", "/usr/bin/redis-cli") {
		if _, err := os.Stat(file); err != nil {
			lab.Missing(t, "needs "+file+", which .ci/run full install provides")
		}
	}
}

// Boot runs a script of packaging/testdata under a private systemd, and returns its output.
// The argument machine is boot.sh, or reboot.sh to run the script in two boots. The files are
// copied to /run, and may be given relative to the directory packaging.
func Boot(t *testing.T, machine, script string, files ...string) string {
	t.Helper()
	group := lab.Cgroup(t)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	dir := t.TempDir()
	c := exec.CommandContext(ctx, "unshare", append([]string{"--mount", "--net", "--pid", "--uts", "--ipc", "--cgroup", "--fork", "--kill-child", "--propagation", "private",
		"sh", "testdata/" + machine, dir, "testdata/" + script}, files...)...)
	c.Dir = filepath.Join(lab.Root(t), "packaging")
	c.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(group.Fd())}
	c.WaitDelay = 10 * time.Second
	said, err := c.CombinedOutput()
	if bytes.Contains(said, []byte("mount:")) || errors.Is(err, unix.EPERM) {
		lab.Missing(t, "needs mounts and namespaces that are not to be had here: "+string(said))
	}
	text, e := os.ReadFile(dir + "/out/log")
	if err != nil || e != nil {
		t.Fatalf("%v, %v\n%s\n%s", err, e, said, text)
	}
	return string(text)
}

// ExpectSaid checks the lines that a script has printed with say.
func ExpectSaid(t *testing.T, out string, lines ...string) {
	t.Helper()
	for _, want := range lines {
		if !strings.Contains(out, "## "+want) {
			t.Errorf("the script did not print %q", want)
		}
	}
	if t.Failed() {
		t.Logf("%s", out)
	}
}
