// SPDX-License-Identifier: Apache-2.0

package demo

import (
	"context"
	"fmt"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/cli/loopback"
	"lateral/internal/console"
	"lateral/internal/inspect"
)

// A step is an event that the demo shows.
type step struct {
	Step    string  `json:"step"`
	OK      bool    `json:"ok"`
	Seconds float64 `json:"seconds"` // until it was observed, or timed out
	Saw     string  `json:"saw"`
}

// report is the JSON of lateral demo.
type report struct {
	OK    bool            `json:"ok"`
	Steps []step          `json:"steps"`
	Mesh  *inspect.Report `json:"mesh"` // at the end
}

// A demo is a cluster with the steps that were shown.
type demo struct {
	*loopback.Site
	s      *console.Streams
	quiet  bool   // JSON
	url    string // of the dashboard, which is read-only
	report report
}

func (d *demo) say(format string, args ...any) {
	if !d.quiet {
		d.s.Out.Printf(format, args...)
	}
}

// allLinks is the number of links between two hosts that each run groupware,
// admindaemon and session cache, with one connection per pair.
const allLinks = 7

func failed(name, format string, args ...any) step {
	return step{Step: name, Saw: fmt.Sprintf(format, args...)}
}

// form starts the services and shows how the mesh forms.
func (d *demo) form(ctx context.Context) step {
	const name = "the mesh forms by itself"
	for _, p := range d.Procs {
		if err := p.Start(); err != nil {
			return failed(name, "%v", err)
		}
	}
	r, t, ok := d.complete(ctx)
	if ok { // nodes that start together look for an earlier one for a second
		loopback.Until(ctx, loopback.FormTimeout, 10*time.Millisecond, func() bool {
			r = d.Report(ctx)
			return r.AllReady()
		})
	}
	d.say("\n")
	if !d.quiet {
		inspect.Print(d.s.Out, r)
		d.say("\n")
	}
	if !ok {
		return failed(name, "after %s: %s, where %d links are expected%s", loopback.Round(t), r.Summary(), allLinks, d.ended())
	}
	return step{name, true, t.Seconds(), fmt.Sprintf("%d of %d links, %d processes, %s after the last start", r.Present, r.Expected, r.Nodes, loopback.Round(t))}
}

// complete waits until the mesh has all links, and shows its progress.
func (d *demo) complete(ctx context.Context) (r *inspect.Report, t time.Duration, ok bool) {
	p := &console.Progress{Screen: d.s.Out}
	began, last := time.Now(), ""
	t, ok = loopback.Until(ctx, loopback.FormTimeout, 10*time.Millisecond, func() bool {
		r = d.Report(ctx)
		if now := r.Summary(); now != last && !d.quiet {
			p.Say(fmt.Sprintf("  %6s  %s", time.Since(began).Round(time.Millisecond), now))
			last = now
		}
		return d.ended() != "" || r.Complete && r.Expected == allLinks && len(r.Services) == len(d.Procs)
	})
	ok = ok && d.ended() == ""
	if !d.quiet {
		p.End()
	}
	return r, t, ok
}

// ended lists the services that have ended by themselves.
func (d *demo) ended() (text string) {
	for _, p := range d.Procs {
		if !p.Running() {
			text += "; " + p.Name() + " has ended, its log says why"
		}
	}
	return text
}

// update changes a value that all four services hold. The other three drop
// theirs.
func (d *demo) update(ctx context.Context) step {
	const name, region, key = "an update invalidates the others", "User", "424242:3"
	for _, p := range d.Procs {
		if _, err := p.Do(ctx, cache.Command{Op: cache.Put, Region: region, Key: key, Value: cache.Value{Bytes: "v1"}}); err != nil {
			return failed(name, "put of v1 on %s: %v", p.Name(), err)
		}
	}
	for _, p := range d.Procs {
		if !p.Holds(ctx, region, key, "v1") {
			return failed(name, "%s does not hold v1, though a plain put should not affect peers", p.Name())
		}
	}
	writer := d.Procs[1] // an admindaemon changes users
	d.say("region %s, key %s: all four services hold v1; %s updates it to v2\n", region, key, writer.Name())
	if _, err := writer.Do(ctx, cache.Command{Op: cache.Update, Region: region, Key: key, Value: cache.Value{Bytes: "v2"}}); err != nil {
		return failed(name, "%v", err)
	}
	var late []string
	t, ok := loopback.Until(ctx, loopback.ReachTimeout, time.Millisecond, func() bool {
		late = nil
		for _, p := range d.Procs {
			if p != writer && !p.Holds(ctx, region, key, "") {
				late = append(late, p.Name())
			}
		}
		return len(late) == 0
	})
	if !ok || !writer.Holds(ctx, region, key, "v2") {
		return failed(name, "after %s these still hold v1: %s", loopback.Round(t), strings.Join(late, ", "))
	}
	return step{name, true, t.Seconds(), fmt.Sprintf("%s holds v2, the other three dropped v1 within %s", writer.Name(), loopback.Round(t))}
}

