// SPDX-License-Identifier: Apache-2.0

package survey

import (
	"fmt"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
)

// sanitizeSurvey limits the size of a peer's network diagnostics, and removes control characters from them.
func TestSurveyIsSanitized(t *testing.T) {
	s := &cache.Surveyed{Regions: map[string]string{}}
	for i := range 2 * maxSurveyed {
		s.Heard = append(s.Heard, cache.SurveyedPacket{ID: "1\x1b[2J", Interface: strings.Repeat("e", 2*mesh.MaxReason)})
		s.Reached = append(s.Reached, cache.SurveyedDial{Addr: "a\nb", Why: "\u009b"})
		s.Interfaces = append(s.Interfaces, cache.SurveyedInterface{Name: "e\x00", Reason: "\r"})
		s.Regions[fmt.Sprint("r", i, "\x07")] = "\x1b"
	}
	sanitizeSurvey(s)
	if len(s.Heard) != maxSurveyed || len(s.Reached) != maxSurveyed || len(s.Interfaces) != maxSurveyed || len(s.Regions) != maxSurveyed {
		t.Errorf("%d heard, %d reached, %d interfaces, %d regions; want maxSurveyed of each", len(s.Heard), len(s.Reached), len(s.Interfaces), len(s.Regions))
	}
	if len(s.Heard[0].Interface) != mesh.MaxReason {
		t.Errorf("a name of %d bytes, want it truncated to MaxReason", len(s.Heard[0].Interface))
	}
	all := fmt.Sprint(s.Heard[0].ID, s.Reached[0], s.Interfaces[0])
	for name, mode := range s.Regions {
		all += name + mode
	}
	if i := strings.IndexFunc(all, func(r rune) bool { return r < ' ' || (r >= 0x7f && r <= 0x9f) }); i >= 0 {
		t.Errorf("a control character: %q", all[i:min(i+20, len(all))])
	}
}
