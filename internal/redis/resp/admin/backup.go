// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/backup"
	"lateral/internal/transfer/rdb"
)

// This file writes snapshots: to dump.rdb (SAVE and BGSAVE), to "redis-cli --rdb" (SYNC), to "lateral backup"
// (LATERAL.BACKUP), and to the scheduled backups.

// Snapshot returns a snapshot of the databases. The server need not be running.
func (s *Server) Snapshot(ctx context.Context) (*backup.Snapshot, error) {
	snapshot, err := backup.Take(ctx, s.host.Keyspace, s.host.Snapshot)
	if err == nil {
		snapshot.Libraries = s.host.Libraries.Current().Sources()
	}
	return snapshot, err
}

// backupSnapshot returns a snapshot that includes the cluster's settings and users. It contains all
// password hashes, so it is only for the service's own files and for trusted clients.
func (s *Server) backupSnapshot(ctx context.Context) (*backup.Snapshot, error) {
	if err := s.checkOwnsKeys(); err != nil {
		return nil, err
	}
	snapshot, err := s.Snapshot(ctx)
	if err == nil {
		snapshot.Aux = s.profile().Fields()
	}
	return snapshot, err
}

// checkOwnsKeys refuses a backup while the source of an import has the keys.
func (s *Server) checkOwnsKeys() error {
	if source := s.gate.Status().Source; source != "" {
		return errors.New("the import from " + source + " is not finished, so back up that server instead")
	}
	return nil
}

// A snapshotSource takes a snapshot, such as Server.Snapshot does.
type snapshotSource func(context.Context) (*backup.Snapshot, error)

