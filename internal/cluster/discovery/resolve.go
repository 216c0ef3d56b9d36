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
	// the longest interval between rounds of lookups; jitter shortens it by up to a fifth
	resolveEvery   = 30 * time.Second
	resolveGap     = time.Second // the minimum interval between rounds
	resolveTimeout = 10 * time.Second
	resolveJitter  = time.Second / 2 // the longest random delay of a round that Refresh has requested
)

// resolve repeatedly looks up all configured DNS names. The intervals are randomized, so that the
// nodes of a cluster do not query in lockstep after starting together, or after all failing to dial
// the same member.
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

// resolveOne looks up name and replaces its addresses. If the query fails, the previous addresses
// are kept. An answer that the name does not exist removes them.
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
	// LookupSRV can return the valid records together with an error about invalid records
	case len(addrs) > 0:
		d.warnLimited("part of the DNS answer can't be read", "name", name, "error", err)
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
			// The target is resolved later, each time it is dialed.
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

// isSRV reports whether name has the form of an SRV record name (RFC 2782).
func isSRV(name string) bool { return strings.HasPrefix(name, "_") }
