// SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"time"

	"lateral/internal/base/cache"
)

// A Status is the health of a cluster, as one host sees it. Its JSON form is the output of lateral
// status and of GET /v1/cluster, and must stay compatible.
type Status struct {
	Now     time.Time `json:"now"`
	Healthy bool      `json:"healthy"` // there are no Problems
	Summary string    `json:"summary"`

	Hosts     []Host     `json:"hosts"`     // sorted by name
	Databases []Database `json:"databases"` // sorted by number, followed by the other regions
	Backup    *Backup    `json:"backup"`    // the newest backup on any host; nil if none is known
	Survives  Survival   `json:"survives"`
	// SQLWitness is nil unless the cluster has the setting sql-witness.
	SQLWitness *cache.SQLWitnessStatus `json:"sql_witness,omitempty"`

	Problems []Problem `json:"problems"` // the worst first
	Warnings []Problem `json:"warnings"` // these do not make the cluster unhealthy
}

// A Host describes one Lateral process in the cluster.
type Host struct {
	// Name is the host's name. It ends in /SERVICE, except for the default service with only Redis
	// databases.
	Name    string `json:"name"`
	ID      string `json:"id,omitempty"` // identifies a host in the member list, even if two share a name
	Address string `json:"address,omitempty"`
	Self    bool   `json:"self,omitempty"`
	// Role is primary, copy (a replica), witness or light. It is peer for a host that is not in a
	// member list.
	Role string `json:"role"`
	// State is ready, unready, behind, missing or refused. It is linked for a connected host that
	// has sent no report.
	State string `json:"state"`
	// Phase describes the state in more detail, such as PhaseSyncing or PhaseStopped.
	Phase string `json:"phase"`

	// The other fields are known only if the host has reported.
	Reported    bool   `json:"reported"`
	Version     string `json:"version,omitempty"`
	Memory      int64  `json:"memory"`       // bytes of data
	MemoryLimit int64  `json:"memory_limit"` // the limit for Memory; 0 means no limit
	Keys        int    `json:"keys"`
	Clients     int    `json:"clients"`
	Lag         int64  `json:"lag_ms"`  // milliseconds that the host takes to confirm a write
	OnDisk      bool   `json:"on_disk"` // its data survives a reboot

	Light *cache.LightStatus `json:"light,omitempty"` // nil unless it is a light host
}

// The states of a Host, in addition to cache.HostBehind, cache.HostMissing and cache.HostRefused.
const (
	StateReady   = "ready"
	StateUnready = "unready"
	StateLinked  = "linked"
)

// A Database describes a Redis database or any other region.
type Database struct {
	Name    string `json:"name"` // the database number, or else the region's name
	Region  string `json:"region"`
	Service string `json:"service"`
	Mode    string `json:"mode"`
	Policy  string `json:"policy"` // the eviction policy
	Keys    int    `json:"keys"`
	Memory  int64  `json:"memory"` // bytes of this host's heap
	OnDisk  bool   `json:"on_disk"`

	// Size is the memory that counts against Limit, and is the size that is shown to people. Limit
	// is the database's own limit, or 0 for none.
	Size  int64 `json:"size"`
	Limit int64 `json:"limit,omitempty"`
	// Evictions counts the keys that were evicted since this host started. It leaves out evictions
	// from memory that lose nothing, because a tier has the keys.
	Evictions uint64 `json:"evictions"`
}

// A Backup is a complete backup that a host has written.
type Backup struct {
	At    time.Time `json:"at"`
	Host  string    `json:"host"`
	File  string    `json:"file,omitempty"`
	Bytes int64     `json:"bytes,omitempty"`
}

// A Survival says which failures the cluster can currently survive.
type Survival struct {
	Hosts   int      `json:"hosts"`   // how many hosts can fail at once while the rest keep serving all data
	Split   bool     `json:"split"`   // a network partition loses no writes
	Restart bool     `json:"restart"` // the data survives a restart of all hosts
	Text    []string `json:"text"`    // the same facts as sentences
}

// ProblemsOf returns the problems and warnings that the node n has, or sees from its own position, such as
// a missing peer. It leaves out those that only other hosts have reported. s must be n's verdict.
func (s *Status) ProblemsOf(n *cache.Status) []Problem {
	self := NounsOf(*n).Name(nodeName(n))
	return slices.DeleteFunc(slices.Concat(s.Problems, s.Warnings), func(p Problem) bool {
		return len(p.Hosts) > 0 && !slices.Contains(p.Hosts, self)
	})
}
