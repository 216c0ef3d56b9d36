// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/changelog"
)

// A Target is a region that is being loaded.
type Target interface {
	// Restore applies a record. It must not retain the record's strings, whose buffer is reused.
	Restore(kind byte, c *cache.Change) error
	// Salvage applies a record after parts of the snapshot were lost to damage, so the data that
	// the record modifies may be incomplete.
	Salvage(kind byte, c *cache.Change) error
	// EndBlock is called after the records of each block. stable is the result of Config.Stable
	// when the block was written.
	EndBlock(stable uint64)
}

// Loaded describes what Load has found in the files, apart from the records.
type Loaded struct {
	Notes map[string]string
	Owner cache.NodeID // ID of the last process that wrote to the files
	End   time.Time    // when that process last wrote
	Clean bool         // true if that process shut down with everything written

	// These fields describe the last process that wrote notes. It differs from Owner if Owner
	// exited soon after starting.
	NotesOwner cache.NodeID
	NotesEnd   time.Time // when it last wrote
	NotesClean bool      // it stopped with everything written

	Mark      string // the last replication position stored with Store.Mark, or ""
	AfterMark bool   // true if a database has changed since Mark was stored

	TornBytes int64    // bytes of an incomplete last block that were truncated
	Damage    []string // descriptions of the first few damaged places, with file names
	// Incomplete is true if the databases lack data because of damage, which this start or an
	// earlier start has found. It is set only after ExpectDatabases.
	Incomplete bool
	// true if parts of the snapshot were lost, so Notes may describe data that was not loaded
	SnapshotDamaged bool
	Unused          []string // regions that have records and no Target
	// the directory to which the files will be moved if Damage or Unused is not empty; "" if there are no files
	AsideDir string
}

// A numberedFile is a log or snapshot in the directory listing.
type numberedFile struct {
	number uint64
	suffix string
	path   string
}

// list returns the Store's logs and snapshots, including unfinished snapshots, sorted by number.
func (s *Store) list() (files []numberedFile, err error) {
	names, err := s.c.FS.ReadDir(s.c.Dir)
	for _, name := range names {
		suffix := filepath.Ext(name)
		number, bad := strconv.ParseUint(strings.TrimSuffix(name, suffix), 10, 63)
		known := suffix == logSuffix || suffix == snapshotSuffix || suffix == temporarySuffix
		if bad == nil && known {
			files = append(files, numberedFile{number, suffix, filepath.Join(s.c.Dir, name)})
		}
	}
	slices.SortStableFunc(files, func(a, b numberedFile) int { return cmp.Compare(a.number, b.number) })
	return files, err
}

// HasFiles reports whether the directory contains any log or snapshot.
func (s *Store) HasFiles() bool {
	files, _ := s.list()
	return len(files) > 0
}

// A loader is the state of Load.
type loader struct {
	*writer
	Loaded
	open           func(region string) Target
	targets        map[string]Target // nil for a region that open has refused
	logNumber      uint64            // number of the log being read
	snapshotNumber uint64            // number of the snapshot, or 0 if there is none
	end            streamPoint       // the position at which the last loaded block ends
	buf            []byte
	change         cache.Change
	hasSteps       bool // a record was a step of an import

	suspects []suspectLog // one for each log that was loaded
	// writeFailure is the error of a write that had to succeed before the log may grow, or nil.
	writeFailure error
}

func (s *Store) newLoader(open func(region string) Target) *loader {
	return &loader{writer: &s.writer, Loaded: Loaded{Notes: map[string]string{}}, open: open, targets: map[string]Target{}}
}

