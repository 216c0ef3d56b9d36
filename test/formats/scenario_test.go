// SPDX-License-Identifier: Apache-2.0

package formats

import (
	"archive/zip"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/memfs"
)

// releases lists the archives in testdata, oldest first.
var releases = []string{"282077b", "513e499", "c582e3b", "7ef80dee", "173fc03f", "86bf055d", "ac8f50ed", "a7161a0a", "5c49f551", "e2c1e59c"}

// A scenario is a cluster whose hosts have the files that a release wrote in one scenario of write.sh.
type scenario struct {
	*cluster.Cluster
	release string
	hosts   []int // the hosts that have files
	// lengthened is set if failovers or restarts of a Raft group have lengthened the TTLs by a few seconds.
	lengthened bool
}

// since reports whether the scenario's release is the given release or a later one.
func (s *scenario) since(release string) bool {
	return slices.Index(releases, s.release) >= slices.Index(releases, release)
}

// eachRelease runs test on the files of a scenario, for each release from the given one on. No host is running yet.
func eachRelease(t *testing.T, first, name string, test func(*scenario)) {
	for _, release := range releases[slices.Index(releases, first):] {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			onFiles(t, release, release+".zip", name, test)
		})
	}
}

// onFiles runs test on the files of a scenario in one archive.
func onFiles(t *testing.T, release, file, name string, test func(*scenario)) {
	archive, err := zip.OpenReader("testdata/" + file)
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	synctest.Test(t, func(t *testing.T) {
		// The Valkey client leaves a sleeping goroutine behind, which has to end inside the bubble.
		t.Cleanup(func() { time.Sleep(2 * time.Second) })
		s := &scenario{Cluster: cluster.New(t, cluster.Options{Uninvited: true, SimulatesTier: true}), release: release}
		s.unpack(archive, name)
		test(s)
	})
}

// unpack gives the hosts their files, and sets the clock to a minute after the newest file was written.
func (s *scenario) unpack(archive *zip.ReadCloser, name string) {
	files, err := fs.Sub(archive, name)
	s.check(err)
	s.check(os.CopyFS(s.Dir(), files))
	for _, f := range archive.File {
		if strings.HasPrefix(f.Name, name+"/") {
			time.Sleep(time.Until(f.Modified))
		}
	}
	time.Sleep(time.Minute)
	s.File = func(host int) string {
		return strings.NewReplacer("/mnt/", filepath.ToSlash(s.Dir())+"/", "=cluster.secret", "="+filepath.ToSlash(s.path(host, "cluster.secret"))).
			Replace(s.read(host, "cache.ccf"))
	}
	s.hideCopying()
	for host := 1; s.has(host, "cache.ccf"); host++ {
		s.hosts = append(s.hosts, host)
		s.Disks[host] = memfs.New()
		if s.has(host, "cluster.secret") {
			s.check(os.Chmod(s.path(host, "cluster.secret"), 0o600))
		}
		if s.has(host, "state") {
			s.copyState(os.DirFS(s.path(host, "state")), s.Disks[host].Mount())
		}
		// Package cluster keeps backups on the real disk, directly in the host's directory.
		if s.has(host, "state/lateral.dump") {
			s.check(os.CopyFS(s.path(host, ""), os.DirFS(s.path(host, "state/lateral.dump"))))
		}
	}
}

var writtenField = regexp.MustCompile(`"written":\d+`)

// hideCopying makes the disk tiers look like originals. A tier takes its files for an outdated backup if
// they were created after the time in the field "written" of its state file.
func (s *scenario) hideCopying() {
	names, err := filepath.Glob(s.path(1, "disk/*/*/state.json"))
	s.check(err)
	for _, name := range names {
		info, err := os.Stat(name)
		s.check(err)
		state, err := os.ReadFile(name)
		s.check(err)
		s.check(os.WriteFile(name, writtenField.ReplaceAll(state, fmt.Append(nil, `"written":`, info.ModTime().Add(time.Hour).UnixMilli())), 0o600))
	}
}

func (s *scenario) copyState(state fs.FS, disk vfs.FS) {
	s.check(fs.WalkDir(state, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			return disk.MkdirAll(path.Join("/state", name))
		}
		content, err := fs.ReadFile(state, name)
		if err != nil {
			return err
		}
		return vfs.ReplaceFile(disk, path.Join("/state", name), content)
	}))
}

func (s *scenario) path(host int, name string) string {
	return filepath.Join(s.Dir(), fmt.Sprint("h", host), name)
}

func (s *scenario) has(host int, name string) bool {
	_, err := os.Stat(s.path(host, name))
	return err == nil
}

func (s *scenario) read(host int, name string) string {
	s.T.Helper()
	content, err := os.ReadFile(s.path(host, name))
	s.check(err)
	return string(content)
}

func (s *scenario) check(err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

// openTwice starts all hosts and calls expect. It then repeats that after a restart, on the files as
// the working tree has converted them.
func (s *scenario) openTwice(expect func()) {
	s.T.Helper()
	for range 2 {
		s.Boot(s.hosts...)
		expect()
		time.Sleep(time.Second)
		for _, host := range s.hosts {
			s.Stop(host)
			s.expectNothingRejected(host)
		}
	}
}

// expectNothingRejected checks that a host has moved no file to a backup directory. The keys alone do
// not show that, because the host could have received them from another host.
func (s *scenario) expectNothingRejected(host int) {
	s.T.Helper()
	for name := range s.Disks[host].Files() {
		dir := strings.TrimPrefix(path.Dir(name), "/state/lateral.data")
		if strings.Contains(dir, "-") {
			s.T.Errorf("h%d has moved a file to %s", host, name)
		}
	}
}
