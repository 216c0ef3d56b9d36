// SPDX-License-Identifier: Apache-2.0

//go:build ci

package link

import (
	"errors"
	"io"
	"net"
	"testing"

	"lateral/internal/cluster/jcs"
)

// A program that has taken over a Java node's address is not sent any changes.
func TestRecallRejectsOtherPrograms(t *testing.T) {
	t.Parallel()
	programs := map[string]func(net.Conn){
		"greets":          func(c net.Conn) { io.WriteString(c, "SSH-2.0-server\r\n") },
		"reads and exits": func(c net.Conn) { io.Copy(io.Discard, c); c.Close() },
		"never reads":     func(net.Conn) {},
	}
	for name, serve := range programs {
		for _, g := range []*jcs.Generation{jcs.JCS13, jcs.JCS3} {
			t.Run(name+", JCS "+g.Name, func(t *testing.T) {
				t.Parallel()
				r, other := newRig(t, nil), newListener(t)
				go func() {
					for {
						c, err := other.ln.Accept()
						if err != nil {
							return
						}
						defer c.Close()
						go serve(c)
					}
				}()
				if err := r.Recall(t.Context(), other.addr(), g, []string{"alpha"}, false); !errors.Is(err, ErrNotJava) || r.HasPeers() {
					t.Errorf("Recall = %v, and the program is a peer: %t; want ErrNotJava and false", err, r.HasPeers())
				}
			})
		}
	}
}
