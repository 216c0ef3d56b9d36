// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/rawsock"
)

// dialAny tries addresses in turn until one leads to an adopted link with member id, or with
// any member if id is 0. A link with another member that is found on the way is kept as well.
func (d *Dialer) dialAny(ctx context.Context, addrs []string, id cache.NodeID, t *leave) (*Link, error) {
	var why error // the last error that concerns the member itself
	for _, a := range addrs {
		l, err := d.m.dial(ctx, a, id, t)
		var linked linkedAlready
		switch {
		case err == nil && (id == 0 || l.peer.id == id):
			return l, nil
		case err == nil:
			d.m.serveLink(l)
			err = errElsewhere{a, l.peer.Name()}
		case errors.Is(err, cache.ErrClosed), id == 0 && errors.Is(err, errSelf):
			return nil, err
		case errors.Is(err, errSelf):
			err = errElsewhere{a, "this host itself"}
		case errors.As(err, &linked) && id != 0 && linked.id != 0 && linked.id != id:
			err = errElsewhere{a, d.memberList.ensure(linked.id).Name()}
		case errors.Is(err, errDuplicate):
			return nil, err
		}
		d.c.Directory.Unreachable(a, err)
		if why == nil || errors.As(why, &errElsewhere{}) {
			why = err
		}
	}
	return nil, why
}

// errElsewhere reports that an address led to another member than the wanted one.
type errElsewhere struct{ addr, member string }

func (e errElsewhere) Error() string {
	return e.addr + " leads to " + textfmt.Host(e.member) + ": if the host that is missing is behind the same address, or behind NAT, set AdvertiseHost there to an address of its own"
}

// dial connects, exchanges hellos and adopts the link. Once adopted, the link belongs to the
// caller, which must serve it; neither the timeout for opening nor the end of ctx closes it
// then (ctx may end because of what this dial found out).
//
// id is the wanted member, or 0 if its id is unknown. If it is unknown, or another member
// answered at this address last time, the dial gets number 0, so that it does not replace an
// existing link with the member that answers.
func (m *Mesh) dial(ctx context.Context, addr string, id cache.NodeID, t *leave) (*Link, error) {
	m.counters.dialled.Add(1)
	dctx, cancel := context.WithTimeout(ctx, m.c.OpenTimeout)
	conn, err := m.c.Dial(dctx, addr)
	cancel()
	if err != nil {
		var name *net.DNSError
		m.dialer.answered(addr, answer{refused: isRefused(err), unnamed: errors.As(err, &name)})
		return nil, dialError(addr, err)
	}
	t.connected(m.c.OpenTimeout / 2)
	m.noteConnected(id, time.Now())
	// The hellos take another round trip and have their own timeout. With one timeout for
	// both, a peer whose round trip is about half of it would be linked only now and then.
	dctx, cancel = context.WithTimeout(ctx, m.c.OpenTimeout)
	defer cancel()
	stop := context.AfterFunc(dctx, func() { conn.SetDeadline(time.Unix(1, 0)) })
	number := uint64(0)
	if id != anyone && !m.dialer.ledElsewhere(addr, id) {
		number = m.dials.Add(1)
	}
	l, err := m.introduce(conn, number)
	if !stop() && err == nil {
		err = dctx.Err()
	}
	if bye := (errGoodbye{}); errors.As(err, &bye) && bye.saysDead() {
		m.rejoin(addr)
	}
	if m.c.Rejected != nil && wantsSecret(err) {
		m.c.Rejected(netconn.RemoteIP(conn), errors.New("it has a cluster secret, and this host has none: set ClusterSecretFile"))
	}
	if m.c.Refused != nil && isRefusal(err) {
		m.c.Refused(conn.RemoteAddr().String())
	}
	switch {
	case errors.Is(err, errSelf):
		m.dialer.answered(addr, answer{id: m.ID(), behind: errors.Is(err, errBehind)})
		m.c.Directory.Bind(addr, m.ID())
	case errors.Is(err, errDuplicate):
		m.dialer.turnedAway(addr, err)
	case err == nil:
		conn.SetDeadline(time.Time{})
		switch err = m.adopt(l); {
		case errors.Is(err, errDuplicate):
			m.turnAway(conn, goaway{Reason: err.Error(), Duplicate: true})
		case errors.Is(err, errDead):
			m.turnAway(conn, goaway{Reason: err.Error()})
		case errors.Is(err, cache.ErrClosed): // otherwise the peer would take this for a crash
			m.turnAway(conn, m.goodbye(m.memberList.ensure(cache.NodeID(l.peerHello.ID)), &l.peerHello))
		}
		m.dialer.leads(addr, cache.NodeID(l.peerHello.ID))
	}
	if err != nil && !errors.Is(err, errDuplicate) {
		m.noteConnected(id, time.Time{})
	}
	if err != nil {
		conn.Close()
		return nil, dialError(addr, err)
	}
	return l, nil
}

