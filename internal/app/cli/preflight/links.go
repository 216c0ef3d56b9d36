// SPDX-License-Identifier: Apache-2.0

package preflight

import (
	"context"
	"slices"
	"strings"

	"lateral/internal/app/service"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/ops/inspect"
)

// CheckLinks returns an error finding for each running service among list that would refuse some of its
// current peers after a restart, or would refuse the restart itself because a peer is missing.
func (f Finder) CheckLinks(ctx context.Context, list []Service) (found []ccf.Finding) {
	ctx, cancel := context.WithTimeout(ctx, inspect.Timeout)
	defer cancel()
	clients, _ := web.Discover(f.Locator.Dir()) // a missing directory means no running service
	for _, c := range clients {
		st, err := c.Status(ctx)
		c.Close()
		i := slices.IndexFunc(list, func(v Service) bool { return v.runsAs(&st) })
		if err != nil || i < 0 {
			continue
		}
		next := list[i]
		// Files alone do not show a flag or variable that admits the peers.
		if s, ok := f.launchSpecAtSocket(c); ok && !next.Complete {
			next = f.resolve(s.withOwnVariables())
		}
		if err := service.CheckModeChange(&st, next.Config); err != nil {
			found = append(found, finding(ccf.Pos{File: "service " + st.Service}, err))
		}
		if peers := refusedPeers(&st, next.Config, new(nodeenv.Process).HasIP); len(peers) > 0 {
			found = append(found, ccf.Finding{File: "service " + st.Service, Severity: ccf.Error,
				Saw: "it is linked with " + strings.Join(peers, ", ") + " without a secret, and would refuse those links after a restart",
				Why: "the restart would split the cluster",
				Do:  "start it with " + ccf.AllowVariable + `=true, and follow "Adding a secret to a running cluster" in docs/jcs/security.md`})
		}
	}
	return found
}

// runsAs reports whether the service is the one that has the given status. A service that is known only by
// its files is named after their directory, which need not be the name that it runs under.
func (s *Service) runsAs(st *cache.Status) bool {
	if s.Complete || len(s.Files) == 0 || len(st.Files) == 0 {
		return s.Name == st.Service
	}
	return s.Name == st.Service || sameFile(s.Files[0], st.Files[0])
}

// refusedPeers returns the peers that have an unauthenticated link with a running service, and that the
// service would not admit with the configuration next. isOwn says whether an address is this machine's.
func refusedPeers(st *cache.Status, next *ccf.Config, isOwn func(ip string) bool) (peers []string) {
	for _, e := range st.Endpoints {
		a, _ := next.Auxiliary(e.Endpoint)
		l := a.Lateral
		if l == nil || l.Standalone {
			continue
		}
		secured := len(e.Security.Secrets) > 0 || e.Security.CertFile != ""
		for _, link := range e.Links {
			ip, name := netconn.IP(link.Remote), link.To.Host+"/"+link.To.Service
			switch {
			case link.Protocol != "mesh":
				if !l.AdmitsJava(ip, isOwn) {
					peers = append(peers, "the Java node at "+ip.String())
				}
			case secured && !slices.Contains(e.Security.Plain, name), l.AllowUnauthenticatedPeers:
			case l.Secured() || !isOwn(ip.String()):
				peers = append(peers, name)
			}
		}
	}
	slices.Sort(peers)
	return slices.Compact(peers)
}
