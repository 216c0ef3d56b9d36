// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"fmt"
	"slices"

	"lateral/internal/base/cache"
)

// A hostInterface is a network interface over which a host exchanges multicast packets with other
// hosts.
type hostInterface struct {
	host, name string
	mtu        int
}

// mtuFindings warns about interfaces whose MTU differs from the rest of their network. Interfaces
// count as one network if members on different hosts hear each other's multicast packets through
// them.
func (g *groupView) mtuFindings() (all []Finding) {
	var ports []hostInterface
	note := func(m *cache.Surveyed, x cache.SurveyedInterface) {
		if p := (hostInterface{m.Host, x.Name, x.MTU}); x.MTU > 0 && !slices.Contains(ports, p) {
			ports = append(ports, p)
		}
	}
	// Collect the sending and the receiving interface of each packet that crossed between hosts.
	for i := range g.Members {
		b := &g.Members[i]
		for _, h := range b.Heard {
			j := slices.IndexFunc(g.Members, func(m cache.Surveyed) bool { return m.ID == h.ID && m.Host != b.Host })
			if j < 0 {
				continue
			}
			a := &g.Members[j]
			to := slices.IndexFunc(b.Interfaces, func(x cache.SurveyedInterface) bool { return x.Name == h.Interface })
			from := slices.IndexFunc(a.Interfaces, func(x cache.SurveyedInterface) bool { return x.Addr == h.From })
			if to >= 0 && from >= 0 {
				note(a, a.Interfaces[from])
				note(b, b.Interfaces[to])
			}
		}
	}
	// Blame the interfaces that differ from the most common MTU.
	usual := usualMTU(ports)
	for _, p := range ports {
		if p.mtu == usual {
			continue
		}
		saw := fmt.Sprintf("%s of %s has an MTU of %d, others in %s have %d", p.name, p.host, p.mtu, g.description, usual)
		f := Finding{Check: checkMTU, Severity: Warning, Saw: saw,
			Why: "hosts of one network need the same MTU: larger packets are dropped silently, so links come up and then stall",
			Do:  fmt.Sprintf("on %s, or give all hosts and switches of this network the other MTU:\n    ip link set dev %s mtu %d\nlateral doctor there says how to make it permanent", p.host, p.name, usual)}
		all = append(all, f)
	}
	if len(all) == 0 && len(ports) > 1 {
		all = append(all, Finding{Check: checkMTU, Saw: fmt.Sprintf("the interfaces between hosts have the same MTU, %d", usual)})
	}
	return all
}

// usualMTU returns the most common MTU. In a tie it returns the smaller MTU, which all interfaces
// can support.
func usualMTU(ports []hostInterface) int {
	count := map[int]int{}
	for _, p := range ports {
		count[p.mtu]++
	}
	usual := 0
	for mtu, n := range count {
		if c := cmp.Compare(n, count[usual]); usual == 0 || c > 0 || c == 0 && mtu < usual {
			usual = mtu
		}
	}
	return usual
}
