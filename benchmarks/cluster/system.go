// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"lateral/benchmarks/internal/meter"
	"lateral/benchmarks/internal/peer"
	"lateral/internal/transfer/respclient"
)

// patience bounds every wait.
const patience = 4 * time.Minute

type product struct {
	name, program string
	server        bool // Redis or Valkey
}

// A system is a running cluster, or a server with its replica.
type system struct {
	product
	ctx    context.Context
	dir    string
	hosts  []*host // the primary is the first
	relays []net.Listener
}

type host struct {
	name, dir string
	addr      string
	entry     string // where an application connects; "" for a replica
	args      []string
	pid       int
	kill      func()
	ended     chan struct{}
}

func (h *host) dataDir() string { return filepath.Join(h.dir, "data") }
func (h *host) runDir() string  { return filepath.Join(h.dir, "run") }
func (h *host) logFile() string { return filepath.Join(h.dir, "log") }

// start returns when all hosts have a write. A server has one replica, whatever the number of hosts.
func (b *bench) start(p product, hosts int, roundTrip time.Duration) (*system, error) {
	dir, err := os.MkdirTemp(b.dir, "")
	if err != nil {
		return nil, err
	}
	s := &system{product: p, ctx: b.ctx, dir: dir}
	if p.server {
		err = s.startServer(roundTrip)
	} else {
		err = s.startCluster(hosts, roundTrip)
	}
	if err != nil {
		defer s.stop()
		return nil, s.explain(err)
	}
	return s, nil
}

func (s *system) newHost(port int) *host {
	name := fmt.Sprint("h", len(s.hosts)+1)
	return &host{name: name, dir: filepath.Join(s.dir, name), addr: address(near, port)}
}

func (s *system) startServer(roundTrip time.Duration) error {
	ports, err := freePorts(2)
	if err != nil {
		return err
	}
	ip, err := s.reach(ports[0], roundTrip)
	if err != nil {
		return err
	}
	for i, port := range ports {
		h := s.newHost(port)
		h.args = []string{"--bind", near, "--port", strconv.Itoa(port), "--dir", h.dataDir(),
			"--appendonly", "yes", "--save", "", "--repl-diskless-sync-delay", "0"}
		if i == 0 {
			h.entry = address(ip, port)
		} else {
			h.args = append(h.args, "--replicaof", near, strconv.Itoa(ports[0]))
		}
		if err := s.add(h); err != nil {
			return err
		}
	}
	return nil
}

var invitationPattern = regexp.MustCompile(`lateral://[^\s']+`)

func (s *system) startCluster(hosts int, roundTrip time.Duration) error {
	ports, err := freePorts(2 * hosts)
	if err != nil {
		return err
	}
	invitation := ""
	for i, meshPort := range ports[hosts:] {
		ip, err := s.reach(meshPort, roundTrip)
		if err != nil {
			return err
		}
		h := s.newHost(ports[i])
		files := []string{"--config", filepath.Join(h.dir, "cache.ccf"), "--runtime-dir", h.runDir()}
		enter := []string{"join", invitation}
		if i == 0 {
			enter = []string{"invite", "--address", ip}
		}
		out, err := s.command(h, slices.Concat(enter, files, []string{"--mesh-port", strconv.Itoa(meshPort)})).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%s: %w\n%s", enter[0], err, out)
		}
		invitation = cmp.Or(invitation, string(invitationPattern.Find(out)))
		h.entry = h.addr
		h.args = append([]string{"run", "--host", h.name, "--port", strconv.Itoa(ports[i])}, files...)
		for _, setting := range []string{"UdpDiscoveryEnabled=false", "TcpListenerHost=" + near, "AdvertiseHost=" + ip} {
			h.args = append(h.args, "-D", "jcs.auxiliary.LTCP.attributes."+setting)
		}
		if err := s.add(h); err != nil {
			return err
		}
	}
	return nil
}

func (s *system) add(h *host) error {
	if err := s.launch(h); err != nil {
		return err
	}
	s.hosts = append(s.hosts, h)
	return s.await("the start of "+h.name, s.isReplicating)
}

// command hides the user's own settings and data from a process.
func (s *system) command(h *host, args []string) *exec.Cmd {
	cmd := exec.CommandContext(s.ctx, s.program, args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "LATERAL_") })
	cmd.Env = append(cmd.Env, "STATE_DIRECTORY="+h.dataDir())
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // with a server's forks
	return cmd
}

