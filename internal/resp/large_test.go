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
	a.Expect("#0", "SETBIT", "bits", "8000000", "1")
	for i := range 50 {
		a.Expect("#0", "SETBIT", "bits", fmt.Sprint(i), "1")
	}
	a.Expect("#1", "WAIT", "1", "0")
	b.Expect("#51", "BITCOUNT", "bits")
	b.Expect("#1000002", "APPEND", "bits", "\x03")
	b.Expect("#1000003", "APPEND", "bits", "\x03")
	a.Until("#55", "BITCOUNT", "bits")
}

func TestLargeChangesReachThePeer(t *testing.T) {
	s := newSite(t, 2)
	a, b := s.client(0, "2"), s.client(1, "2")
	add := []string{"ZADD", "next"}
	for i := range 10_000 {
		add = append(add, fmt.Sprint(i), fmt.Sprint("m", i))
	}
	a.Expect("#10000", add...)
	a.Expect("#1", "ZADD", "ranking", "-1", "old")
	a.Expect("OK", "RENAME", "next", "ranking")
	a.Expect("#1", "MOVE", "ranking", "3")
	a.Expect("OK", "SELECT", "3")
	a.Expect("#9998", "ZREMRANGEBYRANK", "ranking", "1", "-2")
	a.Expect("#1", "WAIT", "1", "0")
	b.Until("#0", "EXISTS", "next", "ranking")
	b.Expect("OK", "SELECT", "3")
	b.Expect("[m0 m9999]", "ZRANGE", "ranking", "0", "-1")
}
