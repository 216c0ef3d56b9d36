// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"iter"
	"slices"
	"strings"

	"lateral/internal/resp/wire"
)

// A command is one row of the table from which dispatch, COMMAND and the table in docs/resp.md
// are made.
type command struct {
	name  string
	arity int // number of words; negative: at least so many
	flags flag
	first int // argument that is the first key; 0: none; negative: the argument with the number of keys that follow it
	last  int // argument that is the last key, from the end if negative
	step  int
	args  string // as written in a manual
	does  string // one line for the documentation
	run   func(c *client, args [][]byte)
}

// A flag says how a command is carried out.
type flag uint32

const (
	readonly       flag = 1 << iota // changes nothing
	write                           // may change data
	reads                           // looks at its keys: what memory lacks is fetched first
	tracked                         // what it reads may be cached by a client that tracks keys
	gated                           // touches data: holds the gate
	alone                           // atomic over several keys
	noAuth                          // allowed before AUTH
	listening                       // allowed for subscribers of RESP2
	txControl                       // carried out immediately between MULTI and EXEC
	noMulti                         // refused there
	long                            // looks at a whole region, or more
	scripted                        // runs a script, which takes the gate itself
	parent                          // has subcommands, whose names begin args
	moreKeys                        // has keys whose positions depend on other arguments, see otherKeys
	oneEdit                         // touches data by one client.edit of its first argument, see series
	otherDatabases                  // may use regions of a database that is not selected
	indirect                        // reads keys whose names it computes
	executes                        // runs the queued commands
	probe                           // tells clients whether data is served, so it waits for the selected database
	blocking                        // may wait for one of its keys to be written
	adds                            // counts or appends, so a repetition has a second effect
)

const (
	look   = readonly | reads | tracked | gated
	modify = write | reads | gated
	blind  = write | gated // does not read the old value

	atomically = write | reads | alone
)

// subcommands are the names of those that a command has.
func (cmd *command) subcommands() []string {
	if cmd.flags&parent == 0 {
		return nil
	}
	names, _, _ := strings.Cut(strings.Trim(cmd.args, "[]"), " ")
	return strings.Split(strings.ToLower(names), "|")
}

// takes reports whether n words are a valid number for the command.
func (cmd *command) takes(n int) bool {
	return cmd.arity >= 0 && n == cmd.arity || cmd.arity < 0 && n >= -cmd.arity
}

// touches reports whether a command reads or writes keys, or clears them.
func (cmd *command) touches() bool { return cmd.flags&(gated|alone) != 0 }

// keys yields the positions of the keys among the words of a request.
func (cmd *command) keys(args [][]byte) iter.Seq[int] {
	return func(yield func(int) bool) {
		first, last := cmd.first, cmd.last
		switch {
		case first < 0:
			first, last = countedKeys(args, -first)
		case last < 0:
			last += len(args)
		}
		for i := first; i > 0 && i <= last && i < len(args); i += cmd.step {
			if !yield(i) {
				return
			}
		}
		if cmd.flags&moreKeys != 0 {
			for i, last := cmd.otherKeys(args); i > 0 && i <= last && i < len(args) && yield(i); {
				i++
			}
		}
	}
}

// countedKeys returns the positions of the keys that follow their number.
func countedKeys(args [][]byte, at int) (first, last int) {
	n, _ := wire.ParseInt(args[at])
	return at + 1, at + int(min(max(n, 0), int64(len(args))))
}

// otherKeys returns the positions of the keys that the table cannot describe; 0 is none.
func (cmd *command) otherKeys(args [][]byte) (first, last int) {
	switch cmd.name {
	case "OBJECT", "MEMORY":
		return 2, 2
	case "XREAD":
		first = 1 + slices.IndexFunc(args, func(a []byte) bool { return isWord(a, "streams") })
		return first, first + (len(args)-first)/2 - 1
	case "SORT":
		for i := 2; i < len(args); i++ {
			if isWord(args[i], "store") {
				first, i = i+1, i+1
			} else if isWord(args[i], "by") || isWord(args[i], "get") {
				i++
			}
		}
		return first, first
	}
	return countedKeys(args, 2)
}

// changes reports whether a command has an effect on other nodes.
func (cmd *command) changes() bool {
	return cmd.flags&write != 0 || cmd.name == "PUBLISH" || cmd.name == "SPUBLISH"
}

// inScripts reports whether scripts may call a command: those that read and write, and some
// that need no connection.
func (cmd *command) inScripts() bool {
	switch cmd.name {
	case "PING", "ECHO", "TIME", "PUBLISH", "SPUBLISH", "SELECT", "WAIT":
		return true
	}
	return cmd.touches() && cmd.flags&(txControl|scripted) == 0
}

// maxCommandName is the length of the longest name: names are compared in an array on the
// stack.
const maxCommandName = 16

// lookup finds a command by its name, in any case.
func (t table) lookup(name []byte) *command {
	var b [maxCommandName]byte
	if len(name) > len(b) {
		return nil
	}
	for i, c := range name {
		if 'a' <= c && c <= 'z' {
			c -= 'a' - 'A'
		}
		b[i] = c
	}
	return t[string(b[:len(name)])]
}

// A table has the commands by name.
type table map[string]*command
