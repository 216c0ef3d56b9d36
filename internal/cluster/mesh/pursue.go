// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
)

const (
	minBackoff = 50 * time.Millisecond
	maxBackoff = 2 * time.Second
	// maxReconnectBackoff replaces maxBackoff for a peer that had a link before. When a network heals,
	// that peer is back without notice, and this pause alone determines how long the two stay
	// apart. A hundred nodes that miss a killed one cause some 300 refused connections a
	// second on its host.
	maxReconnectBackoff = 300 * time.Millisecond
)

// manageDialLoops keeps one pursuit running for every peer that the directory names.
func (d *Dialer) manageDialLoops(ctx context.Context) error {
	for {
		known := d.c.Directory.Peers()
		d.m.reconcileMembers(known) // before any dial
		wanted := map[string]Peer{}
		for _, p := range known {
			if p.ID != d.memberList.self() && len(p.Addrs) > 0 && (p.Receive || p.ID == 0) {
				wanted[p.Key()] = p
			}
		}
		d.stopUnwantedLoops(wanted)
		closing := d.m.isClosing()
		d.mu.Lock()
		for k, p := range wanted {
			if d.dialLoops[k] == nil && !closing {
				one, cancel := context.WithCancel(ctx)
				d.dialLoops[k] = cancel
				d.m.Go(func(context.Context) { d.runDialLoop(ctx, one, k, p.ID) })
			}
		}
		d.mu.Unlock()
		rest := time.Now().Add(time.Duration(len(wanted)) * debouncePerPeer)
		select {
		case <-ctx.Done():
			return nil
		case <-d.c.Directory.Changed():
		case <-d.restartLoops:
		}
		if wait := time.Until(rest); wait > 0 {
			sleep.For(ctx, wait)
		}
	}
}

// stopUnwantedLoops ends the pursuits of peers that are not wanted any more, and drops their failure
// reasons.
func (d *Dialer) stopUnwantedLoops(wanted map[string]Peer) {
	explained := false
	d.mu.Lock()
	for k, cancel := range d.dialLoops {
		if _, ok := wanted[k]; !ok {
			cancel()
			explained = explained || d.failures[k] != ""
			delete(d.dialLoops, k)
			delete(d.failures, k)
			delete(d.warned, k)
		}
	}
	d.mu.Unlock()
	if explained {
		d.m.rowChanged()
	}
}

// debouncePerPeer collects changes of the directory that follow each other closely: while a
// cluster of N starts there are N of them, and each makes this node go through all peers.
const debouncePerPeer = 20 * time.Microsecond

// Key identifies the peer: by its id, or by its address while that is unknown.
func (p Peer) Key() string {
	if p.ID != 0 {
		return p.ID.String()
	}
	return p.Addrs[0]
}

// addrs returns the current addresses of a pursued peer.
func (d *Dialer) addrs(k string, id cache.NodeID) []string {
	if id != 0 {
		p, _ := d.c.Directory.Peer(id)
		return p.Addrs
	}
	for _, p := range d.c.Directory.Peers() {
		if len(p.Addrs) > 0 && p.Key() == k {
			return p.Addrs
		}
	}
	return nil
}

// Called returns the name of a pursued peer as shown to people, as far as it is known.
func (d *Dialer) Called(k string) string {
	for _, p := range d.c.Directory.Peers() {
		if len(p.Addrs) > 0 && p.Key() == k && p.Host != "" {
			return fmt.Sprintf("%.64s/%.64s.%.64s@%s", p.Host, p.Service, p.Endpoint, p.Addrs[0])
		}
	}
	return k
}

// runDialLoop keeps a link to one peer. It dials when there is none, with a jittered back-off, so
// that the nodes of a restarted cluster do not dial in step.
//
// A dial that has begun goes on when the pursuit ends (ctx), until all pursuits end (all): the
// peer's id may have become known in the meantime, and the peer is then pursued under that id.
func (d *Dialer) runDialLoop(all, ctx context.Context, k string, id cache.NodeID) {
	backoff := minBackoff
	d.delayFirstDial(ctx, id)
	for ctx.Err() == nil {
		if id != 0 {
			d.memberList.ensure(id).waitGone(ctx)
			if ctx.Err() != nil {
				return
			}
		}
		if d.m.isClosing() {
			return
		}
		began := time.Now()
		addrs := d.addrs(k, id)
		if len(addrs) == 0 { // the directory has dropped it, and manageDialLoops is about to end this pursuit
			sleep.For(ctx, maxBackoff)
			continue
		}
		t := d.acquirePermit(ctx)
		if t == nil {
			return
		}
		if id != 0 && d.memberList.ensure(id).Link() != nil {
			t.release()
			continue
		}
		l, err := d.dialAny(all, addrs, id, t)
		t.release()
		switch {
		case err != nil && ctx.Err() != nil:
			return
		case err == nil:
			d.setFailure(k, "")
			d.m.serveLink(l)
			select {
			case <-l.done:
			case <-ctx.Done():
			}
		case errors.Is(err, errSelf) && id == 0, errors.Is(err, cache.ErrClosed):
			return
		case errors.Is(err, errDuplicate):
			d.setFailure(k, "")
		default:
			d.noteFailure(k, err)
			if p, ok := d.c.Directory.Peer(id); ok {
				d.m.dropReplaced([]Peer{p})
			}
		}
		if time.Since(began) > d.c.LinkTimeout {
			backoff = minBackoff
		}
		most := maxBackoff
		if d.redialFast || (id != 0 && d.memberList.ensure(id).wasLinked()) {
			most = d.reconnectBackoffLimit()
		}
		backoff = min(backoff, most)
		pause := backoff/2 + rand.N(backoff)
		if d.redialFast && err != nil {
			pause -= time.Since(began) // a dial that has timed out was pause enough
		}
		sleep.For(ctx, pause)
		backoff = min(2*backoff, most)
	}
}

