// SPDX-License-Identifier: Apache-2.0

package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/library"
	"lateral/internal/storage/journal"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/backup"
	"lateral/internal/transfer/bulkload"
)

// Config gives a Job access to the service that it runs in.
type Config struct {
	Space    *keyspace.Keyspace
	Node     bulkload.Node
	Snapshot backup.Source
	Dir      string           // the directory for PreviousFile
	Archive  *archive.Archive // keeps PreviousFile as a restore point; may be nil
	Logger   *slog.Logger
	// Libraries receives the function libraries of the file. If it is nil, they are skipped.
	Libraries *library.Registry
	// Removals has the keys that clients have removed since Options.KeepAfter. It may be nil.
	Removals *journal.RemovalWatch
}

// PreviousFile is the name of the backup that an import makes of the keys that it replaces.
const PreviousFile = "before-import.rdb"

// intactFile is used instead of PreviousFile if an earlier import was interrupted, so that the
// earlier backup is not overwritten.
const intactFile = "intact.rdb"

// Options say what happens to the cluster's existing keys. Without Merge or Flush, every region
// that receives keys must be empty.
type Options struct {
	Merge bool `json:"merge"`
	Flush bool `json:"flush"`
	Evict bool `json:"evict"` // allows evicting keys that have a TTL

	// OnlyChecks ends the Job before it would ask.
	OnlyChecks bool `json:"only_checks,omitempty"`

	// Renumber maps numbers of databases in the file to the numbers under which they are loaded.
	Renumber map[int]int `json:"renumber,omitempty"`

	Scope *Scope `json:"scope,omitempty"`

	// KeepAfter, unless it is nil, keeps the cluster's keys whose version is higher than their region's entry.
	// The keys in Config.Removals are then skipped too.
	KeepAfter map[string]uint64 `json:"keep_after,omitzero"`

	// The last two fields only describe the job for the dashboard's events. Restores is the name of
	// the restore point or file, and is empty for an import. Incidental marks a job that gets no
	// event, such as the repair of one key during an import.
	Restores   string `json:"restores,omitempty"`
	Incidental bool   `json:"incidental,omitempty"`
}

// A Phase is what a Job is doing.
type Phase string

// The phases.
const (
	Measuring Phase = "measuring"
	Waiting   Phase = "waiting" // for another import
	Asking    Phase = "asking"  // until Proceed is called
	Saving    Phase = "saving"
	Loading   Phase = "loading"
	Undoing   Phase = "undoing"
	Ended     Phase = "ended"
)

// Status is the state of a Job.
type Status struct {
	Phase   Phase    `json:"phase"`
	Keys    int      `json:"keys"`    // keys handled in this phase; at the end, keys stored
	Expired int      `json:"expired"` // keys skipped because they had expired
	Kept    int      `json:"kept"`    // keys skipped because the cluster has or had them; see Scope.Missing and Options.KeepAfter
	Notes   []string `json:"notes,omitempty"`
	Pause   string   `json:"pause,omitempty"` // a sentence on how long clients will wait, if they will notice

	Aside   bool `json:"aside,omitempty"` // the load has begun, and changes all its keys at once or none
	Changed bool `json:"changed"`         // the cluster no longer has the old data
	// by region: a version timestamp that no imported key exceeds, and every later write does
	Versions map[string]uint64 `json:"versions,omitempty"`
	// by region: a version timestamp between all earlier writes and the import's; only with Options.KeepAfter
	VersionsBefore map[string]uint64 `json:"versions_before,omitempty"`

	Undo   string `json:"undo,omitempty"` // the restore point that has the old data
	Error  string `json:"error,omitempty"`
	Remedy string `json:"remedy,omitempty"`
}

// A Job is one import.
type Job struct {
	config    Config
	options   Options
	chosen    []*keyspace.Region // the regions that store the databases listed in Scope.Databases
	plan      bulkload.Plan
	hold      *bulkload.Hold
	libraries libraryPlan
	// endsDamage is true if the node waits because of damaged files, whose data this Job replaces.
	endsDamage bool

	aside      bool     // the keys are built aside, and not in place
	staged     []string // the sorted names of the regions whose keys go through a stage
	firstStage uint64   // the stamp time at which the first attempt began

	asking     chan struct{}
	mayProceed context.Context // is canceled by Proceed
	proceed    context.CancelFunc

	mu     sync.Mutex // guards status
	status Status
}

// New returns a Job that has not begun.
func New(c Config, o Options) *Job {
	j := &Job{config: c, options: o, asking: make(chan struct{}, 1), status: Status{Phase: Measuring}}
	j.mayProceed, j.proceed = context.WithCancel(context.Background())
	return j
}

