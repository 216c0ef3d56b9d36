// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
)

// The cluster keeps serving while one host's disk writes hang in the kernel. A simulated disk cannot
// show whether the blocked thread stalls an event loop or the garbage collector.
func TestFrozenDisk(t *testing.T) {
	lab.Long(t)
	for _, x := range []struct {
		name           string
		frozen, client int
	}{{"event loop of the primary", 0, 0}, {"link of the primary", 0, 1}, {"link of the follower", 1, 1}} {
		t.Run(x.name, func(t *testing.T) {
			state := mountImage(t) // mount before creating the hosts, whose namespaces do not see later mounts
			c := process.New(t, process.Options{Program: binary})
			c.Hosts[x.frozen].Env = append(c.Hosts[x.frozen].Env, "STATE_DIRECTORY="+state)
			c.Hosts[1].Type(c.Hosts[0].Invite())
			for _, h := range c.Hosts {
				h.Boot()
			}
			c.AwaitPrimary()
			client := c.Hosts[x.client].Client()
			client.Run("SET n 0")
			runTool(t, "fsfreeze", "--freeze", state)
			defer runTool(t, "fsfreeze", "--unfreeze", state)

			const writes = 300 // enough to trigger several garbage collections
			for n := 1; n <= writes; n++ {
				client.Expect(fmt.Sprint("#", n), "INCR", "n")
				client.Expect("OK", "SET", "page", strings.Repeat("x", 1000*n))
			}
			for _, h := range c.Hosts {
				h.Client().Expect(fmt.Sprint(writes), "GET", "n")
			}
			c.Hosts[x.frozen].AwaitCode("disk")
		})
	}
}

// mountImage mounts a new ext4 image on a loop device, and returns the mount point.
func mountImage(t *testing.T) (dir string) {
	dir = t.TempDir()
	image := filepath.Join(t.TempDir(), "image")
	runTool(t, "mkfs.ext4", "-q", "-F", image, "256M")
	runTool(t, "mount", "-o", "loop", image, dir)
	t.Cleanup(func() { syscall.Unmount(dir, syscall.MNT_DETACH) })
	return dir
}

func runTool(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Skipf("needs %s and loop devices: %v: %s", name, err, out)
	}
}
