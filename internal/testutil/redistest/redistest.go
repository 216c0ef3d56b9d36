// SPDX-License-Identifier: Apache-2.0

// Package redistest starts real Redis and Valkey servers for tests: a single server, a Redis
// Cluster, or a master and replica watched by Sentinels. The servers listen on loopback and are
// killed when the test ends.
package redistest

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

// clusterBusOffset is the distance from a Redis Cluster node's client port to its cluster bus port.
const clusterBusOffset = 10_000

// A Server is one redis-server process.
type Server struct {
	Port int
	Args []string // extra arguments for redis-server
	Dir  string
	// Auth holds the redis-cli arguments for authentication: --user NAME --pass WORD, or TLS
	// options.
	Auth []string

	t        testing.TB
	cmd      *exec.Cmd
	sentinel bool
	hasFile  bool   // the server reads redis.conf in Dir
	program  string // the server binary; "" means redis-server in PATH
}

// PID returns the server's process ID.
func (s *Server) PID() int { return s.cmd.Process.Pid }

// Addr returns the HOST:PORT on which the server listens.
func (s *Server) Addr() string { return "127.0.0.1:" + strconv.Itoa(s.Port) }

// Start starts a server and returns when it responds. Persistence is off unless args turn it on. If
// redis-server is not installed, the test is skipped, or fails if LATERAL_REQUIRE is set.
func Start(t testing.TB, args ...string) *Server {
	t.Helper()
	s := &Server{Port: lab.PortPair(t, clusterBusOffset), Args: args, Dir: t.TempDir(), t: t}
	s.Start()
	return s
}

// Start starts the server process and returns when it responds. Tests call it to restart a server
// after Kill.
func (s *Server) Start() {
	s.t.Helper()
	lab.Long(s.t)
	bin, err := exec.LookPath(cmp.Or(s.program, "redis-server"))
	if err != nil {
		lab.Missing(s.t, "needs redis-server and redis-cli: apt-get install redis-server")
	}
	args := append([]string{"--port", strconv.Itoa(s.Port), "--bind", "127.0.0.1", "--save", "", "--appendonly", "no", "--dir", s.Dir,
		"--logfile", filepath.Join(s.Dir, "log")}, s.Args...)
	if !strings.Contains(s.program, string(Redis6)) { // Redis 6 always allows DEBUG
		args = append(args, "--enable-debug-command", "yes")
	}
	if file := filepath.Join(s.Dir, "redis.conf"); s.hasFile {
		args = append([]string{file}, args...)
	}
	// A Sentinel takes its settings from the file that startSentinels wrote.
	if s.sentinel {
		args = append([]string{filepath.Join(s.Dir, "sentinel.conf"), "--sentinel"}, s.Args...)
	}
	s.cmd = exec.Command(bin, args...)
	s.cmd.SysProcAttr = sysProcAttr()
	if err := startOnOwnThread(s.t, s.cmd); err != nil {
		s.t.Fatal(err)
	}
	cmd := s.cmd
	s.t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	s.Until("it answers", func() bool {
		out, err := s.cli("PING")
		return err == nil && (strings.Contains(out, "PONG") || strings.Contains(out, "NOAUTH"))
	})
}

// UseConfigFile restarts the server with an empty configuration file, so that CONFIG REWRITE works.
func (s *Server) UseConfigFile() {
	s.t.Helper()
	if err := os.WriteFile(filepath.Join(s.Dir, "redis.conf"), nil, 0o600); err != nil {
		s.t.Fatal(err)
	}
	s.hasFile = true
	s.Kill()
	s.Start()
}

