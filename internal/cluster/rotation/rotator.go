// SPDX-License-Identifier: Apache-2.0

package rotation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/secret"
)

const (
	frameSecret mesh.FrameType = 80 // carries the sender's rotation state

	// reconcileInterval is how often a pending rotation rechecks the host list, and how often a
	// failed write is retried.
	reconcileInterval = 250 * time.Millisecond
	// idleInterval is how often a node looks for a rotation that another service of its machine has stored.
	idleInterval = time.Second
)

// Config connects a Rotator with its node.
type Config struct {
	Ring   *secret.Ring // must already have Record.Resolve as its override
	Record Record
	Save   func(file []byte) error // stores the encoded Record; nil if the node has no state directory
	// Others returns the peers that a rotation must reach, in addition to the linked peers. The second
	// result is true if this node may be the first to start a phase. With a list of hosts, only the
	// primary may, because its list is the most recent.
	Others func() (hosts []Host, leads bool)
	// Forget makes the node stop expecting the services of a host.
	Forget  func(host string)
	Machine Machine // nil if the node is not a service
	// Lights holds the light hosts that earlier processes were linked with. SaveLights stores them,
	// and is nil if Save is.
	Lights     []string
	SaveLights func(names []string) error
}

// A Host is a peer that a rotation must reach.
type Host struct {
	Name    string       // HOST/SERVICE, or an address if the name is unknown
	Process cache.NodeID // 0 for a peer that is known to be unlinked
	// Dismissed is set if a takeover has removed the host, and the operator has not removed it since.
	Dismissed bool
}

// A Rotator runs secret rotation for one endpoint. It is safe for concurrent use.
type Rotator struct {
	config  Config
	mesh    *mesh.Mesh
	stateOf func(*mesh.Link) *linkState
	wake    chan struct{}
	begins  chan beginRequest // carries requests from Begin to run

	own atomic.Pointer[localState] // this host's rotation state; only the run goroutine replaces it

	// reached maps each peer's name to the new secret that it has reported. It is kept apart from
	// the links, because a peer may disconnect before the rotation ends.
	reached sync.Map

	neighbours neighbourWatch
	lights     lightHosts
}

type beginRequest struct {
	excluded []string
	answer   chan error
}

// A localState holds the Record that this host has stored, and the error that keeps it from storing
// a newer Record, if any.
type localState struct {
	Record
	problem string
}

// A peerReport is the content of the last frame received from a peer.
type peerReport struct {
	state
	problem  string
	volatile bool
	behind   []cache.AwaitedHost
}

type linkState struct {
	mu       sync.Mutex // guards received
	received peerReport

	sent string // the last frame sent; used only by run
}

func (s *linkState) report() peerReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.received
}

// New creates a Rotator and registers it with m. The mesh must not be running yet, and its Config
// must have Rotates set.
func New(m *mesh.Mesh, c Config) *Rotator {
	r := &Rotator{config: c, mesh: m, wake: make(chan struct{}, 1), begins: make(chan beginRequest)}
	r.own.Store(&localState{Record: c.Record})
	r.lights.names.Store(&c.Lights)
	r.stateOf = mesh.PerLink(m, func(*mesh.Link) *linkState { return new(linkState) })
	m.Handle(mesh.Frame{Type: frameSecret, Name: "secret", Needs: cache.WitnessPeer, Receive: r.receive})
	m.On.LinkUp.Add(func(l *mesh.Link) { sleep.Wake(r.wake) })
	m.AddTask(r.run)
	// Catch up with a rotation that this service has missed, before the old secret can admit a peer.
	r.followMachine()
	r.publish()
	return r
}

