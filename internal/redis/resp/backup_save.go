// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/backup"
)

func backupCommands() []command.Command {
	const alone = connectionFlags | command.NoMulti
	return []command.Command{
		{Name: "SAVE", Arity: 1, Flags: alone, Control: onClient(runSave),
			Summary: "writes all databases to dump.rdb, without blocking other clients"},
		{Name: "BGSAVE", Arity: -1, Flags: connectionFlags, Control: onClient(runBackgroundSave),
			Usage: "[SCHEDULE]", Summary: "writes all databases to dump.rdb in the background"},
		{Name: "BGREWRITEAOF", Arity: 1, Flags: connectionFlags, Control: onClient(runRewrite),
			Summary: "compacts this host's data files in the background"},
		{Name: "LASTSAVE", Arity: 1, Flags: serverFlags | command.DescribesCluster, Control: runLastSave,
			Summary: "returns the time of the last successful save or backup, or else of the host's start"},
		{Name: "SYNC", Arity: 1, Flags: alone, Control: onClient(runSync),
			Summary: "sends an RDB file to redis-cli --rdb, and closes the connection; Redis replicas are refused"},
		{Name: "REPLCONF", Arity: -1, Flags: connectionFlags, Control: onClient(runReplicaConfig),
			Usage: "[option value …]", Summary: "sent by clients before SYNC"},
		{Name: "MIGRATE", Arity: -6, Flags: alone | command.MayReplicate, Category: "keyspace", Control: onClient(runMigrate),
			Keys:    command.Keys{Find: migratedKeys, Usual: 3},
			Usage:   "host port key database timeout [COPY] [REPLACE] [AUTH password] [AUTH2 user password] [KEYS key …]",
			Summary: "moves keys to another server; a key that is written meanwhile is sent again"},
		{Name: "LATERAL.ARCHIVE", Arity: 2, Flags: alone, Control: onClient(runArchive), Reserved: command.ReservedFor("lateral restore"),
			Usage: "request", Summary: "used by lateral restore"},
		{Name: "LATERAL.BACKUP", Arity: 2, Flags: alone, Control: onClient(runBackup), Reserved: command.ReservedFor("lateral backup"),
			Usage: "options", Summary: "used by lateral backup"},
		{Name: "LATERAL.CONFIG", Arity: -2, Flags: alone, Control: onClient(runLateralConfig), Reserved: command.ReservedFor("lateral config"),
			Usage: "action [argument …]", Summary: "used by lateral config"},
		{Name: "LATERAL.GUARD", Arity: 2, Flags: alone, Control: onClient(runGuard), Reserved: command.ReservedFor("lateral config"),
			Usage: "request", Summary: "predicts and saves the keys that a step would drop; used by lateral config, rm and clear"},
		{Name: "LATERAL.IMPORT", Arity: -2, Flags: alone, Control: onClient(runImport), Reserved: reservedImport,
			Usage: "step [argument]", Summary: "used by lateral import; ABANDON lets clients use the keys of an interrupted import"},
		{Name: "LATERAL.TIER", Arity: 2, Flags: alone, Control: onClient(runTier), Reserved: command.ReservedFor("lateral tier"),
			Usage: "request", Summary: "used by lateral tier"},
		{Name: "LATERAL.LAYOUT", Arity: 1, Flags: connectionFlags, Control: onClient(runLayout),
			Summary: "returns the regions of databases and prefixes as JSON; used by lateral import"},
	}
}

// dumpFile is Redis's dbfilename. Clients cannot change it or its directory.
const dumpFile = archive.SaveFile

const (
	errNoBackups = wire.Error("ERR this listener makes no backups")
	errSaving    = wire.Error("ERR Background save already in progress")
)

