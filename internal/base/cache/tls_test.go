// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"strings"
	"testing"
	"time"
)

// A certificate that is renewed on schedule never causes a warning, however short its life.
func TestCertificateWarning(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		age, left time.Duration
		want      string
	}{
		{75 * day, 15 * day, ""}, {77 * day, 13 * day, "expires at 2030-01-14"},
		{16 * time.Hour, 8 * time.Hour, ""}, {18 * time.Hour, 6 * time.Hour, "expires at"},
		{day, 0, "expired at"}, {-day, 90 * day, "not valid before 2030-01-02"},
	} {
		got := CertificateStatus{NotBefore: now.Add(-c.age), NotAfter: now.Add(c.left)}.Warning(now)
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("Warning after %v, with %v left = %q, want %q", c.age, c.left, got, c.want)
		}
	}
}
