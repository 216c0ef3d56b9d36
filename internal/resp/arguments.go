// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"math"
	"strconv"
	"strings"
	"time"

	"lateral/internal/collection"
	"lateral/internal/resp/wire"
)

// Readers of arguments. Each answers with Redis's error when it returns false.

const errPositive = "ERR value is out of range, must be positive"

// valid answers with an error unless that is "".
func (c *client) valid(bad string) bool {
	if bad != "" {
		c.out.Error(bad)
	}
	return bad == ""
}

// require answers with an error unless a condition holds.
func (c *client) require(holds bool, bad string) bool { return holds || c.valid(bad) }

func (c *client) integer(arg []byte) (int64, bool) {
	n, ok := wire.ParseInt(arg)
	return n, c.require(ok, errInteger)
}

func (c *client) integers(first, second []byte) (a, b int64, ok bool) {
	if a, ok = c.integer(first); ok {
		b, ok = c.integer(second)
	}
	return a, b, ok
}

// negatable reads an integer whose sign is a direction.
func (c *client) negatable(arg []byte) (int64, bool) {
	n, ok := c.integer(arg)
	return n, ok && c.require(n != math.MinInt64, "ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")
}

// count reads a number of members. No collection has more than the result can say.
func (c *client) count(arg []byte, least int64, bad string) (int, bool) {
	n, ok := wire.ParseInt(arg)
	return int(min(n, math.MaxInt32)), c.require(ok && n >= least, bad)
}

// optionalCount reads the last argument of SPOP, LPOP and their kin, which is 1 if missing.
func (c *client) optionalCount(args [][]byte) (int, bool) {
	if len(args) == 3 {
		return c.count(args[2], 0, errPositive)
	}
	return 1, c.require(len(args) == 2, errSyntax)
}

// whichEnd reads one of the words for the two ends of a list or a sorted set.
func (c *client) whichEnd(arg []byte, head, tail string) (collection.End, bool) {
	if isWord(arg, head) {
		return collection.Head, true
	}
	return collection.Tail, c.require(isWord(arg, tail), errSyntax)
}

// parseScore reads a number as C's strtod does, but for NaN and what is out of range.
func parseScore(s string) (float64, bool) {
	n, digits := int64(0), 0
	for ; digits < min(len(s), 15) && s[digits]-'0' <= 9; digits++ {
		n = 10*n + int64(s[digits]-'0')
	}
	if digits == len(s) { // most scores are whole numbers, and exact up to 15 digits
		return float64(n), s != ""
	}
	f, err := strconv.ParseFloat(s, 64)
	if err != nil && strings.ContainsAny(s, "xX") { // Go wants an exponent after hexadecimal digits
		f, err = strconv.ParseFloat(s+"p0", 64)
	}
	return f, err == nil && !math.IsNaN(f) && !strings.Contains(s, "_")
}

// seconds reads the timeout of a blocking command; 0 is none.
func (c *client) seconds(arg []byte) (time.Duration, bool) {
	s, ok := parseScore(text(arg))
	ok = c.require(ok, "ERR timeout is not a float or out of range") && c.require(s >= 0, "ERR timeout is negative") &&
		c.require(s*1000 < float64(math.MaxInt64-c.now), "ERR timeout is out of range")
	return time.Duration(min(math.Ceil(s*1000), float64(maxLife))) * time.Millisecond, ok
}
