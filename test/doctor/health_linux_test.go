// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

// A region that keeps evicting is reported, with the setting to raise.
func TestLastingEviction(t *testing.T) {
	t.Parallel()
	h := lab.New(t, lab.Options{Hosts: 1}).Hosts[0]
	file, dir := filepath.Join(h.Dir, "cache.ccf"), filepath.Join(h.Dir, "run")
	must(t, os.WriteFile(file, []byte("jcs.region.R.cacheattributes.Mode=replicate\njcs.region.R.cacheattributes.MaxObjects=1\n"), 0o600))
	h.Start("lateral", "run", "--service", "s", "--config", file, "--runtime-dir", dir).WaitLine("msg=started", time.Minute)
	key := 0
	lab.Eventually(t, 2*time.Minute, func() error {
		key++
		if err := h.Command("lateral", "put", "R", fmt.Sprint(key), "v", "--runtime-dir", dir).Run(); err != nil {
			return err
		}
		out, _ := h.Command("lateral", "doctor", "--runtime-dir", dir).CombinedOutput()
		if said := strings.Join(strings.Fields(string(out)), " "); !strings.Contains(said, "health region R is evicting") || !strings.Contains(said, "raise MaxObjects") {
			return errors.New(string(out))
		}
		return nil
	})
}
