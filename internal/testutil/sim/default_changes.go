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

var versionInReply = regexp.MustCompile(`\b0*7\d{6}\b`)

var registers = []sharedRegister{
	{
		name:   "common library",
		set:    `FUNCTION LOAD REPLACE "#!lua name=common\nredis.register_function{function_name='common', callback=function() return %d end, flags={'no-writes'}}"`,
		remove: "FUNCTION DELETE common",
		get:    []string{"FCALL_RO common 0"},
	},
	{name: "setting", set: "CONFIG SET slowlog-max-len %d", remove: "CONFIG SET slowlog-max-len 128", get: []string{"GET idle", "CONFIG GET slowlog-max-len"}},
	{name: "user", set: "ACL SETUSER common resetkeys ~%d", remove: "ACL DELUSER common", get: []string{"GET idle", "ACL GETUSER common"}},
	{name: "password", set: "ACL SETUSER keyed resetpass #%064d", remove: "ACL SETUSER keyed resetpass", get: []string{"GET idle", "ACL GETUSER keyed"}},
}

// requestsFor returns the requests that store a version.
func (r *sharedRegister) requestsFor(version int, inTransaction bool) []string {
	switch {
	case version == 0:
		return []string{r.remove}
	case inTransaction:
		return transaction(fmt.Sprintf(r.set, version))
	}
	return []string{fmt.Sprintf(r.set, version)}
}

// A registerCall is a write or a read of a register.
type registerCall struct {
	*call
	version int
	writes  bool
	// mayRunLate is set if the host was paused during the call. It may then read the request after the
	// client has hung up, and run it as Redis would.
	mayRunLate bool
	// mayBeLost is set if a fault allows the loss of what the call has written or read.
	mayBeLost bool
	// isDismissed is set for a call on a host that a takeover has dismissed. The cluster must not get what
	// such a call has written.
	isDismissed bool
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
	requests := r.requestsFor(version, version != 0 && a.IntN(4) == 0)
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

func (a *application) readAllRegisters() {
	defer a.hangUp()
	for i := range registers {
		if _, answered := a.readRegister(&registers[i]); !answered {
			a.c.reportViolation("availability: in the end %s cannot read the %s", a.life, registers[i].name)
		}
	}
}

func (c *cluster) checkRegisters() {
	for _, l := range c.servers() {
		(&application{c: c, life: l}).readAllRegisters()
	}
	if violation := findReversal(c.ordered.registerCalls); violation != "" {
		c.reportViolation("changes: %s", violation)
	}
}

// isAcknowledged reports whether a write has succeeded. The reply of EXEC has the errors of its commands inside.
func (w *registerCall) isAcknowledged() bool {
	return w.answered() && !errorInReply.MatchString(w.reply)
}

var errorInReply = regexp.MustCompile(`-[A-Z]{3}`)

// settledAt returns the time from which all hosts must show the version of a write, or a newer version. That
// is when the write was acknowledged, or when the other hosts must have got a version that a client has seen.
func (w *registerCall) settledAt(calls []registerCall) time.Duration {
	switch {
	case !w.writes || w.mayBeLost:
		return never
	case w.isAcknowledged():
		return w.ended
	}
	settled := never
	for _, o := range calls {
		switch {
		case o.object != w.object || o.version != w.version:
		case w.version == 0, o.writes && o.call != w.call: // a read may have seen another write
			return never
		case !o.writes && !o.mayBeLost:
			settled = min(settled, o.ended+noticeTime)
		}
	}
	return settled
}

// findReversal describes a read that has found a dismissed version, or a version that a settled write has
// replaced. A write replaces the requests that were answered or abandoned before it began.
func findReversal(calls []registerCall) string {
	settled := make([]time.Duration, len(calls))
	for i := range calls {
		settled[i] = calls[i].settledAt(calls)
	}
	for _, read := range calls {
		if read.writes || read.isDismissed {
			continue
		}
		// Of the writes that were settled before the read, find the one that began last.
		var newest *registerCall
		for i, w := range calls {
			if w.object == read.object && settled[i] < read.began && (newest == nil || w.began > newest.began) {
				newest = &calls[i]
			}
		}
		explainsRead := func(w registerCall) bool {
			isReplaced := newest != nil && w.ended < newest.began && (w.answered() || !w.mayRunLate)
			return w.writes && w.object == read.object && w.version == read.version && w.began <= read.ended && !isReplaced && !w.isDismissed
		}
		switch {
		case slices.ContainsFunc(calls, explainsRead):
		case newest != nil:
			return fmt.Sprintf("an older or dismissed request has replaced version %d: %s, after %s", newest.version, read.call, newest.call)
		case read.version != 0:
			return fmt.Sprintf("the cluster has got the change of a dismissed host: %s", read.call)
		}
	}
	return ""
}
