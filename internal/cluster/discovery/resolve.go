// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/sleep"
)

const (
	resolveEvery   = 30 * time.Second // the longest time between two rounds; the shortest is a fifth less
	resolveGap     = time.Second      // the shortest time between two rounds
	resolveTimeout = 10 * time.Second
	resolveJitter  = time.Second / 2 // the longest time between a failed dial and the round that it triggers
)

// resolve queries DNS for every configured name repeatedly. The pauses are random, so that the
// nodes of a cluster do not query at the same moment after a common start or the loss of a
// member that all of them dialled.
func (d *Discoverer) resolve(ctx context.Context) {
	for {
		for _, name := range d.cfg.DNS {
			d.resolveOne(ctx, name)
		}
		d.mu.Lock()
		chance := d.rand.Float64()
		d.mu.Unlock()
		sleep.For(ctx, resolveGap)
		select {
		case <-ctx.Done():
			return
		case <-d.again:
			sleep.For(ctx, time.Duration(chance*float64(resolveJitter)))
		case <-time.After(time.Duration((1-chance/5)*float64(resolveEvery)) - resolveGap):
		}
	}
}

// resolveOne replaces the addresses of one name. If the query fails, as opposed to returning
// that there is no such name, the previous addresses remain.
func (d *Discoverer) resolveOne(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	addrs, err := d.lookup(ctx, name)
	if errors.Is(ctx.Err(), context.Canceled) {
		return
	}
	d.mu.Lock()
	if d.unresolved[name] = err; err == nil || len(addrs) > 0 {
		delete(d.unresolved, name)
	}
	d.mu.Unlock()
	var dns *net.DNSError
	switch {
	case err == nil:
	case len(addrs) > 0: // LookupSRV returns the readable records together with an error about the others
		d.warnLimited("a part of the DNS answer can't be read", "name", name, "error", err)
	case errors.As(err, &dns) && dns.IsNotFound:
		d.warnLimited("DNS name does not exist", "name", name)
	default:
		d.warnLimited("DNS query failed; keeping the last answer", "name", name, "error", err)
		return
	}
	slices.Sort(addrs)
	d.updateTable(func(time.Time) bool {
		d.unanswered = slices.DeleteFunc(d.unanswered, func(other string) bool { return other == name })
		return d.table.setDNSAnswer(name, slices.Compact(addrs))
	})
}

func (d *Discoverer) lookup(ctx context.Context, name string) (addrs []string, err error) {
	if isSRV(name) {
		_, list, err := d.cfg.Resolver.LookupSRV(ctx, "", "", name)
		for _, s := range list {
			// the target is resolved when it is dialled
			a := net.JoinHostPort(strings.TrimSuffix(s.Target, "."), strconv.Itoa(int(s.Port)))
			if validAddr(a) {
				addrs = append(addrs, a)
			}
		}
		return addrs, err
	}
	host, port, err := net.SplitHostPort(name)
	if err != nil {
		return nil, err
	}
	list, err := d.cfg.Resolver.LookupNetIP(ctx, "ip", host)
	for _, ip := range list {
		if a := net.JoinHostPort(ip.Unmap().String(), port); validAddr(a) {
			addrs = append(addrs, a)
		}
	}
	return addrs, err
}

// isSRV reports whether a name is of the kind that has SRV records (RFC 2782).
func isSRV(name string) bool { return strings.HasPrefix(name, "_") }
