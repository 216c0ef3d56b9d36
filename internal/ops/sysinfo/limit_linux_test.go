// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"lateral/internal/testutil/lab"
)

// An unprivileged user can read the open-file limit of a process that root owns.
func TestFileLimitOfOther(t *testing.T) {
	if pid := os.Getenv("LIMIT_OF"); pid != "" {
		hard, err := FileLimitOf(os.Getppid())
		if _, own, _ := FileLimit(); err != nil || hard != own {
			t.Errorf("FileLimitOf(parent) = %d, %v; want %d", hard, err, own)
		}
		return
	}
	if os.Getuid() != 0 {
		lab.Missing(t, "needs root, to become somebody else")
	}
	program := "/proc/self/exe" // the user nobody cannot enter the test binary's directory
	cmd := exec.Command(program, "-test.run=^TestFileLimitOfOther$", "-test.count=1")
	cmd.Dir, cmd.Env = "/", []string{"LIMIT_OF=parent"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "PASS") {
		t.Errorf("child process: %v\n%s", err, out)
	}
}
