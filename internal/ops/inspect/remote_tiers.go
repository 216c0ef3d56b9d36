// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"fmt"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

// ServerText returns a short description of a remote tier's servers: "10.0.0.1:6379 +2, cluster".
func ServerText(d cache.RemoteStatus) string {
	servers := strings.Split(d.Servers, ",")
	text := servers[0]
	if n := len(servers) - 1; n > 0 {
		text += fmt.Sprintf(" +%d", n)
	}
	if d.Mode == "cluster" || d.Mode == "sentinel" {
		text += ", " + d.Mode
	}
	return text
}

// remoteTiers returns a one-line note for each remote tier of a node. Remote tiers do not affect
// whether the mesh is complete.
func remoteTiers(st cache.Status) (notes []string) {
	seen := map[string]bool{}
	for _, r := range st.Regions {
		for _, d := range r.Remotes {
			if seen[d.Name] {
				continue
			}
			seen[d.Name] = true
			what := fmt.Sprintf("all masters are tracked (%s)", strings.Join(d.Tracked, ", "))
			if !d.Works {
				what = health.RemoteEvents(d)[0]
			} else if d.Refuses != "" {
				what += ", but it refuses writes: " + d.Refuses
			}
			notes = append(notes, fmt.Sprintf("%s/%s: remote tier %s, %s: %s", st.Host, st.Service, d.Name, ServerText(d), what))
		}
	}
	return notes
}
