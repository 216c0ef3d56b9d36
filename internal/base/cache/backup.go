// SPDX-License-Identifier: Apache-2.0

package cache

import "time"

// BackupStatus describes the backups of one host's Redis databases.
type BackupStatus struct {
	Every time.Duration `json:"every_ns,omitempty"` // interval of scheduled backups; 0 if there are none
	Keep  int           `json:"keep,omitempty"`

	// Last is the time of the latest backup, scheduled or manual, and zero if there is none. File,
	// Keys and Bytes describe that backup.
	Last  time.Time `json:"last,omitzero"`
	File  string    `json:"file,omitempty"`
	Keys  int       `json:"keys,omitempty"`
	Bytes int64     `json:"bytes,omitempty"`

	Error string `json:"error,omitempty"` // why the last scheduled backup failed
	// Overdue is set if a scheduled backup is long past due, and has neither finished nor failed.
	Overdue bool `json:"overdue,omitempty"`
}
