// SPDX-License-Identifier: Apache-2.0

//go:build ci

package mistakes

import (
	"fmt"
	"syscall"
	"testing"

	"lateral/ccf/stock"
	"lateral/internal/app/web"
	"lateral/internal/testutil/lab"
)

// A cacheSite runs a groupware and an admindaemon on each host.
type cacheSite struct {
	*realHosts
	cacheClients
}

func (r *realHosts) writeAll(host int, f files) {
	for name, text := range f {
		r.write(host, name, text)
	}
}

func startCaches(r *realHosts, second files) *cacheSite {
	s := &cacheSite{realHosts: r}
	for host := range r.services {
		f := stockFiles()
		if host == 1 {
			f = second
		}
		r.writeAll(host, f)
		for _, service := range stock.Services {
			client := web.NewClient(service, r.run(host, service, "--service", service, "--config", service))
			r.t.Cleanup(func() { client.Close() })
			s.add(service, client.Do)
		}
	}
	return s
}

func (s *cacheSite) restart(signal syscall.Signal, hosts ...int) {
	s.realHosts.restart(signal, hosts...)
	if len(hosts) == len(s.services) {
		s.sessions = nil // they are kept only in memory
	}
}

func (s *cacheSite) stopFirstHost() {
	s.realHosts.stopFirstHost()
	s.leaveFirstHost()
}

// TestFiles checks the effect and the diagnosis of each ccf mistake, using real processes.
func TestFiles(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for _, c := range fileCases(t) {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			second := stockFiles()
			c.edit(second)
			checkOutcome(t, startCaches(newRealHosts(t), second), c.want)
		})
	}
}

// TestNetworkOfCaches checks the effect and the diagnosis of network mistakes in a cluster with JCS cache regions.
func TestNetworkOfCaches(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	try := func(name string, want outcome, mistake func(*realHosts)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRealHosts(t)
			mistake(r)
			checkOutcome(t, startCaches(r, stockFiles()), want)
		})
	}
	try("no route", reported("no-multicast-route"), shell("ip route del 224.0.0.0/8"))
	try("second interface", undetectable("ip route add 224.0.0.0/8 dev eth0", looksLikeOneHost), shell(secondInterface))
	try("only IPv6", reported("no-multicast-interface"), shell("ip -4 addr flush dev eth0"))
	try("cloned name", warned("same-identity"), shell("hostname oxgw01"))

	r := newRealHosts(t)
	r.writeAll(0, stockFiles())
	for p := range r.ports(stock.Services...) {
		// A link needs only one direction, so a port matters only if both hosts block it.
		try(fmt.Sprint(p, " on one host"), harmless, func(r *realHosts) { r.block(1, p) })
		try(fmt.Sprint(p, " on both hosts"), reported(fmt.Sprint(p.Port)), func(r *realHosts) { r.block(0, p); r.block(1, p) })
	}
}
