// SPDX-License-Identifier: Apache-2.0

package rotation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/role"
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
)

// Config connects a Rotator with its node.
type Config struct {
	Ring   *secret.Ring // must already have Record.Resolve as its override
	Record Record
	Save   func(file []byte) error // stores the encoded Record; nil if the node has no state directory
	// Others returns the other hosts in the cluster's host list. The second result is true if this
	// host is the primary, whose list is the most recent.
	Others func() (hosts []Host, leads bool)
}

// A Host is an entry in the list of hosts.
type Host struct {
	Name    string
	Process cache.NodeID
}

// A Rotator runs secret rotation for one endpoint. It is safe for concurrent use.
type Rotator struct {
	config  Config
	mesh    *mesh.Mesh
	stateOf func(*mesh.Link) *linkState
	wake    chan struct{}
	begins  chan chan error // carries requests from Begin to run

	own atomic.Pointer[localState] // this host's rotation state; only the run goroutine replaces it

	// reached maps each peer's name to the new secret that it has reported. It is kept apart from
	// the links, because the end of a rotation closes them.
	reached sync.Map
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
	r := &Rotator{config: c, mesh: m, wake: make(chan struct{}, 1), begins: make(chan chan error)}
	r.own.Store(&localState{Record: c.Record})
	r.stateOf = mesh.PerLink(m, func(*mesh.Link) *linkState { return new(linkState) })
	m.Handle(mesh.Frame{Type: frameSecret, Name: "secret", Needs: role.Witness, Receive: r.receive})
	m.On.LinkUp.Add(func(l *mesh.Link) { sleep.Wake(r.wake) })
	m.AddTask(r.run)
	return r
}

func (r *Rotator) receive(l *mesh.Link, p *mesh.Payload) error {
	m, s, err := decode([]byte(p.Rest))
	if err != nil {
		return mesh.ProtocolErrorf("a secret frame: %v", err)
	}
	if s.isPending() {
		r.reached.Store(nameOf(l), s.newSecret)
	}
	peer := r.stateOf(l)
	peer.mu.Lock()
	peer.received = peerReport{s, mesh.Clean(m.Problem, mesh.MaxReason), m.Volatile}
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

// links returns the links whose peers are allowed to receive the secret.
func (r *Rotator) links() []*mesh.Link {
	return slices.DeleteFunc(r.mesh.MemberList().Links(), func(l *mesh.Link) bool { return !l.Permits(frameSecret) })
}

// run makes all changes to the rotation state. They run one at a time on this goroutine, because
// each waits for the disk.
func (r *Rotator) run(ctx context.Context) error {
	var due <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.wake:
		case <-due:
		case answer := <-r.begins:
			r.catchUp()
			answer <- r.begin()
		}
		r.catchUp()
		r.advance()
		r.announce()
		due = nil
		if own := r.record(); own.isPending() || r.own.Load().problem != "" {
			due = time.After(reconcileInterval)
		}
	}
}

// catchUp adopts the most advanced rotation state that any peer has reported, if it is ahead of
// this host's. It ignores a state that has no secret in common with this host. Such a state is left
// over from before the operator replaced the secret with "lateral keygen".
func (r *Rotator) catchUp() {
	own, inForce := r.record(), r.config.Ring.Secrets()
	latest := own.state
	for _, l := range r.links() {
		theirs := r.stateOf(l).report().state
		related := slices.ContainsFunc(theirs.valid(), func(s secret.Secret) bool { return slices.Contains(inForce, s) })
		if l.Rotates() && related && theirs.compare(&latest) > 0 {
			latest = theirs
		}
	}
	if latest.compare(&own.state) > 0 {
		r.noteFailure(r.adopt(latest))
	}
}

// advance moves a pending rotation to its next phase if this host is the primary and all hosts have
// reported the current phase.
func (r *Rotator) advance() {
	for {
		own := r.record()
		if !own.isPending() {
			return
		}
		hosts, leads := r.config.Others()
		if !leads || len(r.awaited(&own.state, hosts)) > 0 {
			return
		}
		err := r.adopt(own.next())
		if err != nil {
			r.noteFailure(err)
			return
		}
	}
}

// adopt stores s on disk, and then starts using its secrets.
func (r *Rotator) adopt(s state) error {
	next := r.record().with(s, r.config.Ring.Configured())
	if r.config.Save != nil {
		if err := r.config.Save(next.encode()); err != nil {
			return fmt.Errorf("the new secret cannot be stored: %w", err)
		}
	}
	r.config.Ring.Override(next.Resolve)
	r.own.Store(&localState{Record: next})
	r.mesh.Config().Logger.Info("the cluster's secrets have changed", "fingerprints", r.config.Ring.Fingerprints())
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
	text := m.encode()
	for _, l := range r.links() {
		if peer := r.stateOf(l); l.Rotates() && peer.sent != string(text) {
			peer.sent = string(text)
			l.Out.SendUrgent([][]byte{mesh.AppendFrame(nil, frameSecret, text)})
		}
	}
}

// awaited returns the listed hosts that are not linked, and the linked peers that have not yet
// reported the state s.
func (r *Rotator) awaited(s *state, hosts []Host) (list []cache.AwaitedHost) {
	links := r.links()
	for _, h := range hosts {
		if !slices.ContainsFunc(links, func(l *mesh.Link) bool { return l.Member().Node() == h.Process }) {
			list = append(list, cache.AwaitedHost{Name: h.Name, Why: "it is not linked"})
		}
	}
	for _, l := range links {
		switch theirs := r.stateOf(l).report(); {
		case !l.Rotates():
			list = append(list, cache.AwaitedHost{Name: nameOf(l), Why: cannotRotate})
		case theirs.compare(s) < 0:
			list = append(list, cache.AwaitedHost{Name: nameOf(l), Why: theirs.problem})
		}
	}
	slices.SortFunc(list, func(a, b cache.AwaitedHost) int { return strings.Compare(a.Name, b.Name) })
	return list
}

const cannotRotate = "it allows unauthenticated peers"

func nameOf(l *mesh.Link) string { return l.Party().Host + "/" + l.Party().Service }

// Begin starts a rotation to a newly generated secret. It does nothing if a rotation is already
// pending. Only a host in the cluster's host list may call it.
func (r *Rotator) Begin(ctx context.Context) error {
	answer := make(chan error, 1)
	select {
	case r.begins <- answer:
		return <-answer
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (r *Rotator) begin() error {
	own := r.record()
	if own.isPending() {
		return nil
	}
	for _, l := range r.links() {
		if !l.Rotates() {
			return errors.New(textfmt.Host(nameOf(l)) + " cannot accept a new secret: " + cannotRotate)
		}
	}
	return r.adopt(state{generation: own.generation + 1, phase: offered, newSecret: secret.New(), old: r.config.Ring.Secrets()})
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
	for _, l := range r.links() {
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
	st := &cache.Rotation{Pending: own.isPending(), Problem: problem, Awaited: r.awaited(&own.state, hosts)}
	if own.phase != 0 {
		st.Fingerprint, st.Reached = own.newSecret.Fingerprint(), r.holdersOf(own.newSecret)
	}
	if r.config.Save == nil {
		st.Volatile = append(st.Volatile, r.ownName())
	}
	for _, l := range r.links() {
		if r.stateOf(l).report().volatile {
			st.Volatile = append(st.Volatile, nameOf(l))
		}
	}
	slices.Sort(st.Volatile)
	return st
}
