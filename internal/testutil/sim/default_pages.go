// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"strings"
)

// This file has the workload for a full cache. Each page is checked separately for linearizability.
// A page may be evicted at any time, but then on all hosts, and no earlier value may reappear.

const (
	pageSize      = 15 << 10 // small enough for light hosts to cache after any read
	fillersAtOnce = 4
	pageCount     = 16
	pageHead      = 16 // length of the prefix that identifies a value
)

var fillScript = fmt.Sprintf(`EVAL "for i = 1, ARGV[2] do local k = ARGV[1] .. ':' .. i redis.call('SETRANGE', k, %d, 'x') `+
	`redis.call('EXPIRE', k, 86400) end" 0 `, pageSize)

func (a *application) usePage() {
	for a.c.ordered.fills.Load() < smallMemory*2/3/pageSize/fillersAtOnce {
		a.fill()
	}
	key := fmt.Sprint("page", a.IntN(pageCount))
	switch a.IntN(6) {
	case 0:
		a.fill()
	case 1, 2:
		head := (a.unique() + strings.Repeat(".", pageHead))[:pageHead]
		a.send(&call{object: key, kind: cachePage, arg: head}, transaction("SET "+key+" "+head+" EX 86400", fmt.Sprint("SETRANGE ", key, " ", pageSize, " x"))...)
	default:
		a.readPage(key)
	}
}

func (a *application) fill() {
	a.c.ordered.fills.Add(1)
	a.send(&call{kind: update}, fmt.Sprint(fillScript, a.unique(), " ", fillersAtOnce))
}

func (a *application) readPage(key string) {
	a.send(&call{object: key, kind: read}, fmt.Sprint("GETRANGE ", key, " 0 ", pageHead-1))
}

func (o *call) isPage() bool { return strings.HasPrefix(o.object, "page") }

// readPages ends the history of each page with a read on each host.
func (c *cluster) readPages() {
	for _, l := range c.servers() {
		a := &application{c: c, life: l}
		for i := range pageCount {
			a.readPage(fmt.Sprint("page", i))
		}
		a.hangUp()
	}
	written := map[string]bool{}
	for _, o := range c.ordered.calls {
		if o.kind == read && o.answered() && o.reply == "" && written[o.object] {
			c.count("page evicted")
			delete(written, o.object)
		}
		written[o.object] = written[o.object] || o.kind == cachePage
	}
}
