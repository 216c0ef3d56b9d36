// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/netconn"
	"lateral/internal/storage/changelog"
)

// run keeps a connection to the peer until ctx ends.
func (p *peer) run(ctx context.Context) {
	wait := firstRedialDelay
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.pendingProbe.close()
	}()
	p.feedsFor(p.generation()) // so that changes are queued from now on, however long it takes to reach the node
	for ctx.Err() == nil {
		if p.waitForStartup(ctx); ctx.Err() != nil {
			return
		}
		began := time.Now()
		err := p.connect(ctx)
		if errors.Is(err, errLateral) {
			p.l.releaseLateralAddr(p)
			return
		}
		p.recordDisconnect(err)
		if time.Since(began) > maxRedialDelay {
			wait = firstRedialDelay
		}
		p.waitToRedial(ctx, time.Duration(float64(p.pauseAfter(err, wait))*(0.75+rand.Float64()/2)))
		wait = min(2*wait, maxRedialDelay)
	}
}

func (p *peer) recordDisconnect(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if why := err.Error(); why != p.downReason {
		p.l.c.Logger.Info("jcs: no connection to a Java node", "addr", p.addr, "generation", p.gen.Family, "error", why)
		p.downReason = why
	}
	p.conn = nil
}

// releaseLateralAddr handles a configured address that turned out to be Lateral's.
func (l *Links) releaseLateralAddr(p *peer) {
	l.mu.Lock()
	if l.peers[p.addr] == p {
		delete(l.peers, p.addr)
		l.hasPeers.Store(len(l.peers) > 0)
		l.lateReplies[p.addr] = time.Now()
	}
	maps.DeleteFunc(l.lateReplies, func(_ string, at time.Time) bool { return time.Since(at) >= freshTime })
	l.mu.Unlock()
	l.c.Logger.Info("jcs: a Lateral node listens where a Java node did", "addr", p.addr)
	l.freed()
}

func (l *Links) freed() {
	if l.c.Freed != nil {
		l.c.Freed()
	}
}

// connect dials, and sends changes until the connection fails.
func (p *peer) connect(ctx context.Context) error {
	p.mu.Lock()
	p.tried = time.Now()
	p.mu.Unlock()
	g, listening, err := p.detectGeneration(ctx)
	p.mu.Lock()
	p.identified = !errors.Is(err, errLateral)
	p.mu.Unlock()
	if err != nil {
		return err
	}
	conn, err := p.l.dial(ctx, p.addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	p.l.counters.dialled.Add(1)
	p.mu.Lock()
	p.gen, p.readable = g, map[string]bool{}
	p.conn, p.since, p.downReason, p.remoteIP = conn, time.Now(), "", netconn.RemoteIP(conn)
	p.mu.Unlock()
	p.l.c.Logger.Info("jcs: connected to a Java node", "addr", p.addr, "generation", g.Family)
	s := &session{peer: p, g: g, conn: conn, w: jcs.NewWriter(g, p.l.c.Serializer), ackPollInterval: minAckPoll, listening: listening}
	work, stop := context.WithCancelCause(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		stop(s.read())
	}()
	err = s.write(work)
	stop(err)
	conn.Close()
	<-done
	if cause := context.Cause(work); cause != nil {
		err = cause
	}
	if errors.Is(err, errHungUp) {
		p.hungUp(g)
	}
	return err
}

// dial connects within Config.OpenTime (OpenTimeOut in the ccf).
func (l *Links) dial(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, l.c.OpenTime)
	defer cancel()
	return l.c.Dial(ctx, addr)
}

// A session is one connection dialled by this node.
type session struct {
	*peer
	g    *jcs.Generation
	conn net.Conn
	w    *jcs.Writer

	feeds           []*feed
	ackPollInterval time.Duration    // see minAckPoll
	listening       time.Time        // since when the node is known to listen
	written         int64            // total bytes
	inFlight        []inFlightChange // written, and not yet known to have arrived
}

