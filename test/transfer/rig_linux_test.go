// SPDX-License-Identifier: Apache-2.0

//go:build ci

package transfer

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/program"
	"lateral/internal/testutil/redistest"
	"lateral/internal/transfer/importer"
	"lateral/internal/transfer/respclient"
)

const maxWait = time.Minute

// A server describes a version of Redis or Valkey and the features it supports.
type server struct {
	name      string
	start     func(testing.TB, ...string) *redistest.Server
	backupFor string
	fieldTTLs bool
}

var (
	redis7  = server{"Redis 7.0", redistest.Start, "redis7", false}
	redis8  = server{"Redis 8", redistest.Redis8.Start, "redis8", true}
	valkey9 = server{"Valkey 9", redistest.Valkey9.Start, "valkey9", true}
	servers = []server{
		{"Redis 6", redistest.Redis6.Start, "redis6", false}, redis7,
		{"Redis 7.4", redistest.Redis74.Start, "redis7.4", true}, redis8, valkey9,
	}
)

func (s server) startSource(t *testing.T, args ...string) *redistest.Server {
	return s.start(t, append([]string{"--repl-diskless-sync-delay", "0", "--repl-backlog-size", "64mb"}, args...)...)
}

// load starts the server from an RDB file, with full validation of every encoding.
func (s server) load(t *testing.T, file string) *client {
	loaded := s.start(t, "--dir", filepath.Dir(file), "--dbfilename", filepath.Base(file), "--sanitize-dump-payload", "yes")
	return dial(t, loaded.Addr())
}

// A process is a running command and its output.
type process struct {
	t      *testing.T
	cmd    *exec.Cmd
	ended  chan struct{}
	mu     sync.Mutex
	output bytes.Buffer
}

func (p *process) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.output.Write(b)
}

func (p *process) String() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.output.String()
}

func start(t *testing.T, args ...string) *process {
	return startCommand(t, exec.Command(program.Build(t), args...))
}

func startCommand(t *testing.T, cmd *exec.Cmd) *process {
	p := &process{t: t, cmd: cmd, ended: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = p, p
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		p.cmd.Wait()
		close(p.ended)
	}()
	t.Cleanup(func() {
		p.cmd.Process.Kill()
		<-p.ended
		if strings.Contains(p.String(), "DATA RACE") {
			t.Errorf("%s:\n%s", cmd.Args, p)
		}
	})
	return p
}

// await waits until the process has printed text at least the given number of times.
func (p *process) await(text string, times int) {
	p.t.Helper()
	lab.Eventually(p.t, maxWait, func() error {
		select {
		case <-p.ended:
			p.t.Fatalf("%s has ended before %q:\n%s", p.cmd.Args, text, p)
		default:
		}
		if strings.Count(p.String(), text) < times {
			return fmt.Errorf("%s has not printed %q:\n%s", p.cmd.Args, text, p)
		}
		return nil
	})
}

// awaitOutput returns as soon as the process has printed text, or has ended.
func (p *process) awaitOutput(text string) {
	for !strings.Contains(p.String(), text) {
		select {
		case <-p.ended:
			return
		case <-time.After(100 * time.Microsecond):
		}
	}
}

// expect waits for the end of the process, and checks its exit status and parts of its output.
func (p *process) expect(status int, texts ...string) {
	p.t.Helper()
	select {
	case <-p.ended:
	case <-time.After(maxWait):
		p.t.Fatalf("%s does not end:\n%s", p.cmd.Args, p)
	}
	if got := p.cmd.ProcessState.ExitCode(); got != status {
		p.t.Fatalf("%s: exit status %d:\n%s\nwant exit status %d", p.cmd.Args, got, p, status)
	}
	for _, text := range texts {
		if !strings.Contains(p.String(), text) {
			p.t.Errorf("%s has not printed %q:\n%s", p.cmd.Args, text, p)
		}
	}
}