func (r *Rotator) receive(l *mesh.Link, p *mesh.Payload) error {
	m, s, err := decode([]byte(p.Rest))
	if err != nil {
		return mesh.ProtocolErrorf("a secret frame: %v", err)
	}
	// Keep the link open when the old secret ends. While it was reconnecting, writes to cache regions
	// would not wait for this peer.
	r.config.Ring.Prove(l.Conn(), s.valid())
	if s.isPending() {
		r.reached.Store(nameOf(l), s.newSecret)
	}
	for i, b := range m.Behind {
		m.Behind[i] = cache.AwaitedHost{Name: mesh.Clean(b.Name, mesh.MaxName), Why: mesh.Clean(b.Why, mesh.MaxReason)}
	}
	peer := r.stateOf(l)
	peer.mu.Lock()
	peer.received = peerReport{s, mesh.Clean(m.Problem, mesh.MaxReason), m.Volatile, m.Behind}
	peer.mu.Unlock()
	sleep.Wake(r.wake)
	return nil
}

// record returns this host's Record, or the zero Record if the operator has since replaced all
// configured secrets by hand.
func (r *Rotator) record() Record {
	if own := r.own.Load(); own.appliesTo(r.config.Ring.Configured()) {
		return own.Record
	}
	return Record{}
}

// links returns the links whose peers are allowed to receive the state s.
func (r *Rotator) links(s *state) []*mesh.Link {
	return slices.DeleteFunc(r.mesh.MemberList().Links(), func(l *mesh.Link) bool { return !l.Permits(frameSecret) || s.excludes(nameOf(l)) })
}

// run makes all changes to the rotation state. They run one at a time on this goroutine, because
// each waits for the disk.
func (r *Rotator) run(ctx context.Context) error {
	due := time.After(0)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.wake:
		case <-due:
		case request := <-r.begins:
			r.catchUp()
			r.followMachine()
			request.answer <- r.begin(request.excluded)
		}
		r.catchUp()
		r.followMachine()
		r.advance(ctx)
		r.announce()
		r.forgetDeparted()
		r.noteLights()
		switch own := r.record(); {
		case own.isPending(), r.own.Load().problem != "", len(r.neighbours.behind()) > 0:
			due = time.After(reconcileInterval)
		case r.config.Machine != nil, len(own.departed) > 0:
			due = time.After(sleep.Aligned(idleInterval))
		default:
			due = nil
		}
	}
}

// catchUp adopts the latest rotation that any peer has reported, if it is later than this host's. It
// ignores a state that has no secret in common with this host. Such a state is left over from before
// the operator replaced the secret with "lateral keygen".
func (r *Rotator) catchUp() {
	own, inForce := r.record(), r.config.Ring.Secrets()
	latest := own.state
	for _, l := range r.links(&own.state) {
		theirs := r.stateOf(l).report().state
		related := slices.ContainsFunc(theirs.valid(), func(s secret.Secret) bool { return slices.Contains(inForce, s) })
		// Only advance changes the phase of this host's own rotation. The generations can differ if
		// the two nodes have taken that rotation from other services.
		if own.phase != 0 && theirs.newSecret == own.newSecret {
			generation := theirs.generation
			theirs = own.state
			theirs.generation = generation
		}
		if l.Rotates() && related && theirs.compare(&latest) > 0 {
			latest = theirs
		}
	}
	if latest.compare(&own.state) > 0 {
		r.noteFailure(r.adopt(latest))
	}
}

// advance moves a pending rotation to its next phase once all peers have reported the current phase.
// A node that does not lead also waits until some peer has started the next phase. That peer's word
// alone is not enough, because a service that has missed the rotation skips to its end.
func (r *Rotator) advance(ctx context.Context) {
	for {
		own := r.record()
		r.watchNeighbours(ctx, &own)
		if !own.isPending() {
			return
		}
		next := own.next()
		hosts, leads := r.config.Others()
		isAhead := func(l *mesh.Link) bool { return r.stateOf(l).report().hasReached(&next) }
		if !leads && !slices.ContainsFunc(r.links(&own.state), isAhead) || len(r.awaited(&own, hosts)) > 0 {
			return
		}
		// Report this phase before the next, because a peer needs that report to advance.
		r.announce()
		if err := r.adopt(next); err != nil {
			r.noteFailure(err)
			return
		}
	}
}

