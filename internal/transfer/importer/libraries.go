// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lateral/internal/base/borrow"
	"lateral/internal/redis/library"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/respclient"
	"lateral/internal/transfer/source"
)

// noteLibraries records the names of function libraries that the source has.
func (j *importJob) noteLibraries(sources ...string) {
	if j.libraries == nil {
		j.libraries = map[string]bool{}
	}
	for _, code := range sources {
		name, _ := library.NameOf(code) // The service reports an invalid header.
		j.libraries[name] = true
		if !j.target.layout.Functions {
			j.note("skipped the function library %.64q: the service has no databases", name)
		}
	}
}

// applyFunction applies a FUNCTION command from the replication stream or an append-only file. It
// removes only libraries that came from the source, because the target may have others.
func (j *importJob) applyFunction(words []string) (err error) {
	if len(words) < 2 {
		return errStream
	}
	var added, removed []string
	switch last := words[len(words)-1]; strings.ToUpper(words[1]) {
	case "LOAD":
		added = []string{last}
	case "DELETE":
		removed = []string{last}
	case "FLUSH":
		removed = slices.Sorted(maps.Keys(j.libraries))
	case "RESTORE":
		added, err = rdb.DecodeLibraryPayload(borrow.Bytes(words[min(2, len(words)-1)]))
		if strings.EqualFold(last, "FLUSH") {
			removed = slices.Sorted(maps.Keys(j.libraries))
		}
	}
	if err := j.checkOwnLibraries(added); err != nil {
		return err
	}
	for _, name := range removed {
		delete(j.libraries, name)
	}
	j.noteLibraries(added...)
	if err != nil || !j.target.layout.Functions {
		return err
	}
	return j.target.changeLibraries(removed, added)
}

// checkOwnLibraries refuses to replace a library of the target that did not come from the source,
// unless the operator has allowed the import to replace data.
func (j *importJob) checkOwnLibraries(added []string) error {
	if len(added) == 0 || j.config.Existing != Refuse || !j.target.layout.Functions {
		return nil
	}
	present, err := j.target.librarySources()
	own := map[string]string{}
	for _, code := range present {
		name, _ := library.NameOf(code)
		own[name] = code
	}
	for _, code := range added {
		name, _ := library.NameOf(code)
		if !j.libraries[name] && own[name] != "" && own[name] != code {
			return fmt.Errorf("the source has loaded the function library %.64q, which has other code in Lateral; --merge replaces it", name)
		}
	}
	return err
}

func (t *target) librarySources() ([]string, error) {
	reply, err := t.do("FUNCTION", "DUMP")
	if err != nil {
		return nil, err
	}
	return rdb.DecodeLibraryPayload(borrow.Bytes(reply.Text))
}

// loadsLibraries reports whether the load includes function libraries.
func (c *fileCensus) loadsLibraries() bool {
	scope := c.job.config.Scope
	return len(c.libraries) > 0 && c.job.target.layout.Functions && (scope == nil || !scope.KeysOnly && len(scope.Databases) == 0)
}

// libraryEffects describes how a load changes the code that the target runs. An import is expected
// to add libraries. A restore is not, because the operator may have deleted them since the backup.
func (c *fileCensus) libraryEffects(existing Policy) (effects []string, err error) {
	t, scope := c.job.target, c.job.config.Scope
	if !c.loadsLibraries() {
		return nil, nil
	}
	present, err := t.librarySources()
	if err != nil {
		return nil, err
	}
	added, replaced := library.Compare(present, c.libraries)
	// Without a policy that allows it, the service refuses to replace a library.
	if len(replaced) > 0 && existing == Refuse {
		return nil, nil
	}
	for _, name := range replaced {
		effects = append(effects, fmt.Sprintf("This replaces the function library %s with the saved code.", name))
	}
	if scope == nil {
		return effects, nil
	}
	for _, name := range added {
		effects = append(effects, fmt.Sprintf("This adds the function library %s.", name))
	}
	if len(effects) > 0 {
		effects = append(effects, "To leave the function libraries as they are, add --keys-only.")
	}
	return effects, nil
}

func (t *target) changeLibraries(removedNames, addedSources []string) error {
	t.changed = true
	for _, name := range removedNames {
		if _, err := t.do("FUNCTION", "DELETE", name); err != nil && !respclient.Is(err, string(library.ErrNotFound)) {
			return err
		}
	}
	if len(addedSources) == 0 {
		return nil
	}
	_, err := t.do("FUNCTION", "RESTORE", string(rdb.LibraryPayload(addedSources)), "REPLACE")
	return err
}

// dumpLibraries writes the libraries of a source that allows no replica.
func (j *importJob) dumpLibraries(ctx context.Context, c *source.Conn, w *rdb.Writer) error {
	replies, err := c.Pipeline(ctx, []string{"FUNCTION", "DUMP"})
	if err != nil {
		return err
	}
	if refusal := replies[0].Err(); refusal != nil {
		if !respclient.Is(refusal, "ERR unknown command") { // Redis 6 has no functions.
			j.note("function libraries are not copied, because the source refuses FUNCTION DUMP (%.80s)", firstWords(refusal))
		}
		return nil
	}
	sources, err := rdb.DecodeLibraryPayload(borrow.Bytes(replies[0].Text))
	w.WriteLibraries(sources)
	return err
}
