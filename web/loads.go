// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http"
	"strings"
	"time"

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

// RedisClients are the Redis clients of the service that answers, and their slow commands.
type RedisClients struct {
	Served  bool          `json:"served"` // it serves the Redis protocol
	Total   int           `json:"total"`
	Clients []ClientView  `json:"clients"` // the most recently active ones
	Slow    []SlowCommand `json:"slow"`    // the newest first
}

// A ClientView is a line of CLIENT LIST.
type ClientView struct {
	ID       uint64 `json:"id"`
	Addr     string `json:"addr"`
	Name     string `json:"name"`
	User     string `json:"user"`
	Library  string `json:"library"`
	Flags    string `json:"flags"`
	Command  string `json:"command"`
	Database int    `json:"database"`
	Age      int64  `json:"age_s"`
	Idle     int64  `json:"idle_s"`
}

// A SlowCommand is an entry of SLOWLOG. Its words are shortened, and have no passwords.
type SlowCommand struct {
	ID    int64         `json:"id"`
	At    time.Time     `json:"at"`
	Took  time.Duration `json:"took_ns"`
	Words []string      `json:"words"`
	Addr  string        `json:"addr"`
	Name  string        `json:"name"`
}

// maxClientRows bounds each list of RedisClients.
const maxClientRows = 200

// clients are those of this node only: their commands have keys and values.
func (b *board) clients(w http.ResponseWriter, _ *http.Request) {
	var all RedisClients
	if b.Clients != nil {
		all = b.Clients(maxClientRows)
	}
	answer(w, http.StatusOK, all)
}
