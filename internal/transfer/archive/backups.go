// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive/retention"
)

const (
	backupsDir = "backups"
	// externalFile records the last backup that lateral backup wrote outside the archive.
	externalFile = "last-external.json"

	// A failed backup is retried after a pause that doubles from firstPause up to longestPause. The
	// pause never exceeds the backup interval.
	firstPause, longestPause = 10 * time.Second, 30 * time.Minute
	// A running backup is overdue once it has taken as long as the backup interval, clamped to
	// these bounds.
	minWait, maxWait = 10 * time.Minute, time.Hour
)

// A Record describes a completed backup.
type Record struct {
	Name  string    `json:"name,omitempty"` // the name of its restore point; "" for an external backup
	Time  time.Time `json:"time"`
	File  string    `json:"file"`
	Keys  int       `json:"keys"`
	Bytes int64     `json:"bytes"`
	// Cluster is the name of the cluster in which the backup was made, or "" if none is recorded.
	Cluster string `json:"cluster,omitempty"`
	// Libraries counts the function libraries. It is set only for a backup that has just been made.
	Libraries int `json:"libraries,omitempty"`
}

func (p *Point) record() Record {
	return Record{Name: p.Name, Time: p.Time, File: p.Path(), Keys: *cmp.Or(p.Keys, new(int)), Bytes: p.Bytes, Cluster: p.Cluster}
}

// A backupSchedule holds the state that decides when the next regular backup is made.
type backupSchedule struct {
	retention.Backups
	last    Record    // the latest backup of any kind
	regular time.Time // time of the latest regular backup
	began   time.Time // start of the regular backup in progress, or zero
	// recorded is the setting that was last passed to recordRetention.
	recorded retention.Backups

	failure error
	pause   time.Duration
	retryAt time.Time
}

// isDue reports whether a regular backup should start. One is due in each fixed interval, aligned
// to UTC, so that neither restarts nor slow backups shift the schedule.
func (s *backupSchedule) isDue(now time.Time) bool {
	return s.Every > 0 && !now.Truncate(s.Every).Equal(s.regular.Truncate(s.Every)) && !time.Now().Before(s.retryAt)
}

func (s *backupSchedule) forgetFailure() { s.failure, s.pause, s.retryAt = nil, 0, time.Time{} }

func (a *Archive) update(change func(*backupSchedule)) backupSchedule {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(&a.schedule)
	return a.schedule
}

func (a *Archive) current() backupSchedule { return a.update(func(*backupSchedule) {}) }

// SetBackups applies a value of backup-every.
func (a *Archive) SetBackups(b retention.Backups) {
	a.update(func(s *backupSchedule) {
		s.Backups = b
		s.forgetFailure()
	})
}

// Status returns the state of the backups without accessing the disk. It returns nil for a nil
// Archive.
func (a *Archive) Status() *cache.BackupStatus {
	if a == nil {
		return nil
	}
	s := a.current()
	st := &cache.BackupStatus{Every: s.Every, Keep: s.Keep, Last: s.last.Time, File: s.last.File, Keys: s.last.Keys, Bytes: s.last.Bytes}
	switch {
	case s.Every == 0:
	case s.failure != nil:
		st.Error = s.failure.Error()
	case !s.began.IsZero():
		st.Overdue = time.Since(s.began) > min(max(s.Every, minWait), maxWait)
	}
	return st
}

func (a *Archive) backups() []Point {
	points := a.backupFiles()
	if info, err := os.Stat(filepath.Join(a.c.Dir, SaveFile)); err == nil && a.c.Dir != "" {
		p := a.newPoint(Saved, info.ModTime(), vfs.OS{}, a.c.Dir)
		p.addFile(SaveFile, info.Size())
		points = append(points, p)
	}
	return a.c.Lineage.markForeign(points)
}

// Refresh rescans the files to find the latest backup of this cluster. Call it after the files have
// changed.
func (a *Archive) Refresh() {
	if a.backupDir() == "" {
		return
	}
	var last Record
	var regular time.Time
	if a.c.Dir != "" {
		readJSON(filepath.Join(a.c.Dir, backupsDir, externalFile), &last)
	}
	if !a.c.Lineage.includes(last.Cluster, last.Time) {
		last = Record{}
	}
	for _, p := range a.backups() {
		if p.Foreign {
			continue
		}
		if p.Time.After(last.Time) {
			last = p.record()
		}
		if p.Kind == Regular && regular.IsZero() {
			regular = p.Time
		}
	}
	a.update(func(s *backupSchedule) { s.last, s.regular = last, cmp.Or(s.regular, regular) })
}

