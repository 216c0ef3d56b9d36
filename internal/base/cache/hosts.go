// SPDX-License-Identifier: Apache-2.0

package cache

import "errors"

// A HostStatus describes one host in the member list of the ordered regions, as one node sees it.
type HostStatus struct {
	ID    string   `json:"id"`   // survives restarts, unless the host stores nothing on disk
	Name  string   `json:"name"` // host/service
	Addrs []string `json:"addrs,omitempty"`
	State string   `json:"state"` // such as HostCurrent

	Self      bool `json:"self,omitempty"`
	Primary   bool `json:"primary,omitempty"`
	Witness   bool `json:"witness,omitempty"`   // the host holds no data
	Ephemeral bool `json:"ephemeral,omitempty"` // the host leaves the cluster when it stops
	Light     bool `json:"light,omitempty"`     // the host caches only the keys that its clients read
	Votes     bool `json:"votes,omitempty"`
	// CannotVote is set while the host's vote does not count, because the host cannot write it to
	// disk.
	CannotVote bool `json:"cannot_vote,omitempty"`
	// CannotStore is set while the host's disk is full, has failed, or is far behind the writes.
	CannotStore bool `json:"cannot_store,omitempty"`
	// Slow is set if the host was short of CPU or delayed writes for seconds. It is cleared after
	// the host has responded promptly for long enough.
	Slow bool `json:"slow,omitempty"`
	// Loading is set while the host reads its data files.
	Loading bool `json:"loading,omitempty"`
	// Stopping is set once the host has announced its shutdown. A missing host with Stopping has
	// shut down cleanly.
	Stopping bool `json:"stopping,omitempty"`
	// DataLost is set for a missing host if a new host runs under its name and at its address, as
	// after the loss of its state directory.
	DataLost bool `json:"data_lost,omitempty"`
}

// The values of HostStatus.State. They are a stable interface.
const (
	HostCurrent = "current" // the host has every acknowledged write, or is a witness
	HostBehind  = "behind"  // the host is linked and catching up
	HostMissing = "missing" // the host is not linked, or does not respond
	HostRefused = "refused" // the host was not admitted, because it cannot hold the data
)

// The values of OrderStatus.Obstacle, which says why a host does not serve. They are a stable
// interface.
const (
	ObstacleUnadmitted = "unadmitted"  // the host was invited, but has not reached its cluster yet
	ObstacleRefused    = "refused"     // the host cannot hold the data
	ObstacleRemoved    = "removed"     // the host has left, or an operator has removed it
	ObstacleOutdated   = "outdated"    // hosts that are now missing kept serving without this host
	ObstacleNoMajority = "no-majority" // the host cannot reach a quorum
	ObstacleUnrelated  = "unrelated"   // the host's data shares no history with the cluster's
	// ObstacleDiverged means that the host has writes that its cluster lacks, usually because it has
	// returned after a takeover. It keeps them until an operator joins it again.
	ObstacleDiverged = "diverged"
	// ObstacleLacksWrites means that the host's files were outdated, and missing hosts may have the
	// newer writes.
	ObstacleLacksWrites = "lacks-writes"
	// ObstacleDamaged means that the files with the latest writes were damaged or missing, and no
	// running host has those writes.
	ObstacleDamaged = "damaged"
	// ObstacleDataLost means that the cluster waits only for hosts that have HostStatus.DataLost.
	ObstacleDataLost = "data-lost"

	// ObstacleFounding means that the host is one of several that are to start a new cluster
	// together, and is waiting for the others.
	ObstacleFounding = "founding"
	ObstacleNoState  = "no-state" // the host has lost its state directory, and waits for another host
	// ObstacleReinstalled means that the host was about to start a new cluster, but an existing
	// cluster lists a missing host at the same address. The host has probably been reinstalled, and
	// should rejoin that cluster.
	ObstacleReinstalled = "reinstalled"
	// ObstacleLeft means that the host has left its cluster with lateral leave. It serves nothing
	// until an operator tells it to.
	ObstacleLeft = "left"
)

var (
	// ErrNoHost is the error for a name that is not in the list of hosts.
	ErrNoHost = errors.New("no such host")
	// ErrHostsUnchanged is wrapped by the error of a removal, takeover or failover that is refused.
	ErrHostsUnchanged = errors.New("the list of hosts was not changed")
	// ErrWitness is the error of a command for an ordered region on a witness.
	ErrWitness = errors.New("this host is a witness and holds no data; connect to another host of the cluster")
	// ErrLight is returned if a light host is asked for all data of an ordered region.
	ErrLight = errors.New("this is a light host, which has only the keys that it has read; run this on a host with all keys")
)

// Role returns "primary", "witness", "light", or "copy" for a replica.
func (h *HostStatus) Role() string {
	switch {
	case h.Primary:
		return "primary"
	case h.Witness:
		return "witness"
	case h.Light:
		return "light"
	}
	return "copy"
}