// hasReached reports whether the peer is in the rotation s, in the same phase or a later one.
func (p peerReport) hasReached(s *state) bool {
	return p.newSecret == s.newSecret && p.phase >= s.phase
}

// adopt stores s on disk, and then starts using its secrets.
func (r *Rotator) adopt(s state) error {
	return r.store(r.record().with(s, r.config.Ring.Configured()))
}

func (r *Rotator) store(next Record) error {
	next.host = r.mesh.Config().Host
	if r.config.Save != nil {
		if err := r.config.Save(next.encode()); err != nil {
			return fmt.Errorf("the new secret cannot be stored: %w", err)
		}
	}
	before := r.config.Ring.Fingerprints()
	r.config.Ring.Override(next.Resolve)
	r.own.Store(&localState{Record: next})
	r.publish()
	if now := r.config.Ring.Fingerprints(); !slices.Equal(now, before) {
		r.mesh.Config().Logger.Info("the cluster's secrets have changed", "fingerprints", now)
	}
	return nil
}

func (r *Rotator) noteFailure(err error) {
	own := r.own.Load()
	if err != nil && err.Error() != own.problem {
		r.mesh.Config().Logger.Error("the rotation of the secret is delayed; retrying", "error", err)
		r.own.Store(&localState{own.Record, err.Error()})
	}
}

// announce sends this host's state to each peer that has not been sent it yet. It sends nothing
// before the first rotation.
func (r *Rotator) announce() {
	own, problem := r.record(), r.own.Load().problem
	if own.phase == 0 && problem == "" {
		return
	}
	m := messageOf(&own.state)
	m.Problem, m.Volatile = problem, r.config.Save == nil
	if own.phase == ended {
		m.Behind = r.neighbours.awaited(&own.state)
		m.Behind = m.Behind[:min(len(m.Behind), maxBehind)]
	}
	text := m.encode()
	for _, l := range r.links(&own.state) {
		if peer := r.stateOf(l); whyUnable(l, &own.state) == "" && peer.sent != string(text) {
			peer.sent = string(text)
			l.Out.SendUrgent([][]byte{mesh.AppendFrame(nil, frameSecret, text)})
		}
	}
}

// awaited returns the expected peers that are not linked, the linked peers that have not yet reported
// this host's phase, and the services that lag behind on this machine or on a peer's.
func (r *Rotator) awaited(own *Record, hosts []Host) []cache.AwaitedHost {
	list, links := r.neighbours.awaited(&own.state), r.links(&own.state)
	for _, h := range hosts {
		isLinked := slices.ContainsFunc(links, func(l *mesh.Link) bool { return l.Member().Node() == h.Process })
		switch {
		case h.Dismissed && own.isPending():
			list = append(list, cache.AwaitedHost{Name: h.Name, Why: "a takeover has removed it, and it has not rejoined"})
		case !h.Dismissed && !isLinked && !own.excludes(h.Name) && !own.hasDeparted(h):
			list = append(list, cache.AwaitedHost{Name: h.Name, Why: "it is not linked"})
		}
	}
	for _, l := range links {
		switch theirs, why := r.stateOf(l).report(), whyUnable(l, &own.state); {
		case why != "":
			list = append(list, cache.AwaitedHost{Name: nameOf(l), Why: why})
		case !theirs.hasReached(&own.state):
			list = append(list, cache.AwaitedHost{Name: nameOf(l), Why: theirs.problem})
		case own.phase == ended:
			list = append(list, theirs.behind...)
		}
	}
	// Of several entries for one service, keep one that gives a reason.
	slices.SortFunc(list, func(a, b cache.AwaitedHost) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(b.Why, a.Why))
	})
	return slices.CompactFunc(list, func(a, b cache.AwaitedHost) bool { return a.Name == b.Name })
}

// Reasons why a node cannot take part in a rotation.
const (
	WhyOpen   = "it allows unauthenticated peers"
	WhyTooOld = "it runs an older release"
)

