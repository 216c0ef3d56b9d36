// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"time"
)

// This file has the workload of abandoned changes. One impatient client on each host changes a
// library, a setting and a user that all hosts have in common, and hangs up if the reply is late.

// A sharedRegister is something that is stored with the cluster's settings, and holds a version number.
type sharedRegister struct {
	name   string
	set    string // the request that stores a version
	remove string // the request that brings back version 0
	// get reads the version. Settings are read locally, so their reads begin with a command that
	// succeeds only on a host that is in touch with the primary.
	get []string
}

// firstVersion keeps the versions apart from the other numbers in a reply.
const firstVersion = 7_000_000

var versionInReply = regexp.MustCompile(`\b7\d{6}\b`)

var registers = []sharedRegister{
	{
		name:   "common library",
		set:    `FUNCTION LOAD REPLACE "#!lua name=common\nredis.register_function{function_name='common', callback=function() return %d end, flags={'no-writes'}}"`,
		remove: "FUNCTION DELETE common",
		get:    []string{"FCALL_RO common 0"},
	},
	{name: "setting", set: "CONFIG SET slowlog-max-len %d", remove: "CONFIG SET slowlog-max-len 128", get: []string{"GET idle", "CONFIG GET slowlog-max-len"}},
	{name: "user", set: "ACL SETUSER common resetkeys ~%d", remove: "ACL DELUSER common", get: []string{"GET idle", "ACL GETUSER common"}},
}

// A registerCall is a write or a read of a register.
type registerCall struct {
	*call
	version int
	writes  bool
	// mayRunLate is set if the host was paused during the call. It may then read the request after the
	// client has hung up, and run it as Redis would.
	mayRunLate bool
}

// changeImpatiently reads a register, and writes a new version, the version that it has read, or
// none.
func (a *application) changeImpatiently() {
	c, r := a.c, &registers[max(a.IntN(len(registers)+2)-2, 0)]
	a.timeout = []time.Duration{150 * time.Millisecond, 400 * time.Millisecond, 1500 * time.Millisecond}[a.IntN(3)]
	version := firstVersion + int(c.ordered.versions.Add(1))
	switch a.IntN(8) {
	case 0:
		version = 0
	case 1, 2, 3:
		version, _ = a.readRegister(r)
	}
	requests := []string{r.remove}
	if version != 0 {
		requests[0] = fmt.Sprintf(r.set, version)
	}
	// The reply to EXEC does not wait until the other hosts have a setting, so only libraries are
	// changed in transactions.
	if r == &registers[0] && version != 0 && a.IntN(4) == 0 {
		requests = transaction(requests...)
	}
	wasPaused := a.life.pauses.Load() != 0
	o := a.send(&call{object: r.name, kind: note}, requests...)
	if errors.Is(o.err, os.ErrDeadlineExceeded) {
		c.count("change abandoned")
	}
	c.noteRegisterCall(registerCall{call: o, version: version, writes: true, mayRunLate: wasPaused || a.life.pauses.Load() != 0})
}

func (a *application) readRegister(r *sharedRegister) (version int, answered bool) {
	o := a.send(&call{object: r.name, kind: note}, r.get...)
	if !o.answered() && o.reply != "-ERR Function not found" {
		return 0, false
	}
	version = countOf(versionInReply.FindString(o.reply))
	a.c.noteRegisterCall(registerCall{call: o, version: version})
	return version, true
}

func (c *cluster) noteRegisterCall(o registerCall) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ordered.registerCalls = append(c.ordered.registerCalls, o)
}

// checkRegisters checks that no read finds a version that an acknowledged write has replaced. A
// write replaces the requests that were answered or abandoned before it began.
func (c *cluster) checkRegisters() {
	for _, l := range c.servers() {
		a := &application{c: c, life: l}
		for i := range registers {
			if _, answered := a.readRegister(&registers[i]); !answered {
				c.reportViolation("availability: in the end %s cannot read the %s", l, registers[i].name)
			}
		}
		a.hangUp()
	}
	calls := c.ordered.registerCalls
	for _, read := range calls {
		if read.writes {
			continue
		}
		// Of the writes that were acknowledged before the read, find the one that began last.
		var newest *registerCall
		for i, w := range calls {
			if w.writes && w.object == read.object && w.answered() && w.ended < read.began && (newest == nil || w.began > newest.began) {
				newest = &calls[i]
			}
		}
		explainsRead := func(w registerCall) bool {
			isReplaced := w.ended < newest.began && (w.answered() || !w.mayRunLate)
			return w.writes && w.object == read.object && w.version == read.version && w.began <= read.ended && !isReplaced
		}
		if newest != nil && !slices.ContainsFunc(calls, explainsRead) {
			c.reportViolation("changes: an older request has replaced version %d: %s, after %s", newest.version, read.call, newest.call)
			return
		}
	}
}
