// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"

	"lateral/internal/base/cache"
)

// A host's phase is the one word with which every command and the dashboard describe its state.
// Host.State and cache.HostStatus.State are coarser, and keep their released values for scripts.
const (
	PhaseReady = "ready" // the host serves clients, and is in sync
	// PhaseLoading means that the host reads its files, or waits for a primary. Its clients wait, or
	// get -LOADING.
	PhaseLoading     = "loading"
	PhaseSyncing     = "syncing" // the host catches up with the primary, or receives a full sync
	PhaseSlow        = "slow"
	PhaseStopping    = "stopping"
	PhaseStopped     = "stopped" // the host has shut down cleanly
	PhaseUnreachable = "unreachable"
	PhaseRemoved     = "removed"  // the host runs, but was removed from the cluster
	PhaseRefused     = "refused"  // the host was not admitted, because it cannot hold the data
	PhaseDiverged    = "diverged" // the host runs, and has writes that the cluster lacks
)

// PhaseOf returns the phase of a host in the member list.
func PhaseOf(h *cache.HostStatus) string {
	switch {
	case h.State == cache.HostMissing && h.Stopping:
		return PhaseStopped
	case h.State == cache.HostMissing:
		return PhaseUnreachable
	case h.State == cache.HostRefused:
		return PhaseRefused
	case h.Loading:
		return PhaseLoading
	case h.Stopping:
		return PhaseStopping
	case h.Slow:
		return PhaseSlow
	case h.State == cache.HostBehind:
		return PhaseSyncing
	}
	return PhaseReady
}

// PhaseIn returns the phase of a host in the member list o. For the host that made the list, it also
// considers what keeps that host from serving, such as the lack of a quorum.
func PhaseIn(o *cache.OrderStatus, h *cache.HostStatus) string {
	if h.Self {
		return cmp.Or(phaseOfObstacle(o), PhaseOf(h))
	}
	return PhaseOf(h)
}

// ownPhase returns the phase that a node reports for itself, or "" if it has nothing to add to the
// member list.
func ownPhase(n *cache.Status) string {
	if n.Stopping {
		return PhaseStopping
	}
	return phaseOfObstacle(n.Order)
}

// phaseOfObstacle returns the phase of a host that cannot serve, or "" if it can.
func phaseOfObstacle(o *cache.OrderStatus) string {
	switch {
	case o == nil, o.Obstacle == "":
		return ""
	case o.Obstacle == cache.ObstacleRemoved, o.Obstacle == cache.ObstacleLeft:
		return PhaseRemoved
	case o.Obstacle == cache.ObstacleRefused:
		return PhaseRefused
	case o.Obstacle == cache.ObstacleDiverged:
		return PhaseDiverged
	}
	return PhaseLoading
}

var phaseOfState = map[string]string{
	StateReady: PhaseReady, StateLinked: PhaseReady, StateUnready: PhaseLoading,
	cache.HostBehind: PhaseSyncing, cache.HostMissing: PhaseUnreachable, cache.HostRefused: PhaseRefused,
}

// StateText returns the word for the host's state that is shown to people. It derives the word from
// State if Phase is empty.
func (h *Host) StateText() string { return cmp.Or(h.Phase, phaseOfState[h.State], h.State) }

// RoleText returns the word for the host's role that is shown to people.
func (h *Host) RoleText() string {
	switch h.Role {
	case "copy":
		return "replica"
	case "light":
		return "light host"
	}
	return h.Role
}
