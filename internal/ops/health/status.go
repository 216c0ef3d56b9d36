// SPDX-License-Identifier: Apache-2.0

package health

import (
	"time"

	"lateral/cache"
)

// A Status is the verdict on a cluster, as one host sees it. It is the JSON of lateral status and of
// GET /v1/cluster, which is a stable interface.
type Status struct {
	Now     time.Time `json:"now"`
	Healthy bool      `json:"healthy"` // there are no Problems
	Summary string    `json:"summary"`

	Hosts     []Host     `json:"hosts"`     // by name
	Databases []Database `json:"databases"` // by number, and then the other regions
	Backup    *Backup    `json:"backup"`    // the latest of all hosts; nil if none is known
	Survives  Survival   `json:"survives"`

	Problems []Problem `json:"problems"` // the worst first
	Warnings []Problem `json:"warnings"` // they leave the cluster healthy
}

// A Host is a process of the cluster.
type Host struct {
	Name    string `json:"name"` // with /SERVICE, unless it is the default one and has only Redis databases
	Address string `json:"address,omitempty"`
	Self    bool   `json:"self,omitempty"`
	Role    string `json:"role"`  // primary, copy, witness or light; peer without ordered databases
	State   string `json:"state"` // ready, unready, behind, missing, refused, or linked if it sends no report

	// The other fields are known only if the host has reported.
	Reported    bool   `json:"reported"`
	Version     string `json:"version,omitempty"`
	Memory      int64  `json:"memory"`       // bytes of data
	MemoryLimit int64  `json:"memory_limit"` // for Memory; 0 is none
	Keys        int    `json:"keys"`
	Clients     int    `json:"clients"`
	Lag         int64  `json:"lag_ms"`  // how long it takes to confirm a write
	OnDisk      bool   `json:"on_disk"` // its data outlasts a restart of the machine

	Light *cache.LightStatus `json:"light,omitempty"` // nil unless it is a light host
}

// The states of a Host, beside cache.HostBehind, HostMissing and HostRefused.
const (
	StateReady   = "ready"
	StateUnready = "unready"
	StateLinked  = "linked"
)

// A Database is a Redis database, or a region that is none.
type Database struct {
	Name    string `json:"name"` // its number, or else the region
	Region  string `json:"region"`
	Service string `json:"service"`
	Mode    string `json:"mode"`
	Policy  string `json:"policy"` // of eviction
	Keys    int    `json:"keys"`
	Memory  int64  `json:"memory"`
	OnDisk  bool   `json:"on_disk"`
}

// A Backup is a complete backup that a host has written.
type Backup struct {
	At    time.Time `json:"at"`
	Host  string    `json:"host"`
	File  string    `json:"file,omitempty"`
	Bytes int64     `json:"bytes,omitempty"`
}

// A Survival says which failures the cluster survives at present.
type Survival struct {
	Hosts   int      `json:"hosts"`   // so many can fail at once, and the others go on with all data
	Split   bool     `json:"split"`   // a split of the network loses no write
	Restart bool     `json:"restart"` // the data outlasts a restart of all hosts
	Text    []string `json:"text"`    // the same in sentences
}
