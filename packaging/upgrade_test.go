// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/release"
)

// A station is one host in the rolling upgrade test, with its service and its acknowledged writes.
type station struct {
	t      *testing.T
	host   *lab.Host
	proc   *lab.Proc
	client *web.Client

	mu    sync.Mutex // guards acked
	acked []string   // keys of puts that were acknowledged
}

// program is where install puts the program.
func (s *station) program() string { return filepath.Join(s.host.Dir, "root/usr/bin/lateral") }

// install unpacks a package over the previous one, and restarts nothing. TestInstall runs the
// package's scripts.
func (s *station) install(deb string) {
	s.t.Helper()
	s.host.Run("dpkg-deb", "--extract", deb, filepath.Join(s.host.Dir, "root"))
}

func (s *station) wantVersion(version string) {
	s.t.Helper()
	st, err := s.client.Status(s.t.Context())
	if err != nil || st.Version != version {
		s.t.Errorf("%s runs %s, want %s: %v", s.host.Name, st.Version, version, err)
	}
}

// run starts the service with the installed program and waits until it is ready.
func (s *station) run() {
	s.t.Helper()
	s.proc = s.host.Start(s.program(), "run", "--service", "web", "--host", s.host.Name, "--config", filepath.Join(s.host.Dir, "cache.ccf"), "--runtime-dir", filepath.Join(s.host.Dir, "run"))
	s.proc.WaitLine("msg=started", time.Minute)
	lab.Eventually(s.t, time.Minute, func() error {
		r, err := s.client.Ready(s.t.Context())
		if err == nil && !r.Ready {
			err = fmt.Errorf("not ready: %v", r.Reasons)
		}
		return err
	})
}

// write puts sessions one after the other until ctx ends, through all restarts.
func (s *station) write(ctx context.Context) {
	tick := time.Tick(2 * time.Millisecond)
	for i := 0; ctx.Err() == nil; i++ {
		<-tick
		key := fmt.Sprintf("%s.%d", s.host.Name, i)
		_, err := s.client.Do(ctx, cache.Command{Op: cache.Put, Region: "SessionCache", Key: cache.PlainKey(key), Value: cache.Value{Bytes: key}, Acks: 1})
		if err != nil {
			continue // the service or its peer is down, so the write is unacknowledged
		}
		s.mu.Lock()
		s.acked = append(s.acked, key)
		s.mu.Unlock()
	}
}

func (s *station) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.acked)
}

// releasedPackage builds a .deb with the binary of release r, and returns its path. The other files come
// from the working tree, because the release's packaging code needs its own pinned toolchain.
func releasedPackage(t *testing.T, r release.Release) string {
	t.Helper()
	stage := t.TempDir()
	j := job{version: "0.0.1", commitTime: time.Unix(1_795_000_000, 0), out: t.TempDir()}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(copyFile(r.Program(t), filepath.Join(stage, "lateral"), 0o755, j.commitTime))
	check(j.stageFiles(stage))
	check(j.writeLicences(t.Context(), stage, "amd64"))
	check(j.writeManAndCompletions(t.Context(), stage))
	check(j.pack(t.Context(), stage, "amd64", "deb"))
	return filepath.Join(j.out, "lateral_0.0.1_amd64.deb")
}

// A rolling upgrade of two hosts from the latest release to the working tree's package loses no
// acknowledged write.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		lab.Missing(t, "needs root")
	}
	l := lab.New(t, lab.Options{})
	if _, err := exec.LookPath("dpkg-deb"); err != nil {
		lab.Missing(t, "needs dpkg-deb")
	}
	old := releasedPackage(t, release.Latest())
	_, dist := versions(t)
	next := filepath.Join(dist, "lateral_1.1.0_amd64.deb")
	ccf, err := os.ReadFile("testdata/released.ccf")
	if err != nil {
		t.Fatal(err)
	}
	const multicast = "jcs.auxiliary.LTCP.attributes.UdpDiscoveryAddr=224.0.0.1\njcs.auxiliary.LTCP.attributes.UdpDiscoveryPort=6780\njcs.auxiliary.LTCP.attributes.UdpDiscoveryEnabled=true\njcs.auxiliary.LTCP.attributes.DnsPeers=\n"
	var all []*station
	for _, h := range l.Hosts {
		if err := os.WriteFile(filepath.Join(h.Dir, "cache.ccf"), append(ccf, multicast...), 0o600); err != nil {
			t.Fatal(err)
		}
		s := &station{t: t, host: h, client: web.NewClient("web", filepath.Join(h.Dir, "run", "web.sock"))}
		t.Cleanup(s.client.Close)
		s.install(old)
		s.run()
		s.wantVersion(release.Latest().Name)
		all = append(all, s)
	}
	complete := func() {
		t.Helper()
		for _, s := range all {
			s.host.Run(s.program(), "mesh", "--wait", "60s", "--nodes", "2", "--runtime-dir", filepath.Join(s.host.Dir, "run"))
		}
	}
	complete()
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	for _, s := range all {
		writers.Go(func() { s.write(ctx) })
	}
	more := func(n int) {
		t.Helper()
		for _, s := range all {
			before := s.count()
			lab.Eventually(t, time.Minute, func() error {
				if s.count() < before+n {
					return errors.New(s.host.Name + " writes no more")
				}
				return nil
			})
		}
	}
	more(50)
	for _, s := range all {
		s.install(next)
		complete() // the new command-line tool queries the old service
		s.proc.Signal(syscall.SIGTERM)
		if err := s.proc.Wait(time.Minute); err != nil {
			t.Errorf("%s: the old service exited with %v", s.host.Name, err)
		}
		s.run()
		complete()
		more(50)
	}
	stop()
	writers.Wait()
	for _, s := range all {
		s.wantVersion("1.1.0")
		for _, w := range all {
			lost := 0
			for _, key := range w.acked {
				rep, err := s.client.Do(t.Context(), cache.Command{Op: cache.Get, Region: "SessionCache", Key: cache.PlainKey(key), Origin: cache.LocalOnly})
				if err != nil || !rep.Found || rep.Element.Value.Bytes != key {
					lost++
				}
			}
			if lost > 0 {
				t.Errorf("%s lost %d of %d that %s had acknowledged", s.host.Name, lost, len(w.acked), w.host.Name)
			}
			t.Logf("%s holds %d of %s", s.host.Name, len(w.acked)-lost, w.host.Name)
		}
	}
}
