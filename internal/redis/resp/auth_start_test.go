// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

func setLogins(c *cluster.Cluster) {
	c.Client(1).Run("ACL SETUSER shop on >word ~* +@all", "CONFIG SET requirepass secret")
}

// A host that has not yet received the cluster's users must reply to a login with LOADING, not WRONGPASS.
func TestLoginBeforeTheFirstLink(t *testing.T) {
	for name, o := range map[string]cluster.Options{"light": {Hosts: 3, Light: 3}, "lost disk": {Hosts: 3}} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, o, func(c *cluster.Cluster) {
				setLogins(c)
				c.Stop(3)
				c.Reinstall(3)
				c.Isolate(3)
				c.Start(3)
				logins := []string{"AUTH secret", "AUTH shop word", "HELLO 2 AUTH default secret", "HELLO 2 SETNAME auth AUTH shop word"}
				for _, login := range logins {
					if reply := c.Client(3).Words(login); !strings.HasPrefix(reply, "-LOADING") {
						t.Errorf("%s = %s, want LOADING", login, reply)
					}
				}
				c.Heal()
				c.AwaitPrimary()
				c.Client(3).Run(logins...)
				reply, took := clustertest.Timed(c.Client(3), "AUTH stranger word")
				if !strings.HasPrefix(reply, "-WRONGPASS") || took > 0 {
					t.Errorf("AUTH of an unknown user = %s after %v, want an immediate WRONGPASS", reply, took)
				}
			})
		})
	}
}

// When a light host (which has no full copy of the data) restarts, its clients stay logged in, and a client that
// connects during startup can log in.
func TestLightHostRestartsWithUsers(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		setLogins(c)
		old := c.Client(3)
		old.Run("AUTH shop word")
		c.StopForRestart(3)
		c.Start(3)
		reply, took := clustertest.Timed(c.Client(3), "AUTH secret", "INCR n")
		if reply != "#1" || took > time.Second {
			t.Errorf("INCR by a new client = %q after %v, want #1 within 1s", reply, took)
		}
		old.Expect("shop", "ACL", "WHOAMI")
		old.Expect("#2", "INCR", "n")
	})
}
