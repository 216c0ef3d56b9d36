// SPDX-License-Identifier: Apache-2.0

//go:build unix

package service

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// passed duplicates a socket's descriptor into a named file, to imitate systemd socket activation.
func passed(t *testing.T, socket any, name string) *os.File {
	t.Helper()
	raw, err := socket.(syscall.Conn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var fd int
	raw.Control(func(own uintptr) { fd, err = syscall.Dup(int(own)) })
	if err != nil {
		t.Fatal(err)
	}
	return os.NewFile(uintptr(fd), name)
}

func listening(t *testing.T, network, addr string) net.Listener {
	t.Helper()
	ln, err := net.Listen(network, addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln
}

func TestSocketsOfSystemd(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	flagged, named, plain := listening(t, "tcp", "127.0.0.1:0"), listening(t, "tcp", "127.0.0.1:0"), listening(t, "tcp", "127.0.0.1:0")
	o := &Options{}
	o.HTTP, o.Resp = []string{flagged.Addr().String()}, []string{"127.0.0.1:1", filepath.Dir(path) + "/./s"}
	all, err := o.adoptSockets([]*os.File{passed(t, flagged, "a.socket"), passed(t, named, "http"), passed(t, plain, "a.socket"), passed(t, listening(t, "unix", path), "a.socket")})
	if err != nil {
		t.Fatal(err)
	}
	if want := []string{flagged.Addr().String(), named.Addr().String()}; !slices.Equal(o.HTTP, want) {
		t.Errorf("--http is %q, want %q", o.HTTP, want)
	}
	if want := []string{"127.0.0.1:1", path, plain.Addr().String()}; !slices.Equal(o.Resp, want) {
		t.Errorf("--resp is %q, want %q", o.Resp, want)
	}
	for _, ln := range all {
		ln.Close()
		c, err := net.Dial(ln.Addr().Network(), ln.Addr().String())
		if err != nil {
			t.Fatalf("after the stop: %v", err)
		}
		c.Close()
	}
}

func TestSocketThatDoesNotListen(t *testing.T) {
	conn, err := net.Dial("tcp", listening(t, "tcp", "127.0.0.1:0").Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := new(Options).adoptSockets([]*os.File{passed(t, conn, "connection")}); err == nil || !strings.Contains(err.Error(), "does not listen") {
		t.Errorf("adoptSockets = %v, want an error that the socket does not listen", err)
	}
}

func TestSameAddress(t *testing.T) {
	everywhere, loopback := &net.TCPAddr{IP: net.IPv6unspecified, Port: 6379}, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 6379}
	for _, c := range []struct {
		flag string
		addr net.Addr
		want bool
	}{
		{":6379", everywhere, true}, {"0.0.0.0:6379", everywhere, true}, {"127.0.0.1:6379", loopback, true},
		{"127.0.0.1:6379", everywhere, false}, // a wildcard address needs a password
		{":6379", loopback, false}, {"127.0.0.1:6380", loopback, false}, {"/run/s", loopback, false},
	} {
		if got := sameAddress(c.flag, c.addr); got != c.want {
			t.Errorf("sameAddress(%s, %s) = %v, want %v", c.flag, c.addr, got, c.want)
		}
	}
}
