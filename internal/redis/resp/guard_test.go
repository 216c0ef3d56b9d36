// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lateral/internal/redis/guard"
	"lateral/internal/testutil/cluster"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/archive/archiveclient"
)

const guardedSessions = 200

func storeSessions(c *cluster.Cluster) {
	client := c.Client(1)
	for i := range guardedSessions {
		client.Run(fmt.Sprintf("SET session:%d %0100d EX 9000", i, i))
	}
}

func TestKeysThatConfigSetEvictsCanBeRestored(t *testing.T) {
	const lower = "CONFIG SET maxmemory-db0 512"
	for name, x := range map[string]struct {
		options  cluster.Options
		host     int
		requests []string
	}{
		"primary":     {host: 1, requests: []string{lower}},
		"replica":     {host: 2, requests: []string{lower, lower}},
		"transaction": {host: 2, requests: []string{"MULTI", lower, "EXEC"}},
		"policy":      {host: 2, requests: []string{"CONFIG SET maxmemory-policy noeviction", lower, "CONFIG SET maxmemory-policy volatile-lru"}},
		"light host":  {cluster.Options{Hosts: 3, Light: 3}, 3, []string{lower}},
		"witness":     {withSettings(3, map[int]string{3: "Witness=true"}), 3, []string{lower}},
	} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, x.options, func(c *cluster.Cluster) {
				storeSessions(c)
				c.Client(x.host).Run(x.requests...)
				time.Sleep(time.Second) // EXEC does not wait until the other hosts have the setting
				c.Client(1).Run("SET evicts 1 EX 9000")
				if left, _ := number(c.Client(2).Words("DBSIZE")); left > 10 {
					t.Fatalf("%d keys are left", left)
				}
				c.Client(2).Run("CONFIG SET maxmemory-db0 0", "DEL evicts", "SET later 1")
				restoreOn(c, 2, "before-limit")
				dialogue(c.Client(1), fmt.Sprint("DBSIZE -> #", guardedSessions+1), "GET later -> 1")
			})
		})
	}
}

func TestConfigSetIsRefusedIfItsVictimsCannotBeSaved(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		storeSessions(c)
		// A file takes the place of the directory for restore points.
		dir := filepath.Join(c.Dir(), "h2")
		os.MkdirAll(dir, 0o700)
		if err := os.WriteFile(filepath.Join(dir, "undo"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		client := c.Client(2)
		for _, requests := range [][]string{{"CONFIG SET maxmemory-db0 512"}, {"MULTI", "CONFIG SET maxmemory-db0 512", "EXEC"}} {
			if reply := client.Try(requests...); !strings.Contains(reply, "cannot be saved") {
				t.Errorf("%v: %s", requests, reply)
			}
		}
		dialogue(client, "SET one more -> OK", fmt.Sprint("DBSIZE -> #", guardedSessions+1), "CONFIG SET maxmemory-db0 1mb -> OK",
			"CONFIG SET keep-flushed off -> OK", "CONFIG SET maxmemory-db0 512 -> OK")
	})
}

// Release 86bf055d would replace the whole database with the keys of the prefix.
func TestSavedPrefixIsHiddenFromTheLastRelease(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		storeSessions(c)
		conn := recallOn(c, 2).Conn
		request, _ := json.Marshal(guard.Request{Removal: &guard.Removal{Region: "RespDB0", Prefix: []byte("session:19")}, Save: true})
		if _, err := conn.Do("LATERAL.GUARD", string(request)); err != nil {
			t.Fatal(err)
		}
		if keys := *pointsOn(c, 1, "before-rm", 1)[0].Keys; keys != 11 {
			t.Errorf("%d keys are saved", keys)
		}
		listing, err := archiveclient.Ask(conn, archive.Request{Action: archive.List})
		if err != nil || strings.Contains(listing, "before-rm") {
			t.Errorf("%s: %v", listing, err)
		}
	})
}
