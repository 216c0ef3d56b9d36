// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/app/console"
)

// If no service is found, the error points to the system's runtime directory, unless the user chose a directory.
func TestNoService(t *testing.T) {
	t.Setenv("LATERAL_RUNTIME_DIR", "")
	system := t.TempDir()
	for _, c := range []struct {
		asked, system, want string
	}{
		{"", system, "system services have their sockets in " + system},
		{"", filepath.Join(system, "none"), "as the service's user"},
		{"/elsewhere", system, "as the service's user"},
	} {
		p := &Locator{RuntimeDir: c.asked}
		if why := console.ProblemOf(p.NoService(c.system)).Why; !strings.Contains(why, c.want) {
			t.Errorf("%+v: %s, want %q", c, why, c.want)
		}
	}
	os.Setenv("LATERAL_RUNTIME_DIR", "/elsewhere") // t.Setenv above puts it back
	if why := console.ProblemOf((&Locator{}).NoService(system)).Why; !strings.Contains(why, "as the service's user") {
		t.Errorf("explanation = %s, want advice to run as the service's user", why)
	}
}
