// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"runtime"

	"lateral/ccf/stock"
	"lateral/internal/app/cli/loopback"
	"lateral/internal/app/web"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/program"
)

var update = flag.Bool("update", false, "write what commands print into the scripts' golden files")

func TestMain(m *testing.M) {
	lab.OverlapWaits()
	addStrayKeyCondition()
	program.Main(m, Main)
}

// quickScripts run even without the build tag ci. They cover the demos, invite and join, the stock files and
// persistence.
var quickScripts = []string{"cluster", "demo", "persist", "resp", "status", "version"}

// TestScripts runs testdata/*.txtar, which specify the behaviour of the command line.
func TestScripts(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir: "testdata", UpdateScripts: *update, RequireExplicitExec: true, RequireUniqueNames: true,
		Setup: func(e *testscript.Env) error {
			script := strings.TrimPrefix(filepath.Base(e.WorkDir), "script-")
			if !lab.CI() && !slices.Contains(quickScripts, script) {
				e.T().Skip("is slow: run it with -tags ci")
			}
			e.Setenv("LATERAL_RUNTIME_DIR", filepath.Join(e.WorkDir, "run"))
			e.Setenv("XDG_RUNTIME_DIR", "")
			e.Setenv("XDG_STATE_HOME", filepath.Join(e.WorkDir, "home"))
			repository, err := filepath.Abs(root)
			if err != nil {
				return err
			}
			e.Setenv("XDG_CONFIG_HOME", filepath.Join(e.WorkDir, "config"))
			e.Setenv("CONFIGURATION_DIRECTORY", filepath.Join(e.WorkDir, "system"))
			e.Setenv("ROOT", repository)
			e.Setenv("NOTIFY_SOCKET", "")
			e.Setenv("GORACE", "atexit_sleep_ms=0") // otherwise each command built with -race waits a second before it exits
			return lockScript(e)
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"status": status, "await": await, "bench": runBench, "stock": stockFiles, "signal": signalTo, "systemd": systemd, "json": jsonHas, "snippet": snippet, "console": consoleBlock, "answers": answers, "ask": askHTTP, "logged": logged, "logs": logs, "redis": redisServer,
		},
	})
}

// lockScript keeps concurrent test processes from running the same script, whose addresses and cluster name are
// fixed. The lock is an abstract Unix socket, so it applies per network namespace and is released when the process
// exits.
func lockScript(e *testscript.Env) error {
	if runtime.GOOS != "linux" {
		return nil // only Linux has abstract sockets
	}
	for deadline := time.Now().Add(5 * time.Minute); ; time.Sleep(50 * time.Millisecond) {
		lock, err := net.Listen("unix", "@lateral-test-"+filepath.Base(e.WorkDir))
		if err == nil {
			e.Defer(func() { lock.Close() })
		}
		if !errors.Is(err, syscall.EADDRINUSE) || time.Now().After(deadline) {
			return err
		}
	}
}

// The test scripts run in parallel on the same ports, so no two may use the same 127.78.x.0/24 subnet.
func TestScriptsApart(t *testing.T) {
	files, _ := filepath.Glob("testdata/*.txtar")
	if len(files) == 0 {
		t.Fatal("no scripts")
	}
	of := map[string]string{}
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, net := range scriptNet.FindAllString(string(text), -1) {
			if other := of[net]; other != "" && other != name {
				t.Errorf("%s and %s both have %s", other, name, net)
			}
			of[net] = name
		}
	}
}

var scriptNet = regexp.MustCompile(`127\.78\.[0-9]+\.`)

// status implements the script command "status N COMMAND ARGS…". It runs the command and expects exit status N.
func status(ts *testscript.TestScript, neg bool, args []string) {
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		exit := (*exec.ExitError)(nil)
		if !errors.As(err, &exit) {
			ts.Fatalf("%v", err)
		}
		got = exit.ExitCode()
	}
	if got != want {
		ts.Fatalf("exit status %d, want %d\n%s%s", got, want, ts.ReadFile("stdout"), ts.ReadFile("stderr"))
	}
}

// await implements the script command "await PATTERN COMMAND ARGS…". It reruns the command until its stdout matches,
// ignoring the exit status. "! await" waits until stdout does not match.
func await(ts *testscript.TestScript, neg bool, args []string) {
	pattern, err := regexp.Compile("(?m)" + args[0])
	ts.Check(err)
	if _, ok := loopback.PollUntil(context.Background(), time.Minute, 100*time.Millisecond, func() bool {
		err = ts.Exec(args[1], args[2:]...)
		return pattern.MatchString(ts.ReadFile("stdout")) != neg
	}); !ok {
		ts.Fatalf("not within a minute; the last run ended with %v", err)
	}
}

// runBench implements the script command "bench ARGS…". It runs lateral bench briefly, and retries with longer
// durations if the machine was too busy to measure anything.
func runBench(ts *testscript.TestScript, neg bool, args []string) {
	for _, duration := range []string{"300ms", "2s", "8s"} {
		err := ts.Exec("lateral", append([]string{"bench", "--duration", duration}, args...)...)
		if !unmeasured.MatchString(ts.ReadFile("stdout") + ts.ReadFile("stderr")) {
			ts.Check(err)
			return
		}
	}
	ts.Fatalf("nothing was measured")
}

