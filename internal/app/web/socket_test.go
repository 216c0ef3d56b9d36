// SPDX-License-Identifier: Apache-2.0

package web

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"lateral/internal/ops/sysinfo"
)

func listen(t *testing.T, dir, service string) net.Listener {
	t.Helper()
	ln, err := Listen(dir, service)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln
}

// dead creates a stale socket file, such as a killed process leaves behind.
func dead(t *testing.T, path string) {
	t.Helper()
	ln, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	ln.SetUnlinkOnClose(false)
	ln.Close()
}

func TestListenPrivate(t *testing.T) {
	dir := runtimeDir(t)
	ln := listen(t, dir, "groupware")
	path := filepath.Join(dir, "groupware.sock")
	if ln.Addr().String() != path {
		t.Errorf("listener address = %s, want %s", ln.Addr(), path)
	}
	for p, want := range map[string]os.FileMode{dir: 0o700, path: 0o600} {
		st, err := os.Stat(p)
		if err != nil || st.Mode().Perm() != want {
			t.Errorf("%s: %v, %v, want %v", p, st.Mode().Perm(), err, want)
		}
	}
	left, _ := os.ReadDir(dir)
	if len(left) != 1 {
		t.Errorf("the directory contains %v, want only the socket", left)
	}
	ln.Close()
	if _, err := os.Stat(path); err == nil {
		t.Error("the socket outlives its listener")
	}
}

func TestListenRefusesSecond(t *testing.T) {
	dir := runtimeDir(t)
	listen(t, dir, "groupware")
	_, err := Listen(dir, "groupware")
	var f *Failure
	if !errors.Is(err, ErrRunning) || !errors.As(err, &f) || !strings.Contains(f.Saw, fmt.Sprint(os.Getpid())) || f.Do == "" {
		t.Fatalf("second Listen with the same name = %v, want ErrRunning with the PID and advice", err)
	}
	listen(t, dir, "admindaemon")
}

func TestListenReplacesDead(t *testing.T) {
	dir := runtimeDir(t)
	if err := makeDir(dir); err != nil {
		t.Fatal(err)
	}
	dead(t, filepath.Join(dir, "groupware.sock"))
	listen(t, dir, "groupware")
	if cs, err := Discover(dir); err != nil || len(cs) != 1 {
		t.Errorf("Discover = %v, %v; want one service", cs, err)
	}
}

// Exactly one of many concurrent Listen calls for the same service succeeds.
func TestListenRace(t *testing.T) {
	dir := runtimeDir(t)
	if err := makeDir(dir); err != nil {
		t.Fatal(err)
	}
	dead(t, filepath.Join(dir, "groupware.sock"))
	var wg sync.WaitGroup
	var mu sync.Mutex
	var won []net.Listener
	for range 20 {
		wg.Go(func() {
			ln, err := Listen(dir, "groupware")
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				won = append(won, ln)
			} else if !errors.Is(err, ErrRunning) {
				t.Error(err)
			}
		})
		wg.Go(func() { Discover(dir) }) // Discover may remove the stale socket, but never the new one
	}
	wg.Wait()
	if len(won) != 1 {
		t.Errorf("%d Listen calls succeeded, want 1", len(won))
	}
	if cs, err := Discover(dir); err != nil || len(cs) != 1 {
		t.Errorf("Discover = %v, %v; want one service", cs, err)
	}
	for _, ln := range won {
		ln.Close()
	}
}

// A process that has waited for the directory lock checks the socket again, because another process
// may have replaced the stale socket meanwhile.
func TestLockedDirectory(t *testing.T) {
	dir := runtimeDir(t)
	if err := makeDir(dir); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "groupware.sock")
	for range 50 {
		dead(t, path)
		unlock, err := lockDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		second, buried := make(chan error, 1), make(chan struct{})
		go func() {
			ln, err := Listen(dir, "groupware")
			if err == nil {
				ln.Close()
			}
			second <- err
		}()
		go func() { removeStaleSocket(dir, path); close(buried) }()
		for range 1000 {
			runtime.Gosched() // let both goroutines reach the lock
		}
		ln, err := bind(path)
		if err != nil {
			t.Fatal(err)
		}
		unlock()
		if err := <-second; !errors.Is(err, ErrRunning) {
			t.Fatalf("second Listen = %v, want ErrRunning", err)
		}
		<-buried
		if _, err := sysinfo.ProbeUnixSocket(path); err != nil {
			t.Fatalf("a live socket was removed: %v", err)
		}
		ln.Close()
	}
}

