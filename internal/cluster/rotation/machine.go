// SPDX-License-Identifier: Apache-2.0

package rotation

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/secret"
)

// A Machine connects an endpoint with the other endpoints on its machine, in any service.
type Machine interface {
	// SecretDir returns the directory in which an endpoint without a state directory stores its Record, or "".
	SecretDir() string
	// Publish makes the endpoint's encoded Record available to the others. nil withdraws it.
	Publish(file []byte) error
	// Records returns the Records of the other endpoints, including stopped ones where possible.
	Records() []Record
	// Neighbours asks the running services which secrets their endpoints accept. It leaves out the
	// caller's own endpoint.
	Neighbours(ctx context.Context) []Neighbour
}

type machineKey struct{}

// WithMachine returns a context that makes a node rotate the secret together with the other services of
// its machine. The function is given the name of an endpoint.
func WithMachine(ctx context.Context, machine func(endpoint string) Machine) context.Context {
	return context.WithValue(ctx, machineKey{}, machine)
}

// MachineOf returns the Machine that WithMachine provides for an endpoint, or nil.
func MachineOf(ctx context.Context, endpoint string) Machine {
	if machine, ok := ctx.Value(machineKey{}).(func(string) Machine); ok {
		return machine(endpoint)
	}
	return nil
}

// A Neighbour is a running endpoint on the same machine.
type Neighbour struct {
	Host, Service string
	Secrets       []string // fingerprints of the secrets that it accepts
	Unable        string   // why it takes no part in rotations, such as WhyOpen; "" if it does
	Silent        bool     // its service has not answered, so only Service is known
}

func (r *Rotator) publish() {
	if r.config.Machine == nil {
		return
	}
	var file []byte
	if own := r.record(); own.phase != 0 {
		file = own.encode()
	}
	// The rotation waits for the other services in any case, so a failure only delays it.
	if err := r.config.Machine.Publish(file); err != nil {
		r.mesh.Config().Logger.Error("the other services of this machine cannot be given the new secret", "error", err)
	}
}

// machineRecords returns the Records of the other endpoints on this machine that share a secret with
// this endpoint.
func (r *Rotator) machineRecords() []Record {
	if r.config.Machine == nil {
		return nil
	}
	own := slices.Concat(r.config.Ring.Configured(), r.config.Ring.Secrets())
	return slices.DeleteFunc(r.config.Machine.Records(), func(theirs Record) bool {
		return theirs.host != r.mesh.Config().Host || !theirs.appliesTo(own)
	})
}

// followMachine starts the latest rotation of another service on this machine, if that rotation is later
// than this endpoint's.
func (r *Rotator) followMachine() {
	own, inForce := r.record(), r.config.Ring.Secrets()
	var latest Record
	for _, theirs := range r.machineRecords() {
		if theirs.supersedes(&own) && !slices.Contains(inForce, theirs.newSecret) && theirs.compare(&latest.state) > 0 {
			latest = theirs
		}
	}
	if latest.phase == 0 {
		return
	}
	s := state{generation: max(latest.generation, own.generation+1), phase: offered, newSecret: latest.newSecret,
		old: inForce[:min(len(inForce), maxSecrets-1)], machineWide: true, excluded: latest.excluded}
	// If this endpoint has also missed earlier rotations, the hosts that those excluded can still link with it.
	if !slices.Contains(latest.old, inForce[0]) {
		s.excluded = latest.departed
	}
	next := own.with(s, r.config.Ring.Configured())
	// A rotation stays in its first phase until all running services of the machine have the new secret.
	// If it has gone further, this service was stopped, and must not accept the old secret again.
	if latest.phase != offered {
		next = next.with(s.next().next(), r.config.Ring.Configured())
	}
	r.noteFailure(r.store(next))
}

