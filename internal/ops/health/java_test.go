// SPDX-License-Identifier: Apache-2.0

package health

import (
	"testing"

	"lateral/internal/base/cache"
)

func TestJavaProcessesAreCountedOnce(t *testing.T) {
	links := func(direction string, ids ...string) (e cache.EndpointStatus) {
		for _, id := range ids {
			e.Links = append(e.Links, cache.LinkStatus{To: cache.Party{Service: "Java"}, Protocol: "jcs-1.3", Direction: direction, PeerID: id})
		}
		return e
	}
	observer := links("in", "lateral")
	observer.ListenOnly, observer.JavaDown = true, map[string]string{"c:1": "it has not connected"}
	observer.JavaNodes = []cache.JavaNode{{ID: "a"}, {ID: "b"}, {ID: "c", Addr: "c:1"}, {ID: "lateral", Lateral: true}}
	for name, endpoints := range map[string][]cache.EndpointStatus{
		"one is in two groups":  {links("out", "a", "b"), links("out", "a")},
		"each is in one group":  {links("out", "a"), links("out", "b")},
		"other ids in messages": {links("out", "a", "b"), links("in", "x", "y", "")},
		"listed":                {links("out", "", ""), links("out", "")},
		"they only send":        {links("in", "x", "x", "y")},
		"observed":              {observer},
	} {
		if got := Mesh(cache.Status{Endpoints: endpoints}).JavaNodes; got != 2 {
			t.Errorf("%s: %d Java nodes, want 2", name, got)
		}
	}
}