// startOnOwnThread starts a command from a thread that lives until the test ends. Linux kills the server
// when that thread exits, and an ordinary thread exits if a test with network namespaces has locked it.
//
// Inside lab.Host.Do, the command starts from the host's own thread, so that it inherits the host's namespaces.
func startOnOwnThread(t testing.TB, cmd *exec.Cmd) error {
	// A new goroutine never runs on a locked thread, so it reports the namespace of the test process.
	ordinary := make(chan string)
	go func() { ordinary <- threadNetwork() }()
	if threadNetwork() != <-ordinary {
		return cmd.Start()
	}
	started, ended := make(chan error), make(chan struct{})
	t.Cleanup(func() { close(ended) })
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		started <- cmd.Start()
		<-ended
	}()
	return <-started
}

// threadNetwork identifies the network namespace of the calling thread. It returns "" on other systems than Linux.
func threadNetwork() string {
	name, _ := os.Readlink("/proc/thread-self/ns/net")
	return name
}

// Kill sends the server SIGKILL and waits until it has exited.
func (s *Server) Kill() {
	s.cmd.Process.Kill()
	s.cmd.Wait()
}

func (s *Server) signal(sig os.Signal) {
	s.t.Helper()
	if err := s.cmd.Process.Signal(sig); err != nil {
		s.t.Fatal(err)
	}
}

