// SPDX-License-Identifier: Apache-2.0

//go:build ci

package doctor

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// TestStateDirectory checks that the doctor reports a state directory that is world-readable, in memory, nearly full
// or full, and a peer without Persist.
func TestStateDirectory(t *testing.T) {
	t.Parallel()
	hosts := lab.New(t, lab.Options{Hosts: 2, Route: netip.MustParsePrefix("224.0.0.0/4")}).Hosts
	h := hosts[0]
	start := func(h *lab.Host, flags ...string) {
		must(t, os.WriteFile(filepath.Join(h.Dir, "cache.ccf"), []byte("jcs.region.R.cacheattributes.Mode=replicate\n"), 0o600))
		args := []string{"run", "--service", "s", "--config", "cache.ccf", "--runtime-dir", "run", "--state-dir", "state"}
		h.Start("lateral", append(args, flags...)...).WaitLine("msg=started", lab.MaxWait)
	}
	expect := func(wanted bool, text string) {
		t.Helper()
		lab.Eventually(t, lab.MaxWait, func() error {
			out, _ := h.Command("lateral", "doctor", "--runtime-dir", "run").CombinedOutput()
			said := strings.Join(strings.Fields(string(out)), " ")
			if strings.Contains(said, text) != wanted || !strings.Contains(said, "persistence s: ") {
				return errors.New(string(out))
			}
			return nil
		})
	}
	h.Run("sh", "-c", "mkdir state && mount -t tmpfs -o size=1m none state")
	start(h, "--persist")
	expect(true, "s.data is in memory")

	data := filepath.Join(h.Dir, "state", "s.data")
	h.Run("chmod", "755", data)
	expect(true, "run: chmod 700 "+data)
	h.Run("chmod", "700", data)
	expect(false, "has the mode")

	expect(true, "the log and the next snapshot may need 64.0 MiB")
	h.Run("sh", "-c", "! head -c 2M /dev/zero > state/ballast")
	h.Run("lateral", "put", "R", "k", strings.Repeat("v", 10_000), "--runtime-dir", "run")
	expect(true, "persistence s: the data cannot be written")
	h.Run("mount", "-o", "remount,size=128m", "state")
	expect(false, "cannot be written")
	expect(false, "may need")

	start(hosts[1])
	expect(true, "Persist is true in s, and false in "+hosts[1].Name+"/s")
}
