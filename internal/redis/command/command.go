// SPDX-License-Identifier: Apache-2.0

package command

import (
	"bytes"
	"iter"
	"strings"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A Func runs a command. args[0] is the command name, and the number of arguments has been checked
// against Arity. If the function returns an error, the error replaces any reply that it has
// written.
type Func func(ks *keyspace.Session, w *wire.Writer, args [][]byte) error

// A Command is one row of the command table.
type Command struct {
	Name    string // in upper case
	Arity   int    // number of words including the name; -n means at least n
	Flags   Flag
	Keys    Keys
	Usage   string // the syntax of the arguments, as shown in the manual
	Summary string
	// Category is the command's ACL category. If it is empty, NewTable uses the category of the
	// row's group.
	Category string

	// A row sets either Run or Control. Control is for commands that need the Runner, and not only
	// the keyspace.
	Run     Func
	Control func(r *Runner, w *wire.Writer, args [][]byte) error

	// The other fields are optional.

	// Reserved restricts some requests to Lateral's own command-line tools. It returns the tool
	// that may send the request, such as "lateral backup", or "" if any client may send it. A
	// reserved request is accepted only on the socket of the service's own user. This protects
	// requests that bypass ACL rules, such as a request for all keys.
	Reserved func(args [][]byte) (tool string)
	// Overwrites reports whether a request ignores the current values of its keys. Such keys are
	// not fetched from tiers or peers first, so a plain SET, such as one that creates a web
	// session, does not wait for them.
	Overwrites func(args [][]byte) bool
	// RepliesWithString means that the reply is the string value of the command's only key, which
	// can be sent without copying.
	RepliesWithString bool
	// SlowIf reports whether a particular request must be treated as Slow although the command
	// lacks that flag.
	SlowIf func(args [][]byte) bool
	// OnlySetsState reports whether a request of a Connection command only changes how the client's later
	// requests are treated, so that it need not wait for the commit of earlier ones.
	OnlySetsState func(args [][]byte) bool
	// Member returns the collection member that a request will look up. When consecutive requests
	// for one key run together (see Series), their members are prefetched.
	Member func(args [][]byte) []byte
	// ParseWait parses a Blocking command without running it. now is the current time in
	// milliseconds.
	ParseWait func(now int64, args [][]byte) (keyspace.Read, error)
	// Destination returns the number of the other database that a request writes to (nil if it
	// gives none), and the key in that database. A command with OtherDatabases but no Destination
	// uses all databases, unless it has the flag Swaps.
	Destination func(args [][]byte) (number, key []byte)
	// ForForwarding prepares a request for forwarding. It returns a form that another host can run
	// without this host's script cache.
	ForForwarding func(r *Runner, args [][]byte) [][]byte

	// NewTable sets the rest.

	// Keyless is a second entry of the same name, which the server adds to handle the subcommands
	// that take no key, such as MEMORY STATS. It is nil for most commands.
	Keyless   *Command
	lowerName string // the name as it appears in errors and in COMMAND
	admin     bool   // the command is listed in adminCommands
	// reports whether a write request may leave its keys unchanged; nil if the command nearly always
	// writes
	isConditional func(args [][]byte) bool
	// the command that this subcommand belongs to; nil for a top-level command
	parent *Command
}

// A Flag describes how a command is run. Flags that also exist in Redis have the same names here.
type Flag uint64

// The first group of flags describes what a command does to data. A command with ReadOnly, Write or
// Watches touches data: it waits until its regions are loaded, and runs under the command lock.
const (
	ReadOnly     Flag = 1 << iota // reads data; a client with key tracking may cache the result
	Write                         // may change data
	Watches                       // records the versions of its keys, as WATCH does
	MayReplicate                  // has an effect on other nodes, though it writes no data
	Atomic                        // is atomic over several keys, so it holds the command lock exclusively
	Script                        // runs a script, which takes the command lock itself
	ByHash                        // identifies its script by SHA-1 hash
	ByFunction                    // identifies its script by the name of a function
	Slow                          // may inspect a whole region, so it does not run in an event loop
	Blocking                      // may wait for one of its keys to be written; see Command.ParseWait
	// A Series command touches data only through one Edit of its first argument, so consecutive
	// requests for one key can run together; see Session.RunSeries.
	Series
	Stepwise       // applies a long list of members in batches, with Session.EditEach
	OtherDatabases // may use regions of a database that is not selected
	Swaps          // exchanges the databases given by its two arguments, in a transaction of its own
	Indirect       // reads keys whose names it computes, as SORT does
	Stores         // does nothing but store string values, as SET does
	// A DenyOOM command may need more memory, so it is refused at the memory limit. Unlike in
	// Redis, commands that only move data do not have this flag.
	DenyOOM
	// A Determined command is a read whose reply depends only on its arguments and on its keys'
	// values, and not on chance, the clock or the host. Only such reads run in a replica's attempt.
	Determined

	// The second group describes where a command is allowed, and how it affects the connection.
	NoAuth           // allowed before AUTH
	NoScript         // refused in a script
	NoMulti          // refused between MULTI and EXEC
	NoQueue          // runs immediately between MULTI and EXEC, instead of being queued
	NoPause          // not delayed by CLIENT PAUSE, so that a pause can be ended
	Subscriber       // allowed while a RESP2 client is subscribed
	IgnoresReplyMode // its replies are sent despite CLIENT REPLY, as in Redis
	Unsubscribes     // ends subscriptions
	Queues           // begins a transaction
	Executes         // runs the queued commands
	Selects          // selects the database given by its first argument
	Negotiates       // switches to the protocol version given by its first argument
	// A Probe command, such as PING, is used by clients as a health check. It touches no data, but
	// it waits for the selected database, so that its reply shows whether the database is usable.
	Probe
	Container        // has subcommands, which the first word of Usage lists
	Configures       // has subcommands that change settings or users
	ManagesLibraries // has subcommands that list or change function libraries
	Connection       // needs the client's connection, so it cannot be forwarded
	Fast             // takes constant or logarithmic time; set by NewTable
	NoACL            // every authenticated user may run it, and ACL rules do not know it
	// A DescribesCluster command reports figures that a light host has to fetch from the primary.
	DescribesCluster
)

// Has reports whether the command has at least one of the given flags.
func (cmd *Command) Has(flags Flag) bool { return cmd.Flags&flags != 0 }

// AcceptsArgCount reports whether a request of n words, including the name, matches the command's arity.
func (cmd *Command) AcceptsArgCount(n int) bool {
	if cmd.Arity < 0 {
		return n >= -cmd.Arity
	}
	return n == cmd.Arity
}

// TouchesData reports whether the command reads or writes keys, or clears them.
func (cmd *Command) TouchesData() bool { return cmd.Has(ReadOnly | Write | Watches) }

// OnlyLooksUp reports whether the command does nothing but read the selected database: it does not
// wait for a write, run a script or use the connection.
func (cmd *Command) OnlyLooksUp() bool {
	return cmd.Has(ReadOnly) && !cmd.Has(Write|MayReplicate|Watches|Script|Blocking|OtherDatabases|Connection)
}

// Replicates reports whether the command may have an effect on other nodes.
func (cmd *Command) Replicates() bool { return cmd.Has(Write | MayReplicate) }

// ReadsKeys reports whether the outcome of a request depends on the current values of its keys.
func (cmd *Command) ReadsKeys(args [][]byte) bool {
	if !cmd.Has(ReadOnly | Write) {
		return false
	}
	return cmd.Overwrites == nil || !cmd.Overwrites(args)
}

// EachRead calls yield with each key of a valid request, unless ReadsKeys is false for the request.
// It stops and returns false as soon as yield returns false.
func (cmd *Command) EachRead(args [][]byte, yield func(key []byte) bool) (more bool) {
	if !cmd.ReadsKeys(args) {
		return true
	}
	for key := range cmd.Keys.In(args) {
		if !yield(key) {
			return false
		}
	}
	return true
}

// ManyWords is the most words in a request, and the most commands in a transaction, that may run in
// an event loop.
const ManyWords = 512

// IsSlow reports whether a request would delay the other clients of an event loop for too long.
func (cmd *Command) IsSlow(args [][]byte) bool {
	if cmd.Has(Slow) || len(args) > ManyWords {
		return true
	}
	return cmd.SlowIf != nil && cmd.AcceptsArgCount(len(args)) && cmd.SlowIf(args)
}

// UsesAllDatabases reports whether the command concerns every database.
func (cmd *Command) UsesAllDatabases() bool {
	return cmd.Has(OtherDatabases) && !cmd.Has(Swaps) && cmd.Destination == nil
}

// NamedDatabases returns the arguments of a valid request that are database numbers.
func (cmd *Command) NamedDatabases(args [][]byte) [][]byte {
	if cmd.Has(Selects | Swaps) {
		return args[1:]
	}
	if cmd.Destination == nil {
		return nil
	}
	if number, _ := cmd.Destination(args); number != nil {
		return [][]byte{number}
	}
	return nil
}

// DatabaseAfter returns the number of the database that the commands after a valid request use, if
// the request itself runs in the database selected.
func (cmd *Command) DatabaseAfter(selected int, args [][]byte) int {
	if !cmd.Has(Selects) {
		return selected
	}
	if n, err := parseDatabase(args[1]); err == nil && n >= 0 {
		return int(n)
	}
	return selected
}

// Subcommands returns the names of the subcommands, in lower case.
func (cmd *Command) Subcommands() []string {
	if !cmd.Has(Container) {
		return nil
	}
	names, _, _ := strings.Cut(strings.Trim(cmd.Usage, "[]"), " ")
	return strings.Split(strings.ToLower(names), "|")
}

// Always returns true for any request. Rows use it for predicates such as Overwrites.
func Always([][]byte) bool { return true }

// ReservedFor returns a Command.Reserved function that reserves every request of the command for the given
// tool.
func ReservedFor(tool string) func([][]byte) string { return func([][]byte) string { return tool } }

// Keys describes which arguments of a command are keys. The zero value means that there are no
// keys.
type Keys struct {
	// First, Last and Step locate the keys at fixed positions, as COMMAND INFO reports them. A
	// negative Last counts from the end.
	First, Last, Step int
	// NumKeys is the position of an argument that says how many keys follow it.
	NumKeys int
	// Pairs means that each key counted by NumKeys is followed by its value.
	Pairs bool
	// Find returns the positions of the first and last key, for keys whose positions depend on
	// other arguments. first is 0 if there are no such keys.
	Find func(args [][]byte) (first, last int)
	// Usual is the key position that COMMAND INFO reports for a command whose keys are located by
	// Find. It is the position of the only key in most requests, or 0 if there is no such position.
	Usual int
}

var (
	oneKey  = Keys{First: 1, Last: 1, Step: 1}
	twoKeys = Keys{First: 1, Last: 2, Step: 1}
	allKeys = Keys{First: 1, Last: -1, Step: 1}
)

// Any reports whether the command can have keys at all.
func (k *Keys) Any() bool { return k.First != 0 || k.NumKeys != 0 || k.Find != nil }

// In yields the keys of a request that has a valid number of words.
func (k *Keys) In(args [][]byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) { k.each(args, yield) }
}

