// SPDX-License-Identifier: Apache-2.0

package acl

import (
	"errors"
	"fmt"

	"lateral/internal/base/borrow"
	"lateral/internal/redis/command"
)

// Renames holds the effect of the rename-command settings. It maps the lower-case name that a
// client sends to the real name of a command, or to "" if the name is no longer valid.
type Renames map[string]string

// maxRename limits the length in bytes of a command's new name.
const maxRename = 256

// Rename records in r that the command oldName is to be called newName. If newName is "", the
// command is disabled. Errors do not quote the new name, which may be a secret.
func (c *Catalog) Rename(r Renames, oldName, newName string) error {
	// meaning returns the real command that a name refers to after the earlier renames, or "" if
	// there is none.
	meaning := func(word string) string {
		name, changed := r[word]
		if a := c.byName[word]; !changed && a != nil && a.parent == nil {
			return word
		}
		return name
	}
	oldName, newName = lower(oldName), lower(newName)
	name := meaning(oldName)
	switch {
	// Renaming an unsupported Redis command is accepted, and has no effect.
	case name == "" && command.IsRefused(oldName):
		return nil
	case name == "":
		return errors.New("there is no such command")
	case newName != oldName && meaning(newName) != "":
		return errors.New("another command already has the new name")
	case len(newName) > maxRename:
		return fmt.Errorf("the new name has more than %d bytes", maxRename)
	}
	r[oldName] = ""
	if newName != "" {
		r[newName] = name
	}
	return nil
}

// Resolve returns the command of a request, or nil if there is none. It replaces a renamed args[0]
// with the real name, which is what other hosts and MONITOR must see.
func (r Renames) Resolve(t *command.Table, args [][]byte) *command.Command {
	if len(r) == 0 || len(args[0]) > maxRename {
		return t.Lookup(args[0])
	}
	name, changed := r[lower(borrow.String(args[0]))]
	if changed && name == "" {
		return nil
	}
	if changed {
		args[0] = []byte(name)
	}
	return t.Lookup(args[0])
}