// result waits for a successful import or backup with --json, and returns its result.
func (p *process) result() (r importer.Result) {
	p.t.Helper()
	p.expect(0)
	// The JSON object starts a line, and progress messages may surround it.
	_, object, _ := strings.Cut("\n"+p.String(), "\n{")
	if err := json.NewDecoder(strings.NewReader("{" + object)).Decode(&r); err != nil {
		p.t.Fatalf("%s printed no JSON result: %v\n%s", p.cmd.Args, err, p)
	}
	return r
}

func (p *process) expectKeys(want int) {
	p.t.Helper()
	if got := p.result().Keys; got != want {
		p.t.Errorf("%s: keys = %d, want %d", p.cmd.Args, got, want)
	}
}

func (p *process) signal(sig syscall.Signal) *process {
	p.cmd.Process.Signal(sig)
	return p
}

// freeze returns when the process has stopped or exited. Its threads can keep running for a while after SIGSTOP is sent.
func (p *process) freeze() {
	p.signal(syscall.SIGSTOP)
	for unix.Waitid(unix.P_PID, p.cmd.Process.Pid, new(unix.Siginfo), unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil) == unix.EINTR {
	}
}

func (p *process) kill() { <-p.signal(syscall.SIGKILL).ended }

// A service is one node, with a runtime directory of its own.
type service struct {
	t         *testing.T
	dir, addr string
	args      []string // of lateral run
	sentinel  string   // the address of the Sentinel port, or ""
	process   *process
}

// ownSocket returns the socket for Lateral's own commands, whose clients are never passed through.
func (s *service) ownSocket() string { return filepath.Join(s.dir, "s.resp") }

// crash kills the service, and starts it again.
func (s *service) crash() {
	s.process.kill()
	s.process = s.run(s.args...)
	s.run("ready", "--wait", "40s").expect(0)
}

// mixed maps database 1 and the keys that begin with "x:" to Raft-replicated (exact) regions. Other databases keep the default mode.
const mixed = `jcs.region.Exact.cacheattributes.Mode=exact
jcs.region.Exact.cacheattributes.RespMap=1
jcs.region.Locks.cacheattributes.Mode=exact
jcs.region.Locks.cacheattributes.RespMap=x:*
`

// startServices starts a cluster. If args has --sentinel-port, each host gets a port of its own as the value.
// If args ends with --witness, only the last host gets that flag.
func startServices(t *testing.T, n int, config string, args ...string) (all []*service) {
	lab.Long(t)
	var peers []string
	for range n {
		peers = append(peers, "127.0.0.1:"+strconv.Itoa(lab.Port(t)))
	}
	for i, own := range peers {
		dir, err := os.MkdirTemp("", "transfer") // t.TempDir is too long for a socket path
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { os.RemoveAll(dir) })
		_, port, _ := net.SplitHostPort(own)
		text := config + fmt.Sprintf("jcs.default.cacheattributes.Founders=%d\njcs.region.Unused.cacheattributes.Mode=ordered\n", n)
		for _, line := range []string{"UdpDiscoveryEnabled=false", "TcpListenerHost=127.0.0.1", "TcpListenerPort=" + port, "TcpServers=" + strings.Join(peers, ",")} {
			text += "jcs.auxiliary.LTCP.attributes." + line + "\n"
		}
		s := &service{t: t, dir: dir, addr: "127.0.0.1:" + strconv.Itoa(lab.Port(t))}
		file := writeFile(t, filepath.Join(dir, "cache.ccf"), text)
		s.args = append([]string{"run", "--service", "s", "--host", fmt.Sprint("h", i), "--config", file, "--dir", dir, "--resp", s.addr}, args...)
		if i := slices.Index(s.args, "--sentinel-port"); i >= 0 {
			s.args = slices.Insert(s.args, i+1, strconv.Itoa(lab.Port(t)))
			s.sentinel = "127.0.0.1:" + s.args[i+1]
		}
		if last := len(s.args) - 1; s.args[last] == "--witness" && i < n-1 {
			s.args = s.args[:last]
		}
		s.process = s.run(s.args...)
		t.Cleanup(func() {
			if t.Failed() {
				t.Logf("the log of h%d:\n%s", i, s.process)
			}
		})
		all = append(all, s)
	}
	for _, s := range all {
		s.run("mesh", "--wait", "40s", "--nodes", strconv.Itoa(n)).expect(0)
		s.run("ready", "--wait", "40s").expect(0)
	}
	return all
}

