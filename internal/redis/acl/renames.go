// SPDX-License-Identifier: Apache-2.0

package acl

import (
	"errors"
	"fmt"

	"lateral/internal/base/borrow"
	"lateral/internal/redis/command"
)

// Renames are the effect of rename-command. They lead from a word of clients in lower case to the name of a
// command, or to "" for one that is gone.
type Renames map[string]string

// maxRename bounds a new name.
const maxRename = 256

// Rename gives a command another name, or with "" none. An error does not quote that name, which may be a secret.
func (c *Catalog) Rename(r Renames, from, to string) error {
	meaning := func(word string) string {
		name, changed := r[word]
		if a := c.byName[word]; !changed && a != nil && a.parent == nil {
			return word
		}
		return name
	}
	from, to = lower(from), lower(to)
	name := meaning(from)
	switch {
	case name == "" && command.IsRefused(from):
		return nil
	case name == "":
		return errors.New("there is no such command")
	case to != from && meaning(to) != "":
		return errors.New("a command has the new name already")
	case len(to) > maxRename:
		return fmt.Errorf("the new name has more than %d bytes", maxRename)
	}
	r[from] = ""
	if to != "" {
		r[to] = name
	}
	return nil
}

// Resolve returns the command of a request, or nil. It puts the real name into args, for other hosts and for MONITOR.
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