// Load reads the files into the regions. open returns the Target for a region, or nil if the node
// does not persist that region. Damage is reported in Loaded, and a full or failing disk in Status.
// Neither is an error. If Load fails, it has changed no data in the files.
func (s *Store) Load(open func(region string) Target) (Loaded, error) {
	l := s.newLoader(open)
	files, err := s.list()
	if err == nil {
		err = l.load(files)
	}
	if err != nil {
		s.Abandon()
		return l.Loaded, err
	}
	s.mu.Lock()
	s.status.Bytes = l.otherBytes
	s.mu.Unlock()
	l.notes = maps.Clone(l.Notes)
	l.continueMark()
	// Without a snapshot, every later start would build the stage of the interrupted import again.
	if l.hasSteps {
		s.Compact()
	}
	// Prepare for appending: keep files that could not be loaded in full, create the first log, or
	// make sure that the existing log is durable.
	switch {
	case len(l.Damage)+len(l.Unused) > 0:
		l.setAside()
	case l.log == nil:
		l.writeFailure = cmp.Or(l.writeFailure, l.rotate())
	default:
		l.writeFailure = cmp.Or(l.writeFailure, l.rewriteSuspects())
	}
	// Missing write access is a mistake in the set-up, which does not go away by itself.
	if errors.Is(l.writeFailure, os.ErrPermission) || errors.Is(l.writeFailure, syscall.EROFS) {
		s.Abandon()
		return l.Loaded, l.writeFailure
	}
	if l.writeFailure != nil {
		l.continueInMemory()
	}
	return l.Loaded, nil
}

// Abandon closes a Store that has been loaded but will not be started. Call it instead of Start and
// Close.
func (s *Store) Abandon() {
	if s.writer.log != nil {
		s.writer.log.Close()
	}
}

// load reads the newest snapshot, its logs and the tail files, and then removes obsolete files.
func (l *loader) load(files []numberedFile) error {
	var base uint64
	for _, f := range files {
		l.number = f.number
		if f.suffix == snapshotSuffix {
			base = f.number
		}
	}
	l.snapshotNumber = base
	l.syncTail()
	// Files older than the snapshot, and unfinished snapshots, are left over from an earlier
	// process.
	var logs, leftovers []numberedFile
	for _, f := range files {
		switch {
		case f.number < base, f.suffix == temporarySuffix:
			leftovers = append(leftovers, f)
		case f.suffix == logSuffix:
			logs = append(logs, f)
		}
	}
	if base != 0 {
		if err := l.loadSnapshot(l.path(base, snapshotSuffix)); err != nil {
			return err
		}
	}
	unused, err := l.loadLogs(base, logs)
	if err == nil && len(l.Damage) == 0 {
		err = l.loadTail()
	}
	if err != nil {
		return err
	}
	l.checkExpected()
	if len(l.Damage) > 0 {
		unused = nil // these logs are moved to the backup directory with the other files
	}
	for _, f := range slices.Concat(leftovers, unused) {
		l.writeFailure = cmp.Or(l.writeFailure, l.c.FS.Remove(f.path))
	}
	// Make the removals durable. If a power failure brought a removed log back, it would appear to
	// follow the log that is about to grow.
	l.writeFailure = cmp.Or(l.writeFailure, l.c.FS.SyncDir(l.c.Dir))
	return nil
}

// openFile opens a file and reads its header. A bad header is returned as damage, along with the
// open file. An unknown format version is returned as err.
func (l *loader) openFile(path string) (f *file, damage, err error) {
	opened, err := l.c.FS.OpenFile(path, os.O_RDWR)
	if err != nil {
		return nil, nil, err
	}
	f = &file{File: opened, path: path}
	f.size, damage = f.Size()
	damage = cmp.Or(damage, f.readHeader())
	if errors.Is(damage, ErrVersion) {
		f.Close()
		return nil, nil, damage
	}
	return f, damage, nil
}

func (l *loader) damaged(path string, format string, args ...any) {
	const named = 3
	if len(l.Damage) < named {
		l.Damage = append(l.Damage, filepath.Base(path)+": "+fmt.Sprintf(format, args...))
	}
}

func (l *loader) loadSnapshot(path string) error {
	f, damage, err := l.openFile(path)
	if err != nil {
		return err
	}
	defer f.Close()
	l.otherBytes, l.needed = f.size, []string{path}
	if damage != nil {
		l.damaged(path, "%v", damage)
		l.SnapshotDamaged = true
		return nil
	}
	// Skip damaged blocks, and load all the others.
	for offset := int64(fileHeaderSize); offset < f.size; {
		next, err := l.loadBlock(f, offset)
		if err != nil {
			l.damaged(path, "at byte %d: %v", offset, err)
			next = f.nextBlock(offset)
		}
		offset = next
	}
	// Clean is set by the snapshot's final block. Afterwards reset it, because only a log can show
	// a clean shutdown.
	if !l.Clean && len(l.Damage) == 0 {
		l.damaged(path, "its end is missing")
	}
	l.SnapshotDamaged, l.Clean = len(l.Damage) > 0, false
	return nil
}

