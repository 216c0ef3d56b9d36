// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"strings"
	"testing"
)

func TestMemoryUsageCountsKeyAndValue(t *testing.T) {
	c := newSite(t, 1).client(0, "0")
	c.Expect("OK", "SET", "key", "value")
	c.Expect("#8", "MEMORY", "USAGE", "key")
}

func TestClientListNamesTheLastCommand(t *testing.T) {
	s := newSite(t, 1)
	c, other := s.client(0, "0"), s.client(0, "0")
	other.Expect("nil", "GET", "k")
	c.Expect("#0", "CLIENT", "KILL", "MAXAGE", "3600")
	if list := c.Do("CLIENT", "LIST"); !strings.Contains(list, " cmd=get ") || !strings.Contains(list, " cmd=client ") {
		t.Errorf("CLIENT LIST = %s, want cmd=get and cmd=client", list)
	}
}

//ci:race
func TestSmallerTrackingTableDropsKeys(t *testing.T) {
	s := newSite(t, 1)
	c, tracker := s.client(0, "0"), s.client(0, "0")
	tracker.Expect("OK", "CLIENT", "TRACKING", "on")
	tracker.Do("MGET", "a", "b", "c")
	c.Expect("OK", "CONFIG", "SET", "tracking-table-max-keys", "2")
	for range 2 {
		if info := c.Do("INFO", "stats"); !strings.Contains(info, "tracking_total_keys:2\r") {
			t.Errorf("INFO stats = %s, want tracking_total_keys:2", info)
		}
		tracker.Do("GET", "d")
	}
}