// Status returns the Job's current state. It may be called while the Job runs.
func (j *Job) Status() Status {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.status
}

func (j *Job) update(change func(*Status)) {
	j.mu.Lock()
	defer j.mu.Unlock()
	change(&j.status)
}

func (j *Job) enter(p Phase) {
	j.update(func(s *Status) { s.Phase, s.Keys, s.Expired, s.Kept = p, 0, 0, 0 })
}

func (j *Job) note(format string, args ...any) {
	j.update(func(s *Status) { s.Notes = append(s.Notes, fmt.Sprintf(format, args...)) })
}

// Run loads an RDB file, and records the result in the Status. Canceling ctx stops the Job only
// before its first change.
func (j *Job) Run(ctx context.Context, file io.ReaderAt) {
	err := j.run(bulkload.Exempt(ctx), file)
	if status := j.Status(); err != nil {
		j.config.Logger.Warn("import failed", "error", err, "changed", status.Changed)
	} else if !j.options.OnlyChecks {
		j.config.Logger.Info("import loaded", "keys", status.Keys, "notes", status.Notes)
	}
	j.update(func(s *Status) {
		s.Phase = Ended
		if err != nil {
			s.Error = err.Error()
		}
		if full, ok := errors.AsType[*bulkload.CapacityError](err); ok {
			s.Remedy = full.Remedy
		}
	})
}

func (j *Job) run(ctx context.Context, file io.ReaderAt) error {
	if err := j.resolveScope(); err != nil {
		return err
	}
	err := j.prepare(ctx, file)
	// Measure again after waiting, because the other import changes how much a merge would add.
	for errors.Is(err, bulkload.ErrBusy) {
		j.awaitOtherImport(ctx)
		err = j.prepare(ctx, file)
	}
	if err != nil || j.options.OnlyChecks {
		return err
	}
	defer j.hold.Release()
	if err := j.countBacked(ctx, j.hold.First.Reports[0]); err != nil {
		return err
	}
	// Check and choose again, because the operator may have taken some time to agree.
	if err := j.check(j.hold.First.Reports); err != nil {
		return err
	}
	isBlocking := !j.aside
	pause := j.chooseMethod(j.hold.First.Reports)
	if !j.aside && !isBlocking {
		j.note("%s", cmp.Or(pause, "Clients wait while the keys are loaded."))
		if err := j.hold.Block(ctx); err != nil {
			return err
		}
	}
	if j.aside = j.aside && !isBlocking; j.aside {
		err = j.loadAside(ctx, file)
	} else {
		err = j.loadInPlace(ctx, file)
	}
	if err == nil {
		j.noteKept()
	}
	return err
}

func (j *Job) noteKept() {
	switch kept := j.Status().Kept; {
	case kept == 0, j.options.KeepAfter != nil && j.options.Scope == nil: // lateral import reports the number itself
	case j.options.Scope != nil && j.options.Scope.Missing:
		j.note("not restored, because they exist, or clients have deleted them meanwhile: %s; --merge overwrites existing keys", textfmt.Count(kept, "key"))
	default:
		j.note("not loaded, because clients have written or deleted keys of the same names meanwhile: %s", textfmt.Count(kept, "key"))
	}
}

// prepare measures the file, waits for Proceed, and takes the hold. It checks the capacity first, so
// that neither the operator nor the clients wait for a file that clearly does not fit.
func (j *Job) prepare(ctx context.Context, file io.ReaderAt) error {
	if err := j.measure(ctx, file); err != nil {
		return err
	}
	if err := j.planLibraries(); err != nil {
		return err
	}
	holds := j.config.Node.Holds()
	survey, err := holds.Survey(ctx, j.plan.Regions())
	if err != nil {
		return err
	}
	if err := j.check(survey.Reports); err != nil || j.options.OnlyChecks {
		return err
	}
	if err := j.awaitProceed(ctx, j.chooseMethod(survey.Reports)); err != nil {
		return err
	}
	j.hold, err = holds.Acquire(ctx, j.plan.Regions(), !j.aside)
	return err
}

