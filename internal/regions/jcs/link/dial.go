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
	"sync"
	"syscall"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/netconn"
	"lateral/internal/storage/changelog"
)

// run keeps a connection to the peer open, redialing with exponential backoff. It returns when ctx
// is canceled or the peer turns out to be a Lateral node.
func (p *peer) run(ctx context.Context) {
	backoff := sleep.Backoff{First: firstRedialDelay, Limit: maxRedialDelay}
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.pendingProbe.close()
	}()
	// Take the peer's position in the relay logs before dialing, so that it gets the changes
	// relayed while the dial is in progress.
	p.feedsFor(p.generation())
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
		// Reset the backoff after a connection that lasted, and add 25% jitter to each pause.
		if time.Since(began) > maxRedialDelay {
			backoff.Reset()
		}
		p.waitToRedial(ctx, time.Duration(float64(p.pauseAfter(err, backoff.Next()))*(0.75+rand.Float64()/2)))
	}
}

func (p *peer) recordDisconnect(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if why := err.Error(); why != p.downReason {
		p.l.c.Logger.Info("jcs: no connection to a Java node", "addr", p.addr, "generation", p.gen.Family, "error", why)
		p.downReason = why
	}
	if p.conn == nil {
		// a failed dial suggests that the process has exited, and did not reject the last put
		p.suspectPut = nil
	} else {
		p.lostAt = time.Now()
	}
	p.mayRun = (p.mayRun || p.conn != nil) && !errors.Is(err, syscall.ECONNREFUSED)
	p.conn, p.downErr = nil, err
}

// releaseLateralAddr removes a peer that has turned out to be a Lateral node, so that the mesh can
// dial its address.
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

// connect dials the peer and sends it changes until the connection fails. It always returns an
// error.
func (p *peer) connect(ctx context.Context) error {
	p.mu.Lock()
	p.tried = time.Now()
	p.mu.Unlock()
	// Find out what listens at the address first, because the wrong protocol could kill a JCS
	// listener.
	g, listening, err := p.detectGeneration(ctx)
	p.mu.Lock()
	p.identified = !errors.Is(err, errLateral)
	p.mu.Unlock()
	if err == nil && p.mayBeReassigned() {
		err = p.verify(ctx, g)
	}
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
	p.gen, p.readable, p.formTested = g, map[string]bool{}, false
	p.conn, p.since, p.downReason, p.remoteIP = conn, time.Now(), "", netconn.RemoteIP(conn)
	p.mu.Unlock()
	p.l.c.Logger.Info("jcs: connected to a Java node", "addr", p.addr, "generation", g.Family)
	p.confirmRejectedPut(g)
	s := &session{peer: p, g: g, conn: conn, w: jcs.NewWriter(g, p.l.c.Serializer), ackPollInterval: minAckPoll, listening: listening}
	// Read in the background to notice a closed connection even when there is nothing to send. The
	// first error from either direction becomes the result.
	work, stop := context.WithCancelCause(ctx)
	var watchers sync.WaitGroup
	watchers.Go(func() { stop(s.read()) })
	watchers.Go(func() { stop(watchAcks(work, conn)) })
	err = s.write(work)
	stop(err)
	conn.Close()
	watchers.Wait()
	if cause := context.Cause(work); cause != nil {
		err = cause
	}
	if errors.Is(err, errHungUp) {
		p.hungUp(g)
	}
	s.suspectLastPut(err)
	return err
}

// dial connects within Config.OpenTime (OpenTimeOut in the ccf).
func (l *Links) dial(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, l.c.OpenTime)
	defer cancel()
	conn, err := l.c.Dial(ctx, addr)
	if err == nil {
		keepAlive(conn, outgoingKeepAlive)
	}
	return conn, err
}

// A session is one outgoing connection that carries changes to a peer.
type session struct {
	*peer
	g    *jcs.Generation
	conn net.Conn
	w    *jcs.Writer

	feeds           []*feed
	ackPollInterval time.Duration // current interval between checks for TCP acknowledgements
	listening       time.Time     // when the node was found to be listening
	written         int64         // total bytes written to conn
	// changes that are written but not known to be acknowledged, oldest first
	inFlight []inFlightChange

	// the serialized form of ElementAttributes in puts; unknownForm before the first put
	chosenForm attributeForm
	lastPut    sentPut
}

// An inFlightChange is a change that has been written to the connection, but may not have arrived.
// It counts as delivered once the peer's kernel has acknowledged the stream up to the byte offset
// in the field "end".
type inFlightChange struct {
	end  int64
	feed *feed
	seq  uint64
}

var (
	errLateral = errors.New("a Lateral node listens there")
	errHungUp  = errors.New("the Java node closed the connection: its process has exited, or it did not understand the messages")
)

// wrongGenerationTime is how long a JCS 1.3 node may take to close a connection after receiving JCS
// 2 messages, or vice versa.
const wrongGenerationTime = time.Second

// hungUp handles a connection that the Java node has closed. A probe cannot tell JCS 1.3 from JCS
// 2, and each closes the connection when it receives the other's classes. So if a node that has
// never announced itself closes the connection quickly, the next attempt uses the other JCS
// version.
func (p *peer) hungUp(g *jcs.Generation) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !g.Framed && p.announcedAt.IsZero() && time.Since(p.since) < wrongGenerationTime {
		p.useOtherStreamGen = !p.useOtherStreamGen
	}
}

// read blocks until the connection closes or fails, and returns the reason. A Java node sends
// nothing on this connection, because it carries no requests. A Lateral node replies to the probe,
// which yields errLateral.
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