var unmeasured = regexp.MustCompile(`raise --duration|"throughput": \{[^}]*"puts": 0\b`)

// answers implements the script command "answers FILE". It checks that the previous command's stdout equals the text
// of the "# " comments in FILE.
func answers(ts *testscript.TestScript, neg bool, args []string) {
	var want strings.Builder
	for line := range strings.Lines(ts.ReadFile(args[0])) {
		if _, comment, ok := strings.Cut(line, "# "); ok {
			want.WriteString(comment)
		}
	}
	if got := ts.ReadFile("stdout"); got != want.String() {
		ts.Fatalf("answered:\n%swant:\n%s", got, want.String())
	}
}

// stockFiles implements the script command "stock HOST ADDR". It writes the stock Open-Xchange configuration into the
// directory HOST, using ADDR and a cluster name that is unique to the script.
func stockFiles(ts *testscript.TestScript, neg bool, args []string) {
	s := &loopback.Site{Cluster: filepath.Base(ts.Getenv("WORK"))}
	for _, service := range stock.Services {
		ts.Check(s.Write(&loopback.Host{Name: args[0], Addr: args[1], Dir: ts.MkAbs(args[0])}, service))
	}
}

// signalTo implements the script command "signal NAME SERVICE [RUNTIME-DIR]". It sends a signal such as TERM to a
// running service.
func signalTo(ts *testscript.TestScript, neg bool, args []string) {
	dir := ts.Getenv("LATERAL_RUNTIME_DIR")
	if len(args) > 2 {
		dir = ts.MkAbs(args[2])
	}
	c := web.NewClient(args[1], filepath.Join(dir, args[1]+".sock"))
	defer c.Close()
	st, err := c.Status(context.Background())
	ts.Check(err)
	sig := map[string]syscall.Signal{"TERM": syscall.SIGTERM, "HUP": syscall.SIGHUP, "INT": syscall.SIGINT, "KILL": syscall.SIGKILL}[args[0]]
	p, err := os.FindProcess(st.PID)
	ts.Check(err)
	ts.Check(p.Signal(sig))
}

// notifySocket receives the notifications of services in place of systemd.
type notifySocket struct {
	conn *net.UnixConn
	text strings.Builder
}

var managers sync.Map // path of the socket → *notifySocket

// systemd implements two script commands that imitate systemd. "systemd listen" opens $NOTIFY_SOCKET, and "systemd
// wait TEXT" waits for a notification that contains TEXT.
func systemd(ts *testscript.TestScript, neg bool, args []string) {
	key := ts.MkAbs("notify")
	if args[0] == "listen" {
		ts.Setenv("NOTIFY_SOCKET", key)
		conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: key, Net: "unixgram"})
		ts.Check(err)
		ts.Defer(func() { conn.Close() })
		managers.Store(key, &notifySocket{conn: conn})
		return
	}
	m, _ := managers.Load(key)
	w, ok := m.(*notifySocket)
	if !ok {
		ts.Fatalf("systemd listen comes first")
	}
	ts.Check(w.conn.SetReadDeadline(time.Now().Add(20 * time.Second)))
	buf := make([]byte, 4096)
	for !strings.Contains(w.text.String(), args[1]) {
		n, err := w.conn.Read(buf)
		if err != nil {
			ts.Fatalf("systemd was not told %s, but %q: %v", args[1], w.text.String(), err)
		}
		w.text.Write(append(buf[:n], '\n'))
	}
	w.text.Reset()
}

// jsonHas implements the script command "json PATH VALUE". It checks one value in the previous command's JSON output.
// PATH looks like links.0.from.service, and "len" selects the length of a list.
func jsonHas(ts *testscript.TestScript, neg bool, args []string) {
	var v any
	if err := json.Unmarshal([]byte(ts.ReadFile("stdout")), &v); err != nil {
		ts.Fatalf("not JSON: %v\n%s", err, ts.ReadFile("stdout"))
	}
	for _, name := range strings.Split(args[0], ".") {
		switch at := v.(type) {
		case map[string]any:
			var ok bool
			if v, ok = at[name]; !ok {
				ts.Fatalf("%s: there is no %s", args[0], name)
			}
		case []any:
			if name == "len" {
				v = len(at)
				continue
			}
			i, err := strconv.Atoi(name)
			if err != nil || i >= len(at) {
				ts.Fatalf("%s: there is no %s in a list of %d", args[0], name, len(at))
			}
			v = at[i]
		default:
			ts.Fatalf("%s: cannot look up %s in the scalar %v", args[0], name, v)
		}
	}
	got, err := json.Marshal(v)
	ts.Check(err)
	if text := strings.Trim(string(got), `"`); (text == args[1]) == neg {
		ts.Fatalf("%s is %s, want %s", args[0], text, args[1])
	}
}
