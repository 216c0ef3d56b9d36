// SPDX-License-Identifier: Apache-2.0

//go:build unix

package resp_test

import (
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"lateral/internal/redis/resp"
)

// The Unix socket has mode 0600 from the moment it appears, so other users can never connect.
func TestSocketIsPrivate(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	var done atomic.Bool
	var seen fs.FileMode
	var looks sync.WaitGroup
	looks.Go(func() {
		for !done.Load() {
			if st, err := os.Lstat(path); err == nil {
				seen |= st.Mode().Perm()
			}
		}
	})
	for range 300 {
		ln, err := resp.Listen(path)
		if err != nil {
			t.Fatal(err)
		}
		c, err := net.Dial("unix", path)
		if err != nil {
			t.Fatal(err)
		}
		in, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if ln.Addr().String() != path || in.LocalAddr().String() != path {
			t.Fatalf("listener address = %v, local address = %v; want %s", ln.Addr(), in.LocalAddr(), path)
		}
		c.Close()
		in.Close()
		ln.Close()
	}
	done.Store(true)
	looks.Wait()
	if seen != 0o600 {
		t.Errorf("socket mode = %o, want 600", seen)
	}
	if left, _ := os.ReadDir(filepath.Dir(path)); len(left) > 0 {
		t.Errorf("files after Close = %v, want none", left)
	}
}

func TestSocketForAGroup(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	group := os.Getegid()
	if os.Geteuid() == 0 {
		group = 33
	}
	ln, err := resp.ListenUnix(path, resp.Access{Mode: 0o660, Group: group})
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if got := int(info.Sys().(*syscall.Stat_t).Gid); got != group || info.Mode().Perm() != 0o660 {
		t.Errorf("socket group = %d, mode = %v; want %d, 0660", got, info.Mode(), group)
	}
}
