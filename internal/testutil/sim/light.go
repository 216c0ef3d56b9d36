// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"slices"
	"time"

	"lateral"
	"lateral/internal/base/cache"
)

// This file generates plans for a default cluster with light hosts, which have the highest host
// numbers. The clients and checkers are the same as in flavour default.

const lightFlavour = "light"

func (p *Plan) isLight(host int) bool { return host > p.Nodes-p.Set.Lights }

// areLight reports whether two hosts are both light, and so have no link.
func (p *Plan) areLight(a, b int) bool { return p.isLight(a) && p.isLight(b) }

// peersOf returns the running nodes with which l must have a link.
func (c *cluster) peersOf(l *incarnation) []*incarnation {
	return slices.DeleteFunc(c.alive(), func(o *incarnation) bool { return o == l || c.p.areLight(l.host, o.host) })
}

// fullHosts returns the number of hosts that are not light hosts.
func (p *Plan) fullHosts() int { return p.Nodes - p.Set.Lights }

func (m *maker) lightCluster() {
	s := m.defaultSettings()
	s.Lights, s.Bound = 1+m.IntN(2), []int{3, 1000}[m.IntN(2)]
	m.startHosts(s, 65, 15, 20)
	for range 1 + m.IntN(3) {
		draw := []func() time.Duration{m.lightTrouble, m.hostTrouble, m.cutTrouble}[m.pick(50, 35, 15)]
		m.advance(draw())
	}
	if m.chance(25) {
		m.finale()
	}
}

func (m *maker) lightTrouble() (lasts time.Duration) {
	lasts = m.roughly(100*time.Millisecond, 4*time.Second)
	switch m.pick(25, 30, 20, 15, 10, 5) {
	case 0:
		m.add(m.span, "end", "light", m.oneOf("stop", "exit", "silence"), lasts)
	case 1:
		m.add(m.span, "cut", "light", m.extent(), m.ways(), m.cutKind(), lasts)
	case 2:
		m.standStill("light", lasts)
	case 3:
		m.add(m.span, "lag", "light", m.ways(), m.roughly(20*time.Millisecond, 700*time.Millisecond), lasts/2)
	case 4:
		lasts += 2 * time.Second
		m.add(m.span, "throttle", "light", m.roughly(80*time.Millisecond, 400*time.Millisecond), lasts)
	default:
		m.add(m.span, "break", "light")
	}
	// The next primary must then wait out a lease that its predecessor granted.
	if m.chance(30) {
		m.add(m.span+m.between(0, time.Second), "end", "primary", m.oneOf("stop", "exit"), lasts/4)
	}
	return lasts
}

// fullNodes returns the nodes that run, without the light hosts.
func (c *cluster) fullNodes() []*incarnation {
	return slices.DeleteFunc(c.alive(), func(l *incarnation) bool { return c.p.isLight(l.host) })
}

func (c *cluster) lightNodes() []*incarnation {
	return slices.DeleteFunc(c.alive(), func(l *incarnation) bool { return !c.p.isLight(l.host) })
}

// servers returns the nodes that have clients.
func (c *cluster) servers() []*incarnation { return append(c.dataNodes(), c.lightNodes()...) }

// injectLightFault applies a fault step to a light host. The other hosts must keep serving, and
// their writes may wait for at most one lease period.
func (c *cluster) injectLightFault(s Step) {
	lights := slices.DeleteFunc(c.lightNodes(), func(l *incarnation) bool { return l.leaving.Load() })
	others := c.fullNodes()
	if len(lights) == 0 || len(others) == 0 {
		return
	}
	l := lights[int(s.At)%len(lights)]
	primary := others[max(slices.IndexFunc(others, (*incarnation).isPrimary), 0)]
	c.note(fmt.Sprint(s, ": ", l))
	c.speedUpClients()
	t := trouble{slows: true, pause: pauseForSilence, sick: []*incarnation{l}}
	switch s.Verb {
	case "end":
		c.restart(l, nil, s.Args[1], s.time(2))
	case "break":
		defer c.begin(trouble{pause: pauseForExit})()
		c.net.Cut(c.hosts[l.host].addr, c.hosts[primary.host].addr)
	case "pause":
		c.pause(l, nil, s.time(1))
	case "freeze":
		c.freeze(l, nil, s)
	case "throttle":
		c.throttle(l, nil, s.time(1), s.time(2))
	case "lag":
		defer c.begin(t)()
		c.delayWays(l, others, s)
	case "cut":
		if s.Args[1] == "one" {
			others = []*incarnation{primary}
		}
		defer c.begin(t)()
		c.cutWays([]*incarnation{l}, others, s)
	}
}

// flush removes keys by prefix, after making the light hosts cache a matching key. It then checks
// that the key is gone on all hosts.
func (a *application) flush() {
	prefix := "flushed" + a.unique() + ":"
	o := a.send(ownWrite(), "SET "+prefix+"k 1")
	if !o.answered() {
		return
	}
	a.verifyEverywhere(expectedReply{o, []string{"GET " + prefix + "k"}, "1"})
	o = ownWrite()
	o.request = "Remove " + prefix
	a.embedded(o, func(*lateral.Region[string]) (string, error) {
		_, err := a.life.node.Do(a.c.ctx(), cache.Command{Op: cache.RemovePrefix, Region: a.c.p.Set.Regions[0], Key: prefix})
		return "OK", err
	})
	if o.answered() {
		a.establish(absent(o, prefix+"k"))
	}
}
