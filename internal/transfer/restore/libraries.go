// SPDX-License-Identifier: Apache-2.0

package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"lateral/internal/redis/library"
	"lateral/internal/transfer/bulkload"
)

// A libraryPlan says what a load does to the cluster's function libraries.
//
// A load adds the file's libraries, and may replace those that are in their way. It keeps all
// others, as FLUSHALL does, because a file may come from a server or release without functions.
type libraryPlan struct {
	sources  []string     // the libraries in the file
	replaced []string     // the sources of the existing libraries that the load replaces
	edit     library.Edit // nil if there is nothing to change
	undo     library.Edit // nil until edit has been applied
}

// planLibraries checks that the file's libraries can be loaded, before any key is changed.
func (j *Job) planLibraries() error {
	registry, p := j.config.Libraries, &j.libraries
	present := registry.Current()
	existing := present.Sources()
	differing := slices.DeleteFunc(p.sources, func(source string) bool { return slices.Contains(existing, source) })
	*p = libraryPlan{}
	switch scope := j.options.Scope; {
	case len(differing) == 0, registry == nil:
		return nil
	case scope != nil && scope.KeysOnly:
		return nil
	case scope != nil && len(scope.Databases) > 0:
		j.note("function libraries belong to no database, and are not restored with single databases: %d", len(differing))
		return nil
	}
	added, err := present.LoadAll(differing, nil, j.config.Logger)
	if err != nil {
		return libraryError(err, "change or delete the library on the source")
	}
	if err := registry.CheckHosts(); err != nil {
		return libraryError(err, "")
	}
	policy, remedy := library.Append, "add --merge to replace the cluster's library, or remove it with FUNCTION DELETE"
	if j.options.Merge || j.options.Flush {
		policy, remedy = library.Displace, ""
	}
	p.edit = func(s *library.Set) (*library.Set, error) { return s.With(policy, added...) }
	next, err := p.edit(present)
	if err != nil {
		return libraryError(err, remedy)
	}
	j.note("function libraries to load: %d", len(added))
	for _, lib := range present.All() {
		if next.Library(lib.Name) != lib {
			p.replaced = append(p.replaced, lib.Source)
			j.note("the function library %s is replaced", lib.Name)
		}
	}
	return nil
}

func libraryError(cause error, remedy string) error {
	return &bulkload.CapacityError{Text: "the function libraries cannot be loaded: " + strings.TrimPrefix(cause.Error(), "ERR "), Remedy: remedy}
}

// storeLibraries applies the plan. It runs while clients are still blocked, so that they find the
// new keys together with the new code.
func (j *Job) storeLibraries(ctx context.Context) error {
	p := &j.libraries
	if p.edit == nil {
		return nil
	}
	err := j.config.Libraries.Change(ctx, func(before *library.Set) (*library.Set, error) {
		p.undo = func(*library.Set) (*library.Set, error) { return before, nil }
		return p.edit(before)
	})
	if err != nil {
		return fmt.Errorf("the function libraries: %w", err)
	}
	return nil
}