func (k *Keys) each(args [][]byte, yield func([]byte) bool) {
	last := k.Last
	if last < 0 {
		last += len(args)
	}
	more := eachInRange(args, k.First, last, k.Step, yield)
	if !more {
		return
	}
	first, last := k.movable(args)
	eachInRange(args, first, last, k.movableStep(), yield)
}

func (k *Keys) movableStep() int {
	if k.Pairs {
		return 2
	}
	return 1
}

// movable returns the range of the keys whose positions depend on the arguments. first is 0 if the
// command has no such keys.
func (k *Keys) movable(args [][]byte) (first, last int) {
	switch {
	case k.NumKeys != 0:
		n, _ := wire.ParseInt(args[k.NumKeys]) // the command itself rejects an invalid number
		return k.NumKeys + 1, k.NumKeys + k.movableStep()*int(min(max(n, 0), int64(len(args))))
	case k.Find != nil:
		return k.Find(args)
	}
	return 0, 0
}

func eachInRange(args [][]byte, first, last, step int, yield func([]byte) bool) (more bool) {
	if first == 0 {
		return true
	}
	for i := first; i <= min(last, len(args)-1); i += step {
		if !yield(args[i]) {
			return false
		}
	}
	return true
}

// JoinsSeries reports whether a request may run together with the preceding requests that edit key,
// under one shard lock; see Session.RunSeries. The command must have the flag Series.
func (cmd *Command) JoinsSeries(args [][]byte, key []byte) bool {
	if !cmd.AcceptsArgCount(len(args)) || len(args) > keyspace.MaxSeries { // a long request would hold the shard lock for too long
		return false
	}
	return bytes.Equal(args[1], key)
}

// FirstKey returns the argument that is most likely a key, or nil. The result is a guess, meant for
// prefetching.
func (cmd *Command) FirstKey(args [][]byte) []byte {
	switch {
	case cmd.Has(Script) && len(args) > 3:
		return args[3]
	case cmd.Keys.First == 1 && len(args) > 1:
		return args[1]
	}
	return nil
}
