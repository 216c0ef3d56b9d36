// SPDX-License-Identifier: Apache-2.0

package pipelines

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/respconn"
)

// Check runs the scenario of a seed with and without its fault, in virtual time, and compares the results.
func Check(t *testing.T, seed uint64) {
	s := newScenario(seed)
	t.Logf("%s, with %s", s.topology.name, s.fault.name)
	var want, got result
	cluster.Run(t, cluster.Options{Hosts: 1}, func(c *cluster.Cluster) { want = s.run(c, false) })
	cluster.Run(t, s.topology.options, func(c *cluster.Cluster) { got = s.run(c, true) })

	for i, script := range s.scripts {
		if at := firstDifference(got.replies[i], want.replies[i]); at >= 0 {
			t.Errorf("client %s: replies from number %d on = %.60q, want %.60q; the pipelines were %.70q",
				script.prefix, at+1, got.replies[i][at:], want.replies[i][at:], script.pipelines)
		}
	}
	for host, keys := range got.keys {
		if at := firstDifference(keys, want.keys[1]); at >= 0 {
			t.Errorf("h%d: first differing key = %.200q, want %.200q", host, keys[at:min(at+1, len(keys))], want.keys[1][at:min(at+1, len(want.keys[1]))])
		}
	}
	for _, sub := range got.subscribers {
		control := want.subscribers[slices.IndexFunc(want.subscribers, func(o *subscriber) bool { return o.pattern == sub.pattern })]
		for _, script := range s.scripts {
			received, all := sub.received[script.prefix], control.received[script.prefix]
			if !slices.Equal(received, all) && !(sub.closed && isSubsequence(received, all)) {
				t.Errorf("subscriber to %s on h%d (disconnected: %t) received %q, want %q", sub.pattern, sub.host, sub.closed, received, all)
			}
		}
	}
}

// firstDifference returns the first index at which two lists differ, or -1 if they are equal.
func firstDifference(a, b []string) int {
	for i := range max(len(a), len(b)) {
		if i == min(len(a), len(b)) || a[i] != b[i] {
			return i
		}
	}
	return -1
}

func isSubsequence(part, all []string) bool {
	for _, s := range all {
		if len(part) > 0 && part[0] == s {
			part = part[1:]
		}
	}
	return len(part) == 0
}

// A result is what the clients of one run have seen.
type result struct {
	replies     [][]string       // for each script
	keys        map[int][]string // the final keys with their values, for each host
	subscribers []*subscriber
}

// run runs the scripts. Without the fault, all clients connect to host 1.
func (s *scenario) run(c *cluster.Cluster, withFault bool) result {
	admin, hosts := c.Client(1), []int{1}
	for _, q := range users {
		admin.Expect("OK", q...)
	}
	admin.Run("CONFIG SET notify-keyspace-events KA", "SET queue-owner nobody", "RPUSH abandoned-jobs job")
	if withFault {
		hosts = slices.DeleteFunc(slices.Clone(s.topology.serving), func(host int) bool { return s.fault.fatal && host == s.fault.host })
	}
	r := result{replies: make([][]string, len(s.scripts)), keys: map[int][]string{}}
	var clients, subscribers sync.WaitGroup
	for _, host := range hosts {
		c.Client(host).Run("SELECT 1", "DEL none", "SELECT 2", "DEL none")
		for _, pattern := range []string{"h*news", "__keyspace@*"} {
			sub := &subscriber{host: host, pattern: pattern, conn: c.Client(host), received: map[string][]string{}}
			sub.conn.Run("PSUBSCRIBE " + pattern)
			subscribers.Go(sub.listen)
			r.subscribers = append(r.subscribers, sub)
		}
	}
	time.Sleep(3 * time.Second) // A host that has just started still keeps its predecessor's promise.

	for i, script := range s.scripts {
		conn := c.Client(min(script.host, hosts[len(hosts)-1]))
		clients.Go(func() { script.send(conn) })
		clients.Go(func() { r.replies[i] = readAll(conn) })
	}
	time.Sleep(faultDelay)
	if withFault {
		quitter, other := c.Client(hosts[0]), c.Client(hosts[len(hosts)-1])
		if s.fault.host == 1 && !s.fault.fatal {
			clients.Go(func() { abandonRequests(quitter, other) })
		}
		s.fault.inject(c, s.fault.host)
	}
	clients.Wait()
	time.Sleep(5 * time.Second)

	for _, sub := range r.subscribers {
		sub.conn.Write(encode(requests("PING"))) // fails if the subscriber has been disconnected
	}
	subscribers.Wait()
	for _, host := range hosts {
		r.keys[host] = readKeys(c.Client(host))
	}
	return r
}

