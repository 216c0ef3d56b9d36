// SPDX-License-Identifier: Apache-2.0

package release

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"lateral/internal/testutil/lab"
)

// buildMu keeps parallel tests from doing the same work twice. Other processes may still do so,
// which is harmless, as every result is put in place by a rename.
var buildMu sync.Mutex

// Source returns the directory with the files of the release. It is kept between runs, and must
// not be changed. Without git, or in a clone that lacks the commit, the test is skipped.
//
// For any release but the latest it is also skipped unless the run is exhaustive. Programs and packages are made
// from this directory, so the gate cannot build an older release.
func (r Release) Source(t testing.TB) string {
	t.Helper()
	lab.Long(t)
	if r != Latest() {
		lab.Heavy(t)
	}
	return r.cachedPath(t, "source", func(dir string) {
		r.needHistory(t)
		archive := dir + ".tar"
		run(t, lab.Root(t), "git", "archive", "--output", archive, r.Commit)
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		run(t, dir, "tar", "-xf", archive)
	})
}

// Program returns the path of the release's lateral, which reports Name as its version. It is
// built with the environment's toolchain and GOFLAGS, so the dependencies come from the same build
// cache as those of the working tree.
func (r Release) Program(t testing.TB) string {
	t.Helper()
	source := r.Source(t)
	platform := runtime.Version() + "-" + runtime.GOOS + "-" + runtime.GOARCH
	return r.cachedPath(t, filepath.Join(platform, "lateral"), func(program string) {
		// Version control information would be that of the checkout around the source.
		run(t, source, "go", "build", "-buildvcs=false", "-ldflags", "-X lateral.Version="+r.Name, "-o", program, "./cmd/lateral")
	})
}

// PackageVersion is the version that the package of a release and its program report.
const PackageVersion = "0.9.0"

// Package returns the path of the .deb that the release's own packager makes, with its units and scripts.
func (r Release) Package(t testing.TB) string {
	t.Helper()
	source := r.Source(t)
	dist := r.cachedPath(t, "dist", func(dir string) {
		run(t, source, "go", "run", "-overlay", licenceOverlay(t, source), "./packaging",
			"-arch", "amd64", "-format", "deb", "-version", PackageVersion, "-out", dir)
	})
	return filepath.Join(dist, "lateral_"+PackageVersion+"_amd64.deb")
}

// licenceOverlay returns an overlay with which a release's packager finds Go's licence wherever Go is
// installed. Without it, GOROOT has to sort before the module cache.
func licenceOverlay(t testing.TB, source string) string {
	original := filepath.Join(source, "packaging", "licences.go")
	text, err := os.ReadFile(original)
	if err != nil {
		t.Fatal(err)
	}
	return lab.Overlay(t, t.TempDir(), map[string]string{original: strings.Replace(string(text), "{{.Root}}", "{{context.GOROOT}}", 1)})
}

// cachedPath returns the path of a file or directory of the release. If it does not exist yet, create is
// called with a temporary path, so that an interrupted run leaves nothing incomplete in its place.
func (r Release) cachedPath(t testing.TB, name string, create func(path string)) string {
	t.Helper()
	buildMu.Lock()
	defer buildMu.Unlock()
	path := filepath.Join(lab.Tool(t, "released/"+r.Commit), name)
	if exists(path) {
		return path
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	scratch, err := os.MkdirTemp(filepath.Dir(path), "partial-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(scratch)
	made := filepath.Join(scratch, filepath.Base(path))
	create(made)
	err = os.Rename(made, path)
	if err != nil && !exists(path) { // if it exists, another process was faster
		t.Fatal(err)
	}
	return path
}

func (r Release) needHistory(t testing.TB) {
	t.Helper()
	for _, tool := range []string{"git", "tar"} {
		if _, err := exec.LookPath(tool); err != nil {
			lab.Missing(t, "needs "+tool)
		}
	}
	out, err := exec.Command("git", "-C", lab.Root(t), "cat-file", "-e", r.Commit+"^{commit}").CombinedOutput()
	if err != nil {
		lab.Missing(t, "needs a git clone with commit "+r.Name+" (git fetch --unshallow): "+string(out))
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func run(t testing.TB, dir, name string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}