func (a *Archive) noteExternal(r Record) error {
	r.Time, r.Cluster = a.c.Now(), a.c.Lineage.Cluster
	a.c.Finished(nil)
	a.update(func(s *backupSchedule) { s.last = r })
	if a.c.Dir == "" {
		return nil
	}
	dir := filepath.Join(a.c.Dir, backupsDir)
	if err := a.PrepareDir(dir); err != nil {
		return err
	}
	return writeJSON(filepath.Join(dir, externalFile), r)
}

func (a *Archive) backUpIfDue(ctx context.Context) {
	before := a.current()
	if before.Backups != before.recorded {
		a.recordRetention(before.Backups)
		a.update(func(s *backupSchedule) { s.recorded = before.Backups })
	}
	if !before.isDue(a.c.Now()) {
		return
	}
	a.update(func(s *backupSchedule) { s.began = time.Now() })
	// Prune before retrying, because the operator may have lowered the number of backups to free
	// disk space.
	if before.failure != nil {
		a.pruneForSpace(before.Backups)
	}
	made, err := a.backUp(ctx, Regular)
	if ctx.Err() != nil {
		return
	}
	// Record the success, or schedule a retry with backoff.
	after := a.update(func(s *backupSchedule) {
		s.began = time.Time{}
		if err == nil {
			s.regular = made.Time
			return
		}
		s.failure, s.pause = err, min(max(2*s.pause, firstPause), longestPause, s.Every)
		s.retryAt = time.Now().Add(s.pause)
	})
	switch {
	case err == nil && after.Every > 0:
		a.pruneBackups(made.Name, after.Keep)
	case err != nil && before.failure == nil:
		a.c.Log.Error("the scheduled backup failed, and will be retried", "error", err)
	}
}

// backUp writes a backup of the given kind. It first waits for any other backup to finish.
func (a *Archive) backUp(ctx context.Context, kind Kind) (_ Record, failure error) {
	select {
	case a.writing <- struct{}{}:
		defer func() { <-a.writing }()
	case <-ctx.Done():
		return Record{}, context.Cause(ctx)
	}
	defer func() { a.c.Finished(failure) }()
	if err := a.prepareBackupDir(); err != nil {
		return Record{}, err
	}
	p, err := a.newFile(kind, a.backupDir())
	if err != nil {
		return Record{}, err
	}
	if schedule := a.current(); kind == Regular {
		p.interval, p.KeepUntil = schedule.Every, schedule.KeepUntil(p.Time)
	}
	// Fail early, and again while writing, if the backup would use up the disk reserve.
	out := diskReserveWriter{dir: p.Dir, reserve: a.reserveIn(p.Dir)}
	if err := out.check(0); err != nil {
		return Record{}, err
	}
	var keys, libraries int
	err = vfs.WriteFile(p.fs, p.Path(), func(to io.Writer) (err error) {
		out.to = to
		keys, libraries, err = a.c.Write(ctx, &out)
		if err != nil {
			return err
		}
		p.Keys, p.Bytes = &keys, out.written
		return p.writeDetails()
	})
	if err != nil {
		return Record{}, err
	}
	a.c.Log.Info("backup written", "file", p.Path(), "keys", *p.Keys)
	a.update(func(s *backupSchedule) {
		s.last = p.record()
		s.forgetFailure()
	})
	made := p.record()
	made.Libraries = libraries
	return made, nil
}

// A diskReserveWriter fails a write that would leave less than reserve bytes free for the node's
// own files. It checks every few megabytes.
type diskReserveWriter struct {
	to               io.Writer
	dir              string
	reserve          int64
	written, checked int64
}

func (w *diskReserveWriter) Write(b []byte) (int, error) {
	const stride = 4 << 20
	w.written += int64(len(b))
	if w.written-w.checked >= stride {
		w.checked = w.written
		if err := w.check(int64(len(b))); err != nil {
			return 0, err
		}
	}
	return w.to.Write(b)
}

func (w *diskReserveWriter) check(more int64) error {
	if w.reserve == 0 {
		return nil
	}
	free, err := vfs.OS{}.Free(w.dir)
	if err == nil && free-more < w.reserve {
		return fmt.Errorf("the disk of %s does not have enough free space for it, in addition to the %s reserved for the data", w.dir, textfmt.Bytes(w.reserve))
	}
	return err
}
