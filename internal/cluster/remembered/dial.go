// SPDX-License-Identifier: Apache-2.0

package remembered

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/cluster/beacon"
	"lateral/internal/cluster/discovery"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/netconn"
)

// startDials starts the dials that are due, and returns when the next review is due.
func (k *Keeper) startDials(now time.Time) (next time.Time) {
	next = now.Add(reviewInterval)
	k.update(func() {
		for _, p := range k.book.peers {
			switch {
			case p.up || p.dialling:
			case p.due.After(now):
				if p.due.Before(next) {
					next = p.due
				}
			default:
				p.dialling = true
				r := p.record
				k.e.Mesh.Go(func(ctx context.Context) {
					o := k.dial(ctx, r)
					k.update(func() { k.book.dialled(now, p, p.weighDoubt(o)) })
					sleep.Wake(k.wake)
				})
			}
		}
	})
	return next
}

// dial tries the addresses of a remembered peer, unless discovery has brought the peer back.
func (k *Keeper) dial(ctx context.Context, r record) outcome {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(k.e.Process.Life, cancel)()
	switch {
	case len(r.Addrs) == 0:
		return absent
	case k.isElsewhere(&r):
		return unanswered
	case r.Java != "":
		return k.dialJava(ctx, r)
	case slices.ContainsFunc(k.e.Discoverer.Members(), r.describes):
		return undecided // the mesh dials the peer, and reports its missing link
	}
	best := unrelated
	for _, addr := range r.Addrs {
		err := k.dialAddr(ctx, addr)
		if err == nil {
			return reached
		}
		k.log.Debug("a remembered peer is not there", "peer", r.Name, "addr", addr, "error", err)
		best = max(best, outcomeOf(err))
	}
	return best
}

// describes reports whether a discovered member is the remembered peer, or a new process of that peer.
func (r record) describes(m discovery.Member) bool {
	return m.Host+"/"+m.Service+"."+m.Endpoint == r.Name && slices.ContainsFunc(m.Addrs, func(addr string) bool { return slices.Contains(r.Addrs, addr) })
}

var errOtherNode = errors.New("a node that is no former peer listens there")

// dialAddr links with the node at a remembered address, if that is any of the remembered peers. Two
// hosts may have swapped their addresses. A peer whose multicast has never arrived does not count, because
// only a line such as TcpServers has made it a peer, and that line may be gone.
func (k *Keeper) dialAddr(ctx context.Context, addr string) error {
	found, err := k.askWho(ctx, addr)
	if err != nil {
		return err
	}
	if !k.remembers(func(p *peer) bool { return p.Heard && found.Matches(k.scope.Cluster, k.scope.Group, p.Name) }) {
		return errOtherNode
	}
	return k.e.Mesh.Dialer().Recall(ctx, addr, mesh.Recall{Dial: k.e.DialQuietly})
}

func (k *Keeper) remembers(match func(*peer) bool) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.book.find(match) != nil
}

// askWho returns the fingerprint of the node at an address.
func (k *Keeper) askWho(ctx context.Context, addr string) (mesh.Fingerprint, error) {
	ctx, cancel := context.WithTimeout(ctx, k.e.Mesh.Config().OpenTimeout)
	defer cancel()
	// MayDial stops at a listener that does not reply, such as a Java node, and does not probe it again.
	if err := k.e.Owner.MayDial(ctx, addr); err != nil {
		return nil, err
	}
	conn, err := k.e.Process.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if !k.reaches(conn.LocalAddr()) {
		return nil, errOtherNode
	}
	return k.e.Mesh.Dialer().AskWho(conn)
}

// reaches reports whether discovery could find a peer that is connected to the given local address. It could
// not if the setting Interface confines it to another network. An endpoint that advertises an address uses
// different networks for discovery and for links on purpose.
func (k *Keeper) reaches(local net.Addr) bool {
	if k.e.Conn == nil {
		return false
	}
	names, ip := k.e.Config.Interface, netconn.IP(local.String())
	if len(names) == 0 || slices.Contains(names, "*") || k.e.Advertise() != "" {
		return true
	}
	return slices.ContainsFunc(k.e.Conn.Status(), func(s beacon.InterfaceStatus) bool {
		return slices.Contains(names, s.Interface) && (s.Addr == ip || hasAddr(s.Interface, ip))
	})
}

// hasAddr reports whether an interface of the machine has the address ip, perhaps as a secondary address.
func hasAddr(name string, ip netip.Addr) bool {
	var addrs []net.Addr
	if i, err := net.InterfaceByName(name); err == nil {
		addrs, _ = i.Addrs()
	}
	return slices.ContainsFunc(addrs, func(a net.Addr) bool { return strings.HasPrefix(a.String(), ip.WithZone("").String()+"/") })
}

// outcomeOf classifies the error of a dial.
func outcomeOf(err error) outcome {
	switch {
	case err == nil:
		return reached
	case errors.Is(err, mesh.ErrStranger):
		return unrelated
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, errOtherNode):
		return absent
	case netconn.Unanswered(err):
		return unanswered
	}
	return undecided
}
