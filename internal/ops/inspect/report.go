// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"context"
	"fmt"
	"slices"

	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// A Report is the state of the mesh, as the services on this host see it. Its JSON form is the
// output of lateral mesh --json.
type Report struct {
	cache.MeshStatus
	Healthy     bool           `json:"healthy"`                // copied from Status
	OneHost     bool           `json:"one_host,omitempty"`     // no other host has been heard
	Wanted      int            `json:"nodes_wanted,omitempty"` // the minimum number of nodes, from --nodes
	Services    []Service      `json:"services"`               // the services that were queried
	Groups      []health.Group `json:"groups"`
	Replicated  []Replicated   `json:"seen"`            // how far replication has progressed, for each endpoint on this host
	Replication []Replication  `json:"order,omitempty"` // one for each service that has databases

	Problems []health.Problem `json:"problems,omitempty"` // all problems found in the services' status

	// Status is the health of the whole cluster. It is nil until Evaluate is called.
	Status *health.Status `json:"-"`
	Nouns  textfmt.Nouns  `json:"-"`

	answers       []Answer
	changing      bool // AllowChange has accepted the faults as part of a rolling change
	unsettled     bool // some problem makes lateral mesh fail; see health.Condition.Unsettled
	linksComplete bool // no link, node or answer is missing
	restarted     bool // a service has started recently; see justStarted
	unready       bool // at least one service is not ready
	allStandalone bool // all nodes are standalone
	refusesPeers  bool // a neighbour was refused in the last few minutes
}

// AllReady reports whether every service that answered is ready.
func (r *Report) AllReady() bool { return !r.unready }

// A Service identifies a service on this host that was queried.
type Service struct {
	Host    string `json:"host,omitempty"`
	Service string `json:"service"`
	PID     int    `json:"pid,omitempty"`
	Error   string `json:"error,omitempty"` // why it did not answer
}

// Survey queries the services for their status and merges the answers. The report is incomplete if
// fewer than wanted nodes are known.
func Survey(ctx context.Context, cs []*web.Client, wanted int) *Report {
	return Merge(Ask(ctx, cs), wanted)
}

// HostOf returns the answers of a host's services as the input for the health conditions.
func HostOf(answers []Answer, wanted int) *health.Cluster {
	unanswered := map[string]error{}
	for _, a := range answers {
		if a.Err != nil {
			unanswered[a.Client.Service] = a.Err
		}
	}
	return health.OfHost(Statuses(answers), unanswered, wanted)
}

// Notes describes the remote tiers and the Java peers of the nodes.
func Notes(nodes []cache.Status) (notes []string) {
	for _, n := range nodes {
		notes = append(notes, remoteTiers(n)...)
	}
	return append(notes, javaLimits(nodes)...)
}

// Merge builds a report from the answers of services.
func Merge(answers []Answer, wanted int) *Report {
	nodes, host := Statuses(answers), HostOf(answers, wanted)
	r := &Report{MeshStatus: host.Mesh(), Groups: host.Groups(), Wanted: wanted, Services: []Service{}, answers: answers}
	r.Notes = append(r.Notes, Notes(nodes)...)
	r.Replication, r.Nouns = replications(nodes), health.NounsOf(nodes...)
	r.allStandalone = health.AllStandalone(nodes)
	r.OneHost, r.refusesPeers = health.OnOneHost(nodes...), refusesNeighbours(nodes)
	r.linksComplete, r.restarted = len(r.Missing) == 0, justStarted(nodes)
	for _, p := range host.Problems() {
		r.addProblem(p)
	}
	for _, a := range answers {
		if a.Err != nil {
			r.Services = append(r.Services, Service{Service: a.Client.Service, Error: a.Err.Error()})
			continue
		}
		r.Services = append(r.Services, Service{Host: a.Status.Host, Service: a.Status.Service, PID: a.Status.PID})
		for _, e := range a.Status.Endpoints {
			r.Notes = append(r.Notes, lossNotes(&a.Status, &e)...)
		}
	}
	r.Replicated = ReplicatedOf(nodes)
	return r
}

