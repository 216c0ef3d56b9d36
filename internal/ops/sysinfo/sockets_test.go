// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"testing"
)

// These samples of /proc/net/tcp, tcp6 and udp contain listeners, established connections, a socket in TIME_WAIT, and
// two sockets that share UDP port 6780.
const (
	tcpText = `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 00000000:E076 00000000:0000 0A 00000000:00000000 00:00000000 00000000   110        0 7001 1 ffff880002f85000 100 0 0 10 0
   1: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 7002 1 ffff880002f85000 100 0 0 10 0
   2: 0B02000A:BFCF 0C02000A:E075 01 00000000:00000000 02:000A7214 00000000   110        0 7003 2 ffff880002f85000 20 4 30 10 -1
   3: 0B02000A:9C40 0C02000A:E075 06 00000000:00000000 03:00000F2B 00000000     0        0 0 3 ffff880002f85000
`
	tcp6Text = `  sl  local_address                         remote_address                        st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 00000000000000000000000000000000:E075 00000000000000000000000000000000:0000 0A 00000000:00000000 00:00000000 00000000   111        0 7004 1 0 100 0 0 10 0
   1: 0000000000000000FFFF00000B02000A:E075 0000000000000000FFFF00000C02000A:B7DA 01 00000000:00000000 02:000A7214 00000000   111        0 7005 1 0 20 4 1 10 -1
`
	udpText = `   sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode ref pointer drops
  201: 010000E0:1A7C 00000000:0000 07 00000000:00000000 00:00000000 00000000   110        0 7006 2 0000000000000000 0
  201: 010000E0:1A7C 00000000:0000 07 00000000:00000000 00:00000000 00000000   111        0 7007 2 0000000000000000 0
`
)

// fakeProc builds a fake /proc with one Java process for each PID in open, which maps PIDs to socket inodes.
func fakeProc(t *testing.T, open map[int][]uint64) string {
	t.Helper()
	p := t.TempDir()
	write := func(text string, at ...string) {
		path := filepath.Join(p, filepath.Join(at...))
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	write("", "uptime") // not a process
	dirs := []string{"net"}
	for pid, inodes := range open {
		dir := strconv.Itoa(pid)
		dirs = append(dirs, dir+"/net")
		write("java\n", dir, "comm")
		write("java\x00-Xmx1g\x00com.example.Main\x00", dir, "cmdline")
		if err := os.Mkdir(filepath.Join(p, dir, "fd"), 0o755); err != nil {
			t.Fatal(err)
		}
		for n, inode := range append([]uint64{0}, inodes...) {
			to := "socket:[" + strconv.FormatUint(inode, 10) + "]"
			if inode == 0 {
				to = "/dev/null"
			}
			if err := os.Symlink(to, filepath.Join(p, dir, "fd", strconv.Itoa(n))); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, d := range dirs {
		write(tcpText, d, "tcp")
		write(tcp6Text, d, "tcp6")
		write(udpText, d, "udp")
	}
	return p
}

func TestOwnersOf(t *testing.T) {
	p := fakeProc(t, map[int][]uint64{3706: {7001, 7003, 7006}, 3582: {7004, 7005, 7007}, 1: nil})
	zero := netip.Addr{}
	for _, c := range []struct {
		proto string
		addr  netip.Addr
		port  uint16
		pids  []int
		err   error
	}{
		{"tcp", zero, 57462, []int{3706}, nil},
		{"tcp", netip.MustParseAddr("10.0.2.11"), 57462, []int{3706}, nil}, // the owner listens on all addresses
		{"tcp", netip.MustParseAddr("0.0.0.0"), 57461, []int{3582}, nil},   // an IPv6 listener on :: also occupies the IPv4 port
		{"tcp", zero, 49103, nil, ErrFree},                                 // an outgoing connection does not count as an owner
		{"tcp", netip.MustParseAddr("10.0.2.11"), 8080, nil, ErrFree},      // the listener is bound to 127.0.0.1 only
		{"tcp", netip.MustParseAddr("127.0.0.1"), 8080, nil, ErrHidden},
		{"udp", zero, 6780, []int{3582, 3706}, nil},
		{"udp", zero, 57462, nil, ErrFree},
	} {
		got, err := ownersIn(p, c.proto, c.addr, c.port)
		var pids []int
		for _, o := range got {
			pids = append(pids, o.PID)
			if o.Name != "java" {
				t.Errorf("process %+v, want the name java", o)
			}
		}
		if !slices.Equal(pids, c.pids) || !errors.Is(err, c.err) {
			t.Errorf("%s %v port %d: got %v, %v; want %v, %v", c.proto, c.addr, c.port, pids, err, c.pids, c.err)
		}
	}
	if _, err := ownersIn(p, "sctp", zero, 1); err == nil {
		t.Error("ownersIn accepted sctp, want an error")
	}
}

func TestOwnersPartlyHidden(t *testing.T) {
	p := fakeProc(t, map[int][]uint64{3706: {7006}, 3582: nil})
	got, err := ownersIn(p, "udp", netip.Addr{}, 6780)
	if len(got) != 1 || got[0].PID != 3706 || !errors.Is(err, ErrHidden) {
		t.Errorf("ownersIn = %v, %v; want PID 3706 and ErrHidden", got, err)
	}
}

// OwnerOf finds the test's own listener in the real /proc.
func TestOwnSockets(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	at := netip.MustParseAddrPort(l.Addr().String())
	got, err := OwnerOf("tcp", at.Addr(), at.Port())
	if err != nil || got.PID != os.Getpid() || got.Name == "" {
		t.Errorf("the owner of %s is %+v, %v; this is %d", at, got, err, os.Getpid())
	}
}
