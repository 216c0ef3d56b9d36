// SPDX-License-Identifier: Apache-2.0

package library

import (
	"log/slog"
	"slices"
)

// Compare predicts what adding libraries with the policy Displace does to the present ones. Both are
// given as sources. It returns the names of the new libraries, and of the present libraries that
// would be replaced. Invalid libraries are left out, because loading them fails later.
func Compare(present, adding []string) (added, replaced []string) {
	adding = slices.DeleteFunc(slices.Clone(adding), func(source string) bool { return slices.Contains(present, source) })
	if len(adding) == 0 {
		return nil, nil
	}
	own := map[string]*Library{}
	for _, lib := range describe(present) {
		own[lib.Name] = lib
	}
	before, libraries := newSet(own), describe(adding)
	for _, lib := range libraries {
		if before.Library(lib.Name) == nil {
			added = append(added, lib.Name)
		}
	}
	kept := before.remaining(Displace, libraries)
	for _, lib := range before.All() {
		if kept[lib.Name] == nil {
			replaced = append(replaced, lib.Name)
		}
	}
	return added, replaced
}

// describe loads libraries to find their functions. If that fails, as it may on a busy machine, the
// result has only the library's name.
func describe(sources []string) (libraries []*Library) {
	for _, source := range sources {
		if lib, err := Load(source, nil, slog.New(slog.DiscardHandler)); err == nil {
			libraries = append(libraries, lib)
		} else if name, err := NameOf(source); err == nil {
			libraries = append(libraries, &Library{Name: name})
		}
	}
	return libraries
}
