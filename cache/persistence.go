// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"errors"
	"time"
)

// ErrNotPersisted is wrapped by the error of a node that has stopped without writing its last changes to the state directory.
var ErrNotPersisted = errors.New("the last changes are not on disk")

// PersistenceStatus says how a node keeps regions in its state directory.
type PersistenceStatus struct {
	Dir     string   `json:"dir"`
	Regions []string `json:"regions"`
	Bytes   int64    `json:"bytes"` // of the files
	// Behind is the age of the oldest change that is not on the disk yet.
	Behind       time.Duration `json:"behind_ns"`
	Snapshots    uint64        `json:"snapshots"` // written since the start
	LastSnapshot time.Time     `json:"last_snapshot,omitzero"`
	// Problems say why a power failure would now lose more than the last second.
	Problems []string `json:"problems,omitempty"`
	// Warnings say what the start could not restore: damaged files, and nodes that stayed off.
	Warnings []string `json:"warnings,omitempty"`
	// Missing are the nodes that stayed off, as HOST/SERVICE. Each also has a warning.
	Missing []string `json:"missing,omitempty"`
	// Causes classifies the Warnings, by their text.
	Causes map[string]Cause `json:"causes,omitempty"`
}

// A Cause is what a message means, for programs.
type Cause struct {
	Code    string `json:"code"`              // see docs/reference/metrics.md
	Subject string `json:"subject,omitempty"` // the node or directory that it is about
}
