// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package applications

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
)

var (
	rounds  = flag.Int("rounds", 2, "how often the replica, the primary and the witness each lose power")
	program = flag.String("program", "", "the absolute path of the lateral binary; by default a build of the working tree")
)

const (
	redisPassword   = "correct-horse"
	visitorPassword = "battery-staple"

	// The applications and HAProxy listen on webPort, each on their own machine.
	webPort   = "8080"
	statsPort = "8404"
	siteURL   = "http://127.0.0.1:" + webPort

	// startTimeout bounds the start of an application, which takes a JVM long on a busy machine.
	startTimeout = 3 * lab.MaxWait
)

// An application is a web application in which each user has a note.
type application interface {
	// healthPath returns the path of a URL that succeeds if the local Lateral answers a PING.
	healthPath() string
	// start starts the application's processes on a host, and does not wait for them.
	start(m *machine)

	logIn(v *visitor) error
	// readNote returns errLoggedOut if the application does not recognize the visitor.
	readNote(v *visitor) (string, error)
	writeNote(v *visitor, note string) error
}

// A machine is a host of the cluster, together with the application's processes on it.
type machine struct {
	*process.Host
	procs []*lab.Proc

	// powerChanges counts how often the power has gone or returned, so it is odd while the machine is off.
	powerChanges atomic.Int64
	// frozenAt is when Lateral stopped in the latest power failure.
	frozenAt time.Time
	// served counts the requests that the machine has answered without an error.
	served atomic.Int64
}

// launch starts a process of the application. The process gets a group of its own, so that a power
// failure also kills its workers.
func (m *machine) launch(env []string, name string, args ...string) *lab.Proc {
	cmd := exec.Command(name, args...)
	cmd.Env = append(append(os.Environ(), "REDIS_PASSWORD="+redisPassword, "VISITOR_PASSWORD="+visitorPassword), env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	proc, err := m.StartCmd(cmd)
	if err != nil {
		m.T.Fatal(err)
	}
	m.procs = append(m.procs, proc)
	return proc
}

// freeze begins a power failure: from now on the other hosts hear nothing from this machine's Lateral.
func (m *machine) freeze() {
	m.powerChanges.Add(1)
	m.Pause()
	m.frozenAt = time.Now()
}

// turnOff completes a power failure. It disconnects the machine, and then kills Lateral and the application.
func (m *machine) turnOff() {
	m.PowerOff()
	for _, proc := range m.procs {
		if err := syscall.Kill(-proc.PID, syscall.SIGKILL); err != nil {
			m.T.Fatalf("%s: killing process group %d: %v", m.Name, proc.PID, err)
		}
	}
	m.procs = nil
}

// A site is a cluster of two hosts and a witness, with an application behind a load balancer.
type site struct {
	t        *testing.T
	cluster  *process.Cluster
	machines map[string]*machine // by name, including the witness
	front    *lab.Host           // runs HAProxy and the visitors
	// transport connects from the front machine. It never reuses a connection, because net/http
	// silently repeats some requests that fail on a reused connection.
	transport *http.Transport

	app application
	// pace is the time between two visits of one visitor.
	pace time.Duration
	// afterPowerLoss, if set, is called when a host's processes have been killed.
	afterPowerLoss func(*machine)

	visitors []*visitor
	visiting sync.WaitGroup
	tally    tally
}

// newSite starts the cluster, and connects the front machine.
func newSite(t *testing.T) *site {
	need(t, "haproxy")
	c := process.Start(t, process.Options{Program: *program})
	c.AddWitness().Boot()
	c.AwaitPrimary().Type("echo " + redisPassword + " | lateral config set requirepass -")

	s := &site{t: t, cluster: c, machines: map[string]*machine{}, front: c.Lab.AddHost(), pace: 100 * time.Millisecond}
	for _, h := range c.Hosts {
		s.machines[h.Name] = &machine{Host: h}
	}
	s.transport = &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, addr string) (conn net.Conn, err error) {
			s.front.Do(func() { conn, err = new(net.Dialer).DialContext(ctx, network, addr) })
			return conn, err
		},
	}
	return s
}

// serve starts the application on both hosts and HAProxy in front of them, and waits until both
// hosts are healthy.
func (s *site) serve(app application) {
	s.app = app
	// The intervals of the health check are HAProxy's defaults. HAProxy repeats no request, and tries
	// the other host only if it cannot connect. A visitor can ask for a host with the cookie "host".
	config := `
defaults
    mode http
    timeout connect 1s
    timeout check 5s
    timeout client 1m
    timeout server 15s
    option http-server-close
    option redispatch 1
frontend stats
    bind 127.0.0.1:` + statsPort + `
    stats uri /
listen site
    bind 127.0.0.1:` + webPort + `
    balance roundrobin
    cookie host
    http-after-response set-header Served-By %s
    option httpchk GET ` + app.healthPath() + "\n"
	for _, h := range s.cluster.Copies() {
		app.start(s.machines[h.Name])
		config += fmt.Sprintf("    server %s %s:%s check cookie %[1]s\n", h.Name, h.Addr, webPort)
	}
	path := filepath.Join(s.front.Dir, "haproxy.cfg")
	writeFile(s.t, path, config)
	s.front.Start("haproxy", "-db", "-n", "100", "-f", path)
	for _, h := range s.cluster.Copies() {
		s.awaitBalancer(h, "UP")
	}
}

