// SPDX-License-Identifier: Apache-2.0

package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"lateral/internal/base/borrow"
	"lateral/internal/redis/keyspace"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/backup"
	"lateral/internal/transfer/bulkload"
)

// A Scope turns an import into a restore, and limits the regions that it changes. A region must
// match both lists. An empty list matches every region.
type Scope struct {
	Regions   []string `json:"regions,omitempty"`
	Databases []int    `json:"databases,omitempty"`
	Force     bool     `json:"force,omitempty"`     // restore even if there is no disk space to undo it
	KeysOnly  bool     `json:"keys_only,omitempty"` // leave the function libraries as they are

	// SparesOthers makes Options.Flush clear only the regions for which the file has keys.
	SparesOthers bool `json:"spares_others,omitempty"`

	// Prefix selects the file's keys that begin with it, and Missing selects those that the cluster
	// lacks. Both keep all other keys, without Options.Merge: a service that knows neither field then
	// refuses the restore instead of overwriting everything.
	Prefix  []byte `json:"prefix,omitempty"`
	Missing bool   `json:"missing,omitempty"`
}

// IsPartial reports whether a restore loads only some keys of its regions. The Scope may be nil.
func (s *Scope) IsPartial() bool { return s != nil && (s.Missing || len(s.Prefix) > 0) }

// withAllKeys returns the Scope without Prefix and Missing. It returns nil for a nil Scope.
func (s *Scope) withAllKeys() *Scope {
	if s == nil {
		return nil
	}
	all := *s
	all.Prefix, all.Missing = nil, false
	return &all
}

// Selects reports whether a key has the Prefix. A nil Scope selects every key.
func (s *Scope) Selects(key string) bool {
	return s == nil || strings.HasPrefix(key, borrow.String(s.Prefix))
}

// keepsPresentKey reports whether a record must be skipped, because Scope.Missing or Options.KeepAfter
// protects the cluster's key of that name, or its removal. It must be called for each part of a key in turn.
func (j *Job) keepsPresentKey(ctx context.Context, r *fileRecord) (_ bool, err error) {
	switch {
	case r.put.Later: // only the first part, which creates the key, is checked
	case j.options.KeepAfter != nil && j.config.Removals.Removed(r.put.Region, r.put.Key):
		r.isPresent = true
	case j.options.Scope != nil && j.options.Scope.Missing:
		r.isPresent, err = j.config.Node.Has(ctx, r.put.Region, r.put.Key)
	case j.options.KeepAfter != nil:
		// If a load in place has started over, the keys above VersionsBefore are from its earlier attempt.
		version := j.config.Node.Version(r.put.Region, r.put.Key)
		r.isPresent = version > j.options.KeepAfter[r.put.Region]
		if r.isPresent {
			before, hasBegun := j.Status().VersionsBefore[r.put.Region]
			r.isPresent = !hasBegun || version <= before
		}
	}
	return r.isPresent, err
}

// resolveScope opens the databases of the Scope.
func (j *Job) resolveScope() error {
	if j.options.Scope == nil {
		return nil
	}
	for _, index := range j.options.Scope.Databases {
		d := j.config.Space.Database(int64(index))
		if d == nil {
			return fmt.Errorf("there is no database %d", index)
		}
		j.chosen = append(j.chosen, d.Base)
	}
	return nil
}

// replacesAll reports whether the Job is a restore that leaves none of the present keys.
func (j *Job) replacesAll() bool {
	scope := j.options.Scope
	return scope != nil && j.options.Flush && !scope.SparesOthers && !scope.IsPartial() && len(scope.Regions)+len(scope.Databases) == 0
}

func (j *Job) affects(r *keyspace.Region) bool {
	scope := j.options.Scope
	if scope == nil {
		return true
	}
	named := len(scope.Regions) == 0 || slices.Contains(scope.Regions, r.Name())
	return named && (len(j.chosen) == 0 || slices.Contains(j.chosen, r))
}

// snapshotSource returns the backup.Source for the saved file. A restore saves only the regions that it
// changes, because clients may be waiting. Half-loaded regions are not saved.
func (j *Job) snapshotSource() backup.Source {
	if j.options.Scope == nil && !j.anyRegionHad(isMarked) {
		return j.config.Snapshot
	}
	return backup.Subset(j.config.Snapshot, j.intactRegions(), "")
}

// checkUndo rejects a restore if its undo point would be deleted for lack of disk space as soon as
// the restore finished.
func (j *Job) checkUndo() error {
	if j.options.Scope == nil || j.options.Scope.Force || j.config.Archive == nil || j.anyRegionHad(isRemote) {
		return nil
	}
	var written, growth, present int64
	for region, size := range j.plan.Growth {
		written += max(size.Bytes, 0)
		growth += size.Bytes
		present += j.usage(region).Bytes
	}
	if j.plan.Clears {
		growth -= present
	}
	if j.aside { // the present keys have not been saved yet
		written += present
	}
	lacking := j.config.Archive.UndoShortage(written, growth)
	if lacking == 0 || present == 0 {
		return nil
	}
	return &bulkload.CapacityError{Text: fmt.Sprintf("the restore could not be undone: the disk needs %d MiB more to save the existing keys", lacking>>20+1),
		Remedy: "free some disk space, or restore on another host; to discard the existing keys, add --force"}
}

// confirmUndo clears Status.Undo if the restore point has not survived pruning, so that the command
// does not report a point that is about to be deleted.
func (j *Job) confirmUndo() {
	name := j.Status().Undo
	if name == "" {
		return
	}
	kept := j.config.Archive.CanUndo(name)
	if !kept {
		j.update(func(s *Status) { s.Undo = "" })
		j.note("this cannot be undone, because the disk has no space for the previous keys")
	}
}

// keepPrevious turns the file with the saved keys into a restore point, so that the load can be
// undone later. It fails only for a restore. An ordinary import gets a note instead.
func (j *Job) keepPrevious() (discard func(), err error) {
	if j.config.Archive == nil || !j.needsSave() {
		return func() {}, nil
	}
	if j.anyRegionHad(isRemote) {
		j.note("this cannot be undone, because the keys that only a remote tier has cannot be saved")
		return func() {}, nil
	}
	kind := archive.BeforeImport
	if j.options.Scope != nil {
		kind = archive.BeforeRestore
	}
	name, discard, err := j.config.Archive.KeepReplaced(kind, j.replaced())
	switch {
	case err != nil && kind == archive.BeforeRestore:
		return nil, fmt.Errorf("the existing keys cannot be saved: %w", err)
	case err != nil:
		j.note("the import cannot be undone: %v", err)
		return func() {}, nil
	}
	j.update(func(s *Status) { s.Undo = name })
	return discard, nil
}

func (j *Job) replaced() archive.Replaced {
	r := archive.Replaced{File: j.savedFile(), Regions: j.intactRegions(), Keys: new(int)}
	for _, region := range r.Regions {
		*r.Keys += int(j.usage(region).Keys)
	}
	if j.anyRegionHad(func(u bulkload.Usage) bool { return u.Tiered }) { // keys both in memory and in a tier were counted twice
		r.Keys = nil
	}
	for index, d := range j.config.Space.Databases() {
		if slices.Contains(r.Regions, d.Base.Name()) {
			r.Databases = append(r.Databases, index)
		}
	}
	slices.Sort(r.Databases)
	return r
}
