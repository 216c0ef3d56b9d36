// SPDX-License-Identifier: Apache-2.0

package resp

import "lateral/internal/base/cache"

// A persistenceInfo holds the values of INFO persistence. It is sent to light hosts as JSON.
type persistenceInfo struct {
	// These fields describe saves and backups, and are reported as Redis's rdb_ fields.
	LastSave       int64  `json:"last_save"` // in seconds since 1970
	UnsavedChanges uint64 `json:"unsaved_changes"`
	Saves          int    `json:"saves"`
	SaveFailed     bool   `json:"save_failed"`
	LastSeconds    int64  `json:"last_seconds"`    // the duration of the last SAVE or BGSAVE, or -1
	RunningSeconds int64  `json:"running_seconds"` // the age of the running SAVE or BGSAVE, or -1

	// These fields describe the host's data files, and are reported as Redis's aof_ fields.
	OnDisk      bool   `json:"on_disk"`
	DiskFailed  bool   `json:"disk_failed"`
	Compactions uint64 `json:"compactions"`
	FileBytes   int64  `json:"file_bytes"`
}

// localPersistence describes this host's backups and data files.
func (s *Server) localPersistence(snapshot *infoSnapshot) persistenceInfo {
	p := s.saver.describe(snapshot.changes)
	if files := snapshot.onDisk; files != nil {
		p.OnDisk, p.DiskFailed, p.Compactions, p.FileBytes = true, len(files.Problems) > 0, files.Snapshots, files.Bytes
	}
	return p
}

// countChanges returns how many writes and removals this host has applied since it started.
func countChanges(st *cache.Status) (n uint64) {
	for i := range st.Regions {
		stats := &st.Regions[i].Stats
		n += stats.Puts + stats.Removes + stats.Received
	}
	return n
}

func (p *persistenceInfo) write(r *infoReport) {
	r.line("rdb_changes_since_last_save", p.UnsavedChanges)
	r.line("rdb_last_save_time", p.LastSave)
	r.line("rdb_bgsave_in_progress", oneIf(p.RunningSeconds >= 0))
	r.line("rdb_last_bgsave_status", okUnless(p.SaveFailed))
	r.line("rdb_last_bgsave_time_sec", p.LastSeconds)
	r.line("rdb_current_bgsave_time_sec", p.RunningSeconds)
	r.line("rdb_saves", sinceReset(uint64(p.Saves), r.server.baseline().saves))
	r.line("aof_enabled", oneIf(p.OnDisk))
	r.line("aof_rewrites", sinceReset(uint64(p.Compactions), r.server.baseline().compactions))
	r.line("aof_last_write_status", okUnless(p.DiskFailed))
	if p.OnDisk { // as in Redis
		r.line("aof_current_size", p.FileBytes)
	}
	r.line("aof_last_bgrewrite_status", okUnless(p.DiskFailed))
	r.lines(fixedPersistenceFields)
}

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}

func okUnless(failed bool) string {
	if failed {
		return "err"
	}
	return "ok"
}
