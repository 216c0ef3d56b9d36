// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

const failoverPassword = "correct-horse"

var onlyClients = flag.String("clients", "", "run the failover tests only with the clients whose names match")

// TestClientFailover runs all clients on one of two hosts, through a series of outages. After each, the
// clients must be served and receive messages again. They must lose no acknowledged write, and receive
// no message twice.
//
// The length of the interruptions is only logged, because the clients share the machine with the
// hosts. TestClientsFailOverAndReturn in internal/redis/resp bounds Lateral's part in virtual time.
func TestClientFailover(t *testing.T) {
	lab.Long(t)
	for _, name := range []string{"pair", "witness"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startFailoverCluster(t, name == "witness")
			other := c.AwaitPrimary()
			own := c.After(other)
			startHAProxy(c, own)
			r := &failoverRun{t: t}
			// List the own host first, so that a client loses the first address that it tries.
			r.startApps(own, []string{viaSentinel, viaCluster, viaHAProxy}, own, other)
			r.awaitService("start", own, 0)
			r.awaitLocalReads(own, 0)

			boot := func(h *process.Host) {
				c.Lab.Heal()
				h.Boot()
				c.AwaitPrimary()
				r.awaitService("return of "+h.Name, own, 0)
				r.awaitLocalReads(own, returns)
			}
			outage := func(event string, h *process.Host, stop func(*process.Host), except trait) {
				stop(h)
				r.awaitService(event, c.After(h), except)
				boot(h)
			}
			outage("crash of the own host", own, (*process.Host).Kill, 0)
			outage("crash of the other host", other, (*process.Host).Kill, 0)
			// Only a cluster with a witness fails over when the primary's machine dies.
			primaryAtDeath := map[string]*process.Host{"pair": own, "witness": other}[name]
			own.Lateral("failover", primaryAtDeath.Name)
			outage("death of the other machine", other, (*process.Host).PowerOff, 0)

			own.Lateral("failover", other.Name)
			c.Isolate(own)
			awaitCheck(t, own, "UNAVAILABLE")
			c.Lab.Heal()
			c.AwaitPrimary()
			r.awaitService("partition", own, 0)

			// Stopping the clients' own host last moves them to the other host. They must recover when that
			// host then loses power.
			outage("stop of the other host", other, (*process.Host).Stop, 0)
			outage("stop of the own host", own, (*process.Host).Stop, 0)
			r.awaitNoSentinelSubscriber(other)
			own.Lateral("failover", primaryAtDeath.Name)
			other.PowerOff()
			r.awaitService("death of the machine that clients had moved to", own, waitsForTCP)
			r.checkRecords(own)
		})
	}
}

// A removed host that boots again is still the first Sentinel in the clients' lists. They must skip it.
func TestClientsSkipARemovedHost(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	c := startFailoverCluster(t, true)
	healthy, removed := c.Hosts[0], c.Hosts[1]
	removed.Kill()
	healthy.AwaitOutput("remove "+removed.Name, 0, "")
	removed.Launch()
	removed.AwaitStarted()
	awaitCheck(t, removed, "UNAVAILABLE")
	r := &failoverRun{t: t}
	r.startApps(healthy, []string{viaSentinel}, removed, healthy)
	r.awaitService("return of a removed host", healthy, 0)
}

// startFailoverCluster starts two hosts with the settings of the guide.
func startFailoverCluster(t *testing.T, witness bool) *process.Cluster {
	c := process.Start(t, process.Options{Program: binary, Env: strings.Fields(snippetOf(t, "guide/failover.md", "flags"))})
	// Without a password, clients cannot fail over to another host, and lateral status must report that.
	c.Hosts[0].AwaitOutput("status", 1, "because it has no password")
	c.Hosts[0].Type("echo " + failoverPassword + " | lateral config set requirepass -")
	if witness {
		c.AddWitness().Boot()
	}
	c.Hosts[0].AwaitHealthy()
	return c
}

func login(h *process.Host) *respconn.Conn {
	conn := h.Client()
	conn.Expect("OK", "AUTH", failoverPassword)
	return conn
}

// awaitCheck waits until h replies to LATERAL.CHECK with want.
func awaitCheck(t *testing.T, h *process.Host, want string) {
	eventually(t, func() error {
		conn := h.Client()
		defer conn.Close()
		if got := conn.Do("LATERAL.CHECK"); got != want {
			return fmt.Errorf("LATERAL.CHECK on %s = %s, want %s", h.Name, got, want)
		}
		return nil
	})
}

// A failoverApp is the running program of a failoverClient.
type failoverApp struct {
	failoverClient
	*lab.Proc
}

// printed returns the rest of each line that begins with a word.
func (a failoverApp) printed(word string) (values []string) {
	for _, line := range a.Lines() {
		if value, found := strings.CutPrefix(line, word+" "); found {
			values = append(values, value)
		}
	}
	return values
}

// A failoverRun watches the applications of one cluster.
type failoverRun struct {
	t        *testing.T
	apps     []failoverApp // without those that have failed the test
	messages int           // how many have been published
}