// loadLogs loads the logs that continue snapshot number base, and leaves the last of them open. It
// returns any later logs, which never became valid and can be removed.
func (l *loader) loadLogs(base uint64, logs []numberedFile) (unused []numberedFile, err error) {
	if base != 0 && (len(logs) == 0 || logs[0].number != base) {
		l.damaged(l.path(base, logSuffix), "it is missing")
		return nil, nil
	}
	for i, entry := range logs {
		f, damage, err := l.openFile(entry.path)
		if err != nil {
			return nil, err
		}
		first := entry.number == base
		// A log is left over from a failed creation if the previous log has grown since. A power
		// failure can undo the removal of such a file.
		overtaken := l.log != nil && f.follows < l.log.size
		unborn := (damage != nil || overtaken) && f.size <= fileHeaderSize && i == len(logs)-1
		// Stop at a last log whose creation did not complete, or at a log that needs a snapshot
		// that was never committed. Neither is damage.
		if !first && (unborn || (damage == nil && f.follows == followsBreak)) {
			f.Close()
			unused = logs[i:]
			break
		}
		if damage == nil && !first {
			damage = l.checkFollows(f, logs[max(i-1, 0)].number+1 == entry.number)
		}
		if damage == nil {
			damage = l.loadLog(f, entry.number)
		} else {
			f.Close()
		}
		if damage != nil {
			l.damaged(entry.path, "%v", damage)
			return nil, nil
		}
	}
	if err := l.checkBound(); err != nil {
		l.damaged(l.log.path, "%v", err)
	}
	if len(l.Damage) > 0 {
		return nil, nil
	}
	if l.log == nil && len(unused) > 0 && base == 0 {
		l.number = 0
	}
	l.writeFailure = l.truncateLog()
	return unused, nil
}

// checkFollows returns an error unless f continues exactly where the previously loaded log ends.
func (l *loader) checkFollows(f *file, adjacent bool) error {
	switch {
	case l.log == nil && f.follows == followsNoData:
		return nil
	case l.log == nil, !adjacent:
		return errors.New("the file before it is missing")
	case l.log.size != f.follows:
		return fmt.Errorf("the end of %s is missing or damaged", filepath.Base(l.log.path))
	}
	return nil
}

// loadLog applies the blocks of f, and makes f the current log. If the last block is torn, f.size
// is reduced to exclude it.
func (l *loader) loadLog(f *file, number uint64) (damage error) {
	if l.log != nil {
		l.otherBytes += l.log.size
		l.needed = append(l.needed, l.log.path)
		l.bound.previousSalt = l.log.salt
		l.log.Close()
	}
	l.log, l.logNumber, l.TornBytes = f, number, 0
	suspect := suspectLog{path: f.path}
	for offset := int64(fileHeaderSize); offset < f.size; {
		owner, stream := l.Owner, l.end.stream
		next, err := l.loadBlock(f, offset)
		if err == nil {
			suspect.noteBlock(byteRange{offset, next}, l.Owner == owner && l.end.stream == stream)
			l.bound.time = max(l.bound.time, l.End.UnixMilli())
			offset = next
			continue
		}
		// A bad block is a torn write or padding only if no intact block header follows it. Anything else is
		// damage. checkBound decides later whether the block had been synced.
		incomplete := errors.Is(err, errChecksum) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		if !incomplete || f.nextBlock(offset) < f.size {
			return fmt.Errorf("at byte %d: %w", offset, err)
		}
		if !f.isPadding(offset) {
			l.TornBytes = f.size - offset
		}
		f.size = offset
	}
	l.suspects = append(l.suspects, suspect)
	l.bound.salt, l.bound.size = f.salt, f.size // saved only after this process has synced the log
	return nil
}

// truncateLog cuts any torn block off the current log, so that it can be appended to. It also syncs
// the log, because a killed process may have left unsynced writes.
func (l *loader) truncateLog() error {
	if l.log == nil {
		return nil
	}
	l.number = l.logNumber
	if err := l.log.Truncate(l.log.size); err != nil {
		return err
	}
	// This sync may report an old failure, although the disk works again. Its error is ignored,
	// because rewriteSuspects writes and syncs the same blocks before the log grows.
	l.log.Sync()
	return nil
}

