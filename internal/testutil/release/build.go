// SPDX-License-Identifier: Apache-2.0

package release

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"lateral/internal/testutil/lab"
)

// buildMu keeps parallel tests from building the same thing twice. Separate processes may still
// duplicate the work, which is harmless because every result is installed by a rename.
var buildMu sync.Mutex

// Source returns a directory with the release's source tree. The directory is cached between runs
// and must not be modified. The test is skipped if git is missing or the clone does not contain the
// commit.
func (r Release) Source(t testing.TB) string {
	t.Helper()
	lab.Long(t)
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

// Program returns the path of the release's lateral binary, which reports r.Name as its version. It
// is built with the current toolchain and GOFLAGS, so it shares the build cache for its
// dependencies with the working tree.
func (r Release) Program(t testing.TB) string {
	t.Helper()
	source := r.Source(t)
	platform := runtime.Version() + "-" + runtime.GOOS + "-" + runtime.GOARCH
	return r.cachedPath(t, filepath.Join(platform, "lateral"), func(program string) {
		// Leave out version control information, which would describe the enclosing checkout and
		// not the release.
		run(t, source, "go", "build", "-buildvcs=false", "-ldflags", "-X lateral.Version="+r.Name, "-o", program, "./cmd/lateral")
	})
}

// cachedPath returns the path of a cached file or directory of the release. If it does not exist
// yet, cachedPath calls create with a temporary path and renames the result, so that an interrupted
// run leaves no incomplete entry.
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
