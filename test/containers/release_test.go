// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package containers

import (
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/packagetest"
)

// TestRelease runs the script of the release workflow for one architecture.
func TestRelease(t *testing.T) {
	t.Parallel()
	needHelm(t)
	dist := filepath.Join(t.TempDir(), "dist")
	packagetest.Shell(t, lab.Root(t), `packaging/release.sh 1.2.3-rc.1 "$1" -arch amd64`, dist)
	got := packagetest.Shell(t, dist, `
		sha256sum -c SHA256SUMS
		./lateral-linux-amd64 version
		helm template lateral-1.2.3-rc.1.tgz --kube-version 1.30.0 --set image.repository=lateral | grep image:`)
	for _, want := range []string{"lateral-linux-amd64: OK", "lateral_1.2.3.rc.1_amd64.deb: OK", "lateral-1.2.3.rc.1-1.x86_64.rpm: OK",
		"Containerfile: OK", "lateral 1.2.3-rc.1 (commit ", `image: "lateral:1.2.3-rc.1"`} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
}
