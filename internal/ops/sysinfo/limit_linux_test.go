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

func TestFileLimitText(t *testing.T) {
	const head = "Limit                     Soft Limit           Hard Limit           Units\n"
	for text, want := range map[string]uint64{
		head + "Max open files            1024                 65536                files\n": 65536,
		head: 0, "Max open files 1": 0, "Max open files 1024 many files": 0,
	} {
		if got, err := parseFileLimit(strings.NewReader(text)); got != want || (err == nil) != (want > 0) {
			t.Errorf("parseFileLimit(%q) = %d, %v; want %d", text, got, err, want)
		}
	}
}
