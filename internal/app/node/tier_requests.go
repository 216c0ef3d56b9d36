// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"lateral/internal/base/textfmt"
	"lateral/internal/db/backing"
	"lateral/internal/db/order"
	"lateral/internal/storage/remote"
)

// The requests of lateral tier, and those of an image. The primary serves them all.

// AskTier takes a backing.Request and returns a backing.Report, both as JSON.
func (n *Node) AskTier(ctx context.Context, request []byte) ([]byte, error) {
	r, err := backing.ParseRequest(request)
	if err != nil {
		return nil, err
	}
	o := n.Order()
	if o == nil {
		return nil, errors.New("this host has no database with Mode=ordered")
	}
	report, err := backing.Ask(ctx, o, r)
	if err != nil {
		return nil, err
	}
	return json.Marshal(report)
}

// A tierRefusal is an error with the remedy for an operator.
type tierRefusal struct {
	error
	remedy string
}

// serveTier is the handler of order.Tiers.
func (n *Node) serveTier(request *order.Request) {
	r, err := backing.ParseRequest(request.Payload)
	if err != nil {
		request.Decline()
		return
	}
	var m *memoryEngine
	if r.Action == backing.Sync || r.Action == backing.Confirm {
		m = n.orderedEndpoint().orderedRegion(r.Region)
	}
	if m != nil && r.Whole && m.Backing() != nil {
		m.db.LogWholeUntil(n.now() + backing.WholeFor.Milliseconds())
	}
	request.AnswerAfter(func() []byte {
		err := n.carryOutTier(n.life, r, m)
		report := n.tierReport()
		if err != nil {
			report.Refusal = err.Error()
		}
		if refused, ok := errors.AsType[tierRefusal](err); ok {
			report.Remedy = refused.remedy
		}
		reply, _ := json.Marshal(report) // it has only texts and numbers
		return reply
	})
}

func (n *Node) carryOutTier(ctx context.Context, r backing.Request, m *memoryEngine) error {
	switch r.Action {
	case backing.Show:
		return nil
	case backing.Sync:
		return syncTier(ctx, m, (*backing.Database).Sync)
	case backing.Confirm:
		return syncTier(ctx, m, (*backing.Database).Confirm)
	}
	select {
	case n.tier.changes <- struct{}{}:
		defer func() { <-n.tier.changes }()
	default:
		return errors.New("another command is changing the tier")
	}
	state := n.awaitTier(ctx)
	var next backing.Setting
	var err error
	if r.Action == backing.TurnOn {
		next, err = n.turnedOn(ctx, state, r)
	} else {
		next, err = n.turnedOff(ctx, state)
	}
	if err != nil || next.Text() == state.Text() {
		return err
	}
	defer n.awaitTier(ctx)
	return n.publishTier(ctx, state, next)
}

func syncTier(ctx context.Context, m *memoryEngine, sync func(*backing.Database, context.Context) error) error {
	if m != nil {
		if b := m.Backing(); b != nil {
			return sync(b, ctx)
		}
	}
	return errTierChanged
}

// awaitTier returns the state once it is that of the shared setting.
func (n *Node) awaitTier(ctx context.Context) *tierState {
	state := n.tier.state.Load()
	if text, _ := n.shared.Get(backing.SettingName); text != state.text {
		select {
		case <-state.replaced.Done():
		case <-ctx.Done():
		case <-time.After(publishTimeout): // publishTier then fails
		}
	}
	return n.tier.state.Load()
}

func (n *Node) tierReport() backing.Report {
	state := n.tier.state.Load()
	report := backing.Report{Stage: state.Stage, Servers: state.Server.Servers, Prefix: state.Server.KeyPrefix, Undone: state.Undone}
	if state.Stage == backing.Off || state.Stage == backing.On {
		return report
	}
	n.tier.mu.Lock()
	report.Progress = n.tier.progress
	n.tier.mu.Unlock()
	if state.Stage == backing.Returning {
		return report
	}
	report.Keys, report.Total = 0, 0
	for _, m := range n.regions.memories() {
		if b := m.Backing(); b != nil {
			_, done, total := b.Compared()
			report.Keys, report.Total = report.Keys+done, report.Total+cmp.Or(total, m.Len())
		}
	}
	return report
}

