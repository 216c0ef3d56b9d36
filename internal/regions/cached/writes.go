// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"context"
	"fmt"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/regions/supervisor"
)

// This file decides whether the region accepts a write, and waits for its peers to acknowledge it.

// Writable reports whether the region accepts writes from the application.
func (m *Region) Writable() bool {
	return !m.Process.Closed.Load() && m.Observed == "" && !m.handingOver()
}

// CheckWritable returns an error if the region's state does not allow a write. While sessions are
// handed over at shutdown, writes are refused so that the client retries on another node.
func (m *Region) CheckWritable(c *cache.Command) error {
	switch {
	case m.Observed != "":
		return fmt.Errorf("%w: %s in region %s: endpoint %s listens to its cluster (ListenOnly) and must not change it; "+
			"write on one of that cluster's own nodes", cache.ErrObserved, c.Op, m.Region.Name(), m.Observed)
	case c.Origin == cache.Application && m.handingOver() && !c.Checked:
		return fmt.Errorf("%w: %s in %s", cache.ErrStopping, c.Op, textfmt.Region(m.Region.Name()))
	}
	return nil
}

func (m *Region) handingOver() bool { return m.Session && m.Process.Stopping.Load() }

// Unwritable returns an explanation if fewer replicas are connected than the region's Acks setting
// requires, so that every write would fail. Otherwise it returns "".
func (m *Region) Unwritable() string {
	if !m.Session || m.Acks == cache.LinkedAcks || m.Observed != "" {
		return ""
	}
	need := max(int(m.Acks), 1) // Acks=all requires at least one replica.
	for _, e := range m.Endpoints {
		have := e.Net.Mesh.MemberList().Replicas(m.Region.Name())
		if have < need {
			return fmt.Sprintf("too few replicas are linked: Acks=%s (%s) needs %d, and there are %d; start another node with the region, or set Acks=linked",
				m.Acks, m.Process.CCF.Position(m.Region.Name(), "Acks"), need, have)
		}
	}
	return ""
}

// AwaitAcks waits until the peers of each endpoint have acknowledged this node's writes, as want
// requires. began is a lower bound for the time of the write, in ms (see supervisor.Write.Began).
func (m *Region) AwaitAcks(ctx context.Context, want cache.Acks, began int64) error {
	for _, e := range m.Endpoints {
		// The write is already in the mesh's change log, but its position is not known here. Wait
		// for the end of the log instead. That costs almost nothing more, because acknowledgements
		// are cumulative.
		w := supervisor.Write{Region: m.Region.Name(), Change: e.Net.Mesh.Logged(), Want: want, Began: began, Timeout: m.AckTimeout}
		if err := e.Supervisor.WaitWrite(ctx, w); err != nil {
			return err
		}
	}
	return nil
}

// Acked waits until the given number of peers hold this node's writes, or until ctx ends. It
// returns how many peers hold them.
func (m *Region) Acked(ctx context.Context, want int) (have int) {
	for _, e := range m.Endpoints {
		have = max(have, e.Supervisor.Acked(ctx, m.Region.Name(), e.Net.Mesh.Logged(), want))
	}
	return have
}

// AckingPeers returns the number of peers that Acked can count at present.
func (m *Region) AckingPeers() (n int) {
	for _, e := range m.Endpoints {
		n = max(n, e.Supervisor.AckingPeers(m.Region.Name()))
	}
	return n
}
