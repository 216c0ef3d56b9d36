// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"context"
	"testing"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/db/settingstore"
	"lateral/internal/testutil/cluster"
)

func sharedStoreOf(c *cluster.Cluster, host int) *settingstore.Store {
	return node.OfNode(c.Nodes[host].Node).Shared()
}

func setShared(c *cluster.Cluster, host int, e settingstore.Entry) error {
	return sharedStoreOf(c, host).Change(context.Background(), func() ([]settingstore.Entry, error) { return []settingstore.Entry{e}, nil })
}

func expectShared(t *testing.T, c *cluster.Cluster, want string, hosts ...int) {
	t.Helper()
	for _, host := range hosts {
		if got, _ := sharedStoreOf(c, host).Get("name"); got != want {
			t.Errorf("host %d has %q, want %q", host, got, want)
		}
	}
}

func TestSettingsAreKeptAndInherited(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		if err := setShared(c, 2, settingstore.Entry{Name: "name", Value: "\xffone"}); err != nil {
			t.Error(err)
		}
		expectShared(t, c, "\xffone", 1, 2)
		c.PowerFail(1, 2)
		c.Start(1)
		expectShared(t, c, "\xffone", 1)
		c.Boot(2)
		c.Boot(3)
		expectShared(t, c, "\xffone", 3)
		c.Stop(3)
		if err := setShared(c, c.AwaitPrimary(), settingstore.Entry{Name: "name", Unset: true}); err != nil {
			t.Error(err)
		}
		c.Boot(3)
		expectShared(t, c, "", 1, 2, 3)
	})
}

func TestSetWaitsForAllCurrentHostsAndNeedsAPrimary(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		c.Partition(2, 3)
		c.Delay(1, 3, 100*time.Millisecond)
		time.Sleep(7 * time.Second)
		if err := setShared(c, 2, settingstore.Entry{Name: "name", Value: "one"}); err != nil {
			t.Error(err)
		}
		expectShared(t, c, "one", 1, 2, 3)
		c.Isolate(2)
		if err := setShared(c, 2, settingstore.Entry{Name: "name", Value: "two"}); err == nil {
			t.Error("an isolated host has changed a setting")
		}
		expectShared(t, c, "one", 1, 2, 3)
	})
}