// whyUnable returns why the state s must not be sent on a link, or "". An older release would pass
// the new secret on to the excluded hosts.
func whyUnable(l *mesh.Link, s *state) string {
	switch {
	case !l.Rotates():
		return WhyOpen
	case s.isPending() && s.machineWide && l.SecretStore() == "":
		return WhyTooOld
	}
	return ""
}

func nameOf(l *mesh.Link) string { return l.Party().Host + "/" + l.Party().Service }

// Begin starts a rotation to a newly generated secret, which is withheld from the excluded hosts. If a
// rotation is already pending, Begin replaces it only if a newly excluded host may know its secret.
// In a cluster with a list of hosts, only a listed host may call Begin.
func (r *Rotator) Begin(ctx context.Context, excluded []string) error {
	request := beginRequest{excluded, make(chan error, 1)}
	select {
	case r.begins <- request:
		return <-request.answer
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (r *Rotator) begin(excluded []string) error {
	if names := r.Dismissed(); len(names) > 0 {
		return errors.New("it would lock out " + strings.Join(textfmt.Redis.Names(names), ", ") + ", which may not know of the takeover, and could serve as a second cluster")
	}
	own := r.record()
	if own.isPending() {
		excluded = union(own.excluded, excluded)
		if len(excluded) == len(own.excluded) {
			return nil
		}
	}
	s := state{generation: own.generation, phase: offered, newSecret: secret.New(), old: r.config.Ring.Secrets(),
		machineWide: true, excluded: union(excluded, r.removedPeers())}
	if len(s.old) >= maxSecrets || len(s.excluded) > maxExcluded {
		return errors.New("too many hosts have been removed during one rotation; let it finish first")
	}
	for _, l := range r.links(&s) {
		if why := whyUnable(l, &s); why != "" {
			return errors.New(textfmt.Host(nameOf(l)) + " cannot accept a new secret: " + why)
		}
	}
	// The other services of this machine follow only a rotation that is later than their own.
	for _, theirs := range r.machineRecords() {
		s.generation = max(s.generation, theirs.generation)
	}
	s.generation++
	return r.adopt(s)
}

// ForInvitations returns the valid secrets. The first is the secret that will remain valid after a
// pending rotation.
func (r *Rotator) ForInvitations() []secret.Secret {
	return r.record().ForInvitations(r.config.Ring.Configured())
}

func (r *Rotator) ownName() string { return r.mesh.Config().Host + "/" + r.mesh.Config().Service }

// holdersOf returns the names of this node and of the peers that have reported the given secret as
// their new secret.
func (r *Rotator) holdersOf(fresh secret.Secret) []string {
	names := []string{r.ownName()}
	for name, reported := range r.reached.Range {
		if reported == fresh {
			names = append(names, name.(string))
		}
	}
	for _, l := range r.mesh.MemberList().Links() {
		if r.stateOf(l).report().newSecret == fresh {
			names = append(names, nameOf(l))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Status returns the progress of the latest rotation, or nil if there has been none.
func (r *Rotator) Status() *cache.Rotation {
	own, problem := r.record(), r.own.Load().problem
	if own.phase == 0 && problem == "" {
		return nil
	}
	hosts, _ := r.config.Others()
	st := &cache.Rotation{Pending: own.isPending(), Problem: problem, Awaited: r.awaited(&own, hosts), Excluded: own.excluded,
		Departed: r.Departed(), MachineWide: own.machineWide}
	if own.phase != 0 {
		st.Fingerprint, st.Reached = own.newSecret.Fingerprint(), r.holdersOf(own.newSecret)
	}
	if r.config.Save == nil {
		st.Volatile = append(st.Volatile, r.ownName())
	}
	for _, l := range r.links(&own.state) {
		if r.stateOf(l).report().volatile {
			st.Volatile = append(st.Volatile, nameOf(l))
		}
	}
	slices.Sort(st.Volatile)
	return st
}