// FollowMachine returns the secrets that a stopped service would have after its start, given its own secrets and the
// Records of its machine. The secret for invitations comes first.
func FollowMachine(own []secret.Secret, records []Record) []secret.Secret {
	var latest Record
	for _, theirs := range records {
		if theirs.machineWide && theirs.appliesTo(own) && theirs.compare(&latest.state) > 0 {
			latest = theirs
		}
	}
	if slices.Contains(own, latest.newSecret) {
		return own
	}
	return latest.ForInvitations(own)
}

// supersedes reports whether the rotation of another group is later than the one in own. The groups run
// through the phases independently, so the phase does not count.
func (r *Record) supersedes(own *Record) bool {
	if !r.machineWide || own.covers(r.newSecret) {
		return false
	}
	return r.covers(own.newSecret) || cmp.Or(cmp.Compare(r.generation, own.generation), cmp.Compare(r.newSecret.Text(), own.newSecret.Text())) > 0
}

// A laggard is a Neighbour that still accepts an old secret, or may do so.
type laggard struct {
	cache.AwaitedHost
	lacksNew bool // it takes part in rotations, but does not have the new secret yet
}

// A neighbourWatch holds the latest answers of the machine's services.
type neighbourWatch struct {
	laggards atomic.Pointer[[]laggard]

	// Only the run goroutine uses these fields.
	askedFor  secret.Secret // the new secret and the phase when the services were last asked
	askedIn   phase
	pause     time.Duration
	nextAsked time.Time
}

// maxAskPause limits how long it takes to notice that a lagging service has been fixed.
const maxAskPause = 2 * time.Second

func (w *neighbourWatch) behind() []laggard {
	if list := w.laggards.Load(); list != nil {
		return *list
	}
	return nil
}

// awaited returns the services that the rotation s waits for. A pending rotation only needs them to have
// the new secret, because they may be waiting for this endpoint too.
func (w *neighbourWatch) awaited(s *state) (list []cache.AwaitedHost) {
	for _, l := range w.behind() {
		if s.phase == ended || s.phase == offered && l.lacksNew {
			list = append(list, l.AwaitedHost)
		}
	}
	return list
}

// watchNeighbours asks the machine's services which secrets they accept. It does so once in each phase,
// and again for as long as the rotation waits for one of them.
func (r *Rotator) watchNeighbours(ctx context.Context, own *Record) {
	w := &r.neighbours
	switch {
	case r.config.Machine == nil, !own.machineWide:
		w.laggards.Store(nil)
		return
	case w.askedFor != own.newSecret || w.askedIn != own.phase:
		w.askedFor, w.askedIn, w.pause = own.newSecret, own.phase, 0
	case len(w.awaited(&own.state)) == 0, time.Now().Before(w.nextAsked):
		return
	}
	// A service that is configured with this endpoint's secret may be using one from a rotation of its own.
	fresh, old := own.newSecret.Fingerprint(), slices.Clone(own.covered)
	for _, theirs := range r.machineRecords() {
		old = append(old, theirs.newSecret.Fingerprint())
	}
	isOld := func(fingerprint string) bool { return fingerprint != fresh && slices.Contains(old, fingerprint) }
	host := r.mesh.Config().Host
	var list []laggard
	for _, n := range r.config.Machine.Neighbours(ctx) {
		name := host + "/" + n.Service
		switch {
		case n.Silent:
			list = append(list, laggard{cache.AwaitedHost{Name: name, Why: "it does not respond"}, true})
		case n.Host == host && slices.ContainsFunc(n.Secrets, isOld):
			why := cmp.Or(n.Unable, cache.WhyAcceptsOld)
			list = append(list, laggard{cache.AwaitedHost{Name: name, Why: why}, n.Unable == "" && !slices.Contains(n.Secrets, fresh)})
		}
	}
	w.laggards.Store(&list)
	w.pause = min(w.pause+reconcileInterval/4, maxAskPause)
	w.nextAsked = time.Now().Add(w.pause)
}
