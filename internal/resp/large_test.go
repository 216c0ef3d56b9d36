// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"testing"
)

// Patches of a long string are held back from the log, but not beyond WAIT or for good.
func TestPatchesOfALongStringReachThePeer(t *testing.T) {
	s := newSite(t, 2)
	a, b := s.client(0, "2"), s.client(1, "2")
	a.expect("#0", "SETBIT", "bits", "8000000", "1")
	for i := range 50 {
		a.expect("#0", "SETBIT", "bits", fmt.Sprint(i), "1")
	}
	a.expect("#1", "WAIT", "1", "0")
	b.expect("#51", "BITCOUNT", "bits")
	b.expect("#1000002", "APPEND", "bits", "\x03")
	b.expect("#1000003", "APPEND", "bits", "\x03")
	a.until("#55", "BITCOUNT", "bits")
}

func TestLargeChangesReachThePeer(t *testing.T) {
	s := newSite(t, 2)
	a, b := s.client(0, "2"), s.client(1, "2")
	add := []string{"ZADD", "next"}
	for i := range 10_000 {
		add = append(add, fmt.Sprint(i), fmt.Sprint("m", i))
	}
	a.expect("#10000", add...)
	a.expect("#1", "ZADD", "ranking", "-1", "old")
	a.expect("OK", "RENAME", "next", "ranking")
	a.expect("#1", "MOVE", "ranking", "3")
	a.expect("OK", "SELECT", "3")
	a.expect("#9998", "ZREMRANGEBYRANK", "ranking", "1", "-2")
	a.expect("#1", "WAIT", "1", "0")
	b.until("#0", "EXISTS", "next", "ranking")
	b.expect("OK", "SELECT", "3")
	b.expect("[m0 m9999]", "ZRANGE", "ranking", "0", "-1")
}
