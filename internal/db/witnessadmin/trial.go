// SPDX-License-Identifier: Apache-2.0

package witnessadmin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/arbiter"
)

// This file tests a URL before it is stored. An address such as 127.0.0.1 may lead each host to a different server. So
// the hosts first compare their servers without writing anything, because those servers may replicate to each other.
// Each host then writes a test row, and reads the row of another host.

// The layouts of the frames, which are sent only to hosts whose heartbeats have the field knows_arbiter:
//
//	81 sql-test    JSON of a step
//	82 sql-tested  JSON of a stepResult
const (
	frameTest   mesh.FrameType = 81
	frameTested mesh.FrameType = 82
)

const (
	maxURL     = 4 << 10
	maxProblem = 2 << 10 // enough for an error that contains the SQL to run

	// stepTimeout limits one host's step, including its connection. answerTimeout also allows for the link.
	stepTimeout   = 8 * time.Second
	answerTimeout = stepTimeout + 2*time.Second
)

// The actions of a step. These are wire values.
const (
	identify  = "identify"
	writeRow  = "write"
	readRow   = "read"
	deleteRow = "delete"
)

// A step is one action of one host on a test row.
type step struct {
	Number  uint64 `json:"number"`
	URL     string `json:"url"`
	Row     string `json:"row"` // as in Setting
	Action  string `json:"action"`
	TestRow string `json:"test_row"` // both the name and the value of the test row
	// Instance is the server that the earlier steps have reached, or "". On another server, the step does nothing.
	Instance string `json:"instance,omitempty"`
}

type stepResult struct {
	Number  uint64 `json:"number"`
	Found   bool   `json:"found,omitempty"` // readRow has found the test row
	Problem string `json:"problem,omitempty"`

	Instance string        `json:"instance,omitempty"` // see Store.Instance
	Route    arbiter.Route `json:"route,omitzero"`
	Local    bool          `json:"local,omitempty"` // Route.Local, which the JSON of a Route lacks
}

// Findings lists what an operator should know about a URL that has passed the test.
type Findings struct {
	Server     string `json:"server"`            // the URL without the password
	OnHost     string `json:"on_host,omitempty"` // the name of the host whose machine runs the server
	Pooled     bool   `json:"pooled,omitempty"`
	SharesPool bool   `json:"shares_pool,omitempty"`
}

// A trial is one test of a URL.
type trial struct {
	admin   *Admin
	setting Setting
	// The first answer names the server that every later step must reach. Each step has a new connection, so this also
	// tends to reveal a load balancer that alternates between servers.
	instance, firstHost string
}

const adviseOneServer = "use an address that means the same server on all hosts"

// testHosts checks that all hosts reach the same server, can write to it, and see each other's writes.
func (a *Admin) testHosts(ctx context.Context, s Setting, hosts []replication.HostState) (Findings, error) {
	t, found := &trial{admin: a, setting: s}, Findings{Server: s.Server}
	for _, h := range hosts {
		if _, err := t.run(ctx, h, identify, 0); err != nil {
			return found, err
		}
	}
	// The hosts take turns, so that only the first host has to create the table.
	for i, h := range hosts {
		if _, err := t.run(ctx, h, writeRow, i); err != nil {
			return found, err
		}
		defer t.run(ctx, h, deleteRow, i) // a test row that remains does no harm
	}
	var routes []arbiter.Route
	for i, reader := range hosts {
		writer := (i + 1) % len(hosts)
		result, err := t.run(ctx, reader, readRow, writer)
		if err != nil {
			return found, err
		}
		if !result.Found {
			return found, fmt.Errorf("%s does not see the test row that %s has written, so the URL leads them to different servers; %s",
				textfmt.Host(reader.Name), textfmt.Host(hosts[writer].Name), adviseOneServer)
		}
		result.Route.Local = result.Local
		routes = append(routes, result.Route)
		found.Pooled, found.SharesPool = found.Pooled || result.Route.Pooled, found.SharesPool || result.Route.SharesPool
	}
	if i := onlyServerMachine(routes[0], routes[1]); i >= 0 && len(hosts) == 2 {
		found.OnHost = hosts[i].Name
	}
	return found, nil
}

// run runs a step on the given host, with the test row of the numbered writer. An error says which host has failed.
func (t *trial) run(ctx context.Context, h replication.HostState, action string, writer int) (result stepResult, err error) {
	s := step{URL: t.setting.URL, Row: t.setting.Row, Action: action, TestRow: fmt.Sprintf("%s-%d", t.setting.Row, writer), Instance: t.instance}
	if h.Self {
		result = t.admin.runHere(ctx, s)
	} else {
		result, err = t.admin.askPeer(ctx, h, s)
	}
	name := textfmt.Host(h.Name)
	switch {
	case err != nil:
		return result, fmt.Errorf("%s %w", name, err)
	case result.Problem != "":
		return result, fmt.Errorf("%s cannot use the SQL server: %s", name, mesh.Clean(result.Problem, maxProblem))
	case t.instance == "":
		t.instance, t.firstHost = result.Instance, name
	case result.Instance == "", result.Instance == t.instance:
	case name == t.firstHost:
		return result, fmt.Errorf("the URL leads %s to different servers from one connection to the next; use an address that always means the same server", name)
	default:
		return result, fmt.Errorf("the URL leads %s and %s to different servers, and it is not enough that they replicate to each other; %s", t.firstHost, name, adviseOneServer)
	}
	return result, nil
}