// A saver implements SAVE and BGSAVE, of which only one runs at a time. It also records the host's
// other backups, because they count as saves in LASTSAVE and INFO.
type saver struct {
	server     *Server
	background sync.WaitGroup

	mu        sync.Mutex // guards the fields below; no other lock is taken under it
	began     time.Time  // the start of the running save; zero if none is running
	scheduled bool       // another save starts when the running one ends
	succeeded time.Time  // the end of the last successful save; zero if there was none
	took      time.Duration
	saves     int
	timed     bool // took is valid, because a SAVE or BGSAVE has finished
	failed    bool // the last save or backup failed

	// The values of countChanges at the snapshots of the running save, of the latest backup, and
	// of the last save or backup that succeeded.
	changesAtSave, changesAtBackup, savedChanges uint64
}

// begin reserves the saver for a new save, and returns false if a save is already running. In that
// case, if schedule is set, another save starts when the running one ends.
func (v *saver) begin(schedule bool) (reserved bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.began.IsZero() {
		v.scheduled = v.scheduled || schedule
		return false
	}
	v.began = time.Now()
	return true
}

// end records the outcome of a save, and starts the scheduled save, if any.
func (v *saver) end(err error) {
	if err != nil {
		v.server.log.Error("databases not saved", "file", v.path(), "error", err)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.took, v.timed = time.Since(v.began), true
	v.saves++
	v.recordLocked(err, v.changesAtSave)
	v.began = time.Time{}
	if v.scheduled {
		v.began, v.scheduled = time.Now(), false
		v.background.Go(func() { v.save() })
	}
}

// recordLocked records the outcome of a save or backup whose snapshot included the given number of
// changes.
func (v *saver) recordLocked(err error, changes uint64) {
	v.failed = err != nil
	if err == nil {
		v.succeeded, v.savedChanges = time.Now(), max(v.savedChanges, changes)
	}
}

// noteChanges stores the current number of changes in a field of v. It is called just before a
// snapshot is taken.
func (v *saver) noteChanges(field *uint64) {
	changes := countChanges(v.server.nodeStatus())
	v.mu.Lock()
	defer v.mu.Unlock()
	*field = changes
}

// beginBackup is called before the snapshot for a backup other than SAVE or BGSAVE is taken.
func (v *saver) beginBackup() { v.noteChanges(&v.changesAtBackup) }

// endBackup records the outcome of a backup other than SAVE or BGSAVE.
func (v *saver) endBackup(err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.saves++
	// Scripts send BGSAVE, wait until LASTSAVE changes, and then copy dump.rdb. If another backup
	// changed LASTSAVE during that wait, they would copy the old file.
	if v.began.IsZero() {
		v.recordLocked(err, v.changesAtBackup)
	}
}

func (v *saver) path() string { return filepath.Join(v.server.config.SaveDir, dumpFile) }

// save takes a snapshot and writes it to the dump file. begin must have succeeded.
func (v *saver) save() error {
	snapshot, err := v.take()
	if err != nil {
		return err
	}
	return v.write(snapshot)
}

// Snapshot returns a snapshot of the databases. The server need not be running.
func (s *Server) Snapshot(ctx context.Context) (*backup.Snapshot, error) {
	snapshot, err := backup.Take(ctx, s.space, s.config.Snapshot)
	if err == nil {
		snapshot.Libraries = s.libraries.Current().Sources()
	}
	return snapshot, err
}

// take takes the snapshot for a save. If that fails, it ends the save.
func (v *saver) take() (*backup.Snapshot, error) {
	s := v.server
	v.noteChanges(&v.changesAtSave)
	snapshot, err := s.backupSnapshot(s.stopped)
	if err != nil {
		v.end(err)
	}
	return snapshot, err
}

func (v *saver) write(snapshot *backup.Snapshot) error {
	err := v.writeFile(v.server.stopped, snapshot)
	snapshot.Close()
	if v.server.archive != nil {
		v.server.archive.Refresh()
	}
	v.end(err)
	return err
}

func (v *saver) writeFile(ctx context.Context, snapshot *backup.Snapshot) error {
	dir := v.server.config.SaveDir
	if dir == "" {
		return errors.New("there is no state directory; set --dir")
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	backup.RemovePartial(dir)
	plan, err := snapshot.Plan(ctx, backup.Options{})
	if err != nil {
		return err
	}
	err = backup.WriteFile(v.path(), func(w io.Writer) error { return snapshot.Write(ctx, w, backup.Options{}, plan) })
	if err == nil {
		v.server.log.Info("databases saved", "file", v.path(), "keys", plan.Keys, "loaded_by", plan.Version.Servers(), "notes", plan.Notes)
	}
	return err
}

// describe returns the part of INFO persistence that is about saves. changes is a recent result of
// countChanges.
func (v *saver) describe(changes uint64) persistenceInfo {
	v.mu.Lock()
	defer v.mu.Unlock()
	p := persistenceInfo{
		LastSave:       cmp.Or(v.succeeded, v.server.started).Unix(),
		UnsavedChanges: changes - min(v.savedChanges, changes),
		Saves:          v.saves,
		SaveFailed:     v.failed,
		LastSeconds:    -1,
		RunningSeconds: -1,
	}
	if v.timed {
		p.LastSeconds = int64(v.took.Seconds())
	}
	if !v.began.IsZero() {
		p.RunningSeconds = int64(time.Since(v.began).Seconds())
	}
	return p
}

// beginLongCommand prepares the client for a command that takes long. It sends the earlier replies,
// which also commits the client's writes, and releases the client's locks and event loop. The
// client counts as waiting until end is called. The command delays no other client, and its time is
// spent on disks and sockets, so that time does not enter the slow log.
func beginLongCommand(c *client) (end func()) {
	c.flushBeforeWait()
	c.session.MayWait()
	c.session.WritePermit.Release()
	c.markWaiting()
	return c.endWait
}

// finishLongCommand writes a status or error reply, and always returns nil. A command that has
// called beginLongCommand must not return its error: the Runner would truncate the reply buffer to
// an offset that the flush has made invalid.
func finishLongCommand(c *client, status string, err error) error {
	if err != nil {
		c.fail(err)
	} else {
		c.out.Simple(status)
	}
	return nil
}

func runSave(c *client, _ [][]byte) error {
	if c.server.config.Snapshot == nil {
		return errNoBackups
	}
	reserved := c.server.saver.begin(false)
	if !reserved {
		return errSaving
	}
	defer beginLongCommand(c)()
	return finishLongCommand(c, "OK", c.server.saver.save())
}

func runBackgroundSave(c *client, args [][]byte) error {
	const scheduled = "Background saving scheduled"
	v := &c.server.saver
	schedule := len(args) == 2 && wire.IsWord(args[1], "schedule")
	if len(args) > 1 && !schedule {
		return command.ErrSyntax
	}
	if c.server.config.Snapshot == nil {
		return errNoBackups
	}
	reserved := v.begin(schedule)
	switch {
	case !reserved && !schedule:
		return errSaving
	case !reserved:
		return finishLongCommand(c, scheduled, nil)
	case c.session.Transaction().Active(): // The snapshot needs the command lock, which the transaction holds.
		v.background.Go(func() { v.save() })
		return finishLongCommand(c, scheduled, nil)
	}
	defer beginLongCommand(c)()
	// Take the snapshot before replying, so that the client's later writes are not in the file.
	snapshot, err := v.take()
	if err == nil {
		v.background.Go(func() { v.write(snapshot) })
	}
	return finishLongCommand(c, "Background saving started", err)
}

func runLastSave(r *command.Runner, w *wire.Writer, _ [][]byte) error {
	s := serverOf(r)
	if s.isLight() {
		w.Int(s.currentClusterInfo(r.Session).Persistence.LastSave)
	} else {
		w.Int(s.saver.describe(0).LastSave)
	}
	return nil
}

func runRewrite(c *client, _ [][]byte) error {
	if compact := c.server.config.CompactFiles; compact != nil {
		compact()
	}
	c.out.Simple("Background append only file rewriting started")
	return nil
}
