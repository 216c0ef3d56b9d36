// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

// A comparison sends the same requests to Valkey and to Lateral.
type comparison struct {
	t *testing.T
	mode
	dialValkey, dialLateral func() *respconn.Conn
	seen                    map[string]bool // the reasons of the differences that have occurred
}

// unexplained returns the differences between Valkey's and Lateral's replies that c.differences does not
// list as deliberate.
func (c *comparison) unexplained(request string, valkey, lateral shape) (found []string) {
	for server, facts := range map[string][]string{"Valkey": valkey.without(lateral), "Lateral": lateral.without(valkey)} {
		for _, fact := range facts {
			text := fmt.Sprintf("%s: only %s has %s", request, server, fact)
			i := slices.IndexFunc(c.differences, func(d difference) bool { return regexp.MustCompile(d.pattern).MatchString(text) })
			if i < 0 {
				found = append(found, text)
			} else {
				c.seen[c.differences[i].reason] = true
			}
		}
	}
	return found
}

// await repeats a comparison until it finds no difference, because the servers notice an event at different times.
func (c *comparison) await(state string, compare func() []string) {
	found := compare()
	pace := time.NewTicker(time.Second)
	defer pace.Stop()
	for deadline := time.Now().Add(time.Minute); len(found) > 0 && time.Now().Before(deadline); found = compare() {
		<-pace.C
	}
	if len(found) > 0 {
		c.t.Errorf("%s:\n%s", state, strings.Join(found, "\n"))
	}
}

// compareReplies compares all requests in both protocols, once Valkey's reply to probe matches a pattern.
func (c *comparison) compareReplies(state, probe, pattern string) {
	conn := c.dialValkey()
	eventually(c.t, func() error {
		if got := conn.Words(probe); !regexp.MustCompile(pattern).MatchString(got) {
			return fmt.Errorf("%s: Valkey's %s = %s, want %s", state, probe, got, pattern)
		}
		return nil
	})
	c.await(state, func() (found []string) {
		for _, hello := range []string{"hello 2", "hello 3"} {
			valkey, lateral := c.dialValkey(), c.dialLateral()
			for _, request := range append([]string{hello}, splitList(c.requests)...) {
				found = append(found, c.unexplained(request, askForShape(valkey, request), askForShape(lateral, request))...)
			}
			valkey.Close()
			lateral.Close()
		}
		return found
	})
}

func askForShape(conn *respconn.Conn, request string) shape {
	if strings.Contains(request, "MYID") {
		request = strings.ReplaceAll(request, "MYID", conn.Words("cluster myid"))
	}
	words := strings.Fields(request)
	conn.Send(words...)
	if strings.HasSuffix(words[0], "subscribe") { // The server sends one confirmation per channel. Skip all but the last.
		for range len(words) - 2 {
			conn.Reply()
		}
	}
	return shapeOf(request, conn.Reply())
}

// compareEvents compares the events that two subscribers have received since the previous call. It waits
// for the events in last, so that Valkey has finished.
func (c *comparison) compareEvents(state string, valkey, lateral *respconn.Conn, last ...string) {
	events := map[*respconn.Conn]shape{valkey: {}, lateral: {}}
	c.await(state, func() (found []string) {
		for conn, received := range events {
			conn.Send("PING")
			for r := conn.Reply(); r.Items[0].Text == "pmessage"; r = conn.Reply() {
				received[r.Items[2].Text+" "+generalize(r.Items[3].Text)] = true
			}
		}
		for _, event := range last {
			if !strings.Contains(fmt.Sprint(events[valkey]), event) {
				found = append(found, "Valkey has not sent "+event)
			}
		}
		return append(found, c.unexplained("events", events[valkey], events[lateral])...)
	})
}

// checkCoverage requires each of Valkey's commands with a prefix to be either compared or refused, and
// each listed difference to have occurred.
func (c *comparison) checkCoverage(prefix string) {
	valkey, lateral, listed := c.dialValkey(), c.dialLateral(), splitList(c.requests)
	for reason, requests := range c.refused {
		for _, request := range splitList(requests) {
			listed = append(listed, request)
			if got := lateral.Words(request); !strings.HasPrefix(got, "-ERR unknown") {
				c.t.Errorf("%s = %s, want a refusal: %s", request, got, reason)
			}
		}
	}
	valkey.Send("COMMAND", "LIST")
	for _, command := range valkey.Reply().Items {
		name := strings.ReplaceAll(command.Text, "|", " ") + " "
		isListed := slices.ContainsFunc(listed, func(request string) bool { return strings.HasPrefix(request+" ", name) })
		if strings.HasPrefix(name, prefix) && !isListed {
			c.t.Errorf("%sis neither compared nor listed as refused", name)
		}
	}
	for _, d := range c.differences {
		if !c.seen[d.reason] {
			c.t.Errorf("the difference %s did not occur", d.pattern)
		}
	}
}

