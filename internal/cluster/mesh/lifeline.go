// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
)

// A lifeline is an idle connection beside a link. A live process writes a byte before it closes one, so a bare FIN
// comes from the kernel of a process that has ended. The link cannot show that: a socket with unread bytes is
// closed with a reset, which is also what a firewall sends.
//
// A middlebox may send a FIN too. So the link must end as well, and a dial must find the peer gone. A proxy that is
// killed would pass all three tests, so there is no lifeline where the two ends see different source ports.

// A lifelineOpening is the only frame of each side. The listener repeats the dialler's, with the port that it sees.
type lifelineOpening struct {
	From id     `json:"from"`
	To   id     `json:"to"`
	Dial uint64 `json:"dial"` // the number of the link's dial
	Port uint16 `json:"port"` // the source port of this connection
}

var errProxied = errors.New("a proxy or NAT changes the source port")

type lifeline struct {
	link *Link
	conn net.Conn
	in   io.Reader
}

func portOfAddr(a net.Addr) uint16 {
	parsed, _ := netip.ParseAddrPort(a.String())
	return parsed.Port()
}

func (l *Link) hasLifeline() bool { return l.ownHello.hasViews() && l.peerHello.hasViews() }

// startLifeline makes the dialler of a link keep a lifeline open.
func (l *Link) startLifeline() {
	if !l.outbound || !l.hasLifeline() {
		return
	}
	l.m.Go(func(ctx context.Context) {
		for pause := minBackoff; ctx.Err() == nil && !l.ended(); pause = min(2*pause, maxBackoff) {
			err := l.dialLifeline(ctx)
			if errors.Is(err, errProxied) {
				l.m.c.Logger.Info("a crash of this peer will be noticed only by a timeout", "peer", l.Name(), "error", err)
				return
			}
			sleep.For(ctx, pause)
		}
	})
}

// dialLifeline opens a lifeline, and returns when that has ended.
func (l *Link) dialLifeline(ctx context.Context) error {
	opening, cancel := context.WithTimeout(ctx, 2*l.m.c.OpenTimeout)
	defer cancel()
	conn, err := l.m.c.Dial(opening, l.conn.RemoteAddr().String())
	if err != nil {
		return err
	}
	line := &lifeline{l, conn, conn}
	defer line.close()
	stop := context.AfterFunc(opening, line.interrupt)
	sent := lifelineOpening{From: l.ownHello.ID, To: l.peerHello.ID, Dial: l.dialNumber(), Port: portOfAddr(conn.LocalAddr())}
	if _, err := conn.Write(appendJSON([]byte(Magic), frameLifeline, sent)); err != nil {
		return err
	}
	seen, err := l.m.readLifelineOpening(conn)
	stop()
	if err != nil {
		return err
	}
	if seen != sent {
		return errProxied
	}
	line.watch(ctx)
	return nil
}

func (m *Mesh) readLifelineOpening(in io.Reader) (o lifelineOpening, err error) {
	t, payload, err := m.frames.read(in, nil)
	if err != nil {
		return o, err
	}
	if t != frameLifeline {
		return o, ProtocolErrorf("a %s frame on a lifeline", m.frames[t].Name)
	}
	err = decodeJSON(m.frames[t].Name, payload, &o)
	return o, err
}

func (l *Link) handleLifeline(*Payload) error { return ProtocolErrorf("a lifeline frame on a link") }

// opensLifeline reports whether the first frame of an accepted connection is that of a lifeline.
func (in *connReader) opensLifeline() bool {
	first, err := in.Peek(1)
	return err == nil && FrameType(first[0]) == frameLifeline
}

// acceptLifeline serves a lifeline until it ends. raw is conn without TLS.
func (m *Mesh) acceptLifeline(ctx context.Context, raw, conn net.Conn, in *connReader) error {
	sent, err := m.readLifelineOpening(in)
	if err != nil {
		return err
	}
	if !m.halfOpen.Keep(raw) {
		return errTooManyHalfOpen
	}
	m.halfOpen.Remove(raw)
	line := &lifeline{m.linkOfLifeline(sent), conn, in}
	defer line.close()
	if line.link == nil { // it has ended meanwhile
		return nil
	}
	seen := sent
	seen.Port = portOfAddr(conn.RemoteAddr())
	_, err = conn.Write(appendJSON(nil, frameLifeline, seen))
	if err != nil || seen != sent {
		return err
	}
	conn.SetDeadline(time.Time{})
	previous := line.link.lifeline.Swap(line)
	if previous != nil {
		previous.interrupt()
	}
	line.watch(ctx)
	return nil
}

// linkOfLifeline returns the accepted link that an opening names, or nil.
func (m *Mesh) linkOfLifeline(o lifelineOpening) *Link {
	p := m.memberList.Find(cache.NodeID(o.From))
	if p == nil {
		return nil
	}
	l := p.Link()
	if l == nil || l.outbound || !l.hasLifeline() || l.ownHello.ID != o.To || l.dialNumber() != o.Dial {
		return nil
	}
	return l
}

// watch waits for the end of the lifeline, at most until LinkTimeout after that of its link.
func (f *lifeline) watch(ctx context.Context) {
	l := f.link
	if tcp, ok := rawConn(f.conn).(interface {
		SetKeepAliveConfig(net.KeepAliveConfig) error
	}); ok {
		tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true}) // so that firewalls keep its state
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l.m.Go(func(context.Context) {
		select {
		case <-l.done:
			sleep.For(ctx, l.m.c.LinkTimeout)
		case <-ctx.Done():
		}
		f.interrupt()
	})
	_, err := io.ReadFull(f.in, make([]byte, 1))
	if !errors.Is(err, io.EOF) {
		return
	}
	confirmed := l.confirmEnd(ctx)
	if confirmed {
		l.peer.processEnded("its kernel has closed its connections")
	}
}

func (f *lifeline) interrupt() { f.conn.SetReadDeadline(time.Unix(1, 0)) }

// close ends the lifeline as a live process does: after a byte, or else with a reset. The write cannot block, as
// the connection is idle.
func (f *lifeline) close() {
	f.conn.SetWriteDeadline(time.Time{})
	_, err := f.conn.Write([]byte{0})
	if err != nil {
		reset(f.conn)
	}
	rawConn(f.conn).Close()
}

// confirmEnd reports whether the link ends, and a dial finds the peer gone, within OpenTimeout. The kernel closes
// the sockets of a process one by one, so the first dial may still connect.
func (l *Link) confirmEnd(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, l.m.c.OpenTimeout)
	defer cancel()
	select {
	case <-l.done:
	case <-ctx.Done():
	}
	addr := l.dialable()
	if l.outbound {
		addr = l.conn.RemoteAddr().String()
	}
	for pause := time.Millisecond; addr != "" && ctx.Err() == nil; pause *= 2 {
		a := l.m.dialer.identify(ctx, addr)
		if a.refused || a.id != 0 {
			return a.id != l.peer.id
		}
		sleep.For(ctx, pause)
	}
	return false
}
