// SPDX-License-Identifier: Apache-2.0

package command

import (
	"fmt"
	"strings"

	"github.com/zeebo/xxh3"

	"lateral/internal/redis/wire"
)

const comparisonUsage = "IFEQ value|IFNE value|IFDEQ digest|IFDNE digest"

// A comparison is a condition of SET or DELEX on the string that a key holds.
type comparison struct {
	expected []byte
	negated  bool // IFNE or IFDNE
	byDigest bool // IFDEQ or IFDNE
}

func parseComparison(option, expected []byte) (c comparison, ok bool) {
	c = comparison{expected, isWord(option, "ifne") || isWord(option, "ifdne"), isWord(option, "ifdeq") || isWord(option, "ifdne")}
	return c, c.negated || c.byDigest || isWord(option, "ifeq")
}

// holds reports whether the value of an existing key meets the condition.
func (c *comparison) holds(value string) (bool, error) {
	if !c.byDigest {
		return (value == text(c.expected)) != c.negated, nil
	}
	digest := digestOf(value)
	if len(c.expected) != len(digest) {
		return false, wire.Error("ERR must be exactly 16 hexadecimal characters")
	}
	return strings.EqualFold(digest, text(c.expected)) != c.negated, nil
}

// digestOf returns the reply of DIGEST. Clients compute the same hash themselves.
func digestOf(value string) string { return fmt.Sprintf("%016x", xxh3.HashString(value)) }
