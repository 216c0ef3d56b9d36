// SPDX-License-Identifier: Apache-2.0

package health

import (
	"testing"

	"lateral/internal/base/cache"
)

func failingPath(behindNAT bool) cache.Status {
	return cache.Status{Access: cache.ClientAccess{PathFailures: []cache.PathFailure{{Host: "b/s", Port: "Redis", Address: "b:1", Cause: "x", BehindNAT: behindNAT}}}}
}

func profileOf(host, node string) *cache.Profile {
	return &cache.Profile{Host: host, Service: "s", Node: node, Settings: []cache.ComparedSetting{{Name: "host", Rule: "differ", Setting: cache.Setting{Value: host}}}}
}

func splitRegion() cache.Status {
	st := cache.Status{Profiles: []*cache.Profile{profileOf("a", "1"), profileOf("b", "2")}}
	for _, p := range st.Profiles {
		port := cache.ComparedSetting{Name: "UdpDiscoveryPort", Rule: "meet", Setting: cache.Setting{Value: p.Node}}
		p.Endpoints = []cache.EndpointProfile{{Name: "E", Group: "g"}, {Name: "F", Group: "g:" + p.Node, Regions: []string{"R"}, Settings: []cache.ComparedSetting{port}}}
	}
	return st
}

func clonedHost() cache.Status {
	st := ofLink(cache.LinkStatus{PeerID: "2", Local: "10.0.0.1:7462", Remote: "10.0.0.2:40000"})
	st.Host, st.Service, st.Node = "a", "s", "1"
	st.Endpoints[0].Links[0].To.Host = "a"
	st.Endpoints[0].Members = []cache.Member{{ID: "2", Node: "2", Host: "a", Service: "s", Addr: "10.0.0.2:7462"}}
	st.Profiles = []*cache.Profile{profileOf("a", "1"), profileOf("a", "2")}
	return st
}

func TestClonedHostIsListedAtItsListeningAddress(t *testing.T) {
	st := clonedHost()
	verdict := Evaluate(&st, ReportOf(&st, nil))
	hosts := Join([]Status{verdict, verdict}).Hosts
	if len(hosts) != 2 || hosts[0].Address != "10.0.0.2:7462" || !hosts[1].Self {
		t.Errorf("hosts = %+v, want the clone at 10.0.0.2:7462, and this host", hosts)
	}
}

func TestWorkersOfOneMachineMayShareAName(t *testing.T) {
	st := clonedHost()
	st.Endpoints[0].Links[0].Remote = "10.0.0.1:40000"
	if got := Of(st).Problems(); HasCode(got, sameIdentity) {
		t.Errorf("problems = %+v, want no %s", got, sameIdentity)
	}
}
