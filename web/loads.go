// SPDX-License-Identifier: Apache-2.0

package web

import (
	"strings"

	"lateral/internal/ops/history"
)

// addLoads adds what the nodes report of themselves: their rows of the table of hosts, and the lags that
// only the sending end of a link knows.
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
				l.Delays = nil // the matrix has them
				s.Load = &l
			}
		}
	}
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

// process returns host/service.
func (m *GridMember) process() string {
	name, _, _ := strings.Cut(m.Name, " ")
	return name
}