func (s script) send(conn *respconn.Conn) {
	for i, pipeline := range s.pipelines {
		time.Sleep(s.pauses[i])
		conn.Write(encode(pipeline)) // A closed connection shows in the replies.
	}
}

// readAll returns the replies up to the end of the connection.
func readAll(conn *respconn.Conn) (replies []string) {
	for {
		reply, err := respconn.Read(conn.In)
		if err != nil {
			return replies
		}
		replies = append(replies, string(reply.Type)+withoutID(reply).String())
	}
}

// withoutID removes the client's ID from the replies of HELLO.
func withoutID(r respconn.Reply) respconn.Reply {
	for i := range r.Items {
		r.Items[i] = withoutID(r.Items[i])
		if i > 0 && r.Items[i-1].Text == "id" {
			r.Items[i].Text = ""
		}
	}
	return r
}

// abandonRequests sends writes to a primary that is cut off, and hangs up. They must never run, so the keys
// keep the values that they have in the run without a fault.
func abandonRequests(quitter, other *respconn.Conn) {
	time.Sleep(2 * deafTime)
	quitter.Write(encode(requests("SET queue-owner gone", "BRPOP abandoned-jobs 0")))
	time.Sleep(300 * time.Millisecond)
	quitter.Close()
	if got := other.Try("SET queue-owner nobody"); got != "OK" {
		other.T.Errorf("SET on another host during the fault = %q, want OK", got)
	}
}

// readKeys returns all keys with their values, sorted.
func readKeys(conn *respconn.Conn) []string {
	reads := map[string][]string{"string": {"GET"}, "list": {"LRANGE", "0", "-1"}, "hash": {"HMGET", "f", "g"}, "zset": {"ZRANGE", "0", "-1"}}
	found := map[string]bool{}
	for db := range 3 {
		conn.Expect("OK", "SELECT", strconv.Itoa(db))
		conn.Send("KEYS", "*")
		for _, key := range conn.Reply().Items {
			read := reads[conn.Do("TYPE", key.Text)]
			found[fmt.Sprint(db, " ", key.Text, " ", conn.Do(slices.Insert(slices.Clone(read), 1, key.Text)...))] = true
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// A subscriber collects the messages that match a pattern.
type subscriber struct {
	host     int
	pattern  string
	conn     *respconn.Conn
	received map[string][]string // by the key prefix of the client that has caused them
	closed   bool                // the host has closed the connection
}

// listen reads until the reply to a PING, or the end of the connection.
func (s *subscriber) listen() {
	for {
		m, err := respconn.Read(s.conn.In)
		if s.closed = err != nil; s.closed || len(m.Items) != 4 {
			return
		}
		channel := m.Items[2].Text
		name := channel
		if _, key, isEvent := strings.Cut(channel, "__:"); isEvent {
			name = key
		}
		client, _, _ := strings.Cut(name, ":")
		// The events of different databases are handled independently, so only their order within a database counts.
		s.received[client+":"] = append(s.received[client+":"], channel+" "+m.Items[3].Text)
		slices.SortStableFunc(s.received[client+":"], func(a, b string) int { return strings.Compare(databaseOf(a), databaseOf(b)) })
	}
}

func databaseOf(event string) string {
	prefix, _, isEvent := strings.Cut(event, "__:")
	if !isEvent {
		return ""
	}
	return prefix
}