// isRefusal reports whether either side has declined the link. A connection that only ends may be a proxy's.
func isRefusal(err error) bool {
	var bye errGoodbye
	return errors.As(err, new(unsuitedError)) || (errors.As(err, &bye) && !bye.Leaving)
}

// An unsuitedError says why this node declines a peer's hello.
type unsuitedError struct{ error }

func (e unsuitedError) Unwrap() error { return e.error }

// wantsSecret reports whether a peer has refused a dial because it did not use TLS.
func wantsSecret(err error) bool {
	var bye errGoodbye
	return errors.As(err, &bye) && refusesTLS(bye.Reason)
}

// turnedAway handles a refusal because the peer at this address is already linked. The peer
// sends no hello then, only its id. Without that id, an address that is configured by name or
// that was used by an earlier process of the peer would be dialled, and reported as missing,
// for ever.
func (d *Dialer) turnedAway(addr string, err error) {
	var dup linkedAlready
	if errors.As(err, &dup) && d.memberList.HasLink(dup.id) {
		d.leads(addr, dup.id)
	}
}

// leads records which member answered at an address.
func (d *Dialer) leads(addr string, to cache.NodeID) {
	d.answered(addr, answer{id: to})
	d.c.Directory.Bind(addr, to)
}

// linkedAlready is errDuplicate as received from a peer; id is 0 if the peer's version does
// not send it.
type linkedAlready struct{ id cache.NodeID }

func (linkedAlready) Error() string { return errDuplicate.Error() }
func (linkedAlready) Unwrap() error { return errDuplicate }

func dialError(addr string, err error) error {
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return unreachableError{fmt.Errorf("%s does not answer: the host is down, its process is stopped or a firewall drops TCP to that port", addr)}
	case isRefused(err):
		return unreachableError{fmt.Errorf("%s refuses connections: nothing listens on that port", addr)}
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH), errors.As(err, new(*net.DNSError)):
		return unreachableError{fmt.Errorf("%s: %w", addr, cause(err))}
	}
	return fmt.Errorf("%s: %w", addr, cause(err))
}

// An unreachableError says that no process has answered.
type unreachableError struct{ error }

func (e unreachableError) Unwrap() error { return e.error }

// introduce exchanges the hellos on the dialling side.
func (m *Mesh) introduce(conn net.Conn, number uint64) (*Link, error) {
	own, sent := m.hello(conn, number), time.Now()
	conn.SetDeadline(time.Now().Add(m.c.OpenTimeout))
	if err := rawsock.WriteSmall(conn, appendJSON([]byte(Magic), frameHello, own)); err != nil {
		return nil, err
	}
	in := newInput(conn)
	h, err := m.readHello(in)
	if err != nil {
		return nil, err
	}
	h.trip = time.Since(sent)
	err = m.check(h)
	switch {
	case errors.Is(err, errSelf) && h.reachedBehind(netconn.RemoteIP(conn)):
		return nil, errBehind
	case errors.Is(err, errSelf):
		return nil, err
	case err != nil:
		m.turnAway(conn, goaway{Reason: "refused: " + err.Error()})
		return nil, unsuitedError{err}
	}
	return m.newLink(conn, true, own, h, in), nil
}
