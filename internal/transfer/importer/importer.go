// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"slices"
	"time"

	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/profile"
	"lateral/internal/transfer/restore"
	"lateral/internal/transfer/source"
)

// A Policy says what happens to the keys that already exist on the target.
type Policy uint8

// The policies.
const (
	Refuse Policy = iota // the databases that get keys must be empty
	Merge                // keys of the same name are replaced
	Flush                // the databases are cleared first; Config.Scope and Config.Databases limit which
)

// Config configures an import.
type Config struct {
	Target    net.Conn // to the service; the import closes it
	Existing  Policy
	Evict     bool           // allows evicting keys that have a TTL if memory is short
	Scope     *restore.Scope // limits a restore to some regions; nil for an ordinary import
	Restores  string         // the name of the restore point or file; "" for an ordinary import
	Databases DatabaseMap    // may be empty; must not be combined with Scope
	Settings  *Settings      // nil skips the comparison of settings and users
	Start     Start          // of a merge; nil means when the import is called
	TempDir   string         // "" means the system's temporary directory

	// Progress is called several times a second. Note is called once for each message that the
	// operator should see. The two are never called concurrently.
	Progress func(Progress)
	Note     func(text string)
	// Confirm is called before a load replaces keys or function libraries of the target, with a
	// sentence for each effect. irreversible is true if one of them cannot be undone. An error cancels
	// the import. Confirm may be nil.
	Confirm func(irreversible bool, effects ...string) error
}

// IsMerge reports whether the cluster keeps serving keys of its own, so that a server is imported with MergeServer.
func (c *Config) IsMerge() bool { return c.Existing == Merge || len(c.Databases) > 0 }

// A Phase is what an import is doing.
type Phase uint8

// The phases.
const (
	Receiving  Phase = iota // receiving a snapshot; Done and Total count bytes
	Scanning                // reading a source that allows no replica; counts keys
	Checking                // checking the snapshot; counts bytes
	Sending                 // uploading the snapshot to the service; counts bytes
	Measuring               // the service checks that the data fits; counts keys
	Waiting                 // waiting for another import to finish
	Saving                  // the service saves its existing keys
	Loading                 // the service stores the keys; counts keys
	Undoing                 // the service rolls back a failed load
	CatchingUp              // applying the replication stream; counts stream offsets
	Switching               // the hosts pause their clients
	Locking                 // the source is being locked
	Draining                // applying the last writes of the locked source; counts stream offsets
)

// Progress is the state of an import.
type Progress struct {
	Phase       Phase
	Done, Total int64 // Total is 0 if it is not known
	Result
}

// A Result says what an import has done.
type Result struct {
	Keys        int      `json:"keys"`     // keys stored from the snapshot
	Expired     int      `json:"expired"`  // keys in that snapshot that had expired and were not stored
	Commands    int      `json:"commands"` // commands applied from the replication stream or append-only file
	Recopied    int      `json:"recopied"` // stale keys that were copied again
	Skipped     int      `json:"skipped"`  // keys that were left as they are, because a client had written or deleted them
	Notes       []string `json:"notes,omitempty"`
	Differences []string `json:"differences,omitempty"` // differences in settings and users before the import
	Undo        string   `json:"undo,omitempty"`        // the restore point that holds the previous keys
	Changed     bool     `json:"changed"`               // the target has been written to
	Aside       bool     `json:"-"`                     // the service has reported that it loads all keys of the file at once or none

	// Source is the address from which the cluster moves. PassesThrough is true while clients are passed through to
	// it, and Switched once that has ended. WasSwitched is true if an earlier command has ended it.
	Source        string        `json:"source,omitempty"`
	PassesThrough bool          `json:"passes_through"`
	Switched      bool          `json:"switched"`
	WasSwitched   bool          `json:"was_switched,omitempty"`
	Paused        time.Duration `json:"paused_ns,omitempty"` // at most this long, for the switch
	Locked        []source.Lock `json:"locked,omitempty"`    // the servers that refuse writes now
}

