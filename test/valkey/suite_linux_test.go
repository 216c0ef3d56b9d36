// SPDX-License-Identifier: Apache-2.0

//go:build ci

package valkey

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/program"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

var units = strings.Fields(`type/string type/incr type/hash type/set type/zset type/list type/list-2 type/list-3
	type/stream type/stream-cgroups
	expire keyspace scan multi scripting pubsub tracking protocol introspection bitops bitfield sort dump hyperloglog geo hashexpire acl acl-v2 maxmemory
	functions introspection-2 pause pubsubshard quit`)

// deniedTags excludes the Valkey tests that need DEBUG, PFDEBUG, replication, SAVE or IPv6.
const deniedTags = "-needs:debug -needs:pfdebug -needs:repl -needs:save -ipv6"

// outcome matches the line that the suite prints for a test, and the explanation of a failure.
var outcome = regexp.MustCompile(`(?m)^\[(ok|err|skip|ignore)\]: (.*?)(?: \(\d+ ms\)| in tests/\S+\n(.*))?$`)

// TestSuite runs each selected file of Valkey's test suite against a new Lateral service. With -v it prints the result counts.
func TestSuite(t *testing.T) {
	runSuite(t, false)
}

// TestSuiteOnReplica runs Valkey's tests against a Lateral replica, which forwards writes to its primary.
func TestSuiteOnReplica(t *testing.T) { runSuite(t, true) }

func runSuite(t *testing.T, paired bool) {
	lab.Long(t)
	suite := findSuite(t)
	start := func(t *testing.T) (port string) { return startService(t, "testdata/cache.ccf") }
	if paired {
		start = startReplica
	}
	differences, counts := readDifferences(t, paired), &tally{n: map[string]int{}}
	t.Cleanup(func() { t.Log(counts) })
	for i, unit := range units {
		t.Run(filepath.Base(unit), func(t *testing.T) {
			t.Parallel()
			listed := differences.of(filepath.Base(unit))
			out := runUnit(t, suite, i, start(t), listed)
			for _, m := range outcome.FindAllStringSubmatch(out, -1) {
				switch status, name, d := m[1], m[2], listed.find(m[2]); {
				case status == "ignore":
					counts.add("left out by the suite's tags (tests or blocks)")
				case d != nil && status == "ok":
					t.Errorf("%s passes, and is listed under %q", name, d.reason)
				case d != nil:
					d.used = true
					counts.add(d.reason)
				case status == "ok":
					counts.add("passed")
				default:
					t.Errorf("%s: %.400s", name, m[3])
				}
			}
			if !strings.Contains(out, "done]: unit/"+unit) {
				t.Fatalf("the unit did not reach its end:\n%s", out[max(len(out)-1500, 0):])
			}
			for _, d := range listed {
				if !d.used && d.unit != "*" {
					t.Errorf("no failed or skipped test matches %s", d.pattern)
				}
			}
		})
	}
}

// findSuite returns the directory of Valkey's source.
func findSuite(t *testing.T) string {
	suite := lab.Tool(t, "valkey-source")
	if _, err := os.Stat(filepath.Join(suite, "runtest")); err != nil {
		lab.Missing(t, "needs Valkey's source: run .ci/run sources")
	}
	return suite
}