// runHere runs a step on a connection of its own, so that a witness that is in use is not disturbed.
func (a *Admin) runHere(ctx context.Context, s step) stepResult {
	result := stepResult{Number: s.Number}
	store, _, err := a.openStore(s.URL, s.Row)
	if err == nil {
		defer store.Close()
		ctx, cancel := context.WithTimeout(ctx, stepTimeout)
		defer cancel()
		err = s.run(ctx, store, &result)
		if errors.Is(err, context.DeadlineExceeded) {
			err = fmt.Errorf("it has not answered within %v; check its address, and the firewall", stepTimeout)
		}
	}
	if err != nil {
		result.Problem = mesh.Clean(err.Error(), maxProblem)
	}
	return result
}

func (s step) run(ctx context.Context, store Store, result *stepResult) (err error) {
	if result.Instance, err = store.Instance(ctx); err != nil || (s.Instance != "" && s.Instance != result.Instance) {
		return err
	}
	switch s.Action {
	case identify:
		return nil
	case writeRow:
		return store.WriteTestRow(ctx, s.TestRow, s.TestRow)
	case deleteRow:
		return store.DeleteTestRow(ctx, s.TestRow)
	case readRow:
		// Reading the cluster's row also asks the server for its identity, which may need further privileges.
		if _, err := store.Read(ctx); err != nil {
			return err
		}
		value, err := store.ReadTestRow(ctx, s.TestRow)
		result.Route, _ = store.Inspect() // the login has just succeeded
		result.Found, result.Local = value == s.TestRow, result.Route.Local
		return err
	}
	return errors.New("this release does not know the test")
}

var errNotConnected = errors.New("is not connected")

// askPeer sends a step to another host, and waits for the result. An error continues a sentence about that host.
func (a *Admin) askPeer(ctx context.Context, h replication.HostState, s step) (stepResult, error) {
	answers := make(chan mesh.Response[stepResult], 1)
	s.Number = a.requests.Open(answers)
	defer a.requests.Close(s.Number)
	text, _ := json.Marshal(s) // strings cannot fail
	if l := a.linkTo(h); l == nil || !a.requests.Expect(l, s.Number) || !l.Send(frameTest, text) {
		return stepResult{}, errNotConnected
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	select {
	case <-ctx.Done():
		return stepResult{}, errors.New("has not answered")
	case answer := <-answers:
		if answer.Lost != nil {
			return stepResult{}, errNotConnected
		}
		return answer.Value, nil
	}
}

// linkTo returns the link to another host, or nil.
func (a *Admin) linkTo(h replication.HostState) *mesh.Link {
	links := a.config.Mesh.MemberList().Links()
	if i := slices.IndexFunc(links, func(l *mesh.Link) bool { return l.Member().Node() == h.Process }); i >= 0 {
		return links[i]
	}
	return nil
}

func (a *Admin) handleFrames() {
	a.config.Mesh.Handle(
		mesh.Frame{Type: frameTest, Name: "sql-test", Needs: cache.WitnessPeer, Receive: a.receiveStep},
		mesh.Frame{Type: frameTested, Name: "sql-tested", Needs: cache.WitnessPeer, Receive: a.receiveResult},
	)
}

func (a *Admin) receiveStep(l *mesh.Link, p *mesh.Payload) error {
	var s step
	if err := p.JSON(&s); err != nil {
		return err
	}
	a.config.Mesh.Go(func(ctx context.Context) {
		text, _ := json.Marshal(a.runHere(ctx, s)) // strings cannot fail
		l.Send(frameTested, text)
	})
	return nil
}

func (a *Admin) receiveResult(l *mesh.Link, p *mesh.Payload) error {
	var result stepResult
	if err := p.JSON(&result); err != nil {
		return err
	}
	a.requests.Deliver(l, result.Number, result)
	return nil
}

// The rest of this file finds out whether the SQL server runs on the machine of one of the two hosts.

// A locatedStore compares the address of its server with the addresses of the hosts. A host in a container does not
// know its machine's address, but the other host does.
type locatedStore struct {
	Store
	admin *Admin
}

func (s *locatedStore) Inspect() (arbiter.Route, error) {
	route, err := s.Store.Inspect()
	if server := s.Address(); server.IsValid() && !route.Local {
		for _, h := range s.admin.config.Replicator.Views.Hosts() {
			if h.Listed && !h.Ephemeral && !h.Witness && slices.Contains(s.admin.addressesOf(h), server) {
				route.Local, route.AtPeer = route.Local || h.Self, route.AtPeer || !h.Self
			}
		}
	}
	return route, err
}

// addressesOf returns the IP addresses under which a host is known.
func (a *Admin) addressesOf(h replication.HostState) (ips []netip.Addr) {
	addresses := slices.Clone(h.Addrs)
	if l := a.linkTo(h); l != nil {
		addresses = append(addresses, l.RemoteAddr().String()) // the other addresses may be names
	}
	for _, address := range addresses {
		if parsed, err := netip.ParseAddrPort(address); err == nil {
			ips = append(ips, parsed.Addr().Unmap())
		}
	}
	return ips
}

// serverMachines reports for each of two hosts whether its machine runs the server, or a proxy in front of it.
func serverMachines(a, b arbiter.Route) [2]bool {
	// Each host has a proxy of its own, and the server's description fits only one of the machines.
	if a.Local && b.Local && a.RunsHere != b.RunsHere {
		return [2]bool{a.RunsHere, b.RunsHere}
	}
	return [2]bool{a.Local || b.AtPeer, b.Local || a.AtPeer}
}

// onlyServerMachine returns the index of the one host whose machine runs the server, or -1.
func onlyServerMachine(a, b arbiter.Route) int {
	if machines := serverMachines(a, b); machines[0] != machines[1] {
		return slices.Index(machines[:], true)
	}
	return -1
}
