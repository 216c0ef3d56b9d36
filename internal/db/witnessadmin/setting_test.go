// SPDX-License-Identifier: Apache-2.0

package witnessadmin_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/db/replication/arbiter"
	"lateral/internal/db/settingstore"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/transfer/profile"
	"lateral/internal/transfer/respclient"
)

func TestSettingTakesEffectOnBothHosts(t *testing.T) {
	for _, host := range []int{1, 2} {
		t.Run(fmt.Sprint("given on h", host), func(t *testing.T) {
			run(t, cluster.Options{}, func(t testing.TB, r rig) {
				r.expectSetting("sql-witness", "off")
				r.turnOn(host)
				if w := r.witness(host); !w.Ready || w.Server != shownURL {
					t.Errorf("status right after the command = %+v, want a ready witness at %s", w, shownURL)
				}
				r.expectSetting("sql-witness", shownURL)
				r.sql.with(func() {
					if len(r.sql.rows) != 1 || r.sql.connected[1] != 1 || r.sql.connected[2] != 1 {
						t.Errorf("rows = %v, connections = %v; want one row, and one connection per host", r.sql.rows, r.sql.connected)
					}
				})
				r.expectFailover()
			})
		})
	}
}

func TestRefusalNamesTheHostAndChangesNothing(t *testing.T) {
	for _, c := range []struct {
		name      string
		options   cluster.Options
		prepare   func(rig)
		url, want string
	}{
		{name: "malformed URL", url: password, want: "the URL is malformed"},
		{name: "long URL", url: witnessURL + strings.Repeat("x", 5000), want: "the URL has more than"},
		{name: "wrong password", url: "mysql://app:typo@db/shop", want: "h1 cannot use the SQL server: access denied"},
		{name: "a server on each host", url: "mysql://app:" + password + "@localhost/shop", want: "the URL leads h1 and h2 to different servers"},
		{name: "refused on one host", prepare: func(r rig) { r.sql.with(func() { r.sql.down[2] = true }) }, want: "h2 cannot use the SQL server: connection refused"},
		{name: "firewall on one host", prepare: func(r rig) { r.sql.with(func() { r.sql.hanging[2] = true }) }, want: "h2 cannot use the SQL server: it has not answered"},
		{name: "stopped host", prepare: func(r rig) { r.Stop(2) }, want: "h2 is not connected"},
		{name: "single host", options: cluster.Options{Hosts: 1}, want: "a SQL witness needs two hosts"},
		{name: "light second host", options: cluster.Options{Light: 2}, want: "a SQL witness needs two hosts"},
		{name: "embedded host", options: cluster.Options{Embedded: 2}, want: "h2 cannot use the SQL server: this host is a Go program"},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, c.options, func(t testing.TB, r rig) {
				if c.prepare != nil {
					c.prepare(r)
				}
				if c.url == "" {
					c.url = witnessURL
				}
				r.expectRefusal(1, c.url, c.want)
				r.expectSetting("sql-witness", "off")
				r.sql.with(func() {
					if len(r.sql.rows) != 0 || r.sql.connected[1]+r.sql.connected[2] != 0 {
						t.Errorf("rows = %v, connections = %v after a refusal; want none", r.sql.rows, r.sql.connected)
					}
				})
			})
		})
	}
}

func TestSettingSurvivesRestartsAndReachesAReplacement(t *testing.T) {
	run(t, cluster.Options{}, func(t testing.TB, r rig) {
		r.turnOn(1)
		r.PowerFail(1, 2)
		r.Start(1)
		if w := r.witness(1); w.Server != shownURL {
			t.Errorf("witness of a host that starts alone = %+v, want %s", w, shownURL)
		}
		r.Boot(2)
		r.awaitReady(1, 2)
		r.Stop(2)
		r.Reinstall(2)
		r.Boot(2)
		r.expectSetting("sql-witness", shownURL)
		r.expectFailover()
	})
}

// A new password keeps the row. Any other change starts a new row, because the new server may be a copy of the old server.
func TestChangingTheURL(t *testing.T) {
	run(t, cluster.Options{}, func(t testing.TB, r rig) {
		row := func() string {
			s, _ := witnessadmin.Stored(node.OfNode(r.Nodes[1].Node).Shared())
			return s.Row
		}
		r.turnOn(1)
		first := row()
		r.expectRefusal(2, "mysql://app:typo@db/shop", "h1 cannot use")
		r.sql.with(func() { r.sql.passwords = []string{"new"} })
		r.config(2, "set", "sql-witness", "mysql://app:new@db/shop")
		r.awaitReady(1, 2)
		if row() != first {
			t.Errorf("row after a new password = %s, want %s", row(), first)
		}
		r.config(2, "set", "sql-witness", "mysql://app:new@other/shop")
		r.awaitReady(1, 2)
		if row() == first {
			t.Errorf("row on another server = %s, want a new name", row())
		}
		r.sql.with(func() {
			if r.sql.connected[1] != 1 || r.sql.connected[2] != 1 {
				t.Errorf("connections = %v, want one per host", r.sql.connected)
			}
		})
		r.expectFailover()
	})
}

