// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"fmt"
	"strings"
	"time"

	"lateral/internal/base/textfmt"
)

// OrderStatus says which node runs the writes of the regions with Mode=ordered, as one node sees it.
type OrderStatus struct {
	Endpoint  string `json:"endpoint"`
	Primary   string `json:"primary,omitempty"` // host/service.endpoint; "" while one is being chosen
	IsPrimary bool   `json:"is_primary,omitempty"`
	Problem   string `json:"problem,omitempty"` // why writes wait here
	// Relays says that this host serves its clients through the primary, because its own copy is not current.
	Relays bool `json:"relays,omitempty"`

	// View numbers the agreements on the hosts. It is 0 before the first.
	View  uint64       `json:"view,omitempty"`
	Hosts []HostStatus `json:"hosts,omitempty"` // by name
	// LightHosts are the light hosts that are linked with this node, and itself if it is one, by name. Hosts has none of them.
	LightHosts []HostStatus `json:"light_hosts,omitempty"`
	Light      *LightStatus `json:"light,omitempty"` // nil unless this node is a light host
	// GrantedKeys counts, on the primary, the keys that light hosts hold.
	GrantedKeys int `json:"granted_keys,omitempty"`
	MinReplicas int `json:"min_replicas,omitempty"` // min-replicas-to-write
	// UnmetMinReplicas is min-replicas-to-write while writes are refused because of it, and else 0.
	UnmetMinReplicas int `json:"unmet_min_replicas,omitempty"`
	// TakeoverAfter is how long one of two hosts waits before it goes on without a vote. It is 0 if no host ever does.
	TakeoverAfter time.Duration `json:"takeover_after_ns,omitempty"`
	// Obstacle classifies why this node does not serve, such as ObstacleRemoved. It is "" if that passes by itself.
	Obstacle  string `json:"obstacle,omitempty"`
	Unsaved   string `json:"unsaved,omitempty"`   // why the list of hosts cannot be written to disk
	Resetting bool   `json:"resetting,omitempty"` // its next start is that of a new host

	Partitions []Partition `json:"partitions,omitempty"` // the latest, in order
	// TierLoss says how the Valkey tier has lost keys. It is "" once that is acknowledged.
	TierLoss string `json:"tier_loss,omitempty"`
	// Brought is nil unless this process has joined with settings or users of its own.
	Brought *BroughtSettings `json:"brought,omitempty"`
}

// BroughtSettings says what has become of the settings and users that a host had before it joined.
type BroughtSettings struct {
	Names       []string `json:"names"`                  // such as "timeout" and "user shop"
	Pending     bool     `json:"pending,omitempty"`      // the host has not entered its cluster yet
	Replaced    []string `json:"replaced,omitempty"`     // the names that have another value in the cluster, or none
	OwnPassword bool     `json:"own_password,omitempty"` // the password counts only on this host
}

// A LightStatus describes a host that keeps only the keys which its clients read.
type LightStatus struct {
	Leased bool `json:"leased"` // it may answer reads itself
	Keys   int  `json:"keys"`   // that it holds, or knows to be absent

	// The reads of its Redis clients since the start: those that it has answered, and those that went to the primary.
	LocalReads   uint64 `json:"local_reads"`
	RelayedReads uint64 `json:"relayed_reads"`
}

// A Partition is a time in which another node had another primary. Locks and counters were per side
// meanwhile. The data of one side has been kept whole, and that of the other given up.
type Partition struct {
	With  string    `json:"with"`
	Began time.Time `json:"began"` // the last write that both sides had; Ended if they had none
	Ended time.Time `json:"ended"`

	// Collisions counts the keys that both sides wrote, up to MaxPartitionCollisions. It is known once the
	// Loser has been refilled.
	Collisions int `json:"collisions"`
	// Keys are at most MaxPartitionKeys of them, sorted, each after its region and a space. A key ends with
	// "…" where it goes on with what may be a session id.
	Keys []string `json:"keys,omitempty"`

	Loser        string   `json:"loser,omitempty"`   // the host whose data was given up; "" from a release that merges the sides
	Changed      int      `json:"changed,omitempty"` // the keys that it had written
	Files        []string `json:"files,omitempty"`   // the RDB files on that host that have them; none if it keeps no data on disk
	Revoked      int      `json:"revoked,omitempty"` // the keys with a lifetime that were deleted because it had deleted them
	Acknowledged bool     `json:"acknowledged,omitempty"`
}

// The limits of a Partition.
const (
	MaxPartitionCollisions = 10000
	MaxPartitionKeys       = 20
)

// PrimaryText says in words which node is the primary.
func (o *OrderStatus) PrimaryText() string {
	if o.Primary == "" {
		return "a primary is being chosen"
	}
	return "the primary is " + textfmt.Host(o.Primary)
}

// Outcome says in words what has become of the writes of the Loser, or is "" without one.
func (p *Partition) Outcome() string {
	if p.Loser == "" {
		return ""
	}
	text := fmt.Sprintf("the writes of %s were given up (keys changed: %d, deletions repeated: %d)", textfmt.Host(p.Loser), p.Changed, p.Revoked)
	switch {
	case len(p.Files) > 0:
		text += "; that host has them in " + strings.Join(p.Files, ", ")
	case p.Changed > 0:
		text += "; that host keeps no data on disk, so they are lost"
	}
	return text
}

// Summary says in words for how long the partition lasted, and how many keys collided.
func (p *Partition) Summary() string {
	keys := fmt.Sprint(p.Collisions, " keys were")
	switch {
	case p.Collisions == 0:
		keys = "no key was"
	case p.Collisions == 1:
		keys = "1 key was"
	case p.Collisions >= MaxPartitionCollisions:
		keys = "at least " + keys
	}
	lasted := p.Ended.Sub(p.Began).Round(100 * time.Millisecond)
	return fmt.Sprintf("a partition from %s ended after %v; %s written on both sides", textfmt.Host(p.With), lasted, keys)
}
