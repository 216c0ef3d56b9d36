// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"strings"
	"sync/atomic"
)

// counts are the counters of the listener. Their names are all known at the start: clients
// cannot create counters.
type counts struct {
	connections, refused, hits, misses, slow, protocol, over, in, out atomic.Int64

	commands map[*command]*atomic.Int64 // nil: unknown ones
	errors   map[string]*atomic.Int64   // by code, and otherError
}

// codes are the first words of our errors.
var codes = []string{"ERR", "EXECABORT", "LOADING", "NOAUTH", "NOPERM", "NOPROTO", "NOREPLICAS", "NOSCRIPT", "NOTBUSY", "READONLY", "UNBLOCKED", "UNKILLABLE", "WRONGPASS", "WRONGTYPE"}

// Names for commands and errors that have no counter of their own.
const (
	unknownCommand = "unknown"
	otherError     = "other"
)

func (n *counts) init(t table) {
	n.commands, n.errors = map[*command]*atomic.Int64{nil: {}}, map[string]*atomic.Int64{otherError: {}}
	for _, cmd := range t {
		n.commands[cmd] = &atomic.Int64{}
	}
	for _, code := range codes {
		n.errors[code] = &atomic.Int64{}
	}
}

// failed counts an answer that is an error.
func (n *counts) failed(text string) {
	code, _, _ := strings.Cut(text, " ")
	of := n.errors[code]
	if of == nil {
		of = n.errors[otherError]
	}
	of.Add(1)
}

// tally has what a client adds to the listener's counters, for several requests at a time.
type tally struct {
	cmd              *command      // of the last request
	of               *atomic.Int64 // its counter; nil: there was no request yet
	commands         int64         // such requests in a row
	hits, misses, in int64         // in: what has been counted of the bytes read

	last atomic.Pointer[command] // cmd as of the last flush, for CLIENT LIST
}

// request counts a request, cmd nil if it is unknown.
func (t *tally) request(n *counts, cmd *command) {
	if t.of == nil || cmd != t.cmd {
		if t.commands > 0 {
			t.of.Add(t.commands)
		}
		t.cmd, t.of, t.commands = cmd, n.commands[cmd], 0
	}
	t.commands++
}

// flush adds the tally to the listener's counters; in is how much has been read.
func (t *tally) flush(n *counts, in int64) {
	if t.commands > 0 {
		t.of.Add(t.commands)
	}
	if t.last.Load() != t.cmd {
		t.last.Store(t.cmd)
	}
	if t.hits > 0 {
		n.hits.Add(t.hits)
	}
	if t.misses > 0 {
		n.misses.Add(t.misses)
	}
	if in != t.in {
		n.in.Add(in - t.in)
	}
	t.commands, t.hits, t.misses, t.in = 0, 0, 0, in
}
