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

	"lateral/internal/base/cache"
	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/ops/sysinfo"
)

const (
	// surveyTime is how long an endpoint listens during a network survey. Members start at slightly
	// different times, since the request takes time to reach them, so each solicits several times
	// within this period.
	surveyTime = 2 * time.Second
	// surveyDialTimeout limits a connection attempt. It allows for one lost SYN, which TCP
	// retransmits after a second.
	surveyDialTimeout = 1500 * time.Millisecond
	// maxDialled limits the addresses dialed in one survey, and dialAtOnce limits the concurrent
	// dials.
	maxDialled = 512
	dialAtOnce = 32
)

// A sharedSurvey lets concurrent callers share one run of an endpoint's network survey, so that
// more callers cause no more traffic.
type sharedSurvey struct {
	mu sync.Mutex // guards running and last
	// running is closed when the current run finishes. It is nil if no run is in progress.
	running chan struct{}
	last    cache.Surveyed // result of the last finished run
}

// Surveyed runs this endpoint's part of a network survey, or waits for the run in progress, and
// returns the result.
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
	// Do not use ctx: other callers may be waiting for this run, so it must outlive the first
	// caller.
	word := e.runSurvey(e.Process.Life)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last, s.running = word, nil
	close(now)
	return word
}

// runSurvey listens for multicast announcements and, at the same time, dials all members.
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

// dialAll connects to every member at each of its addresses, measures the path, and disconnects.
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
	// Limit the total time for MTU measurements. Paths that are not measured by then are reported
	// without a size.
	measuring, cancel := context.WithTimeout(ctx, surveyTime)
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
			d.Why = op.Err.Error() // omit the addresses from the message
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
	// fullProbeTimeout is how long to wait for a full-size packet to be acknowledged. TCP
	// retransmits a lost packet after about 200 ms, and again after about 600 ms.
	fullProbeTimeout = 800 * time.Millisecond
	// stepProbeTimeout is how long to wait for each size in the stepwise search. Only the first
	// size that is too large has to time out.
	stepProbeTimeout = 300 * time.Millisecond
)

// measureMTU finds the largest packet size that reaches a member, and stores it in d. conn must
// have been opened for this purpose. If full-size packets are lost, measureMTU opens a second
// connection to try smaller sizes. It reports no size if even a small packet is lost, or if time
// runs out.
func (e *Endpoint) measureMTU(ctx context.Context, conn net.Conn, d *cache.SurveyedDial) {
	c, ok := conn.(*net.TCPConn)
	if !ok {
		return // a simulated network has no MTU
	}
	full, err := sysinfo.MaxPacketSize(c)
	if err != nil {
		return
	}
	// Send the smallest size first, so that the other end recognizes the connection as a probe.
	least := slices.Min(sysinfo.PacketSizes)
	switch n, err := sysinfo.ProbePacketSizes(ctx, c, nodeenv.ProbeOpening, []int{least, full}, fullProbeTimeout); {
	case n == full:
		d.Fits = full
		return
	case n == 0 || err != nil:
		return
	}
	// The first connection is stuck behind unacknowledged data, which would delay a normal close,
	// so reset it.
	c.SetLinger(0)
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
	// Try the smallest size first, and the full size again at the end.
	slices.Reverse(sizes)
	n, err := sysinfo.ProbePacketSizes(ctx, c, nodeenv.ProbeOpening, sizes, stepProbeTimeout)
	c.SetLinger(0)
	if err != nil || n == 0 {
		return
	}
	d.Fits = n
	if i := slices.Index(sizes, n); i+1 < len(sizes) {
		d.Lost = sizes[i+1]
	}
}
