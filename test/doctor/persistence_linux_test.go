// SPDX-License-Identifier: Apache-2.0

//go:build ci

package doctor

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lateral/internal/ops/doctor"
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
		must(t, os.MkdirAll(filepath.Join(h.Dir, "state"), 0o700))
		args := []string{"run", "--service", "s", "--config", "cache.ccf", "--runtime-dir", "run", "--dir", "state"}
		h.Start("lateral", append(args, flags...)...).WaitLine("msg=started", lab.MaxWait)
	}
	// expect waits until the presence of a finding of the check "persistence" is as wanted. The finding must have the
	// health code, which is empty for the doctor's own findings, and mention the value.
	expect := func(wanted bool, code, value string) {
		t.Helper()
		lab.Eventually(t, lab.MaxWait, func() error {
			out, _ := h.Command("lateral", "doctor", "--json", "--runtime-dir", "run").Output()
			var r doctor.Report
			err := json.Unmarshal(out, &r)
			findings := slices.DeleteFunc(r.Findings, func(f doctor.Finding) bool { return f.Check != "persistence" })
			matches := func(f doctor.Finding) bool { return f.Code == code && strings.Contains(fmt.Sprint(f), value) }
			if len(findings) == 0 || slices.ContainsFunc(findings, matches) != wanted {
				return fmt.Errorf("findings = %+v, %v; want one with the code %q and %q: %t", findings, err, code, value, wanted)
			}
			return nil
		})
	}
	h.Run("sh", "-c", "mkdir state && mount -t tmpfs -o size=1m none state")
	start(h, "--appendonly", "yes")
	expect(true, "volatile", "s.data")

	data := filepath.Join(h.Dir, "state", "s.data")
	h.Run("chmod", "755", data)
	expect(true, "", "chmod 700 "+data)
	h.Run("chmod", "700", data)
	expect(false, "", "chmod")

	expect(true, "disk", "almost no space left")
	h.Run("sh", "-c", "! head -c 2M /dev/zero > state/ballast")
	h.Run("lateral", "put", "R", "k", strings.Repeat("v", 10_000), "--runtime-dir", "run")
	expect(true, "disk", "no space left on device")
	h.Run("mount", "-o", "remount,size=128m", "state")
	expect(false, "disk", "")

	start(hosts[1])
	expect(true, "persist-differs", hosts[1].Name+"/s")
}
