// SPDX-License-Identifier: Apache-2.0

//go:build ci

package backing_test

import (
	"strings"
	"testing"
	"time"
)

// A read follows a MOVED reply. The test denies the CLUSTER command, so the hosts cannot find the key by
// refreshing their slot map.
func TestReadFollowsMoved(t *testing.T) {
	runOnCluster(t, func(r rig) {
		key := r.keysAt(0, 1)[0]
		r.Client(2).Expect("OK", "SET", key, "v")
		r.leaveToValkey(key)
		r.valkey.Deny("cluster")
		r.valkey.Reshard(inValkey+key, func() {})
		r.Client(2).Expect("v", "GET", key)
	})
}

func TestListingWaitsForALoadingMaster(t *testing.T) {
	runOnCluster(t, func(r rig) {
		key := r.keysAt(0, 1)[0]
		r.Client(2).Expect("OK", "SET", key, "v")
		r.leaveToValkey(key)
		for request, want := range map[string]string{"DBSIZE": "#1", "KEYS *": "[" + key + "]"} {
			r.valkey.RefuseKeys("LOADING Valkey is loading the dataset in memory")
			time.AfterFunc(time.Second, func() { r.valkey.RefuseKeys("") })
			r.Client(2).Expect(want, strings.Fields(request)...)
		}
	})
}

func TestSustainedRedirectionIsAnOutage(t *testing.T) {
	runOnCluster(t, func(r rig) {
		key := r.keysAt(0, 1)[0]
		r.Client(2).Expect("OK", "SET", key, "v")
		r.leaveToValkey(key)
		r.valkey.RefuseKeys("MOVED 1 " + r.server)
		if reply := r.Client(2).Do("GET", key); !strings.Contains(reply, "the remote tier does not answer") {
			t.Errorf("a read that is redirected in a circle gets %s, want a tier outage error", reply)
		}
	})
}

func TestListingOutlastsABrokenConnection(t *testing.T) {
	runOnCluster(t, func(r rig) {
		key := r.keysAt(0, 1)[0]
		r.Client(2).Expect("OK", "SET", key, "v")
		r.leaveToValkey(key)
		for request, want := range map[string]string{"DBSIZE": "#1", "KEYS *": "[" + key + "]"} {
			r.valkey.SetDown(0, true)
			time.AfterFunc(100*time.Millisecond, func() { r.valkey.SetDown(0, false) })
			r.Client(2).Expect(want, strings.Fields(request)...)
			time.Sleep(5 * time.Second)
		}
	})
}
