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

// text returns an argument as a string without copying it. The string is valid only while the
// request runs.
func text(arg []byte) string { return borrow.String(arg) }

func isWord(arg []byte, word string) bool { return wire.IsWord(arg, word) }

// prefix returns up to n bytes of an argument.
func prefix(arg []byte, n int) []byte { return arg[:min(len(arg), n)] }

func lastArgument(args [][]byte) []byte { return args[len(args)-1] }

// ParseInt parses an integer argument. It returns ErrInteger if the argument is invalid.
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

// parseNegatable parses an integer whose sign gives a direction. It rejects math.MinInt64, which
// cannot be negated.
func parseNegatable(arg []byte) (int64, error) {
	n, err := ParseInt(arg)
	if n == math.MinInt64 {
		return 0, wire.Error("ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")
	}
	return n, err
}

// parseDatabase parses a database number. It does not check that the database exists.
func parseDatabase(arg []byte) (int64, error) {
	n, err := ParseInt(arg)
	if n < math.MinInt32 || n > math.MaxInt32 {
		return 0, wire.Error("ERR value is out of range, value must between -2147483648 and 2147483647")
	}
	return n, err
}

// parseCount parses a number of members. It returns errInvalid if the argument is not an integer,
// or is less than minCount. The result is capped at math.MaxInt32, since no collection is larger.
func parseCount(arg []byte, minCount int64, errInvalid error) (int, error) {
	n, ok := wire.ParseInt(arg)
	if !ok || n < minCount {
		return 0, errInvalid
	}
	return int(min(n, math.MaxInt32)), nil
}

// parseOptionalCount parses the optional count after the key of commands such as SPOP and LPOP. The
// default is 1.
func parseOptionalCount(args [][]byte) (int, error) {
	switch len(args) {
	case 2:
		return 1, nil
	case 3:
		return parseCount(args[2], 0, errPositive)
	}
	return 0, ErrSyntax
}

// parseEnd parses a word that selects one end of a list or sorted set, such as LEFT or RIGHT. head
// and tail are the two accepted words.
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

// parseSeconds parses the timeout of a blocking command, given in seconds; 0 means no timeout. now
// is the current time in milliseconds.
func parseSeconds(arg []byte, now int64) (time.Duration, error) {
	s, inRange, ok := parseDouble(text(arg))
	ms := math.Ceil(s * 1000)
	// Redis parses a long double, which has a wider range than float64. Accept such a number, and
	// round a tiny positive timeout up to 1 ms.
	if ok && !inRange {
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

// ParseMilliseconds parses a timeout in milliseconds. Its errors have the same text as in Redis.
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

// rankRange converts Redis's inclusive indexes, which count from the end if negative, to the ranks
// [from, to) in a collection of n members.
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

// applyLimit applies LIMIT offset count to total results, and returns how many to skip and how many
// to return. A negative count means all.
func applyLimit(offset, count int64, total int) (skip, n int) {
	skip = int(min(max(offset, 0), int64(total)))
	n = total - skip
	if count >= 0 {
		n = int(min(count, int64(n)))
	}
	return skip, n
}
