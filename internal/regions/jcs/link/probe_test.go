// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/netconn"
	"lateral/internal/storage/changelog"
)

// Probe recognises a Java node by its silence. It must not mistake a Lateral node with high network
// latency for a Java node.
func TestProbeFarAway(t *testing.T) {
	for _, lateral := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			const away = 2 * probeTime
			ours, theirs := net.Pipe()
			l := New(Config{Gen: jcs.JCS133, Log: changelog.New(7, 64<<10), Dial: func(context.Context, string) (net.Conn, error) {
				time.Sleep(away)
				return ours, nil
			}})
			go func() {
				theirs.Read(make([]byte, 4096))
				time.Sleep(away)
				if lateral {
					io.WriteString(theirs, netconn.Magic)
				}
			}()
			if err := l.Probe(t.Context(), "10.0.0.1:1110"); (err == nil) != lateral || l.IsJavaAddr("10.0.0.1:1110") == lateral {
				t.Errorf("peer is Lateral = %v: Probe = %v, want nil only for Lateral", lateral, err)
			}
			theirs.Close()
		})
	}
}