func (s *system) launch(h *host) error {
	if err := os.MkdirAll(h.dataDir(), 0o700); err != nil {
		return err
	}
	out, err := os.Create(h.logFile())
	if err != nil {
		return err
	}
	defer out.Close()
	cmd := s.command(h, h.args)
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan struct{})
	go func() {
		cmd.Wait()
		close(ended)
	}()
	h.pid, h.ended = cmd.Process.Pid, ended
	h.kill = func() {
		if !h.hasEnded() {
			cmd.Cancel()
		}
		<-ended
	}
	return nil
}

func (h *host) hasEnded() bool {
	select {
	case <-h.ended:
		return true
	default:
		return false
	}
}

func (s *system) stop() {
	for _, h := range s.hosts {
		h.kill()
	}
	for _, ln := range s.relays {
		ln.Close()
	}
	os.RemoveAll(s.dir)
}

// explain adds the ends of the logs to an error.
func (s *system) explain(err error) error {
	for _, h := range s.hosts {
		err = fmt.Errorf("%w\nlog of %s:\n%s", err, h.name, peer.Tail(h.logFile()))
	}
	return fmt.Errorf("%s: %w", s.name, err)
}

// entries are the addresses for applications, the primary's first.
func (s *system) entries() (addrs []string) {
	for _, h := range s.hosts {
		if h.entry != "" {
			addrs = append(addrs, h.entry)
		}
	}
	return addrs
}

func (s *system) lastEntry() string {
	addrs := s.entries()
	return addrs[len(addrs)-1]
}

// do sends requests on a new connection, and returns the last reply. Spaces separate words.
func (h *host) do(requests ...string) (reply respclient.Reply, err error) {
	conn, err := net.Dial("tcp", h.addr)
	if err != nil {
		return reply, err
	}
	defer conn.Close()
	c := respclient.New(conn, patience)
	for _, request := range requests {
		reply, err = c.Do(strings.Fields(request)...)
		if err != nil {
			break
		}
	}
	return reply, err
}

// info returns a number of INFO: 0 if the field is absent, and -1 if the host does not answer.
func (h *host) info(section, field string) int {
	reply, err := h.do("INFO " + section)
	if err != nil {
		return -1
	}
	n, _ := strconv.Atoi(reply.Field(field))
	return n
}

func (s *system) await(what string, done func() bool) error {
	for began := time.Now(); !done(); time.Sleep(min(5*time.Millisecond+time.Since(began)/50, 200*time.Millisecond)) {
		if slices.ContainsFunc(s.hosts, (*host).hasEnded) {
			return fmt.Errorf("a process has ended during %s", what)
		}
		if time.Since(began) > patience {
			return fmt.Errorf("%s takes more than %v", what, patience)
		}
	}
	return nil
}

// isReplicating reports whether all hosts acknowledge a write, and serve it.
func (s *system) isReplicating() bool {
	mark, others := fmt.Sprint(time.Now().UnixNano()), int64(len(s.hosts)-1)
	copies, err := s.hosts[0].do("SET mark "+mark, fmt.Sprint("WAIT ", others, " 50"))
	if err != nil || copies.Int() < others {
		return false
	}
	return !slices.ContainsFunc(s.hosts, func(h *host) bool {
		reply, _ := h.do("GET mark")
		return reply.Text != mark
	})
}

func (h *host) isRewriting() bool { return h.info("persistence", "aof_rewrite_in_progress") != 0 }

// settle waits for deferred work, so that it counts for this system and does not slow down the next.
func (s *system) settle() error {
	err := s.await("replication", func() bool {
		forked := s.server && slices.ContainsFunc(s.hosts, (*host).isRewriting)
		return !forked && s.isReplicating()
	})
	const step = 20 * time.Millisecond
	for range 100 {
		before := s.cpu()
		time.Sleep(step)
		if s.cpu()-before < step/10 {
			break
		}
	}
	return err
}

func (s *system) cpu() (used time.Duration) {
	for _, h := range s.hosts {
		used += meter.CPU(h.pid) + childrenCPU(h.pid)
	}
	return used
}

// childrenCPU is the time of the forks that have ended: cutime and cstime of proc(5).
func childrenCPU(pid int) time.Duration {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) < 15 {
		return 0
	}
	user, _ := strconv.Atoi(fields[13])
	kernel, _ := strconv.Atoi(fields[14])
	return time.Duration(user+kernel) * 10 * time.Millisecond
}

// resident is the memory of the largest host.
func (s *system) resident() (most int64) {
	for _, h := range s.hosts {
		most = max(most, meter.Resident(h.pid))
	}
	return most
}

// freePorts outlasts the minute for which the short connections of an earlier row keep all ports in TIME_WAIT.
func freePorts(n int) (ports []int, err error) {
	for range 70 {
		ports, err = peer.FreePorts(n)
		if !errors.Is(err, syscall.EADDRINUSE) {
			break
		}
		time.Sleep(time.Second)
	}
	return ports, err
}
