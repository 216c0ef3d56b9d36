// SPDX-License-Identifier: Apache-2.0

//go:build ci

package interop

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
	"lateral/test/interop/jdk"
)

var rounds = flag.Int("rounds", 0, "run the measurements (TestDeaf, TestMeshing, TestStarved) so many times")

// A generation is a major version of JCS, with its profile in pom.xml.
type generation struct {
	profile, name, root, family string
	flags                       string // additional JVM flags
}

var generations = []generation{
	{"jcs13", "1.3", "org.apache.jcs", "jcs-1.3", ""},
	{"jcs2", "2.2.1", "org.apache.commons.jcs", "jcs-2", ""},
	{"jcs3", "3.2.1", "org.apache.commons.jcs3", "jcs-3", ""},
}

// each runs a test against every JCS generation, in parallel because the tests mostly wait.
func each(t *testing.T, test func(t *testing.T, g generation)) {
	needJava(t)
	for _, g := range generations {
		t.Run("JCS "+g.name, func(t *testing.T) {
			t.Parallel()
			test(t, g)
		})
	}
}

var tools struct {
	sync.Once
	dir string
	err error

	program    sync.Once // see needProgram
	programErr error
}

// needJava builds the Java test driver once. It calls lab.Missing if the JDK or Maven is not installed.
func needJava(t *testing.T) {
	t.Helper()
	lab.Long(t)
	for _, tool := range []string{"java", "javac", "mvn"} {
		if _, err := exec.LookPath(tool); err != nil {
			lab.Missing(t, "needs "+tool+" in PATH for real Java nodes: install a JDK and Maven")
		}
	}
	tools.Do(func() { tools.err = build() })
	if tools.err != nil {
		t.Fatal(tools.err)
	}
}

func build() (err error) {
	if tools.dir = os.Getenv(lab.Child); tools.dir != "" {
		return nil // the parent process has already built it
	}
	if tools.dir, err = os.MkdirTemp("", "lateral-interop"); err != nil {
		return err
	}
	sources, err := filepath.Glob("java/*.java")
	if err != nil {
		return err
	}
	for _, f := range sources { // read the sources, so that changing one invalidates the test cache
		if _, err := os.ReadFile(f); err != nil {
			return err
		}
	}
	for _, g := range generations {
		jars, err := jdk.Jars("java/pom.xml", g.profile)
		if err != nil {
			return err
		}
		if err := os.Symlink(jars, filepath.Join(tools.dir, g.profile)); err != nil {
			return err
		}
	}
	return jdk.Compile(filepath.Join(tools.dir, "classes"), sources...)
}

// needProgram builds the lateral binary once, in the tools directory, and returns its path.
func needProgram(t *testing.T) string {
	t.Helper()
	needJava(t)
	path := filepath.Join(tools.dir, "lateral")
	tools.program.Do(func() {
		if _, err := os.Stat(path); err == nil {
			return // the parent process has already built it
		}
		if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", path, "lateral/cmd/lateral").CombinedOutput(); err != nil {
			tools.programErr = fmt.Errorf("go build: %w\n%s", err, out)
		}
	})
	if tools.programErr != nil {
		t.Fatal(tools.programErr)
	}
	return path
}

func TestMain(m *testing.M) {
	flag.Set("test.parallel", "4") // only a default; these tests mostly wait for timers
	code := m.Run()
	if tools.dir != "" && os.Getenv(lab.Child) == "" {
		os.RemoveAll(tools.dir)
	}
	os.Exit(code)
}

// A jvm is one Java node.
type jvm struct {
	t     *testing.T
	g     generation
	cmd   *exec.Cmd
	in    io.WriteCloser
	lines chan string
}

// A node is the configuration of a Java or Lateral node.
type node struct {
	g     generation
	port  int
	peers []int    // TcpServers, on 127.0.0.1
	more  []string // extra ccf lines; a leading "." marks an attribute of the auxiliary
}

const lateralFactory = ".auxiliary.lateral.socket.tcp.LateralTCPCacheFactory"

// socketTimeout is long enough for a stalled process. When it expires, a query counts as a miss, and JCS 3 drops
// unsent messages.
const socketTimeout = 30 * time.Second

// ccf returns the node's cache.ccf, which has the same form for Java and Lateral.
func (n node) ccf() string {
	const a = "jcs.auxiliary.LTCP.attributes"
	var servers []string
	for _, p := range n.peers {
		servers = append(servers, fmt.Sprintf("127.0.0.1:%d", p))
	}
	lines := []string{
		"jcs.default=LTCP",
		"jcs.default.cacheattributes=" + n.g.root + ".engine.CompositeCacheAttributes",
		"jcs.default.cacheattributes.MaxObjects=1000000",
		"jcs.default.elementattributes=" + n.g.root + ".engine.ElementAttributes",
		"jcs.default.elementattributes.IsEternal=true",
		"jcs.default.elementattributes.IsLateral=true",
		"jcs.region.alpha=LTCP", "jcs.region.beta=LTCP",
		"jcs.auxiliary.LTCP=" + n.g.root + lateralFactory,
		a + "=" + n.g.root + ".auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes",
		a + ".TransmissionTypeName=TCP",
		fmt.Sprintf("%s.TcpListenerPort=%d", a, n.port),
		a + ".IssueRemoveOnPut=false",
		a + ".EventQueueType=SINGLE",
		fmt.Sprintf("%s.SocketTimeOut=%d", a, socketTimeout.Milliseconds()),
	}
	if len(servers) > 0 {
		lines = append(lines, a+".TcpServers="+strings.Join(servers, ","), a+".UdpDiscoveryEnabled=false")
	}
	for _, m := range n.more {
		if strings.HasPrefix(m, ".") {
			m = a + m
		}
		lines = append(lines, m)
	}
	return strings.Join(lines, "\n") + "\n"
}

