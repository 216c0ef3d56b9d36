// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// matchLinks determines from the status of one or more nodes which links are up and which are
// missing. Every two members of a discovery group must have a link. The link counts as up if at
// least one end reports it and neither end's report omits it. If both ends were queried, the link
// is listed once, as seen by the end that dialled.
//
// Even members that share no region must be linked. Deleting tombstones and strict leases both rely
// on every member knowing all others, and to a third member an intentionally missing link would
// look broken.
func matchLinks(nodes []cache.Status) cache.MeshStatus {
	v := &linkMatcher{members: map[string]cache.Member{}, rows: map[string]cache.Row{}, groups: map[string][]string{},
		links: map[memberPair]cache.LinkStatus{}, processes: map[string]bool{}, checked: map[memberPair]bool{},
		siblings: map[string][]cache.Sibling{}, asked: map[string]bool{}, troubles: map[memberPair]string{}, departed: map[string]bool{}}
	// Add the endpoints with a discovery group first, so that endpoints with only static peer lists
	// can join the group of their members.
	for _, static := range []bool{false, true} {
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

// unknownMembers is the address shown for the far end of a missing link if an endpoint cannot join
// the cluster at all, so that there is no particular member to blame. See
// cache.EndpointStatus.Apart.
const unknownMembers = "others"

// A memberPair holds two endpoint IDs, the smaller first.
type memberPair struct{ a, b string }

func pairOf(a, b string) memberPair {
	if a > b {
		a, b = b, a
	}
	return memberPair{a, b}
}

// A linkMatcher collects what the endpoints report about their members and links, and then checks
// each pair of members. A member's row (cache.Row) lists the links that the member says are up or
// down.
type linkMatcher struct {
	members   map[string]cache.Member    // keyed by memberKey
	groups    map[string][]string        // "cluster|group" → keys of its members
	rows      map[string]cache.Row       // member → its latest report of which of its links are up or down
	ups       map[string]map[string]bool // member → the IDs of the members that it reports a working link to
	links     map[memberPair]cache.LinkStatus
	troubles  map[memberPair]string // why a link is unhealthy, as reported by either end
	processes map[string]bool
	// checked holds the pairs that have already been checked.
	checked  map[memberPair]bool
	siblings map[string][]cache.Sibling // linked member → the other endpoints of its process
	java     []cache.LinkStatus         // links to Java nodes
	asked    map[string]bool            // members that were queried directly
	departed map[string]bool            // members on hosts that a rotation has excluded, which need no link
	apart    []cache.MissingLink        // one placeholder link for each endpoint that cannot join the cluster
	st       cache.MeshStatus
}

func memberKey(m cache.Member) string { return cmp.Or(m.ID, m.Addr, m.Node+"/"+m.Endpoint) }

// expectSiblings adds members that should exist but that discovery has not found. A linked process
// lists its other endpoints (its siblings). If a sibling is configured for one of the known groups
// but is not a member there, it is added, so that its links count as missing. Otherwise the mesh
// would wrongly look complete.
func (v *linkMatcher) expectSiblings() {
	for id, siblings := range v.siblings {
		of := v.members[id]
		for _, s := range siblings {
			group := s.Cluster + "|" + s.Group
			ids, ours := v.groups[group]
			if !ours || s.Group == "" || v.departed[id] || slices.ContainsFunc(ids, func(k string) bool {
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

// addEndpoint records what one endpoint reports: the members that it knows, the link states that
// those members have announced, and its own links.
func (v *linkMatcher) addEndpoint(e cache.EndpointStatus) {
	group := e.Cluster + "|" + e.Group
	if e.Group == "" {
		group = v.staticGroup(e)
	}
	if e.ListenOnly {
		group = "observer|" + e.ID // a listen-only endpoint is not a member of its group
	}
	// For each member, keep its description of itself, or else the most recent description.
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
		if r := e.Security.Rotation; r != nil {
			ip, _, _ := net.SplitHostPort(m.Addr)
			v.departed[k] = v.departed[k] || slices.Contains(r.Departed, cmp.Or(m.Host, ip))
		}
	}
	for _, r := range e.Matrix {
		// Each row lists the links of one member, and nodes also hold copies of other members'
		// rows. Prefer the row that comes from the member itself, even to a newer copy, because
		// only that row is consistent with the rest of the member's status.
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
		// If both ends report the link, keep the dialling end's report.
		if _, ok := v.links[p]; !ok || l.Direction == "out" {
			v.links[p] = l
		}
	}
}

// staticGroup chooses the group for an endpoint that uses static peer lists instead of discovery.
// If a group already contains one of the endpoint's members, the endpoint joins that group. Any
// other static group that contains one of its members is merged into the chosen group. If no group
// contains a member, the endpoint gets a new group.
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
	// Sort discovery groups first, so that the result is a discovery group if possible.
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

// checkAllPairs checks every pair of members in each group, and returns the resulting status.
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
				// Two members can share several groups, but their link counts once.
				if p := pairOf(a, b); !v.checked[p] {
					v.checked[p] = true
					v.checkPair(v.members[a], v.members[b])
				}
			}
		}
	}
	v.st.Missing = append(v.st.Missing, v.apart...)
	v.st.Complete = len(v.st.Missing) == 0
	// Java links are listed but not checked: it is unknown which should exist
	v.st.Links = append(v.st.Links, v.java...)
	return v.st
}

// checkPair records the link between a and b as either present or missing, unless they need no
// link.
func (v *linkMatcher) checkPair(a, b cache.Member) {
	if !a.Receive && !b.Receive && a.ID != "" && b.ID != "" {
		return // two nodes that only send need no link
	}
	ra, aKnown := v.rows[a.ID]
	rb, bKnown := v.rows[b.ID]
	aSays := aKnown && v.ups[a.ID][b.ID]
	bSays := bKnown && v.ups[b.ID][a.ID]
	if (v.departed[memberKey(a)] || v.departed[memberKey(b)]) && !(aSays && bSays) {
		return
	}
	v.st.Expected++
	if trouble := v.troubles[pairOf(a.ID, b.ID)]; trouble != "" {
		v.st.Missing = append(v.st.Missing, cache.MissingLink{From: MemberParty(a), To: MemberParty(b), Reason: trouble})
		return
	}
	// The link is up if one end reports it, unless the other end has also reported its links and
	// omits this link.
	denied := (aKnown && !aSays) || (bKnown && !bSays)
	if !denied && (aSays || bSays) {
		v.st.Present++
		l, ok := v.links[pairOf(a.ID, b.ID)]
		// Neither end was queried, so the link is known only from what its ends have announced to
		// others.
		if !ok {
			l = cache.LinkStatus{From: MemberParty(a), To: MemberParty(b), PeerID: b.ID, Protocol: "mesh", Regions: []string{}}
		}
		v.st.Links = append(v.st.Links, l)
		return
	}
	v.st.Missing = append(v.st.Missing, cache.MissingLink{From: MemberParty(a), To: MemberParty(b),
		Reason: v.missingReason(a, b, ra, rb, aSays, bSays, aKnown, bKnown)})
}

// missingReason explains why a and b have no link. It prefers the reason that one of them reports.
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
		why = "neither end has reported: both are disconnected from the hosts that were asked"
	default:
		why = "not linked yet"
	}
	for _, m := range []cache.Member{a, b} {
		if m.Stale {
			name := m.Addr
			if m.Service != "" {
				name = textfmt.Host(m.Host + "/" + m.Service)
			}
			why += fmt.Sprintf("; %s was last heard at %s", name, m.Heard.Format("15:04:05"))
		}
	}
	return why
}

// MemberParty converts a member into a cache.Party, which describes one end of a link.
func MemberParty(m cache.Member) cache.Party {
	return cache.Party{Host: m.Host, Service: m.Service, Endpoint: m.Endpoint, Addr: m.Addr, PID: m.PID}
}
