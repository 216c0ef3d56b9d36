// SPDX-License-Identifier: Apache-2.0

package command

import (
	"math"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// text is an argument as a string, for as long as the request is carried out.
func text(arg []byte) string { return borrow.String(arg) }

func isWord(arg []byte, word string) bool { return wire.IsWord(arg, word) }

// prefix returns up to n bytes of an argument.
func prefix(arg []byte, n int) []byte { return arg[:min(len(arg), n)] }

func lastArgument(args [][]byte) []byte { return args[len(args)-1] }

// ParseInt reads an integer, or returns Redis's error.
func ParseInt(arg []byte) (int64, error) {
	n, ok := wire.ParseInt(arg)
	if !ok {
		return 0, ErrInteger
	}
	return n, nil
}

func parseInts(first, second []byte) (a, b int64, err error) {
	a, err = ParseInt(first)
	if err != nil {
		return 0, 0, err
	}
	b, err = ParseInt(second)
	return a, b, err
}

// parseNegatable reads an integer with a sign that is a direction.
func parseNegatable(arg []byte) (int64, error) {
	n, err := ParseInt(arg)
	if n == math.MinInt64 {
		return 0, wire.Error("ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")
	}
	return n, err
}

// parseDatabase reads the number of a database, which need not exist.
func parseDatabase(arg []byte) (int64, error) {
	n, err := ParseInt(arg)
	if n < math.MinInt32 || n > math.MaxInt32 {
		return 0, wire.Error("ERR value is out of range, value must between -2147483648 and 2147483647")
	}
	return n, err
}

// parseCount reads a number of members. No collection has more than the result can say.
func parseCount(arg []byte, least int64, otherwise error) (int, error) {
	n, ok := wire.ParseInt(arg)
	if !ok || n < least {
		return 0, otherwise
	}
	return int(min(n, math.MaxInt32)), nil
}

// parseOptionalCount reads the last argument of SPOP, LPOP and their kin, which is 1 if missing.
func parseOptionalCount(args [][]byte) (int, error) {
	switch len(args) {
	case 2:
		return 1, nil
	case 3:
		return parseCount(args[2], 0, errPositive)
	}
	return 0, ErrSyntax
}

// parseEnd reads one of the words for the two ends of a list or a sorted set.
func parseEnd(arg []byte, head, tail string) (collection.End, error) {
	switch {
	case isWord(arg, head):
		return collection.Head, nil
	case isWord(arg, tail):
		return collection.Tail, nil
	}
	return 0, ErrSyntax
}

const (
	errNegativeTimeout = wire.Error("ERR timeout is negative")
	errLongTimeout     = wire.Error("ERR timeout is out of range")
)

// parseSeconds reads the timeout of a blocking command; 0 is none. now is in ms.
func parseSeconds(arg []byte, now int64) (time.Duration, error) {
	s, inRange, ok := parseDouble(text(arg))
	ms := math.Ceil(s * 1000)
	if ok && !inRange { // Redis reads a long double
		_, ok = parseFloat(text(arg))
		if !math.Signbit(s) {
			ms = max(ms, 1)
		}
	}
	switch {
	case !ok:
		return 0, wire.Error("ERR timeout is not a float or out of range")
	case ms < 0:
		return 0, errNegativeTimeout
	case ms >= float64(math.MaxInt64-now):
		return 0, errLongTimeout
	}
	return time.Duration(min(ms, keyspace.MaxTTL)) * time.Millisecond, nil
}

// ParseMilliseconds reads a timeout, or returns Redis's error.
func ParseMilliseconds(arg []byte) (time.Duration, error) {
	ms, ok := wire.ParseInt(arg)
	switch {
	case !ok:
		return 0, wire.Error("ERR timeout is not an integer or out of range")
	case ms < 0:
		return 0, errNegativeTimeout
	case ms > math.MaxInt64-time.Now().UnixMilli():
		return 0, errLongTimeout
	}
	return time.Duration(min(ms, keyspace.MaxTTL)) * time.Millisecond, nil
}

// rankRange turns the inclusive indexes of Redis, which count from the end if negative, into the
// ranks [from, to) of n members.
func rankRange(start, stop int64, n int) (from, to int) {
	if start < 0 {
		start = max(start+int64(n), 0)
	}
	if stop < 0 {
		stop += int64(n)
	}
	stop = min(stop, int64(n)-1)
	if start > stop {
		return 0, 0
	}
	return int(start), int(stop) + 1
}

// applyLimit applies LIMIT to so many results; a negative count is all.
func applyLimit(offset, count int64, total int) (skip, n int) {
	skip = int(min(max(offset, 0), int64(total)))
	n = total - skip
	if count >= 0 {
		n = int(min(count, int64(n)))
	}
	return skip, n
}
