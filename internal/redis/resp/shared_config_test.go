// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/resp"
	"lateral/internal/redis/setting"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
	"lateral/internal/transfer/respclient"
)

func withSetting(name, value string) func(*resp.Config) {
	return func(c *resp.Config) {
		own := map[string]cache.Setting{}
		maps.Copy(own, c.Directives)
		own[name] = cache.Setting{Value: value, Where: "--" + name}
		c.Directives = own
	}
}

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
			withSetting("timeout", "700")(c)
			c.Logins.Default = new(sha256.Sum256([]byte("own")))
		}
	}
	cluster.Run(t, cluster.Options{ConfigureServer: flags}, func(c *cluster.Cluster) {
		if got := differingSettings(c, 2); got != "timeout " {
			t.Errorf("differing settings = %q, want timeout", got)
		}
		c.Client(2).Run("AUTH own", "CONFIG SET requirepass common timeout 900 lua-time-limit 70", "CONFIG REWRITE")
		c.Restart(1)
		c.Boot(3)
		for _, host := range c.Running() {
			conn := c.Client(host)
			conn.Expect("-NOAUTH Authentication required.", "GET", "k")
			conn.Run("AUTH common")
			conn.Expect("[busy-reply-threshold 70 timeout 900]", "CONFIG", "GET", "timeout", "busy*")
			if got := differingSettings(c, host) + conn.Words("LATERAL.CONFIG UNSET requirepass"); !strings.HasPrefix(got, "-ERR only") {
				t.Errorf("host %d: differing settings and UNSET reply = %s, want no differences and a refusal", host, got)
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
		loggedIn(c, 2, "own").Expect("[timeout 0]", "CONFIG", "GET", "timeout")
	})
}

func TestFlagsWithoutEffectAreInTheStatus(t *testing.T) {
	users, err := acl.Parser{Catalog: resp.Catalog()}.ReadFile(strings.NewReader("user app on >a +get"))
	if err != nil {
		t.Fatal(err)
	}
	options := withLogins(resp.Logins{Users: users, Passwords: resp.Passwords{Default: new(sha256.Sum256([]byte("own")))}})
	options.ConfigureNode = withFlag(1, "timeout", "700")
	cluster.Run(t, options, func(c *cluster.Cluster) {
		admin := loggedIn(c, 2, "own")
		for _, step := range [][2]string{
			{"ACL SETUSER default >new", ""},
			{"CONFIG SET timeout 900", "timeout "},
			{"ACL SETUSER default <own", "timeout requirepass "},
			{"ACL SETUSER app +set", "timeout requirepass users "},
			{"CONFIG SET timeout 700 requirepass own", "users "},
		} {
			admin.Run(step[0])
			synctest.Wait()
			got := ""
			for _, o := range c.Nodes[1].Status().Overridden {
				got += o.Name + " "
			}
			if got != step[1] {
				t.Errorf("overridden settings after %s = %q, want %q", step[0], got, step[1])
			}
		}
	})
}

func TestConfigKnowsEachRow(t *testing.T) {
	if setting.LastCopyDelay.Default != fmt.Sprint(replication.MaxLastReplicaDelay.Milliseconds()) {
		t.Error("the default of last-copy-max-delay differs from replication.MaxLastReplicaDelay")
	}
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		for _, row := range setting.All() {
			name := strings.Replace(row.Name, "N", "1", 1)
			reply := c.Client(2).Do("CONFIG", "SET", name, row.Default)
			switch {
			case row.Scope == setting.Start && !strings.Contains(reply, "(lateral: "):
				t.Errorf("CONFIG SET %s = %s, want an explanation for a startup-only setting", name, reply)
			case row.Scope == setting.Cluster:
				_, stored := resp.StoredSettings(sharedStoreOf(c, 1))[name]
				if listed := c.Client(1).Do("CONFIG", "GET", name); !stored || !strings.Contains(listed, name) {
					t.Errorf("CONFIG SET %s = %s, CONFIG GET on the other host = %s; want the setting stored and listed", name, reply, listed)
				}
			}
		}
	})
}

// One host's password protects the hosts that have none, until the operator removes it.
//
//ci:race
func TestPasswordOfOneHostProtectsAllHosts(t *testing.T) {
	password := "own"
	flags := func(host int, c *resp.Config) {
		if host == 1 && password != "" {
			c.Logins.Default = new(sha256.Sum256([]byte(password)))
		}
	}
	cluster.Run(t, cluster.Options{Hosts: 3, Light: 3, ConfigureServer: flags}, func(c *cluster.Cluster) {
		expectPassword := func(want string) {
			c.T.Helper()
			time.Sleep(time.Second)
			for _, host := range c.Running() {
				clustertest.Dialogue(c.Client(host), "GET k -> -NOAUTH", "AUTH "+want+" -> OK", "SET k v -> OK")
			}
		}
		expectPassword("own")
		password = "changed"
		c.Restart(1)
		expectPassword("changed")
		password = ""
		c.Restart(1)
		expectPassword("changed")

		admin, err := c.Dial(c.T.Context(), 2, cluster.TrustedPort)
		if err != nil {
			c.T.Fatal(err)
		}
		defer admin.Close()
		if _, err := respclient.New(admin, 0).Do("LATERAL.CONFIG", "unset", "requirepass"); err != nil {
			c.T.Fatal(err)
		}
		anonymous := c.Client(2)
		clustertest.Dialogue(anonymous, "GET k -> v")
		password = "again"
		c.Restart(1)
		expectPassword("again")
		expectExpelled(anonymous)
	})
}
