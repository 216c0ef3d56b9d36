// SPDX-License-Identifier: Apache-2.0

package web

import (
	"strings"

	"lateral/internal/ops/history"
)

// addLoads adds the nodes' own reports to v: each node's resource usage in the table of hosts, and
// the lag of its links, which only the sending end knows.
func (v *View) addLoads(loads []history.Load) {
	byName := map[string]history.Load{}
	for _, l := range loads {
		byName[l.Name] = l
	}
	for _, h := range v.Hosts {
		for i := range h.Services {
			s := &h.Services[i]
			s.Load = nil
			if l, found := byName[h.Name+"/"+s.Name]; found && l.PID == s.PID {
				l.Delays = nil // the delays are shown in the link matrix instead
				s.Load = &l
			}
		}
	}
	// Fill in the lag of links from members that were not queried directly.
	for _, g := range v.Grids {
		for i, row := range g.Rows {
			delays := byName[g.Members[i].process()].Delays
			for j := range row {
				c := &row[j]
				delay, reported := delays[g.Members[j].process()]
				if reported && c.State == CellUp && !g.Members[i].Asked {
					c.Lag, c.Most = new(delay.Milliseconds()), false
				}
			}
		}
	}
}

// process returns the member's name without the endpoint, as host/service.
func (m *GridMember) process() string {
	name, _, _ := strings.Cut(m.Name, " ")
	return name
}