// awaitBalancer waits until HAProxy's health checks have found that a host is "UP" or "DOWN".
func (s *site) awaitBalancer(h *process.Host, want string) {
	s.t.Helper()
	client := &http.Client{Transport: s.transport, Timeout: lab.MaxWait}
	lab.Eventually(s.t, startTimeout, func() error {
		response, err := client.Get("http://127.0.0.1:" + statsPort + "/;csv")
		if err != nil {
			return err
		}
		defer response.Body.Close()
		table, err := io.ReadAll(response.Body)
		if err != nil {
			return err
		}
		const nameColumn, statusColumn, checkColumn = 1, 17, 36
		for line := range strings.Lines(string(table)) {
			row := strings.Split(line, ",")
			if len(row) <= checkColumn || row[nameColumn] != h.Name {
				continue
			}
			// HAProxy assumes that a server is up before the first check, so look at the last check too.
			if row[statusColumn] != want || want == "UP" && row[checkColumn] != "L7OK" {
				return fmt.Errorf("HAProxy's status of %s = %s (%s), want %s", h.Name, row[statusColumn], row[checkColumn], want)
			}
			return nil
		}
		return fmt.Errorf("HAProxy does not list %s:\n%s", h.Name, table)
	})
}

// visitorCount returns the number of visitors that survivePowerFailures creates: three at the start,
// and one for each power failure.
func visitorCount() int { return 3 + 3**rounds }

// survivePowerFailures lets visitors use the site while each machine loses power in turn, and
// reports their failures. The visitors have left when it returns.
func (s *site) survivePowerFailures() {
	ctx, leave := context.WithCancel(s.t.Context())
	defer func() {
		leave()
		s.visiting.Wait()
		s.t.Log(s.tally.summary())
	}()

	// Each host has a visitor who prefers it. If all visitors alternated between the hosts, they would
	// all be waiting for the dead host during a failover, and no request would reach the survivor.
	for _, h := range s.cluster.Copies() {
		s.addVisitor(ctx, h.Name, s.pace)
	}
	s.addVisitor(ctx, "", s.pace)
	s.awaitVisits(s.cluster.Copies()...)

	for range *rounds {
		s.interruptPower(ctx, "replica", s.cluster.After(s.cluster.AwaitPrimary()))
		s.interruptPower(ctx, "primary", s.cluster.AwaitPrimary())
		s.interruptPower(ctx, "witness", s.cluster.Hosts[2])
	}
}

// interruptPower turns a machine off until every visitor has been served without it. It then starts
// the machine, and waits until the machine serves visitors again.
func (s *site) interruptPower(ctx context.Context, role string, h *process.Host) {
	victim := s.machines[h.Name]
	survivors := s.cluster.Copies()
	if !h.Witness {
		survivors = []*process.Host{s.cluster.After(h)}
	}
	s.t.Logf("%s: the %s %s loses power", time.Now().Format(time.StampMilli), role, h.Name)
	victim.freeze()
	// A login is a write. Starting one now makes a request wait for the whole failover, whatever the
	// other visitors are doing. The new visitor then returns rarely, to keep the load low.
	s.addVisitor(ctx, survivors[0].Name, 10*s.pace)
	victim.turnOff()
	if !h.Witness {
		if s.afterPowerLoss != nil {
			s.afterPowerLoss(victim)
		}
		s.awaitBalancer(h, "DOWN")
	}
	survivors[0].AwaitProblem(h)
	s.awaitVisits(survivors...)

	// Lateral and the application start together, as they do when a machine boots. From now on no
	// request may fail, so the health check must keep visitors away until the host can serve them.
	victim.powerChanges.Add(1)
	h.CableIn()
	h.Launch()
	if !h.Witness {
		s.app.start(victim)
		s.awaitBalancer(h, "UP")
	}
	s.cluster.AwaitPrimary()
	s.awaitVisits(s.cluster.Copies()...)
	s.t.Logf("    the longest request took %v", s.tally.takeRecentLongest())
}

// awaitVisits waits until every visitor has made a whole visit without a failure, and each of the
// hosts has served some requests.
func (s *site) awaitVisits(hosts ...*process.Host) {
	s.t.Helper()
	await := func(what string, counter *atomic.Int64, want int64) func() error {
		want += counter.Load()
		return func() error {
			if got := counter.Load(); got < want {
				return fmt.Errorf("%s = %d, want %d", what, got, want)
			}
			return nil
		}
	}
	var conditions []func() error
	for _, v := range s.visitors {
		// The first visit to finish may have begun before this call.
		conditions = append(conditions, await("visits of "+v.name, &v.visits, 2))
	}
	for _, h := range hosts {
		conditions = append(conditions, await("requests served by "+h.Name, &s.machines[h.Name].served, 20))
	}
	for _, condition := range conditions {
		lab.Eventually(s.t, lab.MaxWait, condition)
	}
}

// expectKeys fails the test unless a database has a key that matches a pattern. It proves that an
// application keeps its state in Lateral, and has not fallen back to another store.
func (s *site) expectKeys(database, pattern string) {
	s.t.Helper()
	conn := s.cluster.Hosts[0].Client()
	conn.Run("AUTH "+redisPassword, "SELECT "+database)
	if got := conn.Try("KEYS " + pattern); !strings.HasPrefix(got, "[") || got == "[]" {
		s.t.Errorf("KEYS %s in database %s = %q, want some keys", pattern, database, got)
	}
}

// need skips the test unless the programs are installed.
func need(t *testing.T, programs ...string) {
	t.Helper()
	for _, name := range programs {
		if _, err := exec.LookPath(name); err != nil {
			lab.Missing(t, "needs "+name)
		}
	}
}

// source returns the absolute path of an application's file. It reads the file, so that go test
// does not reuse a result after the file has changed.
func source(t *testing.T, name string) string {
	t.Helper()
	readFile(t, name)
	return filepath.Join(lab.Root(t), "test", "clients", "applications", name)
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// run runs a program outside the lab's network, and fails the test if the program fails.
func run(t *testing.T, name string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, output)
	}
}
