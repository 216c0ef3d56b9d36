// SPDX-License-Identifier: Apache-2.0

package command

import (
	"bytes"
	"iter"
	"strings"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A Func carries out a command. args[0] is its name, and their number fits its Arity. If it returns
// an error, that takes the place of whatever it has written.
type Func func(ks *keyspace.Session, w *wire.Writer, args [][]byte) error

// A Command is one row of the table.
type Command struct {
	Name    string // in upper case
	Arity   int    // number of words, with the name; negative: at least so many
	Flags   Flag
	Keys    Keys
	Usage   string // the arguments, as a manual writes them
	Summary string
	// Category is that of Redis's ACLs. NewTable sets that of the group where a row has none.
	Category string

	// A row has one of these two. Control is for a command that needs more of its caller than data.
	Run     Func
	Control func(r *Runner, w *wire.Writer, args [][]byte) error

	// The other fields are optional.

	// Reserved returns the command of lateral that alone may make a request, by the socket of the service's
	// own user; or "". It is for requests that pass the rules of users, such as one for all keys.
	Reserved func(args [][]byte) (tool string)
	// Overwrites reports whether a request does not depend on what its keys hold. They are then not
	// fetched from tiers or peers first, so creating a session waits for neither.
	Overwrites func(args [][]byte) bool
	// RepliesWithString says that the reply is the string of the one key, which can be sent without a copy.
	RepliesWithString bool
	// SlowIf reports whether a request is Slow though its command is not.
	SlowIf func(args [][]byte) bool
	// Member returns the member that a request looks up, for the prefetch of a Series.
	Member func(args [][]byte) []byte
	// ParseWait parses a Blocking command, and carries nothing out. now is in ms.
	ParseWait func(now int64, args [][]byte) (keyspace.Read, error)
	// Destination returns the number of the other database that a request names, or nil, and the key
	// there. A command with OtherDatabases and no Destination uses all databases.
	Destination func(args [][]byte) (number, key []byte)
	// ForForwarding returns a request in a form that another member can run without this one's scripts.
	ForForwarding func(r *Runner, args [][]byte) [][]byte

	// NewTable sets the rest.

	// Keyless is the server's row for the subcommands that concern the node and not a key, or nil.
	Keyless   *Command
	lowerName string   // as errors and COMMAND have it
	admin     bool     // it is one of adminCommands
	parent    *Command // of a row that describes a subcommand
}

// A Flag says how a command is carried out. Those that Redis has too have its names.
type Flag uint64

// What a command does to data comes first. With one of the first three it touches data: it waits until its
// regions are loaded, and holds the gate.
const (
	ReadOnly       Flag = 1 << iota // reads data, which a client that tracks keys may cache
	Write                           // may change data
	Watches                         // records the versions of its keys
	MayReplicate                    // has an effect on other nodes, though it writes no data
	Atomic                          // over several keys: it holds the gate exclusively
	Script                          // runs a script, which takes the gate itself
	ByHash                          // names that script by its hash
	Slow                            // may inspect a whole region, so it does not run in an event loop
	Blocking                        // may wait for one of its keys to be written; see Command.ParseWait
	Series                          // touches data by one Edit of its first argument; see Session.RunSeries
	Stepwise                        // passes its members to Session.EditEach
	OtherDatabases                  // may use regions of a database that is not selected
	Indirect                        // reads keys under names that it computes
	Accumulates                     // counts or appends, so a repetition has a second effect
	Stores                          // only stores strings, as a transaction that fills a cache does
	Flushes                         // empties databases, so the log names its client
	Linearizable                    // is never answered from the local copy of a forwarded region
	DenyOOM                         // may need more memory, so it is refused at the limit; unlike in Redis, a move is not

	// Where a command is allowed, and what it does to a connection.
	NoAuth           // allowed before AUTH
	NoScript         // refused in a script
	NoMulti          // refused between MULTI and EXEC
	NoQueue          // carried out at once there
	NoPause          // not held up by CLIENT PAUSE, so that a pause can be ended
	Subscriber       // allowed to a subscriber of RESP2
	IgnoresReplyMode // its replies are sent despite CLIENT REPLY, as in Redis
	Queues           // begins a transaction
	Executes         // runs the queued commands
	Selects          // selects the database that its first argument names
	Negotiates       // chooses the protocol that its first argument names
	Probe            // shows clients whether data is served, so it waits for the database
	Container        // has subcommands; their names begin Usage
	Configures       // has subcommands that change settings or users
	Connection       // needs the client's connection, so it cannot be forwarded
	Fast             // takes constant or logarithmic time; set by NewTable
)

// Has reports whether the command has any of some flags.
func (cmd *Command) Has(flags Flag) bool { return cmd.Flags&flags != 0 }

// Takes reports whether n words are a valid number for the command.
func (cmd *Command) Takes(n int) bool {
	if cmd.Arity < 0 {
		return n >= -cmd.Arity
	}
	return n == cmd.Arity
}

// TouchesData reports whether the command reads or writes keys, or clears them.
func (cmd *Command) TouchesData() bool { return cmd.Has(ReadOnly | Write | Watches) }

// Replicates reports whether the command may have an effect on other nodes.
func (cmd *Command) Replicates() bool { return cmd.Has(Write | MayReplicate) }

// ReadsKeys reports whether the outcome of a request depends on what its keys hold.
func (cmd *Command) ReadsKeys(args [][]byte) bool {
	if !cmd.Has(ReadOnly | Write) {
		return false
	}
	return cmd.Overwrites == nil || !cmd.Overwrites(args)
}

// EachRead passes on the keys of a valid request if it ReadsKeys. It returns false as soon as yield does.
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

// ManyWords is the number of words of a request, and of commands of a transaction, beyond which it
// does not run in an event loop.
const ManyWords = 512

// IsSlow reports whether a request would hold up the other clients of an event loop.
func (cmd *Command) IsSlow(args [][]byte) bool {
	if cmd.Has(Slow) || len(args) > ManyWords {
		return true
	}
	return cmd.SlowIf != nil && cmd.Takes(len(args)) && cmd.SlowIf(args)
}

// UsesAllDatabases reports whether the command concerns every database.
func (cmd *Command) UsesAllDatabases() bool { return cmd.Has(OtherDatabases) && cmd.Destination == nil }

// Subcommands returns the names of the subcommands, in lower case.
func (cmd *Command) Subcommands() []string {
	if !cmd.Has(Container) {
		return nil
	}
	names, _, _ := strings.Cut(strings.Trim(cmd.Usage, "[]"), " ")
	return strings.Split(strings.ToLower(names), "|")
}

// Always is for a field of a row that holds whatever the arguments are.
func Always([][]byte) bool { return true }

// For returns the Reserved of a row all of whose requests belong to one tool.
func For(tool string) func([][]byte) string { return func([][]byte) string { return tool } }

// Keys says which arguments are keys. The zero value is none.
type Keys struct {
	// Those at fixed positions, as COMMAND INFO reports them. Last counts from the end if negative.
	First, Last, Step int
	// NumKeys is the position of an argument that says how many keys follow it.
	NumKeys int
	// Pairs says that each of those is followed by its value.
	Pairs bool
	// Find returns the range of keys at positions that depend on other arguments; first is 0 for none.
	Find func(args [][]byte) (first, last int)
	// Usual is where Find mostly finds the only key, for COMMAND INFO; 0 if there is no such position.
	Usual int
}

var (
	oneKey  = Keys{First: 1, Last: 1, Step: 1}
	twoKeys = Keys{First: 1, Last: 2, Step: 1}
	allKeys = Keys{First: 1, Last: -1, Step: 1}
)

// Any reports whether some request of the command has keys.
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

func (k *Keys) movable(args [][]byte) (first, last int) {
	switch {
	case k.NumKeys != 0:
		n, _ := wire.ParseInt(args[k.NumKeys]) // the command refuses what is no number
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

// JoinsSeries reports whether a request of a command with the flag Series may share the editor of a key.
func (cmd *Command) JoinsSeries(args [][]byte, key []byte) bool {
	if !cmd.Takes(len(args)) || len(args) > keyspace.MaxSeries { // a long request would hold the shard's lock for long
		return false
	}
	return bytes.Equal(args[1], key)
}

// FirstKey returns the word of a request that is most likely a key, for a prefetch, or nil.
func (cmd *Command) FirstKey(args [][]byte) []byte {
	switch {
	case cmd.Has(Script) && len(args) > 3:
		return args[3]
	case cmd.Keys.First == 1 && len(args) > 1:
		return args[1]
	}
	return nil
}