// startApps starts the clients of some ports on own, and gives each the addresses of first and second.
func (r *failoverRun) startApps(own *process.Host, ports []string, first, second *process.Host) {
	for _, client := range failoverClients {
		if !slices.Contains(ports, client.port) || !regexp.MustCompile(*onlyClients).MatchString(client.name) {
			continue
		}
		addresses := []string{first.Addr.String() + ":" + client.port, second.Addr.String() + ":" + client.port}
		if client.port == viaHAProxy {
			addresses = []string{"127.0.0.1:" + viaHAProxy}
		}
		cmd := client.program(r.t)
		cmd.Args = slices.Concat(cmd.Args, []string{client.mode, client.name, failoverPassword}, addresses)
		proc, err := own.StartCmd(cmd)
		if err != nil {
			r.t.Fatal(err)
		}
		r.apps = append(r.apps, failoverApp{client, proc})
		proc.WaitLine("read ", 2*time.Minute)
	}
}

// awaitEach polls until lacks has returned "" for each application. An application that does not get
// there fails the test and is dropped, so that one run reports on all clients.
func (r *failoverRun) awaitEach(event string, lacks func(failoverApp) string) {
	pace := time.NewTicker(300 * time.Millisecond)
	defer pace.Stop()
	began, waiting, slowest := time.Now(), slices.Clone(r.apps), ""
	for ; len(waiting) > 0 && time.Since(began) < 90*time.Second; <-pace.C {
		slowest = waiting[0].name
		waiting = slices.DeleteFunc(waiting, func(a failoverApp) bool { return lacks(a) == "" })
	}
	r.t.Logf("%s: %s was last, after %.0f s", event, slowest, time.Since(began).Seconds())
	for _, a := range waiting {
		lines := a.Lines()
		r.t.Errorf("%s: %s has no %s; it last printed %.200q", event, a.name, lacks(a), lines[max(len(lines)-4, 0):])
		r.apps = slices.DeleteFunc(r.apps, func(other failoverApp) bool { return other.name == a.name })
	}
}

// awaitService waits until each application has written, read, and received messages from a host.
// Applications with the trait except need only receive messages.
func (r *failoverRun) awaitService(event string, serving *process.Host, except trait) {
	publisher := login(serving)
	defer publisher.Close()
	publisher.Until("OK", "SET", "event", event)
	reads, messages := map[string]int{}, map[string]int{}
	for _, a := range r.apps {
		reads[a.name], messages[a.name] = len(a.printed("read")), len(a.printed("message"))
	}
	r.awaitEach(event, func(a failoverApp) string {
		r.messages++
		publisher.Do("PUBLISH", a.name, strconv.Itoa(r.messages))
		switch {
		case a.traits&except == 0 && len(a.printed("read")) < reads[a.name]+3:
			return "service"
		case a.traits&noSubscriber == 0 && len(a.printed("message")) < messages[a.name]+3:
			return "messages"
		}
		return ""
	})
}

// awaitLocalReads waits until MONITOR on own shows the last eight reads of each application that has the
// given traits.
func (r *failoverRun) awaitLocalReads(own *process.Host, traits trait) {
	monitor := own.Start("redis-cli", "--no-auth-warning", "-a", failoverPassword, "monitor")
	defer monitor.Kill()
	r.awaitEach("local reads", func(a failoverApp) string {
		reads, seen := a.printed("read"), strings.ToLower(strings.Join(monitor.Lines(), ""))
		isRemote := func(n string) bool {
			return !strings.Contains(seen, fmt.Sprintf(`"sismember" %q %q`, strings.ToLower(a.name), n))
		}
		if a.traits&traits == traits && slices.ContainsFunc(reads[max(len(reads)-8, 0):], isRemote) {
			return "local reads"
		}
		return ""
	})
}

// subscriberLine matches a client in CLIENT LIST that has subscriptions, or is between two of them.
var subscriberLine = regexp.MustCompile(` flags=\w*P| cmd=\w*unsubscribe `)

// awaitNoSentinelSubscriber waits until h has no Pub/Sub client on port 6379 of its network address, where
// Sentinel sends clients.
func (r *failoverRun) awaitNoSentinelSubscriber(h *process.Host) {
	conn := login(h)
	eventually(r.t, func() error {
		for line := range strings.Lines(conn.Words("CLIENT LIST")) {
			if strings.Contains(line, "laddr="+h.Addr.String()+":6379") && subscriberLine.MatchString(line) {
				return fmt.Errorf("a subscriber has not returned to its own host: %s", line)
			}
		}
		return nil
	})
}

// checkRecords checks that no application lost an acknowledged write, failed to read its own write, or
// received a message twice.
func (r *failoverRun) checkRecords(h *process.Host) {
	conn := login(h)
	for _, a := range r.apps {
		acked := a.printed("acked")
		reply := conn.Do(append([]string{"SMISMEMBER", a.name}, acked...)...)
		if lost := len(acked) - strings.Count(reply, "#1"); lost > 0 {
			r.t.Errorf("%s: %d of %d acknowledged writes are lost", a.name, lost, len(acked))
		}
		if lost := a.printed("lost"); len(lost) > 0 {
			r.t.Errorf("%s did not read its own writes %v", a.name, lost)
		}
		messages := slices.Sorted(slices.Values(a.printed("message")))
		if twice := len(messages) - len(slices.Compact(messages)); twice > 0 {
			r.t.Errorf("%s received %d messages twice", a.name, twice)
		}
	}
}