// A magicReader reports EOF and sets magic when it reads the magic bytes with which a Lateral node
// answers a probe.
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

// write sends the peer this node's changes and any relayed changes, until the connection fails or
// ctx is canceled.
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

// waitForRegions gives the Java node time to create its regions before it is sent changes.
// Meanwhile the changes stay in the log, and requests are not delayed. Every connection waits,
// because there is no way to tell whether the node has only just started.
//
// JCS listens and announces itself before it registers its configured regions. A change that
// arrives in between goes into a region created on demand, which the configured region then
// replaces. In the bytecode of 2.2.1 and 3.2.1, CompositeCacheConfigurator.parseRegions calls
// parseRegion, which opens the listener. It then calls CompositeCacheManager.addCache, a plain put
// into the map that LateralTCPListener reads through getCache.
func (s *session) waitForRegions(ctx context.Context) error {
	if s.l.c.Settle == 0 {
		return nil
	}
	least := time.Duration(0)
	if !s.g.Framed {
		// A probe cannot tell JCS 1.3 from JCS 2. If the guess was wrong, give the node time to
		// close the connection after the first message. Otherwise changes would be written to a
		// node that never reads them.
		least = wrongGenerationTime / 2
	}
	sleep.For(ctx, max(s.l.c.Settle-time.Since(s.listening), least))
	return context.Cause(ctx)
}

// sendProbe sends a probe to a peer at a configured address, in case a Lateral node has since taken
// over that address.
func (s *session) sendProbe() error {
	s.mu.Lock()
	ask := s.configured
	s.mu.Unlock()
	if !ask {
		return nil
	}
	return s.send(s.l.probeMessage())
}

// openCursor positions the feed's cursor after the last change that the peer is known to have. If
// the log has already dropped the next change, it skips to the end of the log and records the gap.
func (s *session) openCursor(f *feed) (err error) {
	from := f.acked + 1
	f.cur, err = f.log.Cursor(from)
	for errors.Is(err, changelog.ErrGap) {
		next := f.log.Next()
		if f.cur, err = f.log.Cursor(next); err == nil {
			s.markDelivered(f, next-1) // skip the lost changes, so that the gap is counted only once
			s.l.counters.gaps.Add(1)
			s.l.ledger.note(lossCause{kind: cache.LossUntold, from: f.from, to: s.g.Family, why: "the node was away for longer than the log holds"}, int64(next-from), "", s.l.c.Now())
			s.l.c.Logger.Warn("jcs: a Java node was away for longer than the log holds; it may keep stale elements",
				"addr", s.addr, "changes_lost", next-from)
		}
	}
	return err
}

// next sends the peer one batch of pending changes from each change log. If there are none, it
// waits until there may be some.
func (s *session) next(ctx context.Context) error {
	wrote := false
	for _, f := range s.feeds {
		records, first, count, err := f.cur.Read()
		switch {
		case errors.Is(err, changelog.ErrGap):
			// The peer is so slow that the log has dropped unsent changes.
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
	// Nothing is left to send. If everything is also acknowledged, sleep until the next change. New
	// changes in the relay logs are signaled through s.poke.
	own := s.feeds[0].cur
	if s.pollAcks(); len(s.inFlight) == 0 {
		s.ackPollInterval = minAckPoll
		own.Wait(ctx, s.poke)
		return ctx.Err()
	}
	// Some changes are unacknowledged, so wake up periodically to poll the kernel.
	look, cancel := context.WithTimeout(ctx, s.ackPollInterval)
	defer cancel()
	s.ackPollInterval = min(2*s.ackPollInterval, maxAckPoll)
	own.Wait(look, s.poke)
	return ctx.Err()
}

// While a session is idle with unacknowledged bytes, it polls the kernel at an interval that
// doubles from minAckPoll to maxAckPoll.
const (
	minAckPoll = 2 * time.Millisecond
	maxAckPoll = time.Second
)

// markDelivered records that the peer's kernel has acknowledged all changes of f up to seq.
func (s *session) markDelivered(f *feed, seq uint64) {
	if seq > f.acked {
		f.acked = seq
		if f == s.own {
			s.acked.Store(seq)
		}
	}
}

// pollAcks asks the kernel how many bytes the peer has acknowledged, and marks the corresponding
// changes as delivered.
func (s *session) pollAcks() {
	if len(s.inFlight) == 0 {
		return
	}
	unacked, _, ok := sendQueueSize(s.conn)
	if !ok {
		unacked = 0 // without kernel support, treat everything written as delivered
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

// writeMessages writes b, which holds whole messages. It records that they carry the changes of f's
// log up to seq, so that these count as delivered once TCP acknowledges them. f is nil for a
// message that is not from a log. For JCS 3 and 4, each write starts a new TCP segment.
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

// maxFlight is the number of in-flight changes above which each write polls for acknowledgements.
const maxFlight = 256

// waitUntilSent waits until the kernel has transmitted everything written so far. The next message
// then starts a new TCP segment, so its length prefix cannot be split, which would kill a JCS 3.2.1
// listener. If the peer stops reading, this blocks and the peer falls behind in the log.
func (s *session) waitUntilSent(ctx context.Context) error {
	backoff := sleep.Backoff{First: 20 * time.Microsecond, Limit: 5 * time.Millisecond}
	for {
		_, unsent, ok := sendQueueSize(s.conn)
		if !ok || unsent == 0 {
			return nil
		}
		sleep.For(ctx, backoff.Next())
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
}