// withSnapshot takes a snapshot, and calls use with its summary and a function that writes it as an RDB file.
// Only one such snapshot exists at a time, because each retains the old versions of the keys that are written
// meanwhile. The wait for another snapshot ends when giveUp fires; giveUp may be nil.
func (s *Server) withSnapshot(ctx context.Context, giveUp <-chan time.Time, o backup.Options, take snapshotSource,
	use func(plan backup.Summary, write func(io.Writer) error) error) error {
	select {
	case s.sending <- struct{}{}:
		defer func() { <-s.sending }()
	case <-giveUp:
		return errors.New("another snapshot is still being written or sent")
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	snapshot, err := take(ctx)
	if err != nil {
		return err
	}
	defer snapshot.Close()
	plan, err := snapshot.Plan(ctx, o)
	if err != nil {
		return err
	}
	return use(plan, func(to io.Writer) error { return snapshot.Write(ctx, to, o, plan) })
}

// countedAsBackup returns a source that notes the number of changes for saver.endBackup before each snapshot.
func (s *Server) countedAsBackup(take snapshotSource) snapshotSource {
	return func(ctx context.Context) (*backup.Snapshot, error) {
		s.saver.noteChanges(&s.saver.changesAtBackup)
		return take(ctx)
	}
}

// writeBackup writes a snapshot of all databases to a writer, and returns the numbers of keys and
// function libraries.
func (s *Server) writeBackup(ctx context.Context, to io.Writer) (keys, libraries int, err error) {
	if s.host.IsWitness() {
		return 0, 0, errors.New("this host is a witness, and has no data")
	}
	if s.host.IsLight() {
		return 0, 0, cache.ErrLight
	}
	take := func(ctx context.Context) (*backup.Snapshot, error) {
		snapshot, err := s.backupSnapshot(ctx)
		if err == nil {
			libraries = len(snapshot.Libraries)
		}
		return snapshot, err
	}
	err = s.withSnapshot(ctx, nil, backup.Options{}, s.countedAsBackup(take), func(plan backup.Summary, write func(io.Writer) error) error {
		keys = plan.Keys
		return write(to)
	})
	return keys, libraries, err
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

	// The values of CountChanges at the snapshots of the running save, of the latest backup, and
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
		v.server.host.Logger.Error("databases not saved", "file", v.path(), "error", err)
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
	changes := CountChanges(v.server.host.NodeStatus())
	v.mu.Lock()
	defer v.mu.Unlock()
	*field = changes
}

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

func (v *saver) path() string { return filepath.Join(v.server.host.SaveDir, dumpFile) }

// save takes a snapshot and writes it to the dump file. begin must have succeeded.
func (v *saver) save() error {
	snapshot, err := v.take()
	if err != nil {
		return err
	}
	return v.write(snapshot)
}

// take takes the snapshot for a save. If that fails, it ends the save.
func (v *saver) take() (*backup.Snapshot, error) {
	s := v.server
	v.noteChanges(&v.changesAtSave)
	snapshot, err := s.backupSnapshot(s.host.Stopped)
	if err != nil {
		v.end(err)
	}
	return snapshot, err
}

func (v *saver) write(snapshot *backup.Snapshot) error {
	err := v.writeFile(v.server.host.Stopped, snapshot)
	snapshot.Close()
	if v.server.archive != nil {
		v.server.archive.Refresh()
	}
	v.end(err)
	return err
}

func (v *saver) writeFile(ctx context.Context, snapshot *backup.Snapshot) error {
	dir := v.server.host.SaveDir
	if dir == "" {
		return errors.New("there is no state directory; set --dir")
	}
	if err := v.server.archive.PrepareDir(dir); err != nil {
		return err
	}
	backup.RemovePartial(dir)
	plan, err := snapshot.Plan(ctx, backup.Options{})
	if err != nil {
		return err
	}
	err = backup.WriteFile(v.path(), func(w io.Writer) error { return snapshot.Write(ctx, w, backup.Options{}, plan) })
	if err == nil {
		v.server.host.Logger.Info("databases saved", "file", v.path(), "keys", plan.Keys, "loaded_by", plan.Version.Servers(), "notes", plan.Notes)
	}
	return err
}

// Saves describes the saves and backups so far. changes is a recent result of
// CountChanges.
func (s *Server) Saves(changes uint64) Saves {
	v := &s.saver
	v.mu.Lock()
	defer v.mu.Unlock()
	p := Saves{
		LastSave:       cmp.Or(v.succeeded, v.server.host.Started).Unix(),
		UnsavedChanges: changes - min(v.savedChanges, changes),
		Count:          v.saves,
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

func runSave(c *Client, _ [][]byte) error {
	if c.server.host.Snapshot == nil {
		return errNoBackups
	}
	reserved := c.server.saver.begin(false)
	if !reserved {
		return errSaving
	}
	defer c.conn.BeginLongCommand()()
	return c.answer("OK", c.server.saver.save())
}

func runBackgroundSave(c *Client, args [][]byte) error {
	const scheduled = "Background saving scheduled"
	v := &c.server.saver
	schedule := len(args) == 2 && wire.IsWord(args[1], "schedule")
	if len(args) > 1 && !schedule {
		return command.ErrSyntax
	}
	if c.server.host.Snapshot == nil {
		return errNoBackups
	}
	reserved := v.begin(schedule)
	switch {
	case !reserved && !schedule:
		return errSaving
	case !reserved:
		return c.answer(scheduled, nil)
	case c.session.Transaction().Active(): // The snapshot needs the command lock, which the transaction holds.
		v.background.Go(func() { v.save() })
		return c.answer(scheduled, nil)
	}
	defer c.conn.BeginLongCommand()()
	// Take the snapshot before replying, so that the client's later writes are not in the file.
	snapshot, err := v.take()
	if err == nil {
		v.background.Go(func() { v.write(snapshot) })
	}
	return c.answer("Background saving started", err)
}

func runRewrite(c *Client, _ [][]byte) error {
	if compact := c.server.host.CompactFiles; compact != nil {
		compact()
	}
	c.out.Simple("Background append only file rewriting started")
	return nil
}

// Saves describes the saves and backups of a host, as Redis's rdb_ fields of INFO do. It is sent to light hosts as JSON.
type Saves struct {
	LastSave       int64  `json:"last_save"` // in seconds since 1970
	UnsavedChanges uint64 `json:"unsaved_changes"`
	Count          int    `json:"saves"`
	SaveFailed     bool   `json:"save_failed"`
	LastSeconds    int64  `json:"last_seconds"`    // the duration of the last SAVE or BGSAVE, or -1
	RunningSeconds int64  `json:"running_seconds"` // the age of the running SAVE or BGSAVE, or -1
}

// CountChanges returns how many writes and removals this host has applied since it started.
func CountChanges(st *cache.Status) (n uint64) {
	for i := range st.Regions {
		stats := &st.Regions[i].Stats
		n += stats.Puts + stats.Removes + stats.Received
	}
	return n
}

// syncOptions holds the options that a client has set with REPLCONF.
type syncOptions struct {
	acceptsEOFMark bool // the file may end with a marker instead of starting with its length
	// the client is a Redis replica, which falls back to SYNC after PSYNC is refused
	replica       bool
	onlyLibraries bool // as with redis-cli --functions-rdb
}

const errReplica = wire.Error("ERR Redis replicas cannot connect to Lateral, whose hosts replicate among themselves: " +
	"take a snapshot with lateral backup or redis-cli --rdb (see docs/guide/backup.md)")

func runReplicaConfig(c *Client, args [][]byte) error {
	if len(args)%2 == 0 {
		return command.ErrSyntax
	}
	for rest := args[1:]; len(rest) > 0; rest = rest[2:] {
		switch option, value := rest[0], rest[1]; {
		case wire.IsWord(option, "capa"):
			c.sync.acceptsEOFMark = c.sync.acceptsEOFMark || wire.IsWord(value, "eof")
		case wire.IsWord(option, "rdb-only"):
		case wire.IsWord(option, "rdb-filter-only") && wire.IsWord(value, "functions"):
			c.sync.onlyLibraries = true
		case wire.IsWord(option, "ack"): // REPLCONF ACK has no reply.
			return nil
		case wire.IsWord(option, "listening-port"), wire.IsWord(option, "ip-address"), wire.IsWord(option, "rdb-filter-only"):
			c.sync.replica = true
			return errReplica
		default:
			return wire.Error("ERR Unrecognized REPLCONF option: " + wire.Excerpt(string(option)))
		}
	}
	c.out.OK()
	return nil
}

// markSize is the length of the random marker that ends an RDB file whose length is not sent in
// advance.
const markSize = 40

func runSync(c *Client, _ [][]byte) error {
	if c.sync.replica {
		return errReplica
	}
	return sendSnapshot(c, backup.Options{OnlyLibraries: c.sync.onlyLibraries}, func(to io.Writer, _ backup.Summary, write func(io.Writer) error) (failure error) {
		// A complete transfer counts as a save. An interrupted transfer is the client's failure,
		// and is not reported as a failed save.
		defer func() {
			if failure == nil && !c.sync.onlyLibraries {
				c.server.saver.endBackup(nil)
			}
		}()
		if c.sync.acceptsEOFMark {
			mark := (rand.Text() + rand.Text())[:markSize]
			fmt.Fprintf(to, "$EOF:%s\r\n", mark)
			if err := write(to); err != nil {
				return err
			}
			_, err := io.WriteString(to, mark)
			return err
		}
		// The client needs the length first, so encode the snapshot twice: once to count, and once
		// to send.
		var size byteCounter
		if err := write(&size); err != nil {
			return err
		}
		fmt.Fprintf(to, "$%d\r\n", size)
		return write(to)
	})
}

// runBackup implements LATERAL.BACKUP. It takes backup.Options as JSON, and replies with a
// backup.Summary as JSON, followed by the RDB file.
func runBackup(c *Client, args [][]byte) error {
	var o backup.Options
	err := json.Unmarshal(args[1], &o)
	written := o.Version == 0 || o.Version == rdb.Valkey9 || (o.Version >= rdb.Redis6 && o.Version <= rdb.Redis74)
	if err != nil || !written || o.PrefixDatabase < 0 {
		return command.ErrSyntax
	}
	return sendSnapshot(c, o, func(to io.Writer, plan backup.Summary, write func(io.Writer) error) error {
		summary, _ := json.Marshal(plan)
		fmt.Fprintf(to, "$%d\r\n%s\r\n", len(summary), summary)
		return write(to)
	})
}

// sendSnapshot takes a snapshot, calls frame to send it in the caller's format, and marks the
// connection for closing.
func sendSnapshot(c *Client, o backup.Options, frame func(to io.Writer, _ backup.Summary, write func(io.Writer) error) error) error {
	s := c.server
	if s.host.Snapshot == nil {
		return errNoBackups
	}
	if err := s.checkOwnsKeys(); err != nil {
		return err
	}
	defer c.conn.BeginLongCommand()()
	// Only trusted clients get the settings and users, which include password hashes.
	take := s.Snapshot
	if c.Trusted {
		take = s.backupSnapshot
	}
	err := s.withSnapshot(s.host.Stopped, nil, o, s.countedAsBackup(take), func(plan backup.Summary, write func(io.Writer) error) error {
		// Once the transfer starts, an error can no longer be sent as a reply.
		c.conn.CloseAfterReply()
		if err := frame(c.conn, plan, write); err != nil {
			s.host.Logger.Warn("snapshot not sent", "client", c.conn.String(), "error", err)
		} else {
			s.host.Logger.Info("snapshot sent", "client", c.conn.String(), "keys", plan.Keys, "loaded_by", plan.Version.Servers(), "notes", plan.Notes)
		}
		return nil
	})
	if err != nil {
		return c.answer(nil, err)
	}
	return nil
}

type byteCounter int64

func (n *byteCounter) Write(b []byte) (int, error) {
	*n += byteCounter(len(b))
	return len(b), nil
}
