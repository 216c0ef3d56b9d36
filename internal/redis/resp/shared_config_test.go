// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"context"
	"crypto/sha256"
	"strings"
	"testing"
	"time"

	"lateral/cache"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/respconn"
)

func differingSettings(c *cluster.Cluster, host int) (names string) {
	time.Sleep(time.Second)
	for _, d := range c.Nodes[host].Status().Differences {
		names += strings.Fields(d.Name)[0] + " "
	}
	return names
}

func TestClusterValueReplacesFlags(t *testing.T) {
	flags := func(host int, c *resp.Config) {
		if host == 1 {
			c.Options, c.Directives = map[string]string{"timeout": "700"}, map[string]cache.Setting{"timeout": {Value: "700", Where: "--timeout"}}
			c.Logins.Default = new(sha256.Sum256([]byte("own")))
		}
	}
	cluster.Run(t, cluster.Options{ConfigureServer: flags}, func(c *cluster.Cluster) {
		if got := differingSettings(c, 2); got != "access timeout " {
			t.Errorf("the flags differ in %q", got)
		}
		c.Client(2).Run("CONFIG SET requirepass common timeout 900 lua-time-limit 70", "CONFIG REWRITE")
		c.Restart(1)
		c.Boot(3)
		for _, host := range c.Running() {
			conn := c.Client(host)
			conn.Expect("-NOAUTH Authentication required.", "GET", "k")
			conn.Run("AUTH common")
			conn.Expect("[busy-reply-threshold 70 timeout 900]", "CONFIG", "GET", "timeout", "busy*")
			if got := differingSettings(c, host) + conn.Words("LATERAL.CONFIG UNSET requirepass"); !strings.HasPrefix(got, "-ERR only") {
				t.Errorf("host %d: %s", host, got)
			}
		}
		raw, err := c.Dial(context.Background(), 3, cluster.TrustedPort)
		if err != nil {
			c.T.Fatal(err)
		}
		respconn.New(c.T, raw).Run("LATERAL.CONFIG UNSET requirepass timeout")
		conn := c.Client(1)
		conn.Run("AUTH own")
		conn.Expect("[timeout 700]", "CONFIG", "GET", "timeout")
		c.Client(2).Expect("[timeout 0]", "CONFIG", "GET", "timeout")
	})
}
