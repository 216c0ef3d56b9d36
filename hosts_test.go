// SPDX-License-Identifier: Apache-2.0

//go:build ci

package lateral

import (
	"testing"
	"time"
)

func TestHostFieldsReachTheEndpoint(t *testing.T) {
	for after, want := range map[time.Duration]time.Duration{0: 30 * time.Second, 90 * time.Second: 90 * time.Second, -time.Hour: -1} {
		c, err := (&Config{Cluster: "shop", Witness: true, Ephemeral: true, TakeoverAfter: after}).settings()
		if err != nil {
			t.Fatal(err)
		}
		if l := c.Auxiliaries[0].Lateral; !l.Witness || !l.Ephemeral || l.TakeoverAfter != want {
			t.Errorf("TakeoverAfter=%v: endpoint = %+v, want Witness, Ephemeral and TakeoverAfter %v", after, l, want)
		}
	}
}