// A inFlightChange is the position in the connection's byte stream at which a change of a feed ends.
type inFlightChange struct {
	end  int64
	feed *feed
	seq  uint64
}

var (
	errLateral = errors.New("a Lateral node listens there")
	errHungUp  = errors.New("the Java node closed the connection: its process has ended, or it did not understand the messages")
)

// wrongGenerationTime is how long a JCS 1.3 or 2 node may take to close a connection on which it
// received the classes of the other generation.
const wrongGenerationTime = time.Second

// hungUp handles a connection closed by the node. A JCS 1.3 or 2 node does so at the first
// message with the classes of the other generation, which is therefore tried next.
func (p *peer) hungUp(g *jcs.Generation) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !g.Framed && p.announcedAt.IsZero() && time.Since(p.since) < wrongGenerationTime {
		p.useOtherStreamGen = !p.useOtherStreamGen
	}
}

// read detects the end of the connection at once. A Java node sends nothing on it, as no
// requests are made there.
func (s *session) read() error {
	in := &magicReader{conn: s.conn}
	_, err := io.Copy(io.Discard, in)
	switch {
	case in.magic:
		return errLateral
	case err == nil:
		return errHungUp
	}
	return err
}

// A magicReader detects the answer of a Lateral node.
type magicReader struct {
	conn  net.Conn
	magic bool
}

func (r *magicReader) Read(b []byte) (int, error) {
	n, err := r.conn.Read(b)
	if n >= 1 && n <= len(netconn.Magic) && string(b[:n]) == netconn.Magic[:n] {
		r.magic = true
		return 0, io.EOF
	}
	return n, err
}

// write follows the feeds.
func (s *session) write(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { s.conn.SetDeadline(time.Unix(1, 0)) })()
	if err := s.sendProbe(); err != nil {
		return err
	}
	if err := s.waitForRegions(ctx); err != nil {
		return err
	}
	s.feeds = s.feedsFor(s.g)
	for _, f := range s.feeds {
		if err := s.openCursor(f); err != nil {
			return err
		}
	}
	for {
		if err := s.next(ctx); err != nil {
			return err
		}
	}
}

// waitForRegions waits until the Java node has created its regions; requests are sent meanwhile
// (ask.go). JCS listens, and announces itself, before it enters the regions of its
// configuration. What arrives in between goes into a region created for the message, which the
// configured region then replaces (bytecode of 2.2.1 and 3.2.1:
// CompositeCacheConfigurator.parseRegions calls parseRegion, which opens the listener, and
// then CompositeCacheManager.addCache, a plain put into the map that LateralTCPListener reads
// by getCache). It is impossible to tell whether a reachable node has only just begun to
// listen, so each connection waits. The changes stay in the log.
func (s *session) waitForRegions(ctx context.Context) error {
	if s.l.c.Settle == 0 {
		return nil
	}
	least := time.Duration(0)
	if !s.g.Framed {
		least = wrongGenerationTime / 2 // otherwise changes would be written to a node that does not read them, if the request was the first message that it received
	}
	sleep.For(ctx, max(s.l.c.Settle-time.Since(s.listening), least))
	return context.Cause(ctx)
}

// sendProbe asks a configured peer whether it is a Lateral node by now.
func (s *session) sendProbe() error {
	s.mu.Lock()
	ask := s.configured
	s.mu.Unlock()
	if !ask {
		return nil
	}
	return s.send(s.l.probeMessage())
}