const sessions, sessionKey = "SessionCache", "4c1f09"

// session puts a session on one host and reads it on the other.
func (d *demo) session(ctx context.Context) step {
	const name = "a session is read on the other host"
	from, to := d.Procs[0], d.Procs[2]
	d.say("region %s, key %s: put on %s\n", sessions, sessionKey, from.Name())
	return d.travels(ctx, name, from, to, sessionKey, "anna, signed on at oxgw01")
}

func (d *demo) travels(ctx context.Context, name string, from, to *loopback.Proc, key, value string) step {
	if _, err := from.Do(ctx, cache.Command{Op: cache.Put, Region: sessions, Key: key, Value: cache.Value{Bytes: value}}); err != nil {
		return failed(name, "%v", err)
	}
	t, ok := loopback.Until(ctx, loopback.ReachTimeout, time.Millisecond, func() bool { return to.Holds(ctx, sessions, key, value) })
	if !ok {
		return failed(name, "after %s %s has no session %s", loopback.Round(t), to.Name(), key)
	}
	return step{name, true, t.Seconds(), fmt.Sprintf("%s has %q after %s", to.Name(), value, loopback.Round(t))}
}

const awayKey = "77ab12"

// kill ends a service with kill -9. The others report the missing links.
func (d *demo) kill(ctx context.Context) step {
	const name = "kill -9 is noticed"
	victim := d.Procs[2]
	d.say("kill -9 %d (%s)\n", victim.Cmd.Process.Pid, victim.Name())
	victim.Kill()
	var r *inspect.Report
	t, ok := loopback.Until(ctx, loopback.FormTimeout, 5*time.Millisecond, func() bool {
		r = d.Report(ctx)
		return !r.Complete && r.Expected == allLinks && len(r.Missing) == 4
	})
	for _, m := range r.Missing {
		d.say("  missing: %s – %s: %s\n", inspect.PartyName(m.From), inspect.PartyName(m.To), m.Reason)
		ok = ok && m.Reason != ""
	}
	if !ok {
		return failed(name, "after %s: %s, %d missing, where 4 are expected with reasons", loopback.Round(t), r.Summary(), len(r.Missing))
	}
	// The others go on meanwhile.
	if _, err := d.Procs[0].Do(ctx, cache.Command{Op: cache.Put, Region: sessions, Key: awayKey, Value: cache.Value{Bytes: "bert"}}); err != nil {
		return failed(name, "put while it is away: %v", err)
	}
	return step{name, true, t.Seconds(), fmt.Sprintf("%d of %d links left, the other 4 with their reasons, after %s", r.Present, r.Expected, loopback.Round(t))}
}

// comeBack starts the service again. The mesh becomes complete, and the service
// gets the sessions that it missed.
func (d *demo) comeBack(ctx context.Context) step {
	const name = "its return heals everything"
	p := d.Procs[2]
	if err := p.Start(); err != nil {
		return failed(name, "%v", err)
	}
	d.say("%s is started again (%d)\n", p.Name(), p.Cmd.Process.Pid)
	r, t, ok := d.complete(ctx)
	if !ok {
		return failed(name, "after %s: %s%s", loopback.Round(t), r.Summary(), d.ended())
	}
	more, ok := loopback.Until(ctx, loopback.ReachTimeout, time.Millisecond, func() bool {
		return p.Holds(ctx, sessions, sessionKey, "anna, signed on at oxgw01") && p.Holds(ctx, sessions, awayKey, "bert")
	})
	if !ok {
		return failed(name, "the mesh is complete, but after %s more the sessions are not back", loopback.Round(more))
	}
	return step{name, true, (t + more).Seconds(), fmt.Sprintf("%d of %d links after %s; the old session and the one put meanwhile are there %s later",
		r.Present, r.Expected, loopback.Round(t), loopback.Round(more))}
}