func splitList(text string) []string { return regexp.MustCompile(`,\s+`).Split(text, -1) }

// Lateral's Sentinel port must match Valkey's replies and events, apart from the listed differences. Two
// hosts and a witness stand in for a master, a replica and three Sentinels. The client runs on the first
// host and queries the witness.
func TestSentinelMatchesValkey(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	master, replica, sentinels := redistest.Valkey9.Sentinel(t, 3)
	for _, s := range sentinels {
		s.CLI("SENTINEL", "SET", "mymaster", "down-after-milliseconds", "4000", "failover-timeout", "8000")
	}
	hosts := startFailoverCluster(t, true).Hosts
	// With its default of half a second, only Lateral would report a host that a busy machine has paused.
	hosts[0].Type("lateral config set down-after 4s")
	c := &comparison{t: t, mode: sentinelMode, seen: map[string]bool{},
		dialValkey:  func() *respconn.Conn { return respconn.Dial(t, sentinels[2].Addr()) },
		dialLateral: func() *respconn.Conn { return dialFrom(t, hosts[0], hosts[2].Addr.String()+":"+viaSentinel) }}
	const probe, up, down = "sentinel replicas mymaster", "flags slave .* master-link-status ok", "flags s_down"
	c.compareReplies("all are up", probe, up)
	valkey, lateral := c.dialValkey(), c.dialLateral()
	valkey.Run("PSUBSCRIBE *")
	lateral.Run("PSUBSCRIBE *")

	for _, role := range []string{"replica", "master"} {
		server, sentinel, host := replica, sentinels[1], hosts[1]
		if role == "master" {
			server, sentinel, host = master, sentinels[0], hosts[0]
		}
		server.Kill()
		sentinel.Kill()
		host.Kill()
		c.compareReplies("the "+role+" is down", probe, down)
		c.compareEvents("the "+role+" is down", valkey, lateral, "+sdown slave", "+sdown sentinel")
		server.Start()
		sentinel.Start()
		host.Boot()
		c.compareReplies("the "+role+" is back", probe, up)
		// Lateral makes the client's own host the master again, which Valkey does only on request.
		last := "-sdown slave"
		if role == "master" {
			c.dialValkey().Until("OK", "SENTINEL", "FAILOVER", "mymaster")
			last = "+switch-master"
		}
		c.compareEvents("the "+role+" is back", valkey, lateral, "-sdown sentinel", last)
	}
	c.checkCoverage("")
}

// Lateral's Cluster port must reply like a Valkey Cluster of one master and one replica, apart from the
// listed differences. Such a Cluster cannot replace its master, so the test kills only the replica.
func TestClusterMatchesValkey(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	nodes := redistest.Valkey9.Cluster(t, 1, true, "--extended-redis-compatibility", "yes")
	nodes[0].CLI("SET", "k", "v") // Valkey lists a replica only after it has replicated something.
	hosts := startFailoverCluster(t, true).Hosts
	asked := 0
	c := &comparison{t: t, mode: clusterMode, seen: map[string]bool{},
		dialValkey: func() *respconn.Conn { return respconn.Dial(t, nodes[asked].Addr()) },
		dialLateral: func() *respconn.Conn {
			conn := dialFrom(t, hosts[0], hosts[asked].Addr.String()+":"+viaCluster)
			conn.Run("AUTH " + failoverPassword)
			return conn
		}}
	const probe, up, down = "cluster shards", "online.*online", "health fail"
	c.compareReplies("all are up", probe, up)
	nodes[1].Kill()
	hosts[1].Kill()
	c.compareReplies("the replica is down", probe, down)
	nodes[1].Start()
	hosts[1].Boot()
	c.compareReplies("the replica is back", probe, up)
	asked = 1
	c.compareReplies("the replica is asked", probe, up)
	c.checkCoverage("cluster ")
}
