// SPDX-License-Identifier: Apache-2.0

package web

import (
	"time"

	"lateral/cache"
	"lateral/internal/ops/history"
)

// MaxGrid is the largest number of members of a group that is drawn as a matrix; of a larger
// one the totals and the missing links are shown.
const MaxGrid = 48

// A View is all that the dashboard shows of the cluster at one moment. It is made once for all
// readers.
type View struct {
	Now      time.Time     `json:"now"`
	Host     string        `json:"host"` // of the service that answers
	Service  string        `json:"service"`
	Version  string        `json:"version"`
	Complete bool          `json:"complete"`
	Expected int           `json:"expected"` // links
	Present  int           `json:"present"`
	Nodes    int           `json:"nodes"`
	Warnings []Warning     `json:"warnings"`
	Grids    []Grid        `json:"grids"`
	Missing  []MissingView `json:"missing"`
	Java     []JavaView    `json:"java"`
	Losses   []LossView    `json:"losses"`
	Disputes []DisputeView `json:"disputes"`
	Hosts    []HostView    `json:"hosts"`
	Regions  []RegionView  `json:"regions"`
	Stable   []string      `json:"stable"` // per endpoint, the time up to which all changes are replicated to all members, in words

	Order *cache.OrderStatus `json:"order,omitempty"` // of the service that answers; nil without ordered regions

	SettingsDiffer bool `json:"settings_differ,omitempty"` // one of the faults is a setting that changes answers
	JavaNodes      int  `json:"java_nodes,omitempty"`      // connected Java processes, in addition to Nodes
	Standalone     bool `json:"standalone,omitempty"`      // all nodes that were asked take no peers
	Redis          bool `json:"redis,omitempty"`           // they have only Redis databases, and the page uses the words of Redis
}

// The kinds of warnings.
const (
	WarnSecret   = "secret"   // any host that reaches an endpoint may join
	WarnLoopback = "loopback" // there is no secret, but only this machine can connect
	WarnMemory   = "memory"   // a service is at its memory limit
	WarnNote     = "note"
	WarnRemark   = "remark" // settings differ, and change no answer
	WarnFault    = "fault"  // a cache.Fault: the mesh is not complete
)

// A Warning is shown above everything else.
type Warning struct {
	Kind string `json:"kind"`
	Text string `json:"text"`
	ID   string `json:"id,omitempty"` // identifies a warning whose text keeps changing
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
	Asked bool   `json:"asked,omitempty"` // its row has what the member itself reports
	Up    int    `json:"up"`              // existing links
	Want  int    `json:"want"`            // expected links
}

// The states of a cell.
const (
	CellSelf    = "self"
	CellUp      = "up"
	CellMissing = "missing"
	CellNone    = "none" // no link is expected: both only send
)

// A Cell is the link between two members in one direction.
type Cell struct {
	State    string `json:"state"`
	Protocol string `json:"protocol,omitempty"`
	Lag      *int64 `json:"lag_ms,omitempty"` // absent: neither end was asked
	Most     bool   `json:"most,omitempty"`   // an upper bound of the lag, by the last heartbeats of the receiver
	Changes  uint64 `json:"changes,omitempty"`
	Why      string `json:"why,omitempty"`
}

// A MissingView is a missing link with its cause and what to do about it.
type MissingView struct {
	From   string `json:"from"`
	To     string `json:"to"`
	Reason string `json:"reason"`
	Remedy string `json:"remedy"`
}

// A JavaView is a link with a Java node. Which links such nodes should have is unknown.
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
	Endpoints []string  `json:"endpoints"` // name and address
	Up        int       `json:"up"`        // links
	Want      int       `json:"want"`
	Heard     time.Time `json:"heard,omitzero"`
	Stale     bool      `json:"stale,omitempty"`
	Asked     bool      `json:"asked,omitempty"` // it is on this host, and answered; otherwise the fields below are unknown
	Version   string    `json:"version,omitempty"`
	Started   time.Time `json:"started,omitzero"`
	Unready   []string  `json:"unready,omitempty"`
	Error     string    `json:"error,omitempty"` // why it did not answer

	Node string        `json:"node,omitempty"` // its id
	Load *history.Load `json:"load,omitempty"` // nil if it reports none
}

// A RegionView is a region of one of the services that were asked.
type RegionView struct {
	Region     string        `json:"region"`
	Service    string        `json:"service"`        // host/service
	Here       bool          `json:"here,omitempty"` // of the service that answers: its keys can be listed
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
	DiskBytes  int64         `json:"disk_bytes,omitempty"` // of the files
	Lag        int64         `json:"lag_ms"`               // of the peer that is furthest behind
	Changes    uint64        `json:"changes"`
	StaleMost  time.Duration `json:"stale_most_ns,omitempty"`
	StaleNow   time.Duration `json:"stale_now_ns,omitempty"`
	Unready    string        `json:"unready,omitempty"`
	Trouble    string        `json:"trouble,omitempty"`    // counters of events that should be rare
	Remarkable bool          `json:"remarkable,omitempty"` // Trouble has more than syncs and gaps

	Persists bool `json:"persists,omitempty"` // it is kept in the state directory

	Exact    *cache.ExactStatus `json:"exact,omitempty"`
	Recovery string             `json:"recovery,omitempty"` // continues its Problem with the command, if it advises a recovery

	// Databases are the numbers of the Redis databases, and prefixes with a star, that are mapped to it. The
	// pointer keeps the type comparable.
	Databases *[]string `json:"databases,omitempty"`
}
