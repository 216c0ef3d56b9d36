// SPDX-License-Identifier: Apache-2.0

package rawsock_test

import (
	"net"
	"path/filepath"
	"slices"
	"testing"

	"lateral/internal/cluster/rawsock"
)

// The test uses Unix sockets, whose hang-up has arrived when Close returns.
func TestHangUpsReportsOnlyWatchedConnectionsThatHaveClosed(t *testing.T) {
	listener, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	var hangUps rawsock.HangUps
	defer hangUps.Close()
	var got, want []int
	for i := range 300 {
		client, err := net.Dial("unix", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		conn, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		watch := func() func() { return hangUps.Watch(conn, func() { got = append(got, i) }) }
		client.Write([]byte("unread"))
		switch forget := watch(); i % 4 {
		case 0: // stays connected
		case 1:
			forget()
			client.Close()
		case 2:
			client.Close()
			want = append(want, i)
		case 3: // hangs up between two watches
			forget()
			client.Close()
			hangUps.Poll()
			watch()
			want = append(want, i)
		}
	}
	hangUps.Poll()
	hangUps.Poll()
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("reported connections = %v, want %v", got, want)
	}
}
