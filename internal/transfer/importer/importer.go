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

	"lateral/internal/transfer/profile"
	"lateral/internal/transfer/restore"
)

// A Policy says what happens to the keys that the target has.
type Policy uint8

// The policies.
const (
	Refuse Policy = iota // the databases that get keys must be empty
	Merge                // keys of the same name are replaced
	Flush                // all databases are cleared first
)

// Config configures an import.
type Config struct {
	Target   net.Conn // to the service; the import closes it
	Existing Policy
	Evict    bool           // keys with a lifetime may be evicted for lack of memory
	Scope    *restore.Scope // nil unless it is a restore
	Settings *Settings      // nil: they are not looked at
	TempDir  string         // "": the system's

	// Progress is called some times a second, and Note once with each thing that an operator should know. They
	// are never called concurrently.
	Progress func(Progress)
	Note     func(text string)
}

// A Phase is what an import is doing.
type Phase uint8

// The phases.
const (
	Receiving    Phase = iota // a snapshot; Done and Total are bytes
	Scanning                  // a source that allows no replica; they are keys
	Checking                  // they are bytes
	Sending                   // the snapshot to the service; they are bytes
	Measuring                 // they are keys
	Waiting                   // for another import
	Saving                    // what the service has
	Loading                   // they are keys
	Undoing                   // a load that has failed
	CatchingUp                // they are offsets of the replication stream
	CaughtUp                  // the target has had all writes of the source at some moment of the last seconds
	Disconnected              // from the source
	Draining                  // after the stop
)

// Progress is the state of an import.
type Progress struct {
	Phase       Phase
	Done, Total int64 // Total is 0 if it is not known
	Result
}

// A Result says what an import has done.
type Result struct {
	Keys        int       `json:"keys"`     // of the last snapshot
	Expired     int       `json:"expired"`  // further keys of it, which were not stored
	Commands    int       `json:"commands"` // of the replication stream
	Recopied    int       `json:"recopied"` // stale keys
	LastWrite   time.Time `json:"last_write,omitzero"`
	Notes       []string  `json:"notes,omitempty"`
	Differences []string  `json:"differences,omitempty"` // of settings and users, before the import
	Undo        string    `json:"undo,omitempty"`        // the restore point that has the keys from before
	Changed     bool      `json:"changed"`               // the target has been written to
}

// An Error has a remedy.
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

// A importJob is one import. Only the goroutine that runs it uses its fields.
type importJob struct {
	config    Config
	target    *target
	deadlines *deadlines  // nil unless it follows
	origins   partOrigins // the same
	versions  versions
	source    sourceState
	settings  *profile.Plan // that is still to be applied, or nil
	caughtUp  bool          // that has been reported, so applications may write to the target
	result    Result

	shown     Phase
	lastShown time.Time
}

func run(c Config, work func(*importJob) error) (Result, error) {
	j := &importJob{config: c, target: newTarget(c.Target)}
	j.target.mayEvict = c.Evict
	defer j.target.conn.Close()
	err := j.target.readLayout()
	if err == nil {
		err = work(j)
	}
	j.result.Changed = j.target.changed
	return j.result, err
}

// File loads a file. If ctx ends before the first change, that is an error.
func File(ctx context.Context, c Config, f *os.File) (Result, error) {
	return run(c, func(j *importJob) error {
		if err := j.compareFile(io.NewSectionReader(f, 0, math.MaxInt64)); err != nil {
			return err
		}
		return j.load(ctx, f, c.Existing)
	})
}

// Copy loads a snapshot of a server.
func Copy(ctx context.Context, c Config, from *Source) (Result, error) {
	return run(c, func(j *importJob) error { return j.copyOnce(ctx, from) })
}

// Follow loads a snapshot of a server, and applies the writes after it until ctx ends. It then applies those
// that the server has taken until that moment.
func Follow(ctx context.Context, c Config, from *Source) (Result, error) {
	return run(c, func(j *importJob) error { return j.follow(ctx, from) })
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

// A tempFile is private, and has no name where the system allows that, so that a crash leaves no data.
type tempFile struct{ *os.File }

func (j *importJob) newTempFile() (tempFile, error) {
	f, err := os.CreateTemp(j.config.TempDir, "lateral-import")
	if err != nil {
		return tempFile{}, &Error{err, "name a directory with room for the data with --temp-dir"}
	}
	os.Remove(f.Name())
	return tempFile{f}, nil
}

func (f tempFile) discard() {
	f.Close()
	os.Remove(f.Name())
}

// Spool returns a file with what write writes. It has no name, so that a crash leaves no data.
func Spool(dir, prefix string, write func(io.Writer) error) (*os.File, error) {
	f, err := os.CreateTemp(dir, prefix)
	if err != nil {
		return nil, err
	}
	os.Remove(f.Name())
	if err := write(f); err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}
