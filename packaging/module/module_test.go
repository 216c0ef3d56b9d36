// SPDX-License-Identifier: Apache-2.0

//go:build ci

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/mod/module"

	"lateral/internal/testutil/lab"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestArguments(t *testing.T) {
	for _, c := range []struct{ path, version, want string }{
		{"example.com/Team/cache/", "1.2.3", "example.com/Team/cache@v1.2.3 <nil>"},
		{"example.com/lateral/v2", "v2.0.0-rc.1", "example.com/lateral/v2@v2.0.0-rc.1 <nil>"},
		{"example.com/lateral", "v2.0.0", "should be v0 or v1"},
		{"example.com/lateral", "v1.2", "not of the form v1.2.3"},
		{"https://example.com/lateral", "v1.0.0", "without scheme"},
		{"git@example.com:lateral", "v1.0.0", "without scheme or user"},
		{"lateral", "v1.0.0", "missing dot"},
	} {
		if got := fmt.Sprint(parseModule(c.path, c.version)); !strings.Contains(got, c.want) {
			t.Errorf("%s %s: %s, want %s", c.path, c.version, got, c.want)
		}
	}
}

func TestOnlyImportsAreRenamed(t *testing.T) {
	const file = "package p\n\nimport (\n\t\"%[1]s\"\n\tc \"%[1]s/cache\"\n\t\"laterally\"\n)\n\nconst protocol = \"lateral\"\n"
	got, err := renameImports(fmt.Appendf(nil, file, "lateral"), "example.com/x")
	if want := fmt.Sprintf(file, "example.com/x"); err != nil || string(got) != want {
		t.Errorf("renameImports: %v, got\n%s\nwant\n%s", err, got, want)
	}
}

func TestPublishAgain(t *testing.T) {
	dir := t.TempDir()
	add := func(version, file string) error {
		return publish(module.Version{Path: "example.com/X", Version: version}, source{"go.mod": []byte(generatedHeader + "module example.com/X\n"), file: nil}, dir)
	}
	exists := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err == nil
	}
	must(t, source{"tree/.git/HEAD": nil, "tree/notes": nil}.write(dir))
	if err := add("v0.9.0", "a.go"); err == nil || !exists("tree/notes") || exists("proxy") {
		t.Fatalf("a directory with other files: %v", err)
	}
	must(t, os.Remove(filepath.Join(dir, "tree/notes")))
	must(t, add("v0.9.0", "a.go"))
	must(t, add("v0.9.0", "a.go"))
	if err := add("v0.9.0", "b.go"); err == nil || exists("tree/b.go") {
		t.Fatalf("the same version with other contents: %v", err)
	}
	must(t, add("v0.10.0", "b.go"))
	if exists("tree/a.go") || !exists("tree/b.go") || !exists("tree/.git/HEAD") {
		t.Error("the tree must have b.go and .git, and no a.go")
	}
	if list, err := os.ReadFile(filepath.Join(dir, "proxy/example.com/!x/@v/list")); string(list) != "v0.9.0\nv0.10.0\n" {
		t.Errorf("versions: %q, %v", list, err)
	}
}

// A program outside the checkout can get the published module with the printed commands: through the
// proxy and through git, with the same go.sum.
func TestOutsideTheCheckout(t *testing.T) {
	lab.Long(t)
	const path = "git.invalid/Team/cache.git" // the suffix names the version control system, so go asks no web server
	dir := filepath.Join(t.TempDir(), "a, b")
	var printed strings.Builder
	must(t, run(&printed, path, "v0.3.0", dir))
	commands := regexp.MustCompile(`(?m)^  GO.*`).FindAllString(printed.String(), -1)
	if len(commands) != 2 {
		t.Fatalf("want two commands:\n%s", &printed)
	}
	sh := func(dir, script string) string {
		t.Helper()
		c := exec.CommandContext(t.Context(), "sh", "-ec", script)
		c.Dir = dir
		out, err := c.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	tree, app := filepath.Join(dir, "tree"), t.TempDir()
	// Other modules come from this machine's module cache, which must not keep the test's module.
	sh(".", "go mod download")
	modules := sh(".", "go env GOMODCACHE")
	t.Setenv("GOPROXY", fileURL(modules+"/cache/download"))
	t.Setenv("GOSUMDB", "off")
	t.Setenv("GOFLAGS", os.Getenv("GOFLAGS")+" -trimpath -modcacherw")
	t.Setenv("GIT_ALLOW_PROTOCOL", "file:https") // go requests an https URL, which the git configuration redirects to the local repository
	t.Setenv("GIT_CONFIG_GLOBAL", filepath.Join(dir, "gitconfig"))
	must(t, source{"gitconfig": fmt.Appendf(nil, "[user]\nname=test\nemail=test@git.invalid\n[url %q]\ninsteadOf=https://%s\ninsteadOf=https://%s\n",
		tree, path, strings.TrimSuffix(path, ".git"))}.write(dir))
	sh(tree, "git init -q; git add .; git commit -qm Lateral; git tag v0.3.0")

	program, err := os.ReadFile("testdata/app.go")
	must(t, err)
	must(t, source{"main.go": program}.write(app))
	sh(app, "go mod init app")
	for _, get := range commands {
		t.Setenv("GOMODCACHE", t.TempDir())
		sh(app, get)
		if got := sh(app, "go build -gcflags='"+path+"/...=-N -l -dwarf=false' -ldflags='-s -w'; ./app"); !strings.HasSuffix(got, "read hello") {
			t.Errorf("after %s: %s", get, got)
		}
	}
	t.Setenv("GOMODCACHE", modules)
	for _, target := range []string{"GOOS=linux GOARCH=arm64", "GOOS=darwin", "GOOS=windows"} {
		list := target + " go list -deps -f '{{.GoFiles}} {{.SFiles}} {{.EmbedFiles}}' ./cmd/lateral ./lateraltest | sort"
		if got, want := sh(tree, list), sh("../..", list); got != want || !strings.Contains(got, "region.go") {
			t.Errorf("%s: the tree has other files than the checkout:\n%s", target, got)
		}
	}
}