func TestLeavingHostKeepsItsSettingsWithoutTheWitness(t *testing.T) {
	run(t, cluster.Options{}, func(t testing.TB, r rig) {
		r.config(1, "set", "timeout", "900")
		r.turnOn(1)
		entries := node.OfNode(r.Nodes[2].Node).Shared().Entries()
		kept := settingstore.New(settingstore.Config{Entries: witnessadmin.WithoutWitness(entries)})
		if _, isOn := witnessadmin.Stored(kept); isOn || kept.All(settingstore.ConfigPrefix)["timeout"] != "900" {
			t.Errorf("settings that a leaving host keeps = %v, want timeout 900 and no witness", kept.All(""))
		}
	})
}

func TestTurningOffNeedsNeitherTheServerNorTheOtherHost(t *testing.T) {
	run(t, cluster.Options{}, func(t testing.TB, r rig) {
		r.turnOn(1)
		r.sql.with(func() { r.sql.down[1], r.sql.down[2] = true, true })
		r.Stop(2)
		r.config(1, "set", "sql-witness", "off")
		r.Boot(2)
		r.expectSetting("sql-witness", "off")
		r.sql.with(func() {
			if r.sql.connected[1]+r.sql.connected[2] != 0 {
				t.Errorf("connections = %v, want none", r.sql.connected)
			}
		})
	})
}

func TestPasswordIsShownNowhere(t *testing.T) {
	run(t, cluster.Options{}, func(t testing.TB, r rig) {
		r.config(1, "set", "slowlog-log-slower-than", "0")
		r.turnOn(1)
		if reply := r.Client(1).Do("CONFIG", "SET", "sql-witness", witnessURL); !strings.Contains(reply, "only lateral config set") {
			t.Errorf("CONFIG SET sql-witness = %s, want a refusal", reply)
		}
		for _, host := range r.Running() {
			status, _ := json.Marshal([]any{r.Nodes[host].Status(), r.health(host)})
			outputs := map[string]string{"log": r.Nodes[host].Log(), "status": string(status)}
			for _, command := range []string{"LATERAL.CONFIG show", "CONFIG GET *", "INFO everything", "SLOWLOG GET 100", "ACL LIST"} {
				outputs[command] = r.tool(host, strings.Fields(command)...)
			}
			for name, text := range outputs {
				if strings.Contains(text, password) {
					t.Errorf("%s of h%d contains the password", name, host)
				}
			}
		}
	})
}

func TestBackupLacksTheWitness(t *testing.T) {
	run(t, cluster.Options{}, func(t testing.TB, r rig) {
		r.turnOn(1)
		file := r.backup(1)
		if strings.Contains(file, password) || strings.Contains(file, "sql-witness") {
			t.Error("the backup contains the witness")
		}
	})
}

func TestRestoringSettingsKeepsTheWitness(t *testing.T) {
	run(t, cluster.Options{}, func(t testing.TB, r rig) {
		r.turnOn(1)
		conn, err := r.Dial(t.Context(), 1, cluster.TrustedPort)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		backedUp := profile.New()
		backedUp.Settings["timeout"] = "900"
		plan, err := profile.Cluster{Conn: respclient.New(conn, time.Minute), Catalog: resp.Catalog()}.Compare(backedUp)
		if err != nil || len(plan.Obstacles) > 0 {
			t.Fatalf("Compare = %+v, %v; want a plan without obstacles", plan, err)
		}
		if err := plan.Apply(); err != nil {
			t.Fatal(err)
		}
		r.expectSetting("timeout", "900")
		r.expectSetting("sql-witness", shownURL)
	})
}

// The operator takes over on the replica, although the primary is only partitioned. Once the new primary has reached
// the SQL server, the old primary must not be chosen too.
func TestTakeoverByHandSpendsTheToken(t *testing.T) {
	run(t, cluster.Options{}, func(t testing.TB, r rig) {
		r.turnOn(1)
		primary, replica := r.AwaitPrimary(), r.Replicas()[0]
		r.awaitReady(primary, replica)
		r.sql.with(func() { r.sql.down[primary], r.sql.down[replica] = true, true })
		r.Partition(primary, replica)
		r.await("the replica's claim", time.Minute, func() bool {
			return r.witness(replica).Wait == cache.SQLWitnessUnanswered && r.Nodes[replica].Status().Order.Obstacle != ""
		})
		if _, err := r.Nodes[replica].Takeover(t.Context(), true); err != nil {
			t.Fatal(err)
		}
		r.sql.with(func() { r.sql.down[replica] = false })
		time.Sleep(2 * arbiter.CheckInterval)
		r.sql.with(func() { r.sql.down[primary] = false })
		r.await("the old primary's answer", time.Minute, func() bool { return r.witness(primary).Wait != cache.SQLWitnessUnanswered })
		if got := r.witness(primary).Wait; got != cache.SQLWitnessChoseOther {
			t.Errorf("wait of the old primary = %q, want %q", got, cache.SQLWitnessChoseOther)
		}
		r.Heal()
		r.awaitReady(primary, replica)
	})
}