// loadBlock applies the block at an offset, and returns its end.
func (l *loader) loadBlock(f *file, offset int64) (end int64, err error) {
	l.buf, err = f.readBlock(offset, l.buf)
	if err != nil {
		return 0, err
	}
	r := valuecodec.Reader{Rest: borrow.String(l.buf)}
	h := readHead(&r)
	if r.Bad != "" {
		return 0, errors.New("a block has " + r.Bad)
	}
	return offset + blockHeaderSize + int64(len(l.buf)), l.applyBlock(&h, r.Rest)
}

func (l *loader) applyBlock(h *blockHead, records string) error {
	if err := l.applyRecords(h, records); err != nil {
		return err
	}
	for _, target := range l.targets {
		if target != nil {
			target.EndBlock(h.stable)
		}
	}
	maps.Copy(l.Notes, h.notes)
	l.Owner, l.End, l.Clean = h.owner, time.UnixMilli(h.time), h.last
	if len(h.notes) > 0 {
		l.NotesOwner = h.owner
	}
	if h.owner == l.NotesOwner {
		l.NotesEnd, l.NotesClean = l.End, l.Clean
	}
	l.end = h.end
	// Update the replication position. A block may have none, and its records then count
	// as later changes. A position written after a full sync is provisional, and is valid only if
	// this log has its own snapshot.
	switch {
	case h.end.stream == 0:
		l.AfterMark = l.AfterMark || records != ""
	case !h.end.provisional || l.logNumber == l.snapshotNumber:
		l.Mark, l.AfterMark = h.end.mark, h.end.after
	}
	return nil
}

func (l *loader) applyRecords(h *blockHead, records string) (err error) {
	var attr *cache.Attributes
	var target Target
	for last := uint64(len(h.regions)); records != ""; {
		kind, region := records[0], uint64(0)
		l.change, region, records, err = changelog.Decode(records[1:], h.owner, attr)
		if err != nil {
			return err
		}
		if region >= uint64(len(h.regions)) {
			return errors.New("a record is of no region")
		}
		// Database records written after a full sync apply only on top of this log's own snapshot.
		if kind&provisionalKind != 0 && l.logNumber != l.snapshotNumber {
			continue
		}
		if region != last {
			target, last = l.target(h.regions[region]), region
		}
		if l.change.Op == cache.Put {
			attr = l.change.Element.Attr
		}
		l.hasSteps = l.hasSteps || changelog.IsStep(&l.change)
		if target == nil {
			continue
		}
		restore := Target.Restore
		if l.SnapshotDamaged {
			restore = Target.Salvage
		}
		if err := restore(target, kind&^provisionalKind, &l.change); err != nil {
			return err
		}
	}
	return nil
}

func (l *loader) target(region string) Target {
	target, known := l.targets[region]
	if known {
		return target
	}
	target = l.open(region)
	l.targets[region] = target
	if target == nil {
		l.Unused = append(l.Unused, region)
	}
	return target
}

// setAside arranges for all current files to be moved to a backup directory instead of being
// deleted. They stay in place until a new snapshot holds the data that was loaded from them.
func (l *loader) setAside() {
	reason := "unused"
	if len(l.Damage) > 0 {
		reason = "damaged"
	}
	l.asideDir = l.newAsideDir(reason)
	l.keptIn, l.Clean = l.asideDir, l.Clean && len(l.Damage) == 0
	l.NotesClean = l.NotesClean && len(l.Damage) == 0
	files, _ := l.list()
	for _, f := range files {
		l.aside, l.number, l.AsideDir = append(l.aside, f.path), f.number, l.asideDir
	}
	l.orphanLog()
}

func (s *Store) newAsideDir(reason string) string {
	return filepath.Join(s.c.Dir, reason+s.c.Now().UTC().Format("-20060102-150405"))
}

// SetAside moves the files to a backup directory, and returns its path. A node that runs without
// persistence calls it instead of Load, Start and Close. Otherwise a later start with persistence
// would load the files, although they lack all writes made in between.
func (s *Store) SetAside() (dir string, err error) {
	files, err := s.list()
	if err != nil {
		return "", err
	}
	w := &s.writer
	w.asideDir = s.newAsideDir("unused")
	for _, f := range files {
		w.aside = append(w.aside, f.path)
	}
	return w.asideDir, w.moveAside()
}