// start starts a Java node and opens its regions, which makes it dial.
func start(t *testing.T, n node, wrap ...string) *jvm {
	t.Helper()
	return listening(t, func() *jvm { return launch(t, n, wrap...) })
}

// listening launches a Java node, and retries if its listener died during startup.
func listening(t *testing.T, launch func() *jvm) *jvm {
	t.Helper()
	for range 3 {
		j := launch().open()
		if !j.deaf() {
			return j
		}
		t.Logf("JCS %s was dialled while it opened its port, and is deaf (docs/jcs/migration.md): started anew", j.g.name)
		j.kill()
	}
	t.Fatal("the JCS 1.3 listener died during startup three times")
	return nil
}

// deaf reports whether the listener of a JCS 1.3 node has died. That happens if a peer connects before the node has
// created its connection threads.
func (j *jvm) deaf() (is bool) {
	j.t.Helper()
	if j.g.profile != "jcs13" {
		return false
	}
	eventually(j.t, "JCS 1.3 listens, or has ended to", func() bool {
		said := j.ask("listens")
		is = said == "no"
		return said != "busy"
	})
	return is
}

// launch starts a Java node, and does not wait for it.
func launch(t *testing.T, n node, wrap ...string) *jvm {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "cache.ccf"), []byte(n.ccf()), 0o644); err != nil {
		t.Fatal(err)
	}
	return launchIn(t, n.g, dir, wrap...)
}

// launchIn starts a Java node with the cache.ccf in dir, and does not wait for it.
func launchIn(t *testing.T, g generation, dir string, wrap ...string) *jvm {
	t.Helper()
	path := strings.Join([]string{dir, filepath.Join(tools.dir, "classes"), filepath.Join(tools.dir, g.profile, "*")}, string(os.PathListSeparator))
	args := slices.Concat(wrap, jdk.Java("-cp", path).Args, strings.Fields(g.flags), []string{"Driver", g.root})
	j := &jvm{t: t, g: g, cmd: exec.Command(args[0], args[1:]...), lines: make(chan string)}
	var err error
	if j.in, err = j.cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	out, err := j.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	log := filepath.Join(dir, "log")
	if f, err := os.Create(log); err == nil {
		j.cmd.Stderr = f
		defer f.Close()
	}
	if err := j.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		for s := bufio.NewScanner(out); s.Scan(); {
			j.lines <- s.Text()
		}
		close(j.lines)
	}()
	t.Cleanup(func() {
		j.kill()
		if b, err := os.ReadFile(log); err == nil && t.Failed() {
			t.Logf("JCS %s said:\n%.3000s", g.name, b)
		}
	})
	return j
}

// open opens the regions of a Java node that was launched.
func (j *jvm) open() *jvm {
	j.t.Helper()
	if l := j.line(); l != "ready" {
		j.t.Fatalf("JCS %s: %s, want ready", j.g.name, l)
	}
	j.want("ok", "open alpha")
	j.want("ok", "open beta")
	return j
}

func (j *jvm) line() string {
	j.t.Helper()
	select {
	case l, ok := <-j.lines:
		if !ok {
			j.t.Fatalf("JCS %s has ended", j.g.name)
		}
		return l
	case <-time.After(60 * time.Second):
		j.t.Fatalf("JCS %s does not answer", j.g.name)
	}
	return ""
}

// ask sends one line and returns the answer.
func (j *jvm) ask(format string, args ...any) string {
	j.t.Helper()
	if _, err := fmt.Fprintf(j.in, format+"\n", args...); err != nil {
		j.t.Fatalf("JCS %s: %v", j.g.name, err)
	}
	return j.line()
}

func (j *jvm) want(answer, format string, args ...any) {
	j.t.Helper()
	if got := j.ask(format, args...); got != answer {
		j.t.Errorf("JCS %s: %s: %s, want %s", j.g.name, fmt.Sprintf(format, args...), got, answer)
	}
}

// get returns the value of a key, without the duration that the driver also prints.
func (j *jvm) get(region, key string) string {
	j.t.Helper()
	v, _, _ := strings.Cut(j.ask("get %s %s", region, key), " ")
	return v
}

// kill sends SIGKILL and waits for the JVM to exit.
func (j *jvm) kill() {
	j.cmd.Process.Kill()
	j.cmd.Wait()
	j.in.Close()
}

// eventually polls until f returns true, and fails the test after two minutes.
func eventually(t *testing.T, what string, f func() bool) {
	t.Helper()
	for began := time.Now(); !f(); pace(began) {
		if time.Since(began) > 2*time.Minute { // JCS retries a lost peer every 20 s, and announces itself every 30 s
			t.Fatalf("not within two minutes: %s", what)
		}
	}
}

// pace sleeps between polls, backing off as the wait gets longer.
func pace(began time.Time) {
	time.Sleep(min(2*time.Millisecond+time.Since(began)/10, 500*time.Millisecond))
}
