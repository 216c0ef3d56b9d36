// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lateral/cache"
)

// matchLinks finds the missing links in the status of one or more nodes. Every
// two members of a group must have a link, and both ends must report it; a pair of which
// neither end has reported counts as missing. A link between two nodes that were both asked is
// listed once, as seen by the one that dialled.
//
// Members that share no region are linked too: deleting tombstones and strict leases both rely
// on every member knowing all others, and to a third member a link that is missing on purpose
// would look broken.
func matchLinks(nodes []cache.Status) cache.MeshStatus {
	v := &linkMatcher{members: map[string]cache.Member{}, rows: map[string]cache.Row{}, groups: map[string][]string{},
		links: map[memberPair]cache.LinkStatus{}, processes: map[string]bool{}, checked: map[memberPair]bool{},
		siblings: map[string][]cache.Sibling{}, asked: map[string]bool{}, troubles: map[memberPair]string{}}
	for _, static := range []bool{false, true} { // endpoints without a group join the group of their members
		for _, n := range nodes {
			for _, e := range n.Endpoints {
				if (e.Group == "") == static {
					v.addEndpoint(e)
				}
			}
		}
	}
	v.expectSiblings()
	v.st.JavaNodes = countJava(nodes)
	return v.checkAllPairs()
}

// unknownMembers is the far end of the missing link of an endpoint that is apart.
const unknownMembers = "others"

// A memberPair of endpoint ids, the smaller first.
type memberPair struct{ a, b string }

func pairOf(a, b string) memberPair {
	if a > b {
		a, b = b, a
	}
	return memberPair{a, b}
}

type linkMatcher struct {
	members   map[string]cache.Member    // by id, or by address while no id is known
	groups    map[string][]string        // cluster and group → members, in order of id
	rows      map[string]cache.Row       // the latest row of each member
	ups       map[string]map[string]bool // member → ids in its row's up
	links     map[memberPair]cache.LinkStatus
	troubles  map[memberPair]string // of links, as either end reports
	processes map[string]bool
	checked   map[memberPair]bool
	siblings  map[string][]cache.Sibling // of linked members
	java      []cache.LinkStatus         // with Java nodes
	asked     map[string]bool            // members whose row comes from themselves
	apart     []cache.MissingLink        // see cache.EndpointStatus.Apart
	st        cache.MeshStatus
}

func memberKey(m cache.Member) string { return cmp.Or(m.ID, m.Addr, m.Node+"/"+m.Endpoint) }

// expectSiblings adds the endpoints of linked processes that belong to the groups of the nodes
// asked but are missing there. Without them the mesh would only look complete.
func (v *linkMatcher) expectSiblings() {
	for id, siblings := range v.siblings {
		of := v.members[id]
		for _, s := range siblings {
			group := s.Cluster + "|" + s.Group
			ids, ours := v.groups[group]
			if !ours || s.Group == "" || slices.ContainsFunc(ids, func(k string) bool {
				return v.members[k].Node == of.Node && v.members[k].Endpoint == s.Endpoint
			}) {
				continue
			}
			m := cache.Member{Node: of.Node, Host: of.Host, Service: of.Service, PID: of.PID, Endpoint: s.Endpoint, Source: "sibling", Receive: s.Receive}
			v.members[memberKey(m)] = m
			v.groups[group] = append(ids, memberKey(m))
		}
	}
}

func (v *linkMatcher) addEndpoint(e cache.EndpointStatus) {
	group := e.Cluster + "|" + e.Group
	if e.Group == "" {
		group = v.staticGroup(e)
	}
	if e.ListenOnly {
		group = "observer|" + e.ID // it is not a member of the group that it listens to
	}
	for _, m := range e.Members {
		k := memberKey(m)
		old, known := v.members[k]
		newer := old.Source != "self" && old.Heard.Before(m.Heard)
		if !known || m.Source == "self" || newer {
			v.members[k] = m
		}
		if !slices.Contains(v.groups[group], k) {
			v.groups[group] = append(v.groups[group], k)
		}
		if m.Node != "" {
			v.processes[m.Node] = true
		}
	}
	for _, r := range e.Matrix {
		// A node's own row counts, not a later copy from another node: its links and siblings
		// belong to the same status.
		own := r.ID == e.ID
		old, known := v.rows[r.ID]
		newer := !known || old.Heard.Before(r.Heard)
		if own || (newer && !v.asked[r.ID]) {
			v.rows[r.ID] = r
		}
		v.asked[r.ID] = v.asked[r.ID] || own
	}
	if e.Apart != "" {
		v.apart = append(v.apart, cache.MissingLink{From: MemberParty(v.members[e.ID]), To: cache.Party{Addr: unknownMembers}, Reason: e.Apart})
	}
	for _, l := range e.Links {
		if l.Protocol != "mesh" {
			v.java = append(v.java, l)
			continue
		}
		v.siblings[l.PeerID] = l.Siblings
		p := pairOf(e.ID, l.PeerID)
		v.troubles[p] = cmp.Or(v.troubles[p], l.Trouble)
		if _, ok := v.links[p]; !ok || l.Direction == "out" {
			v.links[p] = l
		}
	}
}

