// SPDX-License-Identifier: Apache-2.0

package demo

import (
	"context"
	"fmt"
	"strings"
	"time"

	"lateral/internal/app/cli/loopback"
	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/ops/inspect"
)

// A step is the result of one step of the demo.
type step struct {
	Step    string  `json:"step"`
	OK      bool    `json:"ok"`
	Seconds float64 `json:"seconds"` // until the expected result was observed
	Saw     string  `json:"saw"`
}

// report is the JSON output of lateral demo.
type report struct {
	OK    bool            `json:"ok"`
	Steps []step          `json:"steps"`
	Mesh  *inspect.Report `json:"mesh"` // state of the mesh after the last step
}

// A demo is a running loopback cluster, with the results of the steps so far.
type demo struct {
	*loopback.Site
	s      *console.Streams
	quiet  bool // --json: print no text
	once   bool // --once: exit after the steps, and print more detail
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

// prepareGroupware prints an introduction, and returns the Open-Xchange scenario.
func (d *demo) prepareGroupware(firstPort int) (scenario, error) {
	s := scenario{steps: []func(context.Context) step{d.formMesh, d.update, d.session, d.kill, d.restartKilled}}
	d.say("Two hosts on loopback, %s and %s, each with a groupware and an admindaemon\n", d.Hosts[0].Name, d.Hosts[1].Name)
	d.say("that run the stock cache.ccf files of Open-Xchange:\n\n")
	if d.once {
		d.say("%s\n", d.Describe())
		return s, nil
	}
	l, err := newLive(d, firstPort)
	s.live = l.run
	return s, err
}

// formMesh is the step that starts the nodes and waits for the mesh to form.
func (d *demo) formMesh(ctx context.Context) step {
	const name = "the mesh forms by itself"
	for _, p := range d.Procs {
		if err := p.Start(); err != nil {
			return failed(name, "%v", err)
		}
	}
	r, t, ok := d.awaitComplete(ctx)
	if !ok {
		if !d.quiet {
			inspect.Print(d.s.Out, r)
		}
		return failed(name, "after %s: %s, where %d links are expected%s", loopback.FormatDuration(t), r.Summary(), allLinks, d.describeExited())
	}
	// Nodes that start together spend a second looking for an older node. Wait for that before the
	// next step.
	d.awaitReady(ctx)
	return step{name, true, t.Seconds(), fmt.Sprintf("%d of %d links, %d nodes, after %s", r.Present, r.Expected, r.Nodes, loopback.FormatDuration(t))}
}

// awaitComplete waits until the mesh has all links.
func (d *demo) awaitComplete(ctx context.Context) (r *inspect.Report, t time.Duration, ok bool) {
	return d.await(ctx, d.linked)
}

// awaitReady waits until the mesh has all links and all nodes have loaded their peers' data.
func (d *demo) awaitReady(ctx context.Context) (r *inspect.Report, t time.Duration, ok bool) {
	return d.await(ctx, func(r *inspect.Report) bool { return d.linked(r) && r.AllReady() })
}

func (d *demo) linked(r *inspect.Report) bool {
	return r.Complete && r.Expected == allLinks && len(r.Services) == len(d.Procs)
}

// await polls the mesh until the callback accepts the report. It fails immediately if a node has
// exited.
func (d *demo) await(ctx context.Context, reached func(*inspect.Report) bool) (r *inspect.Report, t time.Duration, ok bool) {
	t, ok = loopback.PollUntil(ctx, loopback.FormTimeout, 10*time.Millisecond, func() bool {
		r = d.Report(ctx)
		return d.describeExited() != "" || reached(r)
	})
	return r, t, ok && d.describeExited() == ""
}

// describeExited returns a message that lists the nodes that are not running, or "" if all are.
func (d *demo) describeExited() (text string) {
	for _, p := range d.Procs {
		if !p.Running() {
			text += "; " + p.Name() + " has ended, its log says why"
		}
	}
	return text
}

// update is the step that changes a value which all four nodes hold, and checks that the other
// three nodes drop their copies.
func (d *demo) update(ctx context.Context) step {
	const name, region, key = "an update invalidates the others", "User", "424242:3"
	// In an invalidated region a plain put stays local, so each node needs its own put.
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
	writer := d.Procs[1] // in Open-Xchange, the admindaemon changes users
	if _, err := writer.Do(ctx, cache.Command{Op: cache.Update, Region: region, Key: key, Value: cache.Value{Bytes: "v2"}}); err != nil {
		return failed(name, "%v", err)
	}
	var late []string
	t, ok := loopback.PollUntil(ctx, loopback.ReachTimeout, time.Millisecond, func() bool {
		late = nil
		for _, p := range d.Procs {
			if p != writer && !p.Holds(ctx, region, key, "") {
				late = append(late, p.Name())
			}
		}
		return len(late) == 0
	})
	if !ok || !writer.Holds(ctx, region, key, "v2") {
		return failed(name, "after %s these still hold v1: %s", loopback.FormatDuration(t), strings.Join(late, ", "))
	}
	return step{name, true, t.Seconds(), fmt.Sprintf("%s holds v2, three nodes dropped v1 in %s", writer.Name(), loopback.FormatDuration(t))}
}

const sessions, sessionKey, signOn = "SessionCache", "4c1f09", "anna at oxgw01"

// session is the step that puts a session on one host and reads it on the other host.
func (d *demo) session(ctx context.Context) step {
	const name = "a session is read on the other host"
	from, to := d.Procs[0], d.Procs[2]
	return d.checkReplication(ctx, name, from, to, sessionKey, signOn)
}

func (d *demo) checkReplication(ctx context.Context, name string, from, to *loopback.Proc, key, value string) step {
	if _, err := from.Do(ctx, cache.Command{Op: cache.Put, Region: sessions, Key: key, Value: cache.Value{Bytes: value}}); err != nil {
		return failed(name, "%v", err)
	}
	t, ok := loopback.PollUntil(ctx, loopback.ReachTimeout, time.Millisecond, func() bool { return to.Holds(ctx, sessions, key, value) })
	if !ok {
		return failed(name, "after %s %s has no session %s", loopback.FormatDuration(t), to.Name(), key)
	}
	return step{name, true, t.Seconds(), fmt.Sprintf("%s has %q after %s", to.Name(), value, loopback.FormatDuration(t))}
}

const awayKey = "77ab12"

// kill is the step that kills a node with SIGKILL, and checks that the other nodes report its four
// links as missing.
func (d *demo) kill(ctx context.Context) step {
	const name = "kill -9 is noticed"
	victim := d.Procs[2]
	victim.Kill()
	var r *inspect.Report
	t, ok := loopback.PollUntil(ctx, loopback.FormTimeout, 5*time.Millisecond, func() bool {
		r = d.Report(ctx)
		return !r.Complete && r.Expected == allLinks && len(r.Missing) == 4
	})
	for _, m := range r.Missing {
		if d.once {
			d.say("  missing: %s – %s: %s\n", health.PartyName(m.From), health.PartyName(m.To), m.Reason)
		}
		ok = ok && m.Reason != ""
	}
	if !ok {
		return failed(name, "after %s: %s, %d missing, where 4 are expected with reasons", loopback.FormatDuration(t), r.Summary(), len(r.Missing))
	}
	// The other nodes keep serving. Write a session that the killed node must fetch when it
	// returns.
	if _, err := d.Procs[0].Do(ctx, cache.Command{Op: cache.Put, Region: sessions, Key: awayKey, Value: cache.Value{Bytes: "bert"}}); err != nil {
		return failed(name, "put while it is away: %v", err)
	}
	return step{name, true, t.Seconds(), fmt.Sprintf("%d of %d links left without %s, after %s",
		r.Present, r.Expected, victim.Name(), loopback.FormatDuration(t))}
}

// restartKilled is the step that restarts the killed node, and checks that the mesh becomes
// complete and that the node gets all sessions back.
func (d *demo) restartKilled(ctx context.Context) step {
	const name = "its return heals everything"
	p := d.Procs[2]
	if err := p.Start(); err != nil {
		return failed(name, "%v", err)
	}
	r, t, ok := d.awaitComplete(ctx)
	if !ok {
		return failed(name, "after %s: %s%s", loopback.FormatDuration(t), r.Summary(), d.describeExited())
	}
	more, ok := loopback.PollUntil(ctx, loopback.ReachTimeout, time.Millisecond, func() bool {
		return p.Holds(ctx, sessions, sessionKey, signOn) && p.Holds(ctx, sessions, awayKey, "bert")
	})
	if !ok {
		return failed(name, "the mesh is complete, but after %s more the sessions are not back", loopback.FormatDuration(more))
	}
	return step{name, true, (t + more).Seconds(), fmt.Sprintf("%d of %d links, and every session, after %s",
		r.Present, r.Expected, loopback.FormatDuration(t+more))}
}