// turnedOn returns the setting after TurnOn. With a tier in use, that only changes how it is reached.
func (n *Node) turnedOn(ctx context.Context, state *tierState, r backing.Request) (backing.Setting, error) {
	const timeout, drain = 5 * time.Second, 5 * time.Second // the former outlasts the transfer of the largest key
	r.Server.Backing, r.Server.WriteThrough, r.Server.GetOnly = true, true, false
	r.Server.GetTimeout, r.Server.DrainTimeout = cmp.Or(r.Server.GetTimeout, timeout), drain
	next := state.Setting
	next.Undone = ""
	if next.Stage == backing.Returning {
		next.Stage = backing.On
	}
	if next.Stage != backing.Off && next.Server.Equal(r.Server) {
		return next, nil
	}
	next.Server, next.Auxiliary, next.Owner = r.Server, "", cmp.Or(next.Owner, newTierOwner())
	if next.Stage == backing.On {
		return next, n.visitTier(ctx, r.Server, func(s *remote.Server) error { return moveTier(ctx, s, r, next.Owner) })
	}
	if err := checkKeySizes(n.orderedEndpoint().orderedRegions()); err != nil {
		return next, tierRefusal{err, "split or remove that key"}
	}
	next.Stage = backing.Copying
	return next, n.visitTier(ctx, r.Server, func(s *remote.Server) error { return claimTier(ctx, s, r, next.Owner) })
}

// claimTier prepares a server for the keys that memory has.
func claimTier(ctx context.Context, s *remote.Server, r backing.Request, owner string) error {
	if err := s.CheckKeepsKeys(); err != nil {
		return err
	}
	present, err := s.Owner(ctx)
	if err != nil || present == owner { // it is being copied to, by another address
		return err
	}
	regions, err := s.Regions(ctx)
	switch {
	case err != nil:
	case r.Merge:
	case r.Replace || len(regions) == 0: // a removal of many keys may be left even so
		err = s.Clear(ctx)
	default:
		return tierRefusal{fmt.Errorf("the server has keys with the prefix %s", r.Server.KeyPrefix),
			"choose another --prefix; or add --replace to delete those keys, or --merge to make them the cluster's"}
	}
	if err != nil {
		return err
	}
	return s.SetOwner(ctx, owner)
}

// moveTier checks a server that is to take the place of the one in use.
func moveTier(ctx context.Context, s *remote.Server, r backing.Request, owner string) error {
	present, err := s.Owner(ctx)
	if err == nil && present != owner && !r.Force {
		return tierRefusal{errors.New("the cluster has a tier, and this server lacks its keys"),
			"run lateral tier off first; or if that tier is lost for good, give up its keys with --force"}
	}
	if err := cmp.Or(err, s.CheckKeepsKeys()); err != nil {
		return err
	}
	return s.SetOwner(ctx, owner)
}

func (n *Node) ownerOfTier(ctx context.Context, server backing.Server) (owner string, err error) {
	err = n.visitTier(ctx, server, func(s *remote.Server) (err error) {
		owner, err = s.Owner(ctx)
		return err
	})
	return owner, err
}

// visitTier connects with a server for the time of a call.
func (n *Node) visitTier(ctx context.Context, server backing.Server, use func(*remote.Server) error) error {
	c, _, err := n.backingConfig(server)
	if err != nil {
		return err
	}
	c.Log = slog.New(slog.DiscardHandler)
	reached := false
	err = remote.Visit(ctx, c, func(s *remote.Server) error {
		reached = true
		return use(s)
	})
	if !reached {
		return tierRefusal{fmt.Errorf("%s does not reach the server: %w", n.host, err), "check the address, the password and the firewall; every host needs to reach every master"}
	}
	return err
}

// turnedOff returns the setting after TurnOff.
func (n *Node) turnedOff(ctx context.Context, state *tierState) (backing.Setting, error) {
	next := state.Setting
	switch state.Stage {
	case backing.Off, backing.Returning:
		return next, nil
	case backing.Copying:
		return backing.Setting{Stage: backing.Off}, nil
	}
	if err := n.checkAllCurrent(); err != nil {
		return next, tierRefusal{err, "start that host, or take it out with lateral remove"}
	}
	next.Stage, next.Undone, next.Owner = backing.Returning, "", cmp.Or(next.Owner, newTierOwner())
	return next, tierWork{n: n, state: state}.checkFit(ctx)
}

// checkFit fails unless the smallest host has room for all keys, with a margin for the writes meanwhile.
func (w tierWork) checkFit(ctx context.Context) error {
	if err := w.openStored(ctx); err != nil {
		return err
	}
	var total int
	var needed int64
	backed := w.databases()
	for _, m := range w.n.orderedEndpoint().orderedRegions() {
		memory, _ := m.Memory()
		if b := m.Backing(); b != nil && slices.Contains(backed, m) {
			keys, stored, err := b.Size(ctx)
			if err != nil {
				return err
			}
			total, memory = total+keys, stored
		}
		if len(m.disks) == 0 {
			needed += memory + memory/16
		}
	}
	w.report(func(p *backing.Progress) { p.Total = total })
	room, host := w.n.limiter.budget.Room(), w.n.host
	if other := w.n.limiter.smallest.Load(); other.room > 0 && (room == 0 || other.room < room) {
		room, host = other.room, textfmt.Host(other.host)
	}
	if room > 0 && needed > room {
		return tierRefusal{fmt.Errorf("the %d keys need about %d MiB, and %s has room for %d MiB", total, needed>>20+1, host, room>>20),
			"raise maxmemory on every host, or remove keys"}
	}
	return nil
}