// waitLinked gives a peer some time to dial this node.
func (d *Dialer) waitLinked(ctx context.Context, id cache.NodeID, wait time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	p := d.memberList.ensure(id)
	p.await(ctx, func() bool { return p.active != nil })
}

// maxWarnings bounds those of one outage.
const maxWarnings = 4

// noteFailure is note for a dial, and logs each reason once in an outage. All failures to reach a
// peer count as one, because those of a dead host alternate as its ARP entry expires.
func (d *Dialer) noteFailure(k string, err error) {
	d.setFailure(k, err.Error())
	kind := err.Error()
	if errors.As(err, new(unreachableError)) {
		kind = ""
	}
	d.mu.Lock()
	news := d.dialLoops[k] != nil && len(d.warned[k]) < maxWarnings && !slices.Contains(d.warned[k], kind)
	if news {
		d.warned[k] = append(d.warned[k], kind)
	}
	d.mu.Unlock()
	if news {
		d.c.Logger.Warn("no link", "peer", d.Called(k), "error", err.Error())
	}
}

// setFailure stores why a pursuit has no link, for the status.
func (d *Dialer) setFailure(k, reason string) {
	d.mu.Lock()
	old := d.failures[k]
	if d.dialLoops[k] == nil {
		d.mu.Unlock()
		return
	}
	d.failures[k] = reason
	if reason == "" {
		delete(d.warned, k)
	}
	d.mu.Unlock()
	if reason != old {
		d.m.rowChanged()
	}
}

// A configured address may lead to several members in turn, for example a floating address, a
// load balancer or a DNS name. If it were not dialled any more once it has led to a member,
// two parts of a cluster that know of each other only by such an address would stay apart. So
// it is dialled again from time to time. As soon as any node of one part reaches the other
// part, all nodes of both parts learn of each other.
const (
	redialInterval      = 10 * time.Second // plus or minus a fifth
	redialIntervalAlone = time.Second      // as long as there is no link at all
)

// anyMember is the id for a dial that only finds out which member answers: it replaces no link.
const anyMember = ^cache.NodeID(0)

// redialConfigured dials the configured addresses, one at a time.
func (d *Dialer) redialConfigured(ctx context.Context) error {
	last := time.Now()
	for ctx.Err() == nil {
		sleep.For(ctx, time.Duration((0.8+0.4*rand.Float64())*float64(redialIntervalAlone)))
		if len(d.memberList.Linked()) > 0 && time.Since(last) < redialInterval || ctx.Err() != nil {
			continue
		}
		last = time.Now()
		addr := d.c.Directory.Again()
		if addr == "" {
			continue
		}
		d.identify(ctx, addr)
	}
	return nil
}

// Hint has an address dialled once, unless too many are waiting. The address may be anyone's.
func (d *Dialer) Hint(addr string) {
	select {
	case d.hints <- addr:
	default:
	}
}

func (d *Dialer) dialHints(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case addr := <-d.hints:
			d.identify(ctx, addr)
			sleep.For(ctx, maxReconnectBackoff)
		}
	}
}

// identify dials an address to find out which member answers. A link that comes of it is kept.
func (d *Dialer) identify(ctx context.Context, addr string) dialResult {
	t := d.acquirePermit(ctx)
	if t == nil {
		return dialResult{}
	}
	defer t.release()
	began := time.Now()
	l, err := d.m.dial(ctx, addr, anyMember, t)
	if err == nil {
		d.m.serveLink(l)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if a := d.results[addr]; !a.at.Before(began) {
		return a
	}
	return dialResult{}
}

// delayFirstDial waits until this node may dial a peer that it has just learned of. The larger id
// leaves the first dial to the smaller, so that most pairs need only one dial.
func (d *Dialer) delayFirstDial(ctx context.Context, id cache.NodeID) {
	if id == 0 {
		return
	}
	if d.memberList.self() < id || d.c.LightPeer { // no one dials a spoke
		if most := d.initialDialWindow(); most > 0 {
			d.waitLinked(ctx, id, rand.N(most))
		}
		return
	}
	began := time.Now()
	for d.c.DialGrace > 0 && ctx.Err() == nil && d.memberList.ensure(id).Link() == nil {
		wait := d.c.DialGrace + 2*d.initialDialWindow() - time.Since(began) // there may be more peers in the meantime
		if wait <= 0 {
			return
		}
		d.waitLinked(ctx, id, wait)
	}
}