// addProblem adds p to the report. If p makes a service unready, or makes lateral mesh fail without
// being a fault, addProblem also updates the report's state and notes, because MeshStatus does not
// cover those problems.
func (r *Report) addProblem(p health.Problem) {
	r.Problems = append(r.Problems, p)
	c := p.Condition()
	if c.Unready != "" {
		r.unready = true
		r.Notes = append(r.Notes, r.nodeOf(p)+" is not ready: "+p.Reason().String())
	}
	if c.Unsettled {
		r.Complete, r.unsettled = false, true
		r.Notes = append(r.Notes, p.Text)
	}
	if p.Code == health.TooFewNodes || p.Code == health.NoAnswer {
		r.linksComplete = false
	}
}

// Summary returns the report as one line.
func (r *Report) Summary() string {
	if r.Complete {
		return r.Nouns.Either("mesh complete: ", "cluster complete: ") + r.Counts()
	}
	return r.Nouns.Either("mesh incomplete: ", "cluster incomplete: ") + r.Counts()
}

// Counts formats the numbers of links, nodes and faults.
func (r *Report) Counts() string {
	// Only Java nodes are connected. Links to them are not counted, so omit "0 of 0 links".
	if r.Expected == 0 && r.JavaNodes > 0 {
		return r.nodesText() + r.faultsText()
	}
	return fmt.Sprintf("%d of %d links, %s%s", r.Present, r.Expected, r.nodesText(), r.faultsText())
}

// hint returns advice on what to do if links or nodes are missing, or "" if there is none.
func (r *Report) hint() string {
	switch {
	case r.allStandalone: // the line about a standalone node already says how to add a host
		return ""
	case r.Complete && r.refusesPeers:
		return "refused neighbours are not counted. If they should be peers: lateral doctor"
	case r.Complete && r.Nodes+r.JavaNodes == 1 && r.Expected == 0:
		return "only this " + r.Nouns.Node() + " is known. If there should be others: lateral doctor"
	case r.Complete && r.OneHost:
		return "this host only: no peer on another host is known. If there should be one: lateral doctor"
	case slices.ContainsFunc(r.Faults, func(f cache.Fault) bool { return f.Kind == health.HostMissing }):
		return "start the host that is down, or run lateral doctor on both hosts. If it is permanently gone: lateral remove HOST"
	case r.Complete, r.linksComplete:
		return ""
	}
	return "to find the cause, run lateral doctor on both ends of the missing link"
}

func refusesNeighbours(nodes []cache.Status) bool {
	return slices.ContainsFunc(nodes, func(n cache.Status) bool {
		return slices.ContainsFunc(n.Endpoints, func(e cache.EndpointStatus) bool { return len(e.Security.Strangers) > 0 })
	})
}

// nodesText formats the number of known nodes, compared with the wanted number if there are too
// few.
func (r *Report) nodesText() string {
	known := r.Nodes + r.JavaNodes
	text := console.Count(known, r.Nouns.Node())
	if known < r.Wanted {
		text = fmt.Sprintf("%d of %s", known, console.Count(r.Wanted, r.Nouns.Node()))
	}
	if r.JavaNodes > 0 {
		text += fmt.Sprintf(" (%d Java)", r.JavaNodes)
	}
	if r.Complete && r.OneHost && !r.allStandalone {
		text += "; no other host was heard"
	}
	return text
}

// Replicated says how far replication has progressed for an endpoint on this host. Stable is the
// time up to which all members have received all changes.
type Replicated struct {
	Name   string             `json:"name"`
	Stable cache.StableStatus `json:"stable"`
}

// ReplicatedOf returns the progress of each endpoint that accepts peers.
func ReplicatedOf(nodes []cache.Status) (list []Replicated) {
	for _, n := range nodes {
		for _, e := range n.Endpoints {
			if !e.Standalone {
				list = append(list, Replicated{Name: n.Host + "/" + n.Service + " " + e.Endpoint, Stable: e.Stable})
			}
		}
	}
	return list
}

// nodeOf returns the display name of the node that has the problem p: the host for Redis users, and
// otherwise the service.
func (r *Report) nodeOf(p health.Problem) string {
	if r.Nouns == textfmt.Redis && p.Host != "" {
		return r.Nouns.Name(p.Host + "/" + p.Service)
	}
	return "service " + p.Service
}
