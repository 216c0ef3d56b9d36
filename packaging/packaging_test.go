// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

// packed builds packages of a version into a directory of their own.
func packed(t *testing.T, version, formats string, when time.Time) string {
	t.Helper()
	return packedIn(t, t.TempDir(), version, formats, when)
}

func packedIn(t *testing.T, dir, version, formats string, when time.Time) string {
	t.Helper()
	j := job{version: version, commit: "0123abc", commitTime: when, out: dir}
	if err := j.build(t.Context(), "amd64", strings.Split(formats, ",")); err != nil {
		t.Fatal(err)
	}
	return j.out
}

// Builds are reproducible, even if file modification times change.
func TestReproducibleBuild(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("short: builds the program twice")
	}
	when := time.Unix(1_795_000_000, 0)
	one, _ := versions(t)
	now := time.Now()
	if err := os.Chtimes("postinst", now, now); err != nil {
		t.Fatal(err)
	}
	two := packed(t, "1.0.0", "deb,rpm", when)
	for _, name := range []string{"lateral-linux-amd64", "lateral-linux-amd64.licenses", "lateral_1.0.0_amd64.deb", "lateral-1.0.0-1.x86_64.rpm"} {
		a, err := os.ReadFile(filepath.Join(one, name))
		if err != nil {
			t.Fatal(err)
		}
		b, err := os.ReadFile(filepath.Join(two, name))
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(a, b) {
			t.Errorf("%s differs: %d and %d bytes", name, len(a), len(b))
		}
		if wd, err := os.Getwd(); err == nil && bytes.Contains(a, []byte(filepath.Dir(wd))) {
			t.Errorf("%s contains the path of the build directory", name)
		}
	}
	out, err := exec.Command(filepath.Join(one, "lateral-linux-amd64"), "version").Output()
	if err != nil || !strings.HasPrefix(string(out), "lateral 1.0.0 (commit 0123abc, go1.") {
		t.Errorf("version: %q, %v", out, err)
	}
}

func TestVersions(t *testing.T) {
	for version, good := range map[string]bool{"1.2.3": true, "0.1.0~dev20261127": true, "": false, "v1": false, "1 2": false, "1'; x": false} {
		if versionForm.MatchString(version) != good {
			t.Errorf("version %q accepted = %v, want the opposite", version, !good)
		}
	}
}

// TestInstall installs, starts, upgrades and removes the .deb with the real dpkg. An overlay keeps the
// machine's own files unchanged.
func TestInstall(t *testing.T) {
	t.Parallel()
	old, new := versions(t)
	inOverlay(t, "deb.sh", []string{"dpkg", "setpriv"}, []string{filepath.Join(old, "lateral_1.0.0_amd64.deb"), filepath.Join(new, "lateral_1.1.0_amd64.deb")}, []string{
		"## installed lateral 1.0.0 (commit 0123abc,", "## user lateral:/:/usr/sbin/nologin", "## etc 750 root lateral",
		"## flags 640 root lateral, default service enabled",
		"## runs as lateral with capabilities 0000000000000000", "## got v", "## upgraded lateral 1.1.0 (", "## still v", "## old one ended 0",
		"## restarted 1.1.0", "## new one ended 0", "## reloaded", "## licences in copyright: golang.org/x/net v", "## log 1.1.0", "## removed 0 files left", "## kept cache.ccf, state elements.db", "## purged, and kept cache.ccf", "## purged, and left 0 of state, 1 of others",
	})
}

// TestInstallRPM installs, verifies, upgrades and removes the .rpm with the real rpm, in an overlay.
func TestInstallRPM(t *testing.T) {
	t.Parallel()
	old, new := versions(t)
	inOverlay(t, "rpm.sh", []string{"rpm"}, []string{filepath.Join(old, "lateral-1.0.0-1.x86_64.rpm"), filepath.Join(new, "lateral-1.1.0-1.x86_64.rpm")}, []string{
		"## installed lateral 1.0.0 (commit 0123abc,", "## user lateral:/:/usr/sbin/nologin", "## etc 750 root lateral", "## unit 644 root", "## default service enabled",
		"## page 2026-11-18",
		"## verified 0 differences", "## upgraded lateral 1.1.0 (", "## licences /usr/share/licenses/lateral/LICENSES", "## removed 0 files left", "## kept cache.ccf", "## links 0, state web",
	})
}

// versions returns the directories with the packages of 1.0.0 and 1.1.0. They are built once per test
// run.
func versions(t *testing.T) (old, new string) {
	t.Helper()
	lab.Long(t)
	made.Do(func() {
		when := time.Unix(1_795_000_000, 0)
		made.old, made.new = packedIn(t, made.dir+"/old", "1.0.0", "deb,rpm", when), packedIn(t, made.dir+"/new", "1.1.0", "deb,rpm", when)
	})
	if made.new == "" {
		t.Fatal("the packages could not be made")
	}
	return made.old, made.new
}

