// SPDX-License-Identifier: Apache-2.0

package cache

import "time"

// BackupStatus describes the backups of one host's Redis databases.
type BackupStatus struct {
	Every time.Duration `json:"every_ns,omitempty"` // 0: there are no regular backups
	Keep  int           `json:"keep,omitempty"`

	// The last backup, regular or not. Last is zero if there is none.
	Last  time.Time `json:"last,omitzero"`
	File  string    `json:"file,omitempty"`
	Keys  int       `json:"keys,omitempty"`
	Bytes int64     `json:"bytes,omitempty"`

	Error   string `json:"error,omitempty"`   // why the last regular backup has failed
	Overdue bool   `json:"overdue,omitempty"` // a regular backup is long due, and has neither ended nor failed
}
