// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/replication/view"
)

// Failovers moves the role of the primary to another current copy: on request, and when the primary is slow.
type Failovers struct {
	core       *core
	memberList *MemberList
	stalls     *Stalls
	views      *Views

	request view.Failover // of the operator, while Failover waits for it
}

// Failover has the primary hand over to a host, or with 0 to the fastest that can take over. It returns the new primary
// when that runs writes. Naming the present primary changes nothing, and neither does a request that fails with
// cache.ErrHostsUnchanged.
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
		return 0, fmt.Errorf("the handover has not ended in time; lateral status shows the primary: %w", err)
	}
	if v := fo.core.View(); v.Primary != request.To {
		return 0, fmt.Errorf("the hosts have chosen %s instead", textfmt.Host(v.Host(v.Primary).Name))
	}
	return request.To, nil
}

// begin checks a request and announces it. It returns the zero request if the host is the primary already.
func (fo *Failovers) begin(to view.HostID) (request view.Failover, err error) {
	fo.core.mu.Lock()
	defer fo.core.mu.Unlock()
	v := fo.core.View()
	switch {
	case fo.request != request:
		return request, errors.New("a failover is under way")
	case fo.memberList.primaryName() == "":
		return request, ErrNoPrimary
	case to == v.Primary:
		return request, nil
	case v.Host(fo.core.self).Process != fo.core.config.Node:
		return request, errors.New("this host is still joining; use another")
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

// checkSuccessor says why a host cannot be handed the role now, or would pass it on at once.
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

// statusOf returns what the listed process of a host announces, which may be this one.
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

// paceOf returns the pace of this host, or of a host that has a link. A host that has died sends no bad samples, so the
// time by which its next heartbeat is overdue counts as a delay too.
func (fo *Failovers) paceOf(h view.Host) pace {
	if h.Process == fo.core.config.Node {
		return fo.stalls.own.pace
	}
	m := fo.memberList.linkedProcess(h.Process)
	p := m.pace()
	p.delay = max(p.delay, m.link.Silence()-2*fo.core.config.Silence/beatsPerSilence)
	return p
}

// fastestSuccessor fails with the reasons of all hosts if none can take over.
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

// due returns view.Input.Failover: the operator's request, or else the request of this primary if it is slow. If the role itself
// makes a host slow, as under equal CPU quotas, the growing probation of its predecessor has it move ever more rarely.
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
