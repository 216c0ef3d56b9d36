// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"strings"
	"testing"

	"lateral/internal/base/role"
	"lateral/internal/cluster/mesh"
)

// The hello lists every capability. Release 173fc03f silently disables a feature whose field is missing.
func TestHelloNamesCapabilities(t *testing.T) {
	withEndpoint(t, func(e *endpoint) {
		got := e.dial(2, mesh.Version, "null").received()
		for _, field := range []string{"views", "outcomes", "paces", "grants", "compares", "parks_reads"} {
			if !strings.Contains(got, `"`+field+`":true`) {
				e.t.Errorf("%s is missing in %q", field, got)
			}
		}
	})
}

func TestOldWitnessKeepsLinkAndRole(t *testing.T) {
	withEndpoint(t, func(e *endpoint) {
		old := e.dial(2, 9, `{"views":true}`)
		old.send(frameReplication, []byte{0xff})
		old.send(frameReplication, []byte("\x01"+`{"views":true,"rules":{"id":2,"process":2,"witness":true,"sent":1}}`))
		if got := old.received(); !e.mesh.MemberList().HasLink(2) || strings.Contains(got, `"rules"`) {
			e.t.Fatalf("a witness of 7ef80dee loses its link, or gets %q", got)
		}
		if got := e.mesh.MemberList().Find(2).Role(); got != role.Witness {
			e.t.Errorf("role = %v, want witness", got)
		}
	})
}
