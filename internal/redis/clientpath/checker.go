// SPDX-License-Identifier: Apache-2.0

// Package clientpath tries the path that Sentinel and Cluster clients take. Each host with data connects
// to the ports that the other hosts announce, and checks that the expected host answers.
//
// The hosts exchange their results in heartbeats. Clients are steered away from a host that no other
// host can use, but only while some host passes. Behind NAT, where hosts often cannot reach any
// announced address, clients are therefore directed as if nothing had been tried.
//
// checker.go has the schedule, probe.go one attempt, and verdict.go the exchange of results.
package clientpath

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/tlsport"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/view"
	"lateral/internal/redis/topology"
)

const (
	// probeInterval is the time between two attempts at a port whose state is known.
	probeInterval = 10 * time.Second
	// roundInterval is how often the other hosts' results are read, and a failed attempt is repeated.
	roundInterval = 2 * time.Second
	// failuresToReport is how many attempts in a row must fail. They take longer than it takes to notice
	// that a host is down, which is reported differently.
	failuresToReport = 3
)

// A Cluster is the part of replication.Replicator that a Checker uses.
type Cluster interface {
	Contacts() replication.Contacts
	ReportPaths(text string)
	PathReports() map[view.HostID]replication.PathReport
}

// Config holds what a Checker needs to run.
type Config struct {
	Cluster Cluster
	Dial    func(ctx context.Context, address string) (net.Conn, error)
	// TLS is this host's TLS port, or nil. Its certificate is presented to a host that asks for one.
	TLS *tlsport.Port
	// Passive makes the host follow the results of the others, without trying or being tried.
	Passive bool
}

// A Checker tries the other hosts' ports. The zero value has found nothing. It is safe for concurrent use.
type Checker struct {
	latest atomic.Pointer[findings]
}

type findings struct {
	verdicts verdicts
	failures []cache.PathFailure
}

// Avoids reports whether clients should be steered away from a host. It does not block.
func (c *Checker) Avoids(host view.HostID) bool {
	f := c.latest.Load()
	return f != nil && f.verdicts.avoids(host)
}

// Failures returns the ports of other hosts that this host cannot use.
func (c *Checker) Failures() []cache.PathFailure {
	if f := c.latest.Load(); f != nil {
		return f.failures
	}
	return nil
}

// Run tries the ports until ctx is done.
func (c *Checker) Run(ctx context.Context, config Config) {
	p := prober{Config: config}
	round := func() { c.latest.Store(p.round(ctx)) }
	round()
	sleep.Every(ctx, roundInterval, round)
}

// A target is an announced port of another host.
type target struct {
	host       view.HostID
	kind       string // see cache.PathFailure.Port
	address    string
	tls        bool
	translated bool // the host announces another address than that of its links
}

const sentinelKind = "Sentinel"

// A portState holds the results of the latest attempts at a target.
type portState struct {
	due      time.Time
	passed   bool // an attempt has succeeded at some time
	failures int  // in a row
	err      error
}

func (s *portState) hasFailed() bool { return s.failures >= failuresToReport }

func (s *portState) record(err error) {
	switch {
	case errors.Is(err, errInconclusive):
	case err == nil:
		s.passed, s.failures = true, 0
	default:
		s.failures, s.err = s.failures+1, err
	}
	if s.failures == 0 || s.hasFailed() {
		s.due = time.Now().Add(probeInterval - roundInterval/2)
	}
}

type prober struct {
	Config
	states   map[target]*portState
	reported string
}

// round tries the ports that are due, publishes this host's results, and merges them with the others'.
func (p *prober) round(ctx context.Context) *findings {
	contacts, reports := p.Cluster.Contacts(), p.Cluster.PathReports()
	// Light hosts do not try, because there may be hundreds. A witness does not, because it often runs
	// in a network without clients.
	var targets []target
	if !p.Passive && !contacts.Self.Light && !contacts.Self.Witness {
		targets = targetsOf(contacts.Others, reports)
	}
	p.tryDue(ctx, targets)

	f := &findings{verdicts: p.ownVerdicts()}
	if text := f.verdicts.String(); text != p.reported && !p.Passive && !contacts.Self.Light {
		p.Cluster.ReportPaths(text)
		p.reported = text
	}
	for _, r := range reports {
		f.verdicts.merge(r.Text)
	}
	for _, t := range targets {
		if s := p.states[t]; s.hasFailed() {
			behindNAT := t.translated && !s.passed && errors.Is(s.err, errNoConnection) && !f.verdicts.anyPasses()
			f.failures = append(f.failures, cache.PathFailure{Host: withoutEndpoint(reports[t.host].Name), Port: t.kind, Address: t.address,
				Cause: s.err.Error(), BehindNAT: behindNAT, Expired: errors.Is(s.err, errNotValid)})
		}
	}
	return f
}

// withoutEndpoint shortens HOST/SERVICE.ENDPOINT to HOST/SERVICE.
func withoutEndpoint(name string) string {
	if dot := strings.LastIndexByte(name, '.'); dot > strings.IndexByte(name, '/') {
		return name[:dot]
	}
	return name
}

// tryDue tries the targets that are due, and forgets the ports that are no longer targets.
func (p *prober) tryDue(ctx context.Context, targets []target) {
	var attempts sync.WaitGroup
	defer attempts.Wait()
	before := p.states
	p.states = make(map[target]*portState, len(targets))
	for _, t := range targets {
		if p.states[t] != nil {
			continue // just after a restart, a host may be listed with two processes
		}
		s := before[t]
		if s == nil {
			s = &portState{}
		}
		p.states[t] = s
		if !time.Now().Before(s.due) {
			attempts.Go(func() { s.record(p.probe(ctx, t)) })
		}
	}
}

// ownVerdicts passes each host whose data ports all work. The Sentinel port does not count, because a
// client that has found a host does not need that host's Sentinel port.
func (p *prober) ownVerdicts() verdicts {
	v := verdicts{}
	for t, s := range p.states {
		switch _, known := v[t.host]; {
		case t.kind == sentinelKind:
		case s.hasFailed():
			v[t.host] = false
		case s.passed && !known:
			v[t.host] = true
		}
	}
	return v
}

// targetsOf lists the ports to which clients on other machines may be sent. A host that sends no report
// is a light host, or has turned the check off.
func targetsOf(hosts []replication.HostContact, reports map[view.HostID]replication.PathReport) (list []target) {
	for _, h := range hosts {
		if _, takesPart := reports[h.ID]; !takesPart || !h.Responds || h.LocalOnly || h.Host == "" {
			continue
		}
		ip, _ := netip.ParseAddr(h.Host)
		add := func(kind string, port uint16, encrypted bool) {
			if port != 0 && (kind == sentinelKind || !h.Witness) {
				list = append(list, target{h.ID, kind, topology.Address{Host: h.Host, Port: port}.String(), encrypted, h.Host != h.LinkIP && !ip.IsLoopback()})
			}
		}
		// A host withdraws its data ports while it stops or imports data.
		if h.Port != 0 || h.TLSPort != 0 {
			add("Redis", h.Port, false)
			add("TLS", h.TLSPort, true)
			// A port that serves both kinds of client is tried without TLS. That identifies the host even if
			// it admits only the certificates of real clients, and the TLS port covers the certificate.
			needsTLS := h.TLSPort != 0 && !h.PlainToo
			add("Cluster", h.ClusterPort, needsTLS)
			if h.Serves { // A host without a primary closes its Sentinel port.
				add(sentinelKind, h.SentinelPort, needsTLS)
			}
		}
	}
	return list
}
