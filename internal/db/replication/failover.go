// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/replication/view"
)

// Failovers hands the primary role over to an in-sync replica, either at an operator's request or
// because the primary is slow.
type Failovers struct {
	core       *core
	memberList *MemberList
	stalls     *Stalls
	views      *Views

	request view.Failover // the operator's request, while Failover waits for it
}

// Failover asks the primary to hand over to the given host, or to the fastest eligible host if the
// ID is 0. It returns the new primary once that host accepts writes. Nothing changes if the host is
// already the primary, or if the error is cache.ErrHostsUnchanged.
func (fo *Failovers) Failover(ctx context.Context, to view.HostID) (view.HostID, error) {
	request, err := fo.begin(to)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", cache.ErrHostsUnchanged, err)
	}
	if request == (view.Failover{}) {
		return to, nil
	}
	defer fo.core.update(func() { fo.request = view.Failover{} })
	moved := func() bool { return fo.core.View().Epoch() != request.From && fo.memberList.primaryName() != "" }
	if err := fo.core.awaitView(ctx, fo.core.config.LinkTimeout, moved); err != nil {
		return 0, fmt.Errorf("the failover did not finish in time; lateral status shows the primary: %w", err)
	}
	if v := fo.core.View(); v.Primary != request.To {
		return 0, fmt.Errorf("the hosts have elected %s instead", textfmt.Host(v.Host(v.Primary).Name))
	}
	return request.To, nil
}

// begin validates a failover request, and stores it so that heartbeats announce it. It returns the
// zero request if the host is already the primary.
func (fo *Failovers) begin(to view.HostID) (request view.Failover, err error) {
	fo.core.mu.Lock()
	defer fo.core.mu.Unlock()
	v := fo.core.View()
	switch {
	case fo.request != request:
		return request, errors.New("a failover is in progress")
	case fo.memberList.primaryName() == "":
		return request, ErrNoPrimary
	case to == v.Primary:
		return request, nil
	case v.Host(fo.core.self).Process != fo.core.config.Node:
		return request, errors.New("this host is still joining; use another host")
	case to == 0:
		to, err = fo.fastestSuccessor()
	default:
		err = fo.checkSuccessor(v.Host(to))
	}
	if err != nil {
		return request, err
	}
	fo.request = view.Failover{From: v.Epoch(), To: to}
	fo.core.wake()
	return fo.request, nil
}

// checkSuccessor returns an error if a host cannot become the primary now, or would hand the role
// on immediately.
func (fo *Failovers) checkSuccessor(h view.Host) error {
	v := fo.core.View()
	primary := v.Host(v.Primary)
	status, linked := fo.statusOf(h)
	primaryStatus, _ := fo.statusOf(primary)
	var why string
	switch {
	case h.Witness:
		why = "is a witness"
	case fo.memberList.isSlow(h.Process) && !fo.memberList.isSlow(primary.Process):
		why = "is slow"
	case !h.Current:
		why = "lacks the latest writes"
	case !linked:
		why = "has no link with this host"
	case status.Stopping:
		why = "is stopping"
	case !h.Votes, status.CannotVote:
		why = "has no vote"
	case primaryStatus.Preferred && !status.Preferred:
		why = "serves no Redis clients"
	default:
		return nil
	}
	return fmt.Errorf("%s %s", textfmt.Host(h.Name), why)
}

// statusOf returns the status announced by the process that the view lists for a host, which may be
// this process.
func (fo *Failovers) statusOf(h view.Host) (status view.Status, linked bool) {
	if h.Process == fo.core.config.Node {
		return fo.views.machine.OwnStatus(), true
	}
	m := fo.memberList.linkedProcess(h.Process)
	if m == nil {
		return status, false
	}
	return m.received.Status, true
}

// paceOf returns how quickly this host or a linked host responds. A host that has died reports no
// delays, so the time by which its heartbeat is overdue also counts as a delay.
func (fo *Failovers) paceOf(h view.Host) pace {
	if h.Process == fo.core.config.Node {
		return fo.stalls.own.pace
	}
	m := fo.memberList.linkedProcess(h.Process)
	p := m.pace()
	p.delay = max(p.delay, m.link.Silence()-2*fo.core.config.Silence/beatsPerSilence)
	return p
}

// fastestSuccessor returns the fastest host that can take over. If there is none, the error lists
// the reason for each host.
func (fo *Failovers) fastestSuccessor() (view.HostID, error) {
	v := fo.core.View()
	var able []view.Host
	problem := errors.New("no other host can take over")
	for _, h := range v.Hosts {
		if h.ID == v.Primary {
			continue
		}
		if err := fo.checkSuccessor(h); err != nil {
			problem = fmt.Errorf("%w; %w", problem, err)
		} else {
			able = append(able, h)
		}
	}
	if len(able) == 0 {
		return 0, problem
	}
	faster := func(a, b view.Host) int {
		first, second := fo.paceOf(a), fo.paceOf(b)
		return cmp.Or(cmp.Compare(bit(first.slow), bit(second.slow)), cmp.Compare(first.delay, second.delay))
	}
	return slices.MinFunc(able, faster).ID, nil
}

// due returns the failover to request now: the operator's request, or else this primary's own
// request if it is slow and a much faster host is available.
//
// The primary role itself can make a host slow, for example when all hosts have the same CPU quota.
// The role does not circle quickly even then: each time a host turns slow again, it must stay fast
// for longer before it is eligible.
func (fo *Failovers) due() view.Failover {
	resigns := fo.core.leading.Load() && fo.core.state.Slow
	if fo.request != (view.Failover{}) || !resigns {
		return fo.request
	}
	v := fo.core.View()
	to, err := fo.fastestSuccessor()
	if err != nil || !fo.paceOf(v.Host(to)).outpaces(fo.stalls.own.pace) {
		return view.Failover{}
	}
	return view.Failover{From: v.Epoch(), To: to}
}