// An Error is an import failure with advice for the operator in Do.
type Error struct {
	Err error
	Do  string
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

func errorWithRemedy(do, format string, args ...any) error {
	return &Error{fmt.Errorf(format, args...), do}
}

var errInterrupted = errors.New("interrupted")

// An importJob holds the state of one import. It is used by a single goroutine.
type importJob struct {
	config    Config
	target    *target
	deadlines *deadlines      // nil unless the import follows a server
	origins   partOrigins     // nil unless the import follows a server, or checks that it could
	sparing   *sparedKeys     // nil unless clients may write to the target during the import
	libraries map[string]bool // the names of the source's function libraries
	settings  *profile.Plan   // the settings changes still to be applied, or nil
	result    Result

	onlyChecks bool // the load is planned, but not carried out
	// effects and isRisky are added to the arguments of Config.Confirm before the load.
	effects []string
	isRisky bool

	protection *protection // the password that the cluster gets before the first key, or nil

	shown     Phase
	lastShown time.Time
}

// run connects to the target, and calls work. passesThrough is true for an import that passes the cluster's clients
// through to its source.
func run(c Config, passesThrough bool, work func(*importJob) error) (Result, error) {
	j := &importJob{config: c, target: newTarget(c.Target)}
	j.target.mayEvict, j.target.note = c.Evict, j.note
	defer j.target.conn.Close()
	err := j.target.readLayout()
	if err == nil {
		err = j.prepareMap()
	}
	if err == nil && !passesThrough {
		err = j.checkNoSourceInCharge()
	}
	if err == nil {
		err = j.beginSparing()
	}
	if err == nil {
		err = work(j)
	}
	j.result.Changed = j.target.changed
	return j.result, err
}

// File imports an RDB file. If ctx is canceled before the first change to the target, File returns
// an error.
func File(ctx context.Context, c Config, f *os.File) (Result, error) {
	return run(c, false, func(j *importJob) error {
		if err := j.compareFile(io.NewSectionReader(f, 0, math.MaxInt64)); err != nil {
			return err
		}
		return j.load(ctx, f, c.Existing)
	})
}

// Copy imports one snapshot of a running server.
func Copy(ctx context.Context, c Config, from *Source) (Result, error) {
	return run(c, false, func(j *importJob) error { return j.copyOnce(ctx, from) })
}

// confirm asks the operator, unless there is nothing or nobody to ask.
func (j *importJob) confirm(irreversible bool, effects ...string) error {
	if len(effects) == 0 || j.config.Confirm == nil {
		return nil
	}
	return j.config.Confirm(irreversible, effects...)
}

const progressInterval = 200 * time.Millisecond

func (j *importJob) report(phase Phase, done, total int64) {
	if phase == j.shown && time.Since(j.lastShown) < progressInterval {
		return
	}
	j.shown, j.lastShown = phase, time.Now()
	j.config.Progress(Progress{phase, done, total, j.result})
}

const maxNotes = 200

func (j *importJob) note(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if len(j.result.Notes) < maxNotes && !slices.Contains(j.result.Notes, text) {
		j.result.Notes = append(j.result.Notes, text)
		j.config.Note(text)
	}
}

// A tempFile is readable only by its owner. It is unlinked at once where the system allows that, so
// that a crash leaves no data behind.
type tempFile struct{ *os.File }

func (j *importJob) newTempFile() (tempFile, error) {
	f, err := os.CreateTemp(j.config.TempDir, "lateral-import")
	if err != nil {
		return tempFile{}, &Error{err, "choose a directory with enough free space with --temp-dir"}
	}
	os.Remove(f.Name())
	return tempFile{f}, nil
}

func (f tempFile) discard() {
	vfs.CloseGradually(f.File)
	os.Remove(f.Name())
}

// Spool creates a temporary file in dir, fills it by calling write, and returns it. The file is
// unlinked at once, so that a crash leaves no data behind. The caller closes the file with
// vfs.CloseGradually.
func Spool(dir, prefix string, write func(io.Writer) error) (*os.File, error) {
	f, err := os.CreateTemp(dir, prefix)
	if err != nil {
		return nil, err
	}
	os.Remove(f.Name())
	if err := write(f); err != nil {
		vfs.CloseGradually(f)
		return nil, err
	}
	return f, nil
}
