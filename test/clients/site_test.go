// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

// binary is the program under test, built once.
var binary string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "lateral-clients-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	binary = filepath.Join(dir, "lateral")
	if !lab.Full() {
		os.RemoveAll(dir)
		os.Exit(m.Run())
	}
	if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", binary, "lateral/cmd/lateral").CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "build: %v\n%s", err, out)
		os.Exit(1)
	}
	lab.OverlapWaits()
	code := m.Run()
	os.RemoveAll(dir)
	os.Exit(code)
}

// A site has two hosts that run Lateral, and a third host from which browsers connect.
type site struct {
	*lab.Lab
	t        *testing.T
	a, b     *lab.Host
	browser  *lab.Host
	services map[*lab.Host]*lab.Proc
}

// sessionsCCF names databases 0 and 1, so that tests can inspect them and change their modes. Its values are the defaults.
const sessionsCCF = `jcs.region.Sessions.cacheattributes.Mode=ordered
jcs.region.Sessions.cacheattributes.MaxObjects=1000000
jcs.region.Sessions.cacheattributes.RespMap=0
jcs.region.Cache.cacheattributes.Mode=ordered
jcs.region.Cache.cacheattributes.MaxObjects=1000000
jcs.region.Cache.cacheattributes.RespMap=1
`

// lateAcks prevents writes from failing when a busy machine acknowledges them late.
const lateAcks = "jcs.region.Sessions.cacheattributes.AckTimeout=20s\n"

// newSite starts both services and waits until they are linked. Lines are added to sessionsCCF, for
// tests of other modes and of links. Without lines, the third host is a witness, as in the recommended cluster.
func newSite(t *testing.T, lines ...string) *site {
	t.Helper()
	s := newHosts(t)
	hosts, text := []*lab.Host{s.a, s.b}, sessionsCCF+lateAcks+strings.Join(lines, "\n")+"\n"
	if len(lines) == 0 {
		hosts = append(hosts, s.browser)
	}
	for _, h := range hosts {
		write(t, filepath.Join(h.Dir, "sessions.ccf"), text+fmt.Sprintf("jcs.auxiliary.LTCP.attributes.Witness=%v\n", h == s.browser))
		s.start(h)
	}
	s.complete()
	return s
}

// newHosts returns a site without services.
func newHosts(t *testing.T) *site {
	t.Helper()
	l := lab.New(t, lab.Options{Hosts: 3, Route: netip.MustParsePrefix("224.0.0.0/4")})
	return &site{Lab: l, t: t, a: l.Hosts[0], b: l.Hosts[1], browser: l.Hosts[2], services: map[*lab.Host]*lab.Proc{}}
}

// start starts a host's service with the guide's command and the host's configuration. It adds a Unix socket,
// so that programs on the other host can also reach the service.
func (s *site) start(h *lab.Host) {
	s.t.Helper()
	words := strings.Fields(strings.TrimSuffix(strings.TrimSpace(snippetOf(s.t, "guide/frameworks.md", "run")), "&"))
	if words[0] != "lateral" {
		s.t.Fatalf("docs/guide/frameworks.md runs %q", words)
	}
	words = append(words, "--service", "web", "--config", "sessions.ccf", "--resp", "127.0.0.1:6379")
	s.services[h] = h.Start(binary, append(words[1:], "--runtime-dir", filepath.Join(h.Dir, "run"), "--resp", socket(h))...)
}

// complete waits until both hosts report a complete mesh.
func (s *site) complete() {
	s.t.Helper()
	for _, h := range []*lab.Host{s.a, s.b} {
		s.lateral(h, "mesh", "--wait", "60s", "--nodes", fmt.Sprint(len(s.services)))
	}
}

// lateral runs a lateral subcommand on h and returns its output. A non-zero exit status fails the test.
func (s *site) lateral(h *lab.Host, args ...string) string {
	s.t.Helper()
	return s.output(h.Command(binary, append(args, "--runtime-dir", filepath.Join(h.Dir, "run"))...))
}

func (s *site) output(cmd *exec.Cmd) string {
	s.t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", strings.Join(cmd.Args, " "), err, out)
	}
	return string(out)
}

// socket returns the path of a host's Unix socket. Any process can reach it, because network namespaces share
// the file system.
func socket(h *lab.Host) string { return filepath.Join(h.Dir, "resp.sock") }

// snippet returns the code block that follows "<!-- client: MARK -->" in docs/reference/frameworks.md.
func snippet(t *testing.T, mark string) string {
	t.Helper()
	return snippetOf(t, "reference/frameworks.md", mark)
}

func snippetOf(t *testing.T, page, mark string) string {
	t.Helper()
	doc, err := os.ReadFile("../../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, ok := strings.Cut(string(doc), "<!-- client: "+mark+" -->\n```")
	_, rest, ok2 := strings.Cut(rest, "\n")
	text, _, ok3 := strings.Cut(rest, "```\n")
	if !ok || !ok2 || !ok3 {
		t.Fatalf("docs/%s has no block %s", page, mark)
	}
	return text
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// tool returns the path of a program.
func tool(t *testing.T, name, install string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if err != nil {
		lab.Missing(t, "needs "+name+": "+install)
	}
	return path
}

// source returns the path of a client program in this directory. It reads the file, so that a change
// invalidates go test's cached results.
func source(t *testing.T, path string) string {
	t.Helper()
	abs, err := filepath.Abs(path)
	if err == nil {
		_, err = os.ReadFile(abs)
	}
	if err != nil {
		t.Fatal(err)
	}
	return abs
}

// once runs a set-up step that several tests share, and fails each of them if the step failed.
type once struct {
	sync.Once
	err error
}

func (o *once) do(t *testing.T, f func() error) {
	t.Helper()
	if o.Do(func() { o.err = f() }); o.err != nil {
		t.Fatal(o.err)
	}
}

// eventually retries a check until it passes, for changes that reach the other host asynchronously.
func eventually(t *testing.T, f func() error) { t.Helper(); lab.Eventually(t, time.Minute, f) }
