// SPDX-License-Identifier: Apache-2.0

// Package hosttest runs a test in its own network namespace, where it can safely remove routes and
// take interfaces down.
package hosttest

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

// testTimeout bounds the run of one test in its namespace.
const testTimeout = time.Minute

// Inside reruns the calling test in a child process with a new network namespace. In the parent, it
// reports the child's result and returns false. In the child, it runs the given setup commands,
// each split at spaces, and returns true. A test therefore begins with:
//
//	if !hosttest.Inside(t, "ip link set lo up") { return }
//
// The namespace disappears when the child exits. The test is skipped, with the reason, if
// namespaces cannot be created.
func Inside(t *testing.T, commands ...string) bool {
	t.Helper()
	if os.Getenv(lab.Child) == t.Name() {
		for _, c := range commands {
			Do(t, c)
		}
		return true
	}
	if os.Getenv(lab.Child) != "" {
		t.Fatalf("a namespace within the namespace of %s", os.Getenv(lab.Child))
	}
	lab.Long(t) // results depend on the kernel and on installed tools
	unshare := unshareCommand(t)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	args := append(unshare[1:], self, "-test.v", "-test.count=1", "-test.run="+runPattern(t.Name()))
	cmd := exec.CommandContext(ctx, unshare[0], args...)
	// By default, a process built with the race detector sleeps for a second before it exits.
	cmd.Env = append(os.Environ(), lab.Child+"="+t.Name(), "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("in its namespace: %v\n%s", err, out)
	}
	lab.SkipLikeChild(t, out)
	return false
}

// Do runs a command line, split at spaces, and returns its output. If the command fails, so does
// the test.
func Do(t *testing.T, line string) string {
	t.Helper()
	f := strings.Fields(line)
	out, err := exec.CommandContext(t.Context(), f[0], f[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", line, err, out)
	}
	if strings.HasPrefix(line, "ip link set ") {
		awaitCarrier(t)
	}
	return string(out)
}

// carrierTimeout bounds the wait in awaitCarrier. The kernel can take up to a second to report a
// change of carrier.
const carrierTimeout = 5 * time.Second

// awaitCarrier waits until the carrier of the veth pair v0 and v1 matches its configuration:
// present if both ends are up, and absent otherwise. The kernel updates the carrier asynchronously,
// after "ip link set" has returned.
func awaitCarrier(t *testing.T) {
	t.Helper()
	for start := time.Now(); time.Since(start) < carrierTimeout; time.Sleep(time.Millisecond) {
		a, errA := net.InterfaceByName("v0")
		b, errB := net.InterfaceByName("v1")
		if errA != nil || errB != nil {
			return
		}
		up := a.Flags&b.Flags&net.FlagUp != 0
		if up == (a.Flags&b.Flags&net.FlagRunning != 0) {
			return
		}
	}
	t.Fatalf("v0 and v1 are not settled after %v", carrierTimeout)
}

// unshareCommand returns the command prefix that starts a program in a new network namespace.
// Without root it also creates a user namespace, which grants the necessary privilege. It skips the
// test if the prefix does not work.
func unshareCommand(t *testing.T) []string {
	t.Helper()
	words := []string{"unshare", "--net"}
	if os.Getuid() != 0 {
		words = []string{"unshare", "--map-root-user", "--net"}
	}
	try := append(words[1:len(words):len(words)], "ip", "link", "set", "lo", "up")
	if out, err := exec.CommandContext(t.Context(), words[0], try...).CombinedOutput(); err != nil {
		t.Skipf("needs a network namespace: %s: %v: %s", strings.Join(append(words[:1:1], try...), " "), err, out)
	}
	return words
}

// runPattern returns the -test.run pattern that matches only the named test or subtest.
func runPattern(name string) string {
	parts := strings.Split(name, "/")
	for i, p := range parts {
		parts[i] = fmt.Sprintf("^%s$", regexp.QuoteMeta(p))
	}
	return strings.Join(parts, "/")
}