func TestListenRefusesNames(t *testing.T) {
	dir := runtimeDir(t)
	for _, name := range []string{"", ".", "..", ".hidden", "a/b", "a b", "ä", "a\x00", "-x", strings.Repeat("a", 65)} {
		if _, err := Listen(dir, name); err == nil || !strings.Contains(err.Error(), "service name") {
			t.Errorf("Listen(%q) = %v, want an error about the service name", name, err)
		}
	}
	if _, err := Listen(filepath.Join(dir, strings.Repeat("d", 80)), "groupware"); err == nil || !strings.Contains(err.Error(), "too long") {
		t.Errorf("Listen with a long path = %v, want 'too long'", err)
	}
}

func TestUntrustedDirectory(t *testing.T) {
	dir := runtimeDir(t)
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	if _, err := Listen(dir, "groupware"); err == nil || !strings.Contains(err.Error(), "writable by other users") {
		t.Errorf("Listen = %v, want 'writable by other users'", err)
	}
	if _, err := Discover(dir); err == nil || !strings.Contains(err.Error(), "writable by other users") {
		t.Errorf("Discover = %v, want 'writable by other users'", err)
	}
	file := filepath.Join(filepath.Dir(dir), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Listen(file, "groupware"); err == nil {
		t.Error("Listen accepted a regular file as its directory")
	}
}

func TestDiscover(t *testing.T) {
	dir := runtimeDir(t) + "[x]*"
	if cs, err := Discover(dir); err != nil || len(cs) != 0 {
		t.Errorf("Discover in a missing directory = %v, %v; want no services and no error", cs, err)
	}
	listen(t, dir, "groupware")
	listen(t, dir, "admindaemon")
	dead(t, filepath.Join(dir, "gone.sock"))
	if err := os.WriteFile(filepath.Join(dir, "note.txt"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	cs, err := Discover(dir)
	if err != nil || len(cs) != 2 || cs[0].Service != "admindaemon" || cs[1].Service != "groupware" {
		t.Fatalf("Discover = %v, %v; want admindaemon and groupware", cs, err)
	}
	if _, err := os.Lstat(filepath.Join(dir, "gone.sock")); err == nil {
		t.Error("the dead socket is still there")
	}
}

func TestCronAndLoginFindTheSameServices(t *testing.T) {
	usual, temporary := t.TempDir(), filepath.Join(t.TempDir(), "lateral-1")
	ofLogin := filepath.Join(usual, "lateral")
	expect := func(cron, login string) {
		t.Helper()
		if a, b := userDir("", usual, temporary), userDir(usual, usual, temporary); a != cron || b != login {
			t.Errorf("directories for cron and login = %s, %s; want %s, %s", a, b, cron, login)
		}
	}
	for _, dir := range []string{ofLogin, temporary} {
		os.Mkdir(dir, 0o700)
		expect(temporary, ofLogin)
		os.WriteFile(filepath.Join(dir, "a.sock"), nil, 0o600)
		expect(dir, dir)
		os.Chmod(dir, 0o777)
		expect(temporary, ofLogin)
		os.RemoveAll(dir)
	}
}

func TestRuntimeDir(t *testing.T) {
	t.Setenv("LATERAL_RUNTIME_DIR", "/l")
	t.Setenv("XDG_RUNTIME_DIR", "/x")
	mine := "/x/lateral"
	if os.Getuid() == 0 { // root ignores XDG_RUNTIME_DIR, which ssh logins have but systemd units lack
		mine = SystemDir
	}
	for _, c := range []struct{ asked, env, xdg, want string }{
		{"/asked", "/l", "/x", "/asked"}, {"", "/l", "/x", "/l"}, {"", "", "/x", mine},
	} {
		t.Setenv("LATERAL_RUNTIME_DIR", c.env)
		t.Setenv("XDG_RUNTIME_DIR", c.xdg)
		if got := RuntimeDir(c.asked); got != c.want {
			t.Errorf("RuntimeDir for %+v = %s, want %s", c, got, c.want)
		}
	}
	t.Setenv("XDG_RUNTIME_DIR", "")
	if got, want := RuntimeDir(""), SystemDir; os.Getuid() == 0 && got != want {
		t.Errorf("RuntimeDir for root = %s, want %s", got, want)
	}
}
