// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"fmt"
	"strings"
	"testing"
)

const manual = "../../../docs/reference/metrics.md"

// docs/reference/metrics.md states the limits on labels.
func TestManual(t *testing.T) {
	text := read(t, manual)
	for _, most := range []int{maxRegions, maxPeers, maxEndpoints} {
		if !strings.Contains(text, fmt.Sprint(most)) {
			t.Errorf("%s does not mention the limit %d", manual, most)
		}
	}
}