// awaitProceed reports the expected pause, and waits until Proceed has been called.
func (j *Job) awaitProceed(ctx context.Context, pause string) error {
	j.update(func(s *Status) {
		if j.mayProceed.Err() == nil {
			s.Phase, s.Pause = Asking, pause
			j.asking <- struct{}{}
		}
	})
	select {
	case <-j.mayProceed.Done():
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}

// Asking returns a channel that receives one value when the Job enters the phase Asking.
func (j *Job) Asking() <-chan struct{} { return j.asking }

// Proceed lets the Job continue from the phase Asking. It may be called before the Job has got there.
func (j *Job) Proceed() { j.proceed() }

// countBacked adds the keys in backing tiers to this node's report, which otherwise counts only
// keys in memory.
func (j *Job) countBacked(ctx context.Context, own bulkload.Report) error {
	for name, usage := range own.Regions {
		r := j.config.Space.RegionNamed(name)
		// The check only needs to know whether the region is empty, so skip the slow count while
		// clients are waiting.
		if r == nil || usage.Keys > 0 {
			continue
		}
		keys, counted, err := r.CountBacked(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", textfmt.Region(name), err)
		}
		if counted {
			usage.Keys = int64(keys)
			own.Regions[name] = usage
		}
	}
	return nil
}

// awaitOtherImport waits until no other import holds any node. It polls at random intervals, so
// that two imports that collided do not collide again.
func (j *Job) awaitOtherImport(ctx context.Context) {
	j.enter(Waiting)
	for err := bulkload.ErrBusy; errors.Is(err, bulkload.ErrBusy) && ctx.Err() == nil; {
		sleep.For(ctx, rand.N(time.Second))
		_, err = j.config.Node.Holds().Survey(ctx, nil)
	}
}

// NotEmpty returns the error for an import into a region that already has keys.
func NotEmpty(region string, keys int64) *bulkload.CapacityError {
	return &bulkload.CapacityError{Text: fmt.Sprintf("%s is not empty; it has keys: %d", textfmt.Region(region), keys),
		Remedy: "add --merge to keep the keys that the source lacks, or --flush to clear all databases first"}
}

func (j *Job) check(reports []bulkload.Report) error {
	for _, region := range j.plan.Regions() {
		if keys := reports[0].Regions[region].Keys; keys > 0 && !j.options.Merge && !j.options.Flush && !j.options.Scope.IsPartial() {
			refusal := NotEmpty(region, keys)
			if j.options.Scope != nil {
				refusal.Remedy = "add --missing to load only the keys that do not exist now, --merge to also overwrite existing keys, or --replace to remove all existing keys"
			}
			return refusal
		}
	}
	return j.plan.Check(reports)
}

// anyRegionHad reports whether any region that the import writes to satisfied property, on this
// node, when the import began to block clients.
func (j *Job) anyRegionHad(property func(bulkload.Usage) bool) bool {
	own := j.hold.First.Reports[0]
	return slices.ContainsFunc(j.plan.Regions(), func(region string) bool { return property(own.Regions[region]) })
}

func isMarked(u bulkload.Usage) bool { return u.Marked }
func isRemote(u bulkload.Usage) bool { return u.Remote }

func (j *Job) previousFile() string { return filepath.Join(j.config.Dir, PreviousFile) }

// savedFile returns the path for saving the current keys. After an interrupted import it avoids
// PreviousFile, which holds the last complete data.
func (j *Job) savedFile() string {
	if j.anyRegionHad(isMarked) {
		return filepath.Join(j.config.Dir, intactFile)
	}
	return j.previousFile()
}

func (j *Job) usage(region string) bulkload.Usage { return j.hold.First.Reports[0].Regions[region] }

// intactRegions returns the regions of the plan that no earlier import has left half loaded.
func (j *Job) intactRegions() []string {
	return slices.DeleteFunc(j.plan.Regions(), func(region string) bool { return j.usage(region).Marked })
}

// needsSave reports whether the current keys must be saved before loading. A restore saves even
// empty regions, so that it can be undone.
func (j *Job) needsSave() bool {
	if len(j.libraries.replaced) > 0 {
		return true
	}
	return slices.ContainsFunc(j.intactRegions(), func(region string) bool { return j.options.Scope != nil || j.usage(region).Keys > 0 })
}

// save writes the present keys to the saved file, if they are needed. It calls next as soon as their
// snapshot is fixed, and stops if next fails.
func (j *Job) save(ctx context.Context, next func() error) error {
	if !j.needsSave() {
		return next()
	}
	j.update(func(s *Status) { s.Phase = Saving })
	snapshot, err := backup.TakeBefore(ctx, j.config.Space, j.snapshotSource(), next)
	if err == nil {
		defer snapshot.Close()
		snapshot.Libraries = j.libraries.replaced
		backup.RemovePartial(j.config.Dir)
		err = backup.WriteFile(j.savedFile(), func(w io.Writer) error {
			return snapshot.Write(ctx, w, backup.Options{}, backup.Summary{Version: fileVersion})
		})
	}
	if err != nil {
		return fmt.Errorf("the existing keys cannot be saved: %w", err)
	}
	return nil
}
