// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"errors"
	"time"
)

// ErrNotPersisted is wrapped by the error of a node that has stopped without writing its last changes to the state directory.
var ErrNotPersisted = errors.New("the last changes are not on disk")

// ErrDiskFault refuses a write to an ordered region while no in-sync host can store it. The write has had no effect.
var ErrDiskFault = errors.New("writes cannot be stored")

// PersistenceStatus says how a node keeps regions in its state directory.
type PersistenceStatus struct {
	Dir     string   `json:"dir"`
	Regions []string `json:"regions"`
	Bytes   int64    `json:"bytes"` // total size of the files
	// Behind is the age of the oldest change that is not on the disk yet.
	Behind       time.Duration `json:"behind_ns"`
	Snapshots    uint64        `json:"snapshots"` // written since the start
	LastSnapshot time.Time     `json:"last_snapshot,omitzero"`
	// Problems lists the reasons why the files are missing recent writes, or cannot take new ones.
	Problems []string `json:"problems,omitempty"`
	// Unmounted is true while Dir leads to another disk than at the start.
	Unmounted bool `json:"unmounted,omitempty"`
	// Warnings lists what could not be restored at startup, because files were damaged or nodes did
	// not come back.
	Warnings []string `json:"warnings,omitempty"`
	// Missing lists the nodes that did not come back, as HOST/SERVICE. Each also has an entry in
	// Warnings.
	Missing []string `json:"missing,omitempty"`
	// Causes maps the text of a warning to its machine-readable cause.
	Causes map[string]Cause `json:"causes,omitempty"`
}

// A Cause is the machine-readable meaning of a warning.
type Cause struct {
	Code    string `json:"code"`              // see docs/reference/metrics.md
	Subject string `json:"subject,omitempty"` // the node or directory that it is about
}
