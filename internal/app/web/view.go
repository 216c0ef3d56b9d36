// SPDX-License-Identifier: Apache-2.0

package web

import (
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/ops/history"
)

// MaxGrid is the size of the largest group that is drawn as a matrix. For a larger group, only the
// totals and the missing links are shown.
const MaxGrid = 48

// A View is a snapshot of everything that the dashboard shows about the cluster. One View is shared
// by all readers.
type View struct {
	Now      time.Time     `json:"now"`
	Host     string        `json:"host"` // the host of the service that serves the dashboard
	Service  string        `json:"service"`
	Version  string        `json:"version"`
	Complete bool          `json:"complete"`
	Expected int           `json:"expected"` // the number of expected links
	Present  int           `json:"present"`
	Nodes    int           `json:"nodes"`
	Grids    []Grid        `json:"grids"`
	Missing  []MissingView `json:"missing"`
	Java     []JavaView    `json:"java"`
	Losses   []LossView    `json:"losses"`
	Disputes []DisputeView `json:"disputes"`
	Hosts    []HostView    `json:"hosts"`
	Regions  []RegionView  `json:"regions"`
	// Stable has one sentence per endpoint, which says up to when all members have all changes.
	Stable []string `json:"stable"`

	// Problems holds the health conditions that this host's services report, even if their level is OK.
	Problems []health.Problem `json:"problems,omitempty"`
	Notes    []string         `json:"notes,omitempty"` // facts about tiers and Java nodes

	// Order is the replication status of the service that serves the dashboard. It is nil if that
	// service has no databases.
	Order *cache.OrderStatus `json:"order,omitempty"`

	JavaNodes  int  `json:"java_nodes,omitempty"` // connected Java processes, in addition to Nodes
	Loopback   bool `json:"loopback,omitempty"`   // an endpoint has no secret, but only this machine can connect
	Standalone bool `json:"standalone,omitempty"` // none of the queried nodes accepts peers
	Redis      bool `json:"redis,omitempty"`      // the nodes have only Redis databases, so the page uses Redis terms
}

// A Grid is one discovery group as a matrix: Rows[i][j] is the link from member i to member j.
type Grid struct {
	Cluster  string       `json:"cluster"`
	Group    string       `json:"group"` // "" if members are listed, not discovered
	Expected int          `json:"expected"`
	Present  int          `json:"present"`
	Members  []GridMember `json:"members"`
	Rows     [][]Cell     `json:"rows,omitempty"` // empty for more than MaxGrid members
}

// A GridMember is the label of a row and a column.
type GridMember struct {
	Name  string `json:"name"`
	Addr  string `json:"addr,omitempty"`
	PID   int    `json:"pid,omitempty"`
	Stale bool   `json:"stale,omitempty"` // unseen for several announcement periods
	Asked bool   `json:"asked,omitempty"` // the member was queried, so its row is its own report
	Up    int    `json:"up"`              // existing links
	Want  int    `json:"want"`            // expected links
}

// The states of a cell.
const (
	CellSelf    = "self"
	CellUp      = "up"
	CellMissing = "missing"
	CellNone    = "none" // no link is expected, because neither member accepts connections
)

// A Cell is the link between two members in one direction.
type Cell struct {
	State    string `json:"state"`
	Protocol string `json:"protocol,omitempty"`
	Lag      *int64 `json:"lag_ms,omitempty"` // nil if neither end was queried
	// Most is set if Lag is only an upper bound, derived from the receiver's last heartbeats.
	Most    bool   `json:"most,omitempty"`
	Changes uint64 `json:"changes,omitempty"`
	Why     string `json:"why,omitempty"`
}

// A MissingView is a missing link with its cause and what to do about it.
type MissingView struct {
	From   string `json:"from"`
	To     string `json:"to"`
	Reason string `json:"reason"`
	Remedy string `json:"remedy"`
}

// A JavaView is a link to a Java node. Such links are only listed, because it is unknown which of
// them should exist.
type JavaView struct {
	From      string `json:"from"`
	To        string `json:"to"`
	Protocol  string `json:"protocol"`
	Direction string `json:"direction"`
	Changes   uint64 `json:"changes"`
	Lag       int64  `json:"lag_ms"`
}

// A HostView is a host with its services.
type HostView struct {
	Name     string        `json:"name"`
	Services []ServiceView `json:"services"`
}

// A ServiceView is a process of the cluster.
type ServiceView struct {
	Name      string    `json:"name"`
	PID       int       `json:"pid,omitempty"`
	Endpoints []string  `json:"endpoints"` // the name and address of each endpoint
	Up        int       `json:"up"`        // the number of links that are up
	Want      int       `json:"want"`
	Heard     time.Time `json:"heard,omitzero"`
	Stale     bool      `json:"stale,omitempty"`
	// Asked is set if the service is on this host and answered. Otherwise Version, Started and
	// Unready are unknown.
	Asked   bool      `json:"asked,omitempty"`
	Version string    `json:"version,omitempty"`
	Started time.Time `json:"started,omitzero"`
	Unready []string  `json:"unready,omitempty"`
	Error   string    `json:"error,omitempty"` // why it did not answer

	Node string        `json:"node,omitempty"` // the node's ID
	Load *history.Load `json:"load,omitempty"` // nil if the node reports no load
}

// A RegionView is a region of one of the services that were asked.
type RegionView struct {
	Region  string `json:"region"`
	Service string `json:"service"` // host/service
	// Here is set if the region is on the service that serves the dashboard, so that its keys can
	// be listed.
	Here       bool          `json:"here,omitempty"`
	Mode       string        `json:"mode"`
	Elements   int           `json:"elements"`
	MaxObjects int           `json:"max_objects"`
	Bytes      int64         `json:"bytes"`
	Hits       uint64        `json:"hits"`
	Gets       uint64        `json:"gets"`
	Evictions  uint64        `json:"evictions"`
	Expired    uint64        `json:"expired"`
	Disks      int           `json:"disks,omitempty"` // disk auxiliaries
	OnDisk     int           `json:"on_disk,omitempty"`
	DiskBytes  int64         `json:"disk_bytes,omitempty"` // the size of the disk files
	Lag        int64         `json:"lag_ms"`               // the lag of the peer that is furthest behind
	Changes    uint64        `json:"changes"`
	StaleMost  time.Duration `json:"stale_most_ns,omitempty"`
	StaleNow   time.Duration `json:"stale_now_ns,omitempty"`
	Unready    string        `json:"unready,omitempty"`
	// Trouble summarizes the region's rare events, such as failures, with their counts.
	Trouble string `json:"trouble,omitempty"`
	// Remarkable is set if Trouble includes events that are specific to this region, and not just
	// the syncs and missed removals that affect all regions of a link.
	Remarkable bool `json:"remarkable,omitempty"`

	// Size is the memory that counts against the region's limit. Unlike Bytes, it includes overhead.
	Size  int64 `json:"size"`
	Limit int64 `json:"limit,omitempty"` // the database's own memory limit; 0 if it has none

	Persists bool `json:"persists,omitempty"` // the region is saved in the state directory

	// Databases lists the Redis database numbers and the key prefixes (ending in a star) that are
	// mapped to this region. It is a pointer so that RegionView stays comparable.
	Databases *[]string `json:"databases,omitempty"`
}
