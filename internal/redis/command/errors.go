// SPDX-License-Identifier: Apache-2.0

package command

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// These errors match Redis word for word, because clients inspect the text.
const (
	ErrSyntax    = wire.Error("ERR syntax error")
	ErrInteger   = wire.Error("ERR value is not an integer or out of range")
	ErrUnblocked = wire.Error("UNBLOCKED client unblocked via CLIENT UNBLOCK")

	errFloat       = wire.Error("ERR value is not a valid float")
	errNoKey       = wire.Error("ERR no such key")
	errNumKeys     = wire.Error("ERR numkeys should be greater than 0")
	errTooManyKeys = wire.Error("ERR Number of keys can't be greater than number of args")
	errPositive    = wire.Error("ERR value is out of range, must be positive")
	errCursor      = wire.Error("ERR invalid cursor")
)

// A namedError is an error reply in which %s stands for the name of the command. It lets one
// function implement several commands without knowing which one is running.
type namedError string

func (e namedError) Error() string { return string(e) }

func (e namedError) with(name string) string {
	before, after, _ := strings.Cut(string(e), "%s")
	return before + name + after
}

// ErrArity is the error for a wrong number of arguments.
const ErrArity = namedError("ERR wrong number of arguments for '%s' command")

const errExpireTime = namedError("ERR invalid expire time in '%s' command")

// WithCommandName fills the command's name into an error such as ErrArity. It returns other errors unchanged.
func (cmd *Command) WithCommandName(err error) error {
	if named, ok := err.(namedError); ok {
		return wire.Error(named.with(cmd.lowerName))
	}
	return err
}

// ErrSubcommand is returned by a Container command if the request matches none of its subcommands.
// The Runner then replies with the help text for HELP, or with an error that says whether the
// subcommand is unknown or has the wrong number of arguments.
var ErrSubcommand = errors.New("no such subcommand")

func helpOrRefuse(cmd *Command, w *wire.Writer, args [][]byte) {
	name := strings.ToLower(text(prefix(args[1], maxEcho)))
	known := cmd.Subcommands()
	switch {
	case name == "help" && len(args) == 2:
		w.Array(len(known) + 2)
		w.Simple(cmd.Name + " <subcommand> [<arg> ...]. Subcommands of lateral are:")
		for _, sub := range known {
			w.Simple(strings.ToUpper(sub))
		}
		w.Simple("HELP")
	case name == "help" || slices.Contains(known, name):
		w.Error(ErrArity.with(cmd.lowerName + "|" + name))
	default:
		w.Error(fmt.Sprintf("ERR unknown subcommand '%.128s'. Try %s HELP.%s", args[1], cmd.Name, cmd.optionHint(args)))
	}
}

// isLateralRefusal reports whether err is a failure that Redis might not have had for the same
// command, such as a missing quorum. Applications do not expect a transaction to stop halfway for
// such a reason. The caller therefore discards all writes of the enclosing transaction; see
// keyspace.Transaction.
func isLateralRefusal(err error) bool {
	if _, ofRedis := err.(wire.Error); ofRedis {
		return err == errTooLong || err == keyspace.ErrLoading || err == keyspace.ErrNoReplicas
	}
	// Reaching maxmemory is not specific to Lateral: as in Redis, that limit is checked before the
	// first write.
	return !errors.Is(err, cache.ErrMemory)
}

// discardedReply returns the error reply for a transaction or script whose writes were discarded.
func discardedReply(cause error) string {
	reply := ReplyOf(cause)
	_, overLimit := cause.(wire.LimitError)
	// Leave errors with a specific code unchanged, because clients compare their text.
	if !overLimit && !strings.HasPrefix(reply, "ERR ") {
		return reply
	}
	return reply + " (nothing was written)"
}

// cacheAdvice ends the reply to a write that finds the memory full. It gives no number, because the
// database that refuses the write need not be the cache that has filled the memory.
const cacheAdvice = "If database N is a cache, let it evict keys: lateral config set maxmemory-policy-dbN volatile-lru (allkeys-lru if its keys have no TTL)"

// ReplyOf returns the text of the error reply for err. Errors from a region are given the Redis
// error code that clients know how to handle.
func ReplyOf(err error) string {
	switch err := err.(type) {
	case wire.Error, wire.LimitError:
		return err.Error()
	case keyspace.Discarded:
		return discardedReply(err.Cause)
	}
	switch {
	case errors.Is(err, cache.ErrLoading):
		return string(keyspace.ErrLoading)
	case errors.Is(err, cache.ErrObserved):
		return "READONLY " + err.Error() // the code that a Redis replica uses
	case errors.Is(err, cache.ErrNoMajority):
		return "CLUSTERDOWN " + err.Error() // clients may retry the command
	case errors.Is(err, cache.ErrDiskFault):
		return "MISCONF " + err.Error() // the code that Redis uses when it cannot write its files
	case errors.Is(err, cache.ErrInDoubt):
		return "INDOUBT " + err.Error() // clients do not know this code, so they do not retry
	case errors.Is(err, cache.ErrMemory): // clients recognise Redis's text
		_, where, _ := strings.Cut(err.Error(), cache.ErrMemory.Error())
		return "OOM command not allowed when used memory > 'maxmemory'" + where + ". " + cacheAdvice
	case errors.Is(err, cache.ErrFull):
		return "OOM " + err.Error()
	}
	return "ERR " + err.Error()
}