// staticGroup returns the group of an endpoint that has only static lists: the members that it
// knows, together with every group that contains one of them.
func (v *linkMatcher) staticGroup(e cache.EndpointStatus) string {
	const static = "static|"
	var met []string
	for g, ids := range v.groups {
		if slices.ContainsFunc(e.Members, func(m cache.Member) bool { return slices.Contains(ids, memberKey(m)) }) {
			met = append(met, g)
		}
	}
	if len(met) == 0 {
		return static + e.ID
	}
	// groups with a discovery group first, so that the result is one of them if possible
	slices.SortFunc(met, func(a, b string) int {
		x, y := strings.HasPrefix(a, static), strings.HasPrefix(b, static)
		if x != y && y {
			return -1
		} else if x != y {
			return 1
		}
		return cmp.Compare(a, b)
	})
	for _, g := range met[1:] {
		if !strings.HasPrefix(g, static) {
			continue
		}
		for _, id := range v.groups[g] {
			if !slices.Contains(v.groups[met[0]], id) {
				v.groups[met[0]] = append(v.groups[met[0]], id)
			}
		}
		delete(v.groups, g)
	}
	return met[0]
}

func (v *linkMatcher) checkAllPairs() cache.MeshStatus {
	v.st.Links, v.st.Missing, v.st.Nodes = []cache.LinkStatus{}, []cache.MissingLink{}, len(v.processes)
	v.ups = make(map[string]map[string]bool, len(v.rows))
	for k, r := range v.rows {
		v.ups[k] = make(map[string]bool, len(r.Up))
		for _, id := range r.Up {
			v.ups[k][id] = true
		}
	}
	for _, g := range slices.Sorted(maps.Keys(v.groups)) {
		ids := v.groups[g]
		slices.SortFunc(ids, func(a, b string) int {
			x, y := v.members[a], v.members[b]
			return cmp.Or(cmp.Compare(x.Host, y.Host), cmp.Compare(x.Service, y.Service), cmp.Compare(a, b))
		})
		for i, a := range ids {
			for _, b := range ids[i+1:] {
				if p := pairOf(a, b); !v.checked[p] {
					v.checked[p] = true
					v.checkPair(v.members[a], v.members[b])
				}
			}
		}
	}
	v.st.Missing = append(v.st.Missing, v.apart...)
	v.st.Complete = len(v.st.Missing) == 0
	v.st.Links = append(v.st.Links, v.java...) // it is unknown which links JCS nodes should have
	return v.st
}

func (v *linkMatcher) checkPair(a, b cache.Member) {
	if !a.Receive && !b.Receive && a.ID != "" && b.ID != "" {
		return // two nodes that only send need no link
	}
	v.st.Expected++
	ra, aKnown := v.rows[a.ID]
	rb, bKnown := v.rows[b.ID]
	aSays := aKnown && v.ups[a.ID][b.ID]
	bSays := bKnown && v.ups[b.ID][a.ID]
	if trouble := v.troubles[pairOf(a.ID, b.ID)]; trouble != "" {
		v.st.Missing = append(v.st.Missing, cache.MissingLink{From: MemberParty(a), To: MemberParty(b), Reason: trouble})
		return
	}
	denied := (aKnown && !aSays) || (bKnown && !bSays)
	if !denied && (aSays || bSays) {
		v.st.Present++
		l, ok := v.links[pairOf(a.ID, b.ID)]
		if !ok { // between two other hosts: known only from their rows
			l = cache.LinkStatus{From: MemberParty(a), To: MemberParty(b), PeerID: b.ID, Protocol: "mesh", Regions: []string{}}
		}
		v.st.Links = append(v.st.Links, l)
		return
	}
	v.st.Missing = append(v.st.Missing, cache.MissingLink{From: MemberParty(a), To: MemberParty(b),
		Reason: v.missingReason(a, b, ra, rb, aSays, bSays, aKnown, bKnown)})
}

func (v *linkMatcher) missingReason(a, b cache.Member, ra, rb cache.Row, aSays, bSays, aKnown, bKnown bool) string {
	why := cmp.Or(ra.Down[memberKey(b)], rb.Down[memberKey(a)])
	switch {
	case why != "":
	case a.Source == "sibling" || b.Source == "sibling":
		why = "its process is linked, but this endpoint of it is missing in its own discovery group"
	case a.ID == "" || b.ID == "":
		why = "configured, but never reached"
	case aSays != bSays && aKnown && bKnown:
		why = "only one end reports the link: it is being set up, or one direction is cut"
	case !aKnown && !bKnown:
		why = "neither end has reported: both are cut off from the hosts asked"
	default:
		why = "not linked yet"
	}
	for _, m := range []cache.Member{a, b} {
		if m.Stale {
			why += fmt.Sprintf("; %s was last heard %s", cmp.Or(m.Service, m.Addr), m.Heard.Format("15:04:05"))
		}
	}
	return why
}

// MemberParty returns a member as the end of a link.
func MemberParty(m cache.Member) cache.Party {
	return cache.Party{Host: m.Host, Service: m.Service, Endpoint: m.Endpoint, Addr: m.Addr, PID: m.PID}
}
