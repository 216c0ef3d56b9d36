// SPDX-License-Identifier: Apache-2.0

package cache

import "errors"

// A HostStatus is an entry in the list of hosts of the ordered regions, as one node sees it.
type HostStatus struct {
	ID    string   `json:"id"`   // it outlasts restarts, unless the host keeps nothing on disk
	Name  string   `json:"name"` // host/service
	Addrs []string `json:"addrs,omitempty"`
	State string   `json:"state"` // such as HostCurrent

	Self      bool `json:"self,omitempty"`
	Primary   bool `json:"primary,omitempty"`
	Witness   bool `json:"witness,omitempty"`   // it has no data
	Ephemeral bool `json:"ephemeral,omitempty"` // it leaves by stopping
	Light     bool `json:"light,omitempty"`     // it keeps only the keys that its clients read
	Votes     bool `json:"votes,omitempty"`
	// CannotVote says that its vote does not count at present, because its disk does not take it.
	CannotVote bool `json:"cannot_vote,omitempty"`
	// Slow says that it has lacked CPU or has delayed writes for seconds, and has not been prompt for long enough since.
	Slow bool `json:"slow,omitempty"`
}

// The states of a host: a stable interface.
const (
	HostCurrent = "current" // it has every acknowledged write, or is a witness
	HostBehind  = "behind"  // it is linked, and catches up
	HostMissing = "missing" // there is no link with it, or that is silent
	HostRefused = "refused" // it is not admitted, because it cannot hold the data
)

// The values of OrderStatus.Obstacle: a stable interface.
const (
	ObstacleUnadmitted  = "unadmitted"   // it was invited, and has not reached its cluster
	ObstacleRefused     = "refused"      // it cannot hold the data
	ObstacleRemoved     = "removed"      // it has left, or an operator has removed it
	ObstacleOutdated    = "outdated"     // missing hosts have gone on without it
	ObstacleNoMajority  = "no-majority"  // it reaches too few votes
	ObstacleUnrelated   = "unrelated"    // its data has no history in common with the cluster's
	ObstacleLacksWrites = "lacks-writes" // its files were behind, and missing hosts may have the rest

	ObstacleFounding    = "founding"    // its invitation names it, and it waits for the other hosts of a new cluster
	ObstacleNoState     = "no-state"    // it has lost its state directory, and waits for another host
	ObstacleReinstalled = "reinstalled" // it was to begin a cluster, but another one misses a host at its address
	ObstacleLeft        = "left"        // it is standalone after lateral leave, and has not been told to serve
)

var (
	// ErrNoHost is the error for a name that is not in the list of hosts.
	ErrNoHost = errors.New("no such host")
	// ErrHostsUnchanged is wrapped by the error of a removal, takeover or failover that is refused.
	ErrHostsUnchanged = errors.New("the hosts stay as they are")
	// ErrWitness is the error of a command for an ordered region on a witness.
	ErrWitness = errors.New("this host is a witness and holds no data; connect to another host of the cluster")
	// ErrLight is the error of a request for all data of an ordered region on a light host.
	ErrLight = errors.New("this host is light and has only the keys that it has read; run this on a host with all keys")
)

// Role returns primary, witness, light or copy.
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
