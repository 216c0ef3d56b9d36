// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"slices"
	"testing"
)

// SystemLookup returns no duplicates and no IPv4-mapped IPv6 addresses.
func TestSystemLookup(t *testing.T) {
	all, err := SystemLookup(t.Context(), "localhost")
	if err != nil || len(all) == 0 {
		t.Skipf("this machine does not know localhost: %v", err)
	}
	for i, a := range all {
		if a.Is4In6() || slices.Contains(all[:i], a) {
			t.Errorf("addresses = %v, want no duplicate or IPv4-mapped address", all)
		}
	}
}
