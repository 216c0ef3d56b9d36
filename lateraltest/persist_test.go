// SPDX-License-Identifier: Apache-2.0

package lateraltest_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/base/ccf"
	"lateral/lateraltest"
)

var persistent = ccf.Source{Name: "cache.ccf", Data: []byte("jcs.default.cacheattributes.Mode=ordered\njcs.default.cacheattributes.Persist=true\n")}

func TestPersistOutlastsTheKillOfAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := lateraltest.New(t, 2, persistent)
		if err := lateraltest.In(c, 0, "Jobs", lateral.Text).Put(t.Context(), "k", "v"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		c.Kill(0)
		c.Kill(1)
		c.Restart(1)
		c.Restart(0)
		c.WaitComplete()
		if got, _, err := lateraltest.In(c, 1, "Jobs", lateral.Text).Get(t.Context(), "k"); got != "v" {
			t.Errorf("Get after the restart = %q, %v; want v", got, err)
		}
		another := lateraltest.New(t, 1, persistent)
		if _, found, err := lateraltest.In(another, 0, "Jobs", lateral.Text).Get(t.Context(), "k"); found || err != nil {
			t.Errorf("Get in a new cluster: found %t, error %v; want a miss", found, err)
		}
	})
}

func TestPersistNeedsAStateDir(t *testing.T) {
	c, err := ccf.Parse(persistent)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := lateral.Open(t.Context(), lateral.Config{CCF: c}); err == nil || !strings.Contains(err.Error(), "Config.StateDir") {
		t.Errorf("Open = %v, want an error about Config.StateDir", err)
	}
}
