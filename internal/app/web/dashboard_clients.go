// SPDX-License-Identifier: Apache-2.0

package web

import (
	"cmp"
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"
)

// RedisClients are the Redis clients of one service, their slow commands and their long waits.
type RedisClients struct {
	Served  bool          `json:"served"` // the service has a Redis server
	Total   int           `json:"total"`
	Clients []ClientView  `json:"clients"` // the most recently active clients
	Slow    []SlowCommand `json:"slow"`    // the newest first
	Waits   []LongWait    `json:"waits"`   // the newest first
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
	Running  bool   `json:"running,omitempty"` // Command has been running for Idle seconds
}

// A SlowCommand is an entry of SLOWLOG. Its arguments are truncated, and contain no passwords.
type SlowCommand struct {
	ID    int64         `json:"id"`
	At    time.Time     `json:"at"`
	Took  time.Duration `json:"took_ns"`
	Words []string      `json:"words"`
	Addr  string        `json:"addr"`
	Name  string        `json:"name"`
}

// A LongWait sums up the waits of one second that had the same reason, and reached the threshold of the
// slow log. A wait is time in which a request was delayed while none of its commands was running.
type LongWait struct {
	At      time.Time     `json:"at"`
	Event   string        `json:"event"` // the LATENCY event, such as "wait-primary"
	Count   int           `json:"count"`
	Longest time.Duration `json:"longest_ns"`
}

// maxClientRows limits the length of each list of clients, slow commands or waits.
const maxClientRows = 200

// clusterClients combines the RedisClients of all hosts.
type clusterClients struct {
	Hosts   int           `json:"hosts"` // the number of hosts that have a Redis server and answered
	Total   int           `json:"total"`
	Clients []hostClient  `json:"clients"` // the most recently active clients
	Slow    []hostCommand `json:"slow"`    // the newest first
	Causes  []slowCause   `json:"causes"`  // sorted by total time, largest first
	Waits   []hostWait    `json:"waits"`   // the newest first
	Notes   []string      `json:"notes"`   // hosts that are not included, and why
}

type hostClient struct {
	ClientView
	Host string `json:"host"`
}

type hostCommand struct {
	SlowCommand
	Host string `json:"host"`
}

type hostWait struct {
	LongWait
	Host string `json:"host"`
}

// A slowCause sums up the slow log entries that have the same command and client.
type slowCause struct {
	Command string        `json:"command"`
	Client  string        `json:"client"`
	Hosts   []string      `json:"hosts"`
	Count   int           `json:"count"`
	Total   time.Duration `json:"total_ns"`
	Longest time.Duration `json:"longest_ns"`
}

func (b *dashboardHandler) clients(r *http.Request) (any, error) {
	var all clusterClients
	if b.History == nil {
		all.add("", b.ownClients())
		return all.finish(), nil
	}
	hosts, notes, err := b.History.Clients(r.Context())
	if err != nil {
		return nil, err
	}
	all.Notes = notes
	all.add(hosts[0].Host, b.ownClients())
	for _, h := range hosts[1:] {
		var c RedisClients
		if err := json.Unmarshal(h.JSON, &c); err != nil {
			all.Notes = append(all.Notes, "No data from "+h.Host+": "+err.Error())
			continue
		}
		all.add(h.Host, c)
	}
	return all.finish(), nil
}

func (b *dashboardHandler) ownClients() RedisClients {
	if b.Clients == nil {
		return RedisClients{}
	}
	return b.Clients(maxClientRows)
}

func firstRows[T any](list []T) []T { return list[:min(len(list), maxClientRows)] }

func (all *clusterClients) add(host string, c RedisClients) {
	if !c.Served {
		return
	}
	all.Hosts++
	all.Total += c.Total
	for _, client := range firstRows(c.Clients) {
		all.Clients = append(all.Clients, hostClient{client, host})
	}
	for _, command := range firstRows(c.Slow) {
		if len(command.Words) > 0 {
			all.Slow = append(all.Slow, hostCommand{command, host})
		}
	}
	for _, wait := range firstRows(c.Waits) {
		all.Waits = append(all.Waits, hostWait{wait, host})
	}
}

// finish computes Causes, and sorts and truncates the lists for display.
func (all *clusterClients) finish() *clusterClients {
	all.Causes = firstRows(causesOf(all.Slow))
	slices.SortStableFunc(all.Clients, func(a, b hostClient) int { return cmp.Compare(a.Idle, b.Idle) })
	slices.SortStableFunc(all.Slow, func(a, b hostCommand) int { return b.At.Compare(a.At) })
	slices.SortStableFunc(all.Waits, func(a, b hostWait) int { return b.At.Compare(a.At) })
	all.Clients, all.Slow, all.Waits = firstRows(all.Clients), firstRows(all.Slow), firstRows(all.Waits)
	return all
}

func causesOf(slow []hostCommand) (causes []slowCause) {
	index := map[[2]string]int{}
	for _, e := range slow {
		id := [2]string{strings.ToUpper(e.Words[0]), e.client()}
		at, known := index[id]
		if !known {
			at = len(causes)
			index[id], causes = at, append(causes, slowCause{Command: id[0], Client: id[1]})
		}
		c := &causes[at]
		c.Count++
		c.Total, c.Longest = c.Total+e.Took, max(c.Longest, e.Took)
		if !slices.Contains(c.Hosts, e.Host) {
			c.Hosts = append(c.Hosts, e.Host)
		}
	}
	slices.SortStableFunc(causes, func(a, b slowCause) int { return cmp.Compare(b.Total, a.Total) })
	return causes
}

// client identifies the command's client by its name, or else by its IP address. The port is left
// out, because it differs for each connection.
func (e *SlowCommand) client() string {
	if e.Name != "" {
		return e.Name
	}
	if strings.Contains(e.Addr, "/") {
		return "unix socket"
	}
	ip, _, _ := net.SplitHostPort(e.Addr)
	return cmp.Or(ip, e.Addr)
}