func startService(t *testing.T, config string, args ...string) *service {
	return startServices(t, 1, config, args...)[0]
}

func (s *service) run(args ...string) *process {
	return start(s.t, append(args, "--runtime-dir", s.dir)...)
}

func writeFile(t *testing.T, path, text string) string {
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// A client is a Redis connection that fails the test on any error.
type client struct {
	t *testing.T
	*respclient.Conn
}

func dial(t *testing.T, addr string) *client {
	network := "tcp"
	if filepath.IsAbs(addr) {
		network = "unix"
	}
	conn, err := net.Dial(network, addr)
	if err != nil {
		t.Fatal(err)
	}
	c := &client{t, respclient.New(conn, maxWait)}
	t.Cleanup(c.Close)
	return c
}

func (c *client) do(words ...string) respclient.Reply {
	c.t.Helper()
	reply, err := c.Do(words...)
	if err != nil {
		c.t.Fatalf("%.100q: %v", words, err)
	}
	return reply
}

// script runs requests that are separated by semicolons.
func (c *client) script(lines string) {
	c.t.Helper()
	for line := range strings.SplitSeq(lines, ";") {
		c.do(strings.Fields(line)...)
	}
}

func (c *client) until(line, want string) {
	c.t.Helper()
	lab.Eventually(c.t, maxWait, func() error {
		if got := c.do(strings.Fields(line)...).Text; got != want {
			return fmt.Errorf("%s: %q, want %q", line, got, want)
		}
		return nil
	})
}

// A proxy forwards TCP connections, and can break them to simulate an outage.
type proxy struct {
	addr string

	mu    sync.Mutex
	down  bool
	conns []net.Conn

	// While lead is not 0, the proxy adds it to the next replication offset that an import asks for. The import then
	// follows the source until that has written so much more. goal is the offset that the import was given.
	lead, goal atomic.Int64
}

func newProxy(t *testing.T, to string) *proxy {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &proxy{addr: ln.Addr().String()}
	t.Cleanup(func() {
		ln.Close()
		p.setDown(true)
	})
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			p.connect(conn, to)
		}
	}()
	return p
}

func (p *proxy) connect(near net.Conn, to string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	far, err := net.Dial("tcp", to)
	if err != nil {
		near.Close()
		return
	}
	p.conns = append(p.conns, near, far)
	var isAsked atomic.Bool
	go forward(far, near, func(request []byte) {
		isAsked.Store(string(request) == "*2\r\n$4\r\nINFO\r\n$11\r\nreplication\r\n")
	})
	go forward(near, far, func(reply []byte) {
		if isAsked.Load() && p.lead.Load() != 0 {
			p.raiseOffset(reply)
		}
	})
	if p.down {
		near.Close()
		far.Close()
	}
}

// setDown closes all connections. While down is true, new connections are closed too.
func (p *proxy) setDown(down bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.down = down
	for _, conn := range p.conns {
		conn.Close()
	}
	p.conns = nil
}

// forward copies bytes, and lets edit change each piece in place.
func forward(to, from net.Conn, edit func([]byte)) {
	defer to.Close()
	for buffer := make([]byte, 64<<10); ; {
		n, err := from.Read(buffer)
		edit(buffer[:n])
		if _, unsent := to.Write(buffer[:n]); err != nil || unsent != nil {
			return
		}
	}
}

// raiseOffset overwrites an earlier line of a reply to INFO with the raised offset, so that the length stays the same.
func (p *proxy) raiseOffset(info []byte) {
	offset, _ := strconv.ParseInt(respclient.Reply{Text: string(info)}.Field("master_repl_offset"), 10, 64)
	p.goal.Store(offset + p.lead.Swap(0))
	copy(info[bytes.Index(info, []byte("master_replid2:")):], fmt.Sprintf("master_repl_offset:%036d", p.goal.Load()))
}