// CLI runs redis-cli and returns what it prints.
func (s *Server) CLI(args ...string) string {
	s.t.Helper()
	out, err := s.cli(args...)
	if err != nil {
		s.t.Fatalf("redis-cli %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return out
}

// TryCLI runs redis-cli and returns what it prints, or "" if it fails. Use it to poll a server that
// may close its clients' connections, as Sentinel makes it do in a failover.
func (s *Server) TryCLI(args ...string) string {
	out, err := s.cli(args...)
	if err != nil {
		return ""
	}
	return out
}

// Pipe sends commands, one per line, through a single redis-cli connection, and returns the output.
func (s *Server) Pipe(lines ...string) string {
	s.t.Helper()
	cmd := exec.Command("redis-cli", append([]string{"-h", "127.0.0.1", "-p", strconv.Itoa(s.Port)}, s.Auth...)...)
	cmd.Stdin = strings.NewReader(strings.Join(lines, "\n") + "\n")
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("redis-cli: %v: %s", err, out)
	}
	return string(out)
}

func (s *Server) cli(args ...string) (string, error) {
	all := append(append([]string{"-h", "127.0.0.1", "-p", strconv.Itoa(s.Port)}, s.Auth...), args...)
	out, err := exec.Command("redis-cli", all...).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// Until polls until ok returns true. After a minute it fails the test and prints the server's log.
func (s *Server) Until(what string, ok func() bool) {
	s.t.Helper()
	for end := time.Now().Add(60 * time.Second); !ok(); {
		if time.Now().After(end) {
			log, _ := os.ReadFile(filepath.Join(s.Dir, "log"))
			s.t.Fatalf("port %d: not within a minute: %s\n%s", s.Port, what, log)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Cluster starts a Redis Cluster with the given number of masters and returns its nodes, masters
// first. If replicas is set, each master gets one replica.
func Cluster(t testing.TB, masters int, replicas bool) (nodes []*Server) {
	t.Helper()
	return startCluster(t, Start, masters, replicas)
}

func startCluster(t testing.TB, start func(testing.TB, ...string) *Server, masters int, replicas bool) (nodes []*Server) {
	t.Helper()
	n := masters
	if replicas {
		n *= 2
	}
	for range n {
		nodes = append(nodes, start(t, "--cluster-enabled", "yes", "--cluster-node-timeout", "1000", "--cluster-config-file", "nodes.conf", "--repl-diskless-sync-delay", "0"))
	}
	// Divide the hash slots evenly among the masters, and introduce every node to the first node.
	ids := make([]string, n)
	for i, s := range nodes {
		ids[i] = s.CLI("CLUSTER", "MYID")
		if i < masters {
			s.CLI("CLUSTER", "ADDSLOTSRANGE", strconv.Itoa(i*16384/masters), strconv.Itoa((i+1)*16384/masters-1))
		}
		s.CLI("CLUSTER", "SET-CONFIG-EPOCH", strconv.Itoa(i+1))
		nodes[0].CLI("CLUSTER", "MEET", "127.0.0.1", strconv.Itoa(s.Port))
	}
	// A node can become a replica only after it has learned of its master.
	for i, s := range nodes {
		s.Until("it knows all", func() bool { return len(strings.Split(s.CLI("CLUSTER", "NODES"), "\n")) == n })
		if i >= masters {
			s.Until("it is a replica", func() bool {
				out, _ := s.cli("CLUSTER", "REPLICATE", ids[i-masters])
				return out == "OK"
			})
		}
	}
	for i, s := range nodes {
		s.Until("the Cluster is well", func() bool {
			return strings.Contains(s.CLI("CLUSTER", "INFO"), "cluster_state:ok") && (i < masters || strings.Contains(s.CLI("INFO", "replication"), "master_link_status:up"))
		})
	}
	return nodes
}

// Sentinel starts a master, a replica, and Sentinels that monitor them under the name "mymaster".
// The servers use password and the Sentinels use sentinelPassword; either may be empty.
func Sentinel(t testing.TB, sentinels int, password, sentinelPassword string) (master, replica *Server, watch []*Server) {
	t.Helper()
	return startSentinels(t, Start, 500*time.Millisecond, sentinels, password, sentinelPassword)
}

// startSentinels starts a master and a replica with startServer, and runs the Sentinels from the
// same binary. The Sentinels consider a server down when it has not responded for downAfter.
func startSentinels(t testing.TB, startServer func(testing.TB, ...string) *Server, downAfter time.Duration, sentinels int, password, sentinelPassword string) (master, replica *Server, watch []*Server) {
	t.Helper()
	var auth, watchAuth, own []string
	lines := ""
	if password != "" {
		auth, own = []string{"--pass", password, "--no-auth-warning"}, []string{"--requirepass", password, "--masterauth", password}
		lines += "sentinel auth-pass mymaster " + password + "\n"
	}
	if sentinelPassword != "" {
		watchAuth = []string{"--pass", sentinelPassword, "--no-auth-warning"}
		lines += "requirepass " + sentinelPassword + "\n" // the Sentinels also use it to authenticate to each other
	}
	start := func(args ...string) *Server {
		s := startServer(t, append(args, own...)...)
		s.Auth = auth
		return s
	}
	master = start("--repl-diskless-sync-delay", "0")
	replica = start("--replicaof", fmt.Sprintf("127.0.0.1 %d", master.Port), "--repl-diskless-sync-delay", "0")
	replica.Until("it has the master's data", func() bool { return strings.Contains(replica.CLI("INFO", "replication"), "master_link_status:up") })
	for range sentinels {
		s := &Server{Port: lab.PortPair(t, clusterBusOffset), Dir: t.TempDir(), Auth: watchAuth, t: t, sentinel: true, program: master.program}
		conf := fmt.Sprintf("port %d\nbind 127.0.0.1\ndir %s\nlogfile %s/log\nsentinel monitor mymaster 127.0.0.1 %d %d\nsentinel down-after-milliseconds mymaster %d\nsentinel failover-timeout mymaster %d\n%s",
			s.Port, s.Dir, s.Dir, master.Port, sentinels/2+1, downAfter.Milliseconds(), 6*downAfter.Milliseconds(), lines)
		if err := os.WriteFile(filepath.Join(s.Dir, "sentinel.conf"), []byte(conf), 0o600); err != nil {
			t.Fatal(err)
		}
		s.Start()
		watch = append(watch, s)
	}
	// Wait until every Sentinel has discovered the replica and the other Sentinels.
	for _, s := range watch {
		s.Until("it knows all", func() bool {
			out := s.CLI("SENTINEL", "MASTER", "mymaster")
			return strings.Contains(out, "num-slaves\n1\n") && strings.Contains(out, fmt.Sprintf("num-other-sentinels\n%d\n", sentinels-1))
		})
	}
	return master, replica, watch
}
