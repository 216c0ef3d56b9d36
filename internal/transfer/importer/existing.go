// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"lateral/internal/base/textfmt"
	"lateral/internal/transfer/restore"
)

// This file decides what a load does to the keys that the target already has.

// affectedRegions returns the sorted names of the regions that a load with the given policy may
// change.
func (c *fileCensus) affectedRegions(existing Policy) []string {
	j := c.job
	layout, databases := &j.target.layout, j.config.Databases
	// A followed source may later write to any database, or flush them all.
	follows := j.origins != nil
	sparesOthers := j.config.Scope != nil && j.config.Scope.SparesOthers
	affectsAll := len(databases) == 0 && (existing == Flush || follows) && !sparesOthers
	var affected []string
	for _, name := range slices.Sorted(maps.Keys(layout.Regions)) {
		holds := func(number int) bool { return layout.Databases[number] == name }
		inScope := true
		if scope := j.config.Scope; scope != nil {
			named := len(scope.Regions) == 0 || slices.Contains(scope.Regions, name)
			inScope = named && (len(scope.Databases) == 0 || slices.ContainsFunc(scope.Databases, holds))
		}
		isMapped := slices.ContainsFunc(slices.Collect(maps.Values(databases)), holds)
		if inScope && (affectsAll || isMapped || c.keys[name] > 0) {
			affected = append(affected, name)
		}
	}
	return affected
}

// checkExisting applies the policy to the keys in the affected regions. It refuses the load, or returns
// the arguments for Config.Confirm. There are no effects if the operator need not be asked.
func (c *fileCensus) checkExisting(existing Policy, affected []string) (effects []string, irreversible bool, err error) {
	j := c.job
	regions, scope := j.target.layout.Regions, j.config.Scope
	var names []string
	present := 0
	for _, name := range slices.Sorted(maps.Keys(regions)) {
		keys := regions[name].Keys
		switch {
		case keys > 0 && !slices.Contains(affected, name) && existing == Flush && scope != nil && scope.SparesOthers:
			j.note("%s is left as it is, because the restored data has no keys for it; --replace empties it", textfmt.Region(name))
		case keys == 0, !slices.Contains(affected, name), scope != nil && scope.Missing:
		case existing != Refuse:
			names, present = append(names, textfmt.Region(name)), present+keys
		// For a restore, the service refuses the load, with a remedy that suits lateral restore.
		case scope == nil:
			return nil, false, j.notEmptyError(name, keys)
		}
	}
	ofPassword, err := c.checkProtection(existing, affected)
	if err != nil {
		return nil, false, err
	}
	ofLibraries, err := c.libraryEffects(existing)
	if err != nil || j.config.Confirm == nil || j.target.changed {
		return nil, false, err
	}
	if present > 0 {
		effect := c.keyEffect(existing, affected, present, strings.Join(names, ", "))
		// A load with a scope is a restore, which always saves the present keys.
		if why := j.target.layout.NotKept; why != "" && j.loadOptions(existing, affected).Scope == nil {
			effect += " This cannot be undone, because " + why + "."
			irreversible = true
		}
		effects = append(effects, effect)
	}
	effects = slices.Concat(effects, ofLibraries, ofPassword)
	if j.settings != nil {
		effects = append(effects, "This changes the settings and users that are listed above, which cannot be undone.")
		irreversible = true
	}
	return append(effects, j.effects...), irreversible || j.isRisky, nil
}

// keyEffect describes what a load does to the keys that are present in the given place.
func (c *fileCensus) keyEffect(existing Policy, affected []string, present int, place string) string {
	loaded := 0
	for _, name := range affected {
		loaded += c.keys[name]
	}
	if c.job.onlyChecks {
		return fmt.Sprintf("This hides %s in %s from clients, and the switch will remove them.", textfmt.Count(present, "key"), place)
	}
	if existing == Merge {
		return fmt.Sprintf("This loads %s, and overwrites keys of the same name among the %d in %s.", textfmt.Count(loaded, "key"), present, place)
	}
	return fmt.Sprintf("This removes %s from %s, and loads %s.", textfmt.Count(present, "key"), place, textfmt.Count(loaded, "key"))
}

func (j *importJob) notEmptyError(region string, keys int) error {
	refusal := restore.NotEmpty(region, int64(keys))
	if len(j.config.Databases) > 0 {
		return &Error{refusal, "choose another database with --map-db, or add --merge to keep its keys, or --flush to clear the databases that get keys"}
	}
	return &Error{refusal, refusal.Remedy + "; --map-db loads a database under another number"}
}

// loadOptions returns the options for loading a snapshot of the source.
func (j *importJob) loadOptions(existing Policy, affected []string) restore.Options {
	o := restore.Options{Merge: existing == Merge && !j.config.Scope.IsPartial(), Flush: existing == Flush, Evict: j.config.Evict, Scope: j.config.Scope, Renumber: j.config.Databases,
		Restores: j.config.Restores, OnlyChecks: j.onlyChecks}
	if j.sparing != nil && existing == Merge {
		o.KeepAfter = j.sparing.began
	}
	// Clear only the databases that get keys. Force makes the load proceed even if it cannot be
	// undone, as every import does.
	if o.Flush && len(o.Renumber) > 0 {
		o.Scope = &restore.Scope{Regions: affected, Force: true}
	}
	return o
}