var made struct {
	sync.Once
	dir, old, new string
}

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "lateral-packages-")
	if err != nil {
		panic(err)
	}
	made.dir = dir
	status := m.Run()
	os.RemoveAll(dir)
	os.Exit(status)
}

// inOverlay runs a testdata script on the packages in an overlay file system, and checks that its
// output contains each of wants.
func inOverlay(t *testing.T, script string, tools, packages, wants []string) {
	t.Helper()
	if os.Getuid() != 0 {
		lab.Missing(t, "needs root")
	}
	for _, tool := range append(tools, "unshare", "ip") {
		if _, err := exec.LookPath(tool); err != nil {
			lab.Missing(t, "needs "+tool)
		}
	}
	cmd := exec.CommandContext(t.Context(), "unshare", append([]string{"--mount", "--net", "--pid", "--uts", "--fork", "--kill-child", "--propagation", "private",
		"sh", "testdata/overlay.sh", t.TempDir(), "testdata/" + script}, packages...)...)
	out, err := cmd.CombinedOutput()
	if bytes.Contains(out, []byte("mount:")) {
		lab.Missing(t, "needs an overlay of files, which cannot be mounted here: "+string(out))
	}
	if err != nil {
		t.Fatalf("the script failed: %v\n%s", err, out)
	}
	for _, want := range wants {
		if !strings.Contains(string(out), want) {
			t.Errorf("the output lacks %q", want)
		}
	}
	if t.Failed() {
		t.Logf("%s", out)
	}
}

// worst is the highest acceptable exposure score from `systemd-analyze security`, on a scale from 0
// (locked down) to 10. The remaining exposure comes from network access.
const worst = 1.6

// The units pass systemd-analyze's verification and security checks.
func TestUnit(t *testing.T) {
	lab.Long(t)
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		lab.Missing(t, "needs systemd-analyze")
	}
	analyze(t, "lateral", "lateral")
	analyze(t, "lateral@", "lateral@groupware")
}

// The default units and the instance templates differ only in their names and configuration paths.
func TestUnitsAlike(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(settings(string(text)), "\n")
	}
	names := strings.NewReplacer("cache service %i", "cache", "ConditionPathExistsGlob=/etc/lateral/%i/*.ccf\n", "",
		"--service %i --config /etc/lateral/%i ", "", "/%i/flags", "/flags", "/%i/.founder", "/.founder", "%i", "lateral")
	for _, kind := range []string{".service", ".socket"} {
		if got, want := read("lateral"+kind), names.Replace(read("lateral@"+kind)); got != want {
			t.Errorf("lateral%s has\n%s\nwant\n%s", kind, got, want)
		}
	}
}

// analyze checks prefix.service and prefix.socket, installed under the given unit name.
func analyze(t *testing.T, prefix, name string) {
	t.Helper()
	text, err := os.ReadFile(prefix + ".service")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	unit := filepath.Join(dir, name+".service")
	// systemd-analyze verify requires an existing executable.
	text = bytes.ReplaceAll(text, []byte("/usr/bin/lateral"), []byte("/bin/true"))
	if err := os.WriteFile(unit, text, 0o644); err != nil {
		t.Fatal(err)
	}
	socket := filepath.Join(dir, name+".socket")
	if err := copyFile(prefix+".socket", socket, 0o644, time.Now()); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("systemd-analyze", "verify", "--man=no", unit, socket).CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("systemd-analyze verify: %v\n%s", err, out)
	}
	out, _ := exec.Command("systemd-analyze", "security", "--offline=true", "--no-pager", unit).CombinedOutput()
	m := regexp.MustCompile(`exposure level for \S+: ([0-9.]+)`).FindSubmatch(out)
	if m == nil {
		lab.Missing(t, "needs systemd-analyze security --offline, which said: "+string(out))
	}
	if score, err := strconv.ParseFloat(string(m[1]), 64); err != nil || score > worst {
		t.Errorf("exposure %s, want %v at most\n%s", m[1], worst, out)
	}
	for _, flag := range regexp.MustCompile(`--[a-z-]+`).FindAllString(fmt.Sprint(regexp.MustCompile(`(?m)^ExecStart=.*`).FindString(string(text))), -1) {
		if !strings.Contains(runHelp(t), flag) {
			t.Errorf("lateral run has no %s", flag)
		}
	}
}

var help string

// runHelp is what lateral run --help --all prints.
func runHelp(t *testing.T) string {
	if help == "" {
		dist, _ := versions(t)
		out, err := exec.Command(filepath.Join(dist, "lateral-linux-amd64"), "run", "--help", "--all").Output()
		if err != nil {
			t.Fatal(err)
		}
		help = string(out)
	}
	return help
}

// settings returns the lines of a unit file without comments and blank lines.
func settings(text string) (out []string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
			out = append(out, line)
		}
	}
	return out
}
