// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"time"

	"lateral/internal/base/textfmt"
)

// OrderStatus describes the replication of the regions with Mode=ordered, which include Redis
// databases by default: the primary, the other hosts, and any problems. It shows one node's view.
type OrderStatus struct {
	Endpoint  string `json:"endpoint"`
	Primary   string `json:"primary,omitempty"` // host/service.endpoint; "" while one is being chosen
	IsPrimary bool   `json:"is_primary,omitempty"`
	Problem   string `json:"problem,omitempty"` // why writes on this node are blocked
	// Relays is set if this host forwards its clients' commands to the primary, because its own
	// replica is not in sync.
	Relays bool `json:"relays,omitempty"`

	// View is the number of the cluster configuration that the hosts have last agreed on. It is 0
	// before the first agreement.
	View  uint64       `json:"view,omitempty"`
	Hosts []HostStatus `json:"hosts,omitempty"` // sorted by name
	// LightHosts lists the light hosts linked with this node, including the node itself if it is
	// one, sorted by name. Light hosts do not appear in Hosts.
	LightHosts []HostStatus `json:"light_hosts,omitempty"`
	Light      *LightStatus `json:"light,omitempty"` // nil unless this node is a light host
	// GrantedKeys is the number of keys that the primary has allowed light hosts to cache. It is
	// set only on the primary.
	GrantedKeys int `json:"granted_keys,omitempty"`
	MinReplicas int `json:"min_replicas,omitempty"` // min-replicas-to-write
	// UnmetMinReplicas is the value of min-replicas-to-write while that setting causes writes to be
	// rejected, and 0 otherwise.
	UnmetMinReplicas int `json:"unmet_min_replicas,omitempty"`
	// Unstorable is set on a primary that refuses writes, because no in-sync host can store them.
	Unstorable bool `json:"unstorable,omitempty"`
	// SlowSync is the average time that writes wait for this node's disk. It is 0 unless that time
	// has recently been long.
	SlowSync time.Duration `json:"slow_sync_ns,omitempty"`
	// DownAfter is how long a host may be silent before the other hosts continue without it. It is longer than the
	// setting down-after while a host needs more time.
	DownAfter time.Duration `json:"down_after_ns,omitempty"`
	// FalseSuspicions lists the hosts that this node has taken for dead within the last hour, although they were only
	// silent for a few seconds. It is sorted by name.
	FalseSuspicions []FalseSuspicions `json:"false_suspicions,omitempty"`
	// SQLWitness is nil unless the cluster has the setting sql-witness.
	SQLWitness *SQLWitnessStatus `json:"sql_witness,omitempty"`
	// Refused is set while this node has an Obstacle, and a process at the address of a listed host refuses it.
	Refused bool `json:"refused,omitempty"`
	// RemovedHosts lists the hosts that were removed from the cluster, but are still running.
	RemovedHosts []string `json:"removed_hosts,omitempty"`
	// DivergedHosts lists the running hosts that have ObstacleDiverged.
	DivergedHosts []string `json:"diverged_hosts,omitempty"`
	// RivalHosts lists the running hosts of a second cluster that has split from this one, because both
	// sides of a partition have taken over. Both clusters serve clients.
	RivalHosts []string `json:"rival_hosts,omitempty"`
	// Obstacle says why this node does not serve, for example ObstacleRemoved. It is "" if there is
	// no problem, or the problem will resolve without intervention.
	Obstacle  string `json:"obstacle,omitempty"`
	Unsaved   string `json:"unsaved,omitempty"`   // why the member list cannot be written to disk
	Resetting bool   `json:"resetting,omitempty"` // the node will start as a new host next time
	// UnsavedSettings says why the cluster's settings, users and function libraries cannot be written
	// to this node's disk.
	UnsavedSettings string `json:"unsaved_settings,omitempty"`

	// TierLoss describes how the Valkey backing tier has lost keys. It is cleared when an operator
	// acknowledges the loss.
	TierLoss string `json:"tier_loss,omitempty"`
	// Brought reports on the Redis settings and users that this host had before it joined the
	// cluster. It is nil if the host had none.
	Brought *BroughtSettings `json:"brought,omitempty"`
}

// FalseSuspicions sums up how often a running host was taken for dead.
type FalseSuspicions struct {
	Host    string        `json:"host"`
	Count   int           `json:"count"`
	Longest time.Duration `json:"longest_ns"` // the longest of its silences
}

// BroughtSettings reports what happened to the settings and users that a host had before it joined
// a cluster.
type BroughtSettings struct {
	Names   []string `json:"names"`             // such as "timeout" and "user shop"
	Pending bool     `json:"pending,omitempty"` // the host has not entered its cluster yet
	// Replaced lists the entries of Names that no longer apply, because the cluster has a different
	// value or none.
	Replaced    []string `json:"replaced,omitempty"`
	OwnPassword bool     `json:"own_password,omitempty"` // the host's password applies only on this host
}

// A LightStatus describes a host that keeps only the keys which its clients read.
type LightStatus struct {
	Leased bool `json:"leased"` // the host holds a lease, so it may answer reads locally
	Keys   int  `json:"keys"`   // keys that the host caches, or knows not to exist

	// LocalReads and RelayedReads count the reads of Redis clients since the start: the reads
	// answered locally, and the reads forwarded to the primary.
	LocalReads   uint64 `json:"local_reads"`
	RelayedReads uint64 `json:"relayed_reads"`
}

// PrimaryText says in words which node is the primary.
func (o *OrderStatus) PrimaryText() string {
	if o.Primary == "" {
		return "a primary is being elected"
	}
	return "the primary is " + textfmt.Host(o.Primary)
}