// openCursor sets the cursor after the last change that the peer is known to have.
func (s *session) openCursor(f *feed) (err error) {
	from := f.acked + 1
	f.cur, err = f.log.Cursor(from)
	for errors.Is(err, changelog.ErrGap) {
		next := f.log.Next()
		if f.cur, err = f.log.Cursor(next); err == nil {
			s.markDelivered(f, next-1) // these changes are lost for the peer; a gap is counted once
			s.l.counters.gaps.Add(1)
			s.l.ledger.note(lossCause{kind: cache.LossUntold, from: f.from, to: s.g.Family, why: "the node was away for longer than the log holds"}, int64(next-from), "", s.l.c.Now())
			s.l.c.Logger.Warn("jcs: a Java node was away for longer than the log holds; it may keep stale elements",
				"addr", s.addr, "changes_lost", next-from)
		}
	}
	return err
}

// next writes pending changes, or waits until there are some.
func (s *session) next(ctx context.Context) error {
	wrote := false
	for _, f := range s.feeds {
		records, first, count, err := f.cur.Read()
		switch {
		case errors.Is(err, changelog.ErrGap):
			f.acked = f.cur.Seq() - 1
			err = s.openCursor(f)
			wrote = true
		case count > 0:
			wrote = true
			err = s.sendChanges(ctx, f, string(records), first)
		}
		if err != nil {
			return err
		}
	}
	if wrote {
		return nil
	}
	own := s.feeds[0].cur
	if s.pollAcks(); len(s.inFlight) == 0 {
		s.ackPollInterval = minAckPoll
		own.Wait(ctx, s.poke)
		return ctx.Err()
	}
	look, cancel := context.WithTimeout(ctx, s.ackPollInterval) // then check again what has arrived
	defer cancel()
	s.ackPollInterval = min(2*s.ackPollInterval, maxAckPoll)
	own.Wait(look, s.poke)
	return ctx.Err()
}

// How often the kernel is asked about unacknowledged bytes while there is nothing else to do.
const (
	minAckPoll = 2 * time.Millisecond
	maxAckPoll = time.Second
)

// markDelivered records that the peer's kernel has everything of a feed up to a change.
func (s *session) markDelivered(f *feed, seq uint64) {
	if seq > f.acked {
		f.acked = seq
		if f == s.own {
			s.acked.Store(seq)
		}
	}
}

// pollAcks asks the kernel how much has been acknowledged.
func (s *session) pollAcks() {
	if len(s.inFlight) == 0 {
		return
	}
	unacked, _, ok := queued(s.conn)
	if !ok {
		unacked = 0 // not available on this system: written counts as arrived
	}
	n := 0
	for n < len(s.inFlight) && s.inFlight[n].end <= s.written-int64(unacked) {
		n++
	}
	for _, f := range s.inFlight[:n] {
		s.markDelivered(f.feed, f.seq)
	}
	s.inFlight = append(s.inFlight[:0], s.inFlight[n:]...)
}

// writeMessages writes whole messages, each frame in a segment of its own.
func (s *session) writeMessages(ctx context.Context, b []byte, f *feed, seq uint64) error {
	if s.g.Framed {
		if err := s.waitUntilSent(ctx); err != nil {
			return err
		}
	}
	n, err := s.conn.Write(b)
	s.written += int64(n)
	s.l.counters.bytesOut.Add(int64(n))
	if err != nil {
		return fmt.Errorf("after %d of %d bytes: %w", n, len(b), err)
	}
	if f != nil {
		s.inFlight = append(s.inFlight, inFlightChange{s.written, f, seq})
		if len(s.inFlight) > maxFlight {
			s.pollAcks()
		}
	}
	return nil
}

// maxFlight is the number of unacknowledged messages at which the kernel is asked.
const maxFlight = 256

// waitUntilSent waits until the kernel has sent everything written. Then the next frame starts a
// segment, and its length field cannot be split. While the peer does not read, this waits, and
// the peer falls behind in the log.
func (s *session) waitUntilSent(ctx context.Context) error {
	for wait := 20 * time.Microsecond; ; wait = min(2*wait, 5*time.Millisecond) {
		_, unsent, ok := queued(s.conn)
		if !ok || unsent == 0 {
			return nil
		}
		sleep.For(ctx, wait)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}
