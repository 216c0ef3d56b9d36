// SPDX-License-Identifier: Apache-2.0

package endpoints

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"lateral/cache"
	"lateral/internal/cluster/local"
	"lateral/internal/cluster/netconn"
	"lateral/internal/ops/sysinfo"
)

const (
	// surveyTime is how long an endpoint listens in a survey. Members begin at
	// different times, by what a question takes to travel, and each asks several
	// times in it.
	surveyTime = 2 * time.Second
	// surveyDialTimeout is how long a connection may take: a first packet that is lost is
	// sent again after a second.
	surveyDialTimeout = 1500 * time.Millisecond
	// maxDialled bounds the addresses dialled in one survey, and dialAtOnce how
	// many at one time.
	maxDialled = 512
	dialAtOnce = 32
)

// A sharedSurvey is one endpoint's part of a survey. Callers that ask while one is made share it:
// however many ask, what is sent and dialled is that of one.
type sharedSurvey struct {
	mu      sync.Mutex // guards now
	running chan struct{}
	last    cache.Surveyed // of the one whose now is closed
}

// Surveyed is this endpoint's own part.
func (e *Endpoint) Surveyed(ctx context.Context) cache.Surveyed {
	s := &e.survey
	s.mu.Lock()
	if now := s.running; now != nil {
		s.mu.Unlock()
		select {
		case <-now:
		case <-ctx.Done():
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.last
	}
	now := make(chan struct{})
	s.running = now
	s.mu.Unlock()
	word := e.runSurvey(e.Process.Life) // others may wait for it, too: it does not end with the first caller
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last, s.running = word, nil
	close(now)
	return word
}

// runSurvey listens and dials.
func (e *Endpoint) runSurvey(ctx context.Context) (out cache.Surveyed) {
	out.Party = cache.Party{Host: e.Process.Host, Service: e.Process.Service, Endpoint: e.Name, PID: e.Process.PID}
	out.Receive = e.Config.Receive
	if e.Listener != nil {
		out.Addr = e.Listener.Addr().String()
	}
	var both sync.WaitGroup
	both.Go(func() { out.Reached = e.dialAll(ctx) })
	if e.Conn != nil {
		for _, h := range e.Discoverer.Listen(ctx, surveyTime) {
			out.Heard = append(out.Heard, cache.SurveyedPacket{ID: h.ID.String(), Interface: h.Interface, From: h.Addr.String(), Packets: h.Packets})
		}
		for _, s := range e.Conn.Status() {
			x := cache.SurveyedInterface{Name: s.Interface, MTU: s.MTU, Reason: s.Reason}
			if s.Addr.IsValid() {
				x.Addr = s.Addr.String()
			}
			out.Interfaces = append(out.Interfaces, x)
		}
	}
	both.Wait()
	out.Faults = e.Owner.Faults()
	return out
}

// dialAll connects to every member at each of its addresses, measures the way
// and hangs up.
func (e *Endpoint) dialAll(ctx context.Context) []cache.SurveyedDial {
	var all []cache.SurveyedDial
	for _, m := range e.Discoverer.Members() {
		for _, a := range m.Addrs {
			if len(all) < maxDialled && !(m.ID == 0 && e.Owner.JavaNode(m.Addrs)) {
				d := cache.SurveyedDial{Addr: a}
				if m.ID != 0 {
					d.ID = m.ID.String()
				}
				all = append(all, d)
			}
		}
	}
	measuring, cancel := context.WithTimeout(ctx, surveyTime) // of the rest nothing is known
	defer cancel()
	room := make(chan struct{}, dialAtOnce)
	var each sync.WaitGroup
	for i := range all {
		each.Go(func() {
			room <- struct{}{}
			defer func() { <-room }()
			e.dialOne(ctx, measuring, &all[i])
		})
	}
	each.Wait()
	return all
}

func (e *Endpoint) dialOne(ctx, measuring context.Context, d *cache.SurveyedDial) {
	ctx, cancel := context.WithTimeout(ctx, surveyDialTimeout)
	defer cancel()
	begin := time.Now()
	conn, err := e.Process.Network.Dial(ctx, d.Addr)
	d.Took = time.Since(begin)
	if err != nil {
		d.How, d.Why = dialFailure(err), err.Error()
		if op := (*net.OpError)(nil); errors.As(err, &op) && op.Err != nil {
			d.Why = op.Err.Error() // without the addresses
		}
		return
	}
	defer conn.Close()
	d.Local = netconn.IP(conn.LocalAddr().String()).String()
	if d.ID != "" && e.Owner.MayDial(measuring, d.Addr) == nil {
		e.measureMTU(measuring, conn, d)
	}
}

func dialFailure(err error) cache.DialFailure {
	ne := net.Error(nil)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return cache.DialRefused
	case errors.Is(err, context.DeadlineExceeded), errors.As(err, &ne) && ne.Timeout():
		return cache.DialSilent
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return cache.DialUnreachable
	}
	return cache.DialFailed
}

const (
	// fullProbeTimeout is how long a packet of full size may take: TCP sends one that
	// is lost again after some 200 ms and after some 600.
	fullProbeTimeout = 800 * time.Millisecond
	// stepProbeTimeout is that of each smaller one, of which one only is not acknowledged.
	stepProbeTimeout = 300 * time.Millisecond
)

// measureMTU finds how large packets may be that get to a member, with a
// connection that was made for it, and another one where full ones do not.
// Where not even a small one does, or time is over, nothing is claimed.
func (e *Endpoint) measureMTU(ctx context.Context, conn net.Conn, d *cache.SurveyedDial) {
	c, ok := conn.(*net.TCPConn)
	if !ok {
		return // no real network
	}
	full, err := sysinfo.PacketOf(c)
	if err != nil {
		return
	}
	least := slices.Min(sysinfo.PacketSizes) // first, so that the other end knows what this is
	switch n, err := sysinfo.Delivered(ctx, c, local.ProbeOpening, []int{least, full}, fullProbeTimeout); {
	case n == full:
		d.Fits = full
		return
	case n == 0 || err != nil:
		return
	}
	c.SetLinger(0) // what is not acknowledged holds up the goodbye
	again, err := e.Process.Network.Dial(ctx, d.Addr)
	if err != nil {
		return
	}
	defer again.Close()
	c, ok = again.(*net.TCPConn)
	if !ok {
		return
	}
	sizes := []int{full}
	for _, n := range sysinfo.PacketSizes {
		if n < full {
			sizes = append(sizes, n)
		}
	}
	slices.Reverse(sizes) // the smallest first, and at last the full one once more
	n, err := sysinfo.Delivered(ctx, c, local.ProbeOpening, sizes, stepProbeTimeout)
	c.SetLinger(0)
	if err != nil || n == 0 {
		return
	}
	d.Fits = n
	if i := slices.Index(sizes, n); i+1 < len(sizes) {
		d.Lost = sizes[i+1]
	}
}
