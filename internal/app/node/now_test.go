// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
)

// Write timestamps and expiry use the clock in Config.Now.
func TestNow(t *testing.T) {
	cfg, err := ccf.Parse(ccf.Source{Name: "test.ccf", Data: []byte(`jcs.default=
jcs.region.R=
jcs.region.R.elementattributes=org.apache.jcs.engine.ElementAttributes
jcs.region.R.elementattributes.IsEternal=false
jcs.region.R.elementattributes.MaxLifeSeconds=5
`)})
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		var off atomic.Int64
		off.Store(int64(time.Hour))
		n, err := lateral.Open(t.Context(), lateral.Config{Host: "h", CCF: cfg, Now: func() time.Time { return time.Now().Add(time.Duration(off.Load())) }})
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()
		rep, err := n.Do(context.Background(), cache.Command{Op: cache.Put, Region: "R", Key: "k", Value: cache.Value{Bytes: "v"}})
		if want := time.Now().Add(time.Hour).UnixMilli(); err != nil || rep.Stamp.UnixMilli() != want {
			t.Errorf("Put stamp = %v, %v, want %d", rep.Stamp, err, want)
		}
		off.Add(int64(6 * time.Second)) // jump past the TTL
		if rep, err := n.Do(context.Background(), cache.Command{Op: cache.Get, Region: "R", Key: "k"}); err != nil || rep.Found {
			t.Errorf("Get after the TTL = %+v, %v, want a miss", rep, err)
		}
	})
}