// runUnit returns the output of the suite for units[i].
func runUnit(t *testing.T, suite string, i int, port string, listed differences) string {
	suite = withShims(t, suite)
	cmd := exec.CommandContext(t.Context(), "sh", "runtest", "--host", "127.0.0.1", "--port", port, "--baseport", strconv.Itoa(21111+32*i),
		"--durable", "--ignore-encoding", "--ignore-digest", "--dont-pre-clean", "--dont-clean", "--timeout", "500", "--tags", deniedTags,
		"--single", "lateral/shim")
	if _, err := os.Stat("testdata/" + units[i] + ".tcl"); err == nil { // the unit has a shim of its own
		cmd.Args = append(cmd.Args, "--single", "lateral/"+units[i])
	}
	cmd.Args = append(cmd.Args, "--single", "unit/"+units[i])
	for _, d := range listed {
		if d.skip {
			cmd.Args = append(cmd.Args, "--skiptest", "/"+d.pattern.String())
		}
	}
	cmd.Dir, cmd.Env, cmd.SysProcAttr = suite, append(os.Environ(), "TERM=dumb", "SHIM_PROGRAM="+program.Build(t), "SHIM_DIR="+t.TempDir()), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	// The suite requires a valkey-server binary, even when it tests an external server.
	cmd.Env = append(cmd.Env, "VALKEY_BIN_DIR="+filepath.Dir(redistest.Valkey9.Program(t)))
	out, err := cmd.CombinedOutput()
	if len(out) == 0 { // ignore the exit status, which is 1 even for expected failures
		t.Fatalf("runtest printed nothing: %v", err)
	}
	return string(out)
}

// withShims copies Valkey's suite and adds testdata as tests/lateral, because the suite loads files only from its own tree.
func withShims(t *testing.T, suite string) string {
	dir := t.TempDir()
	err := errors.Join(
		os.CopyFS(filepath.Join(dir, "tests"), os.DirFS(filepath.Join(suite, "tests"))),
		os.CopyFS(filepath.Join(dir, "tests", "lateral"), os.DirFS("testdata")))
	for _, name := range []string{"runtest", "src", "utils"} {
		original, failure := filepath.Abs(filepath.Join(suite, name))
		err = errors.Join(err, failure, os.Symlink(original, filepath.Join(dir, name)))
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func freeAddr(t *testing.T) *net.TCPAddr {
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	free.Close()
	return free.Addr().(*net.TCPAddr)
}

// startReplica starts a primary and a replica, and returns the replica's Redis port.
func startReplica(t *testing.T) (port string) {
	mesh := []*net.TCPAddr{freeAddr(t), freeAddr(t)}
	var ports []string
	for _, own := range mesh {
		config := filepath.Join(t.TempDir(), "cache.ccf")
		text := fmt.Sprintf(pairConfig, own.Port, mesh[0], mesh[1])
		if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		ports = append(ports, startService(t, config))
		awaitWrites(t, ports[len(ports)-1])
	}
	return ports[1]
}

const pairConfig = `jcs.default.cacheattributes.Mode=ordered
jcs.auxiliary.LTCP.attributes.UdpDiscoveryEnabled=false
jcs.auxiliary.LTCP.attributes.TcpListenerHost=127.0.0.1
jcs.auxiliary.LTCP.attributes.TcpListenerPort=%d
jcs.auxiliary.LTCP.attributes.TcpServers=%s,%s
`

func awaitWrites(t *testing.T, port string) {
	conn := respconn.Dial(t, "127.0.0.1:"+port)
	defer conn.Close()
	conn.Until("nil", "RPOP", "none")
}

// startService returns the port of a new service.
func startService(t *testing.T, config string) (port string) {
	addr := freeAddr(t)
	var log strings.Builder
	cmd := exec.CommandContext(t.Context(), program.Build(t), "run", "--service", "suite", "--config", config, "--runtime-dir", t.TempDir()+"/run", "--resp", addr.String(), "--save", "")
	cmd.Stderr, cmd.SysProcAttr = &log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { cmd.Wait(); close(ended) }()
	t.Cleanup(func() { <-ended })
	for deadline := time.After(time.Minute); ; {
		select {
		case <-ended:
			t.Fatalf("the service has ended:\n%s", &log)
		case <-deadline:
			t.Fatalf("the service does not listen on %s", addr)
		case <-time.After(20 * time.Millisecond):
		}
		if conn, err := net.DialTCP("tcp", nil, addr); err == nil {
			conn.Close()
			return fmt.Sprint(addr.Port)
		}
	}
}
