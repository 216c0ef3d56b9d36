// SPDX-License-Identifier: Apache-2.0

package demo

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/ops/health"
)

const (
	menu = "Type k and Enter to kill the primary, or c and Enter to pull the cable.\n"
	// statusEvery is the time between two requests for each host's status.
	statusEvery = 500 * time.Millisecond
)

// run generates traffic, causes the faults that the user asks for, and reports the hosts' states,
// until ctx is cancelled.
func (p *redisPair) run(ctx context.Context) error {
	url, stop, err := showShop(ctx, p.Procs, p.ports)
	if err != nil {
		return err
	}
	defer stop()
	p.printThingsToTry(p.ports, "status", url)
	p.say(menu)
	input, reported := readLines(p.s.In), make([]string, len(p.Hosts))
	tick := time.NewTicker(statusEvery)
	defer tick.Stop()
	for err == nil {
		select {
		case <-ctx.Done():
			p.say("\nstopping the hosts\n")
			return nil
		case line, open := <-input:
			if open {
				err = p.handleInput(strings.ToLower(strings.TrimSpace(line)))
			} else {
				input = nil
				p.say("The input has ended, so nothing can be typed. With --once the demo causes both faults itself.\n")
			}
		case <-tick.C:
			p.reportChanges(ctx, reported)
		}
	}
	return err
}

// handleInput acts on a line of input. While a fault is active, any line ends the fault, so there
// is only one fault at a time.
func (p *redisPair) handleInput(line string) error {
	primary, other := p.primary, 1-p.primary
	switch {
	case p.Cable.Pulled() || p.describeExited() != "":
		if err := p.restore(); err != nil {
			return err
		}
		p.say("Both hosts run, and the cable is in. " + menu)
	case line == "k":
		p.Procs[primary].Kill()
		p.say("Killed %s with kill -9. Try %s: redis-cli -p %d INCR visits\n", p.name(primary), p.name(other), p.ports[other])
		p.say("Press Enter to start it again.\n")
	case line == "c":
		p.Cable.Pull()
		p.say("The cable is out. %s continues within 3 s: redis-cli -p %d INCR visits\n", p.name(primary), p.ports[primary])
		p.say("%s waits, because it cannot tell a pulled cable from a dead machine. In production, a witness\n", p.name(other))
		p.say("on a third machine decides which host continues. Press Enter to plug the cable in.\n")
	default:
		p.say(menu)
	}
	return nil
}

// reportWarnings explains the warnings that the summary of a healthy status only counts. Each
// warning is printed once, although both hosts report it.
func (p *redisPair) reportWarnings(st *health.Status) {
	_, warnings := st.Distinct()
	for _, w := range warnings {
		if st.Healthy && !slices.Contains(p.warned, w.ID()) {
			p.warned = append(p.warned, w.ID())
			p.say("           ! %s: %s\n", console.Escape(w.Text), console.Escape(w.Why))
		}
	}
}

// reportChanges prints a line for each host whose state has changed. The slice holds the last
// printed state of each host, and is updated.
func (p *redisPair) reportChanges(ctx context.Context, reported []string) {
	for host := range reported {
		st, own, err := p.status(ctx, host)
		state, summary := own.RoleText()+", "+own.StateText(), ": "+st.Summary
		switch {
		case !p.Procs[host].Running():
			state, summary = "down", ""
		case err != nil: // the host is still starting
			continue
		}
		// Leave the summary out of the comparison, because it may contain a running count of
		// seconds.
		now := fmt.Sprint(state, st.Healthy)
		if now != reported[host] {
			reported[host] = now
			p.say("  %s %s %s (%s)%s\n", time.Now().Format(time.TimeOnly), p.mark(st.Healthy), p.name(host), state, summary)
			p.reportWarnings(&st)
		}
	}
}
