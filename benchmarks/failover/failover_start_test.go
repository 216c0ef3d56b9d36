// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package failover

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"lateral/benchmarks/internal/harness"
	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

// loadTimeout bounds the wait for a server that reads or copies all keys.
const loadTimeout = 10 * time.Minute

// TestFailoverOfStarts measures the seconds from the start of a server with many keys until the application on its
// host has read an old key and written a new one.
func TestFailoverOfStarts(t *testing.T) {
	lab.Long(t)
	keys := lab.Count(20_000, 10_000_000)
	rows := [][]string{{fmt.Sprint("start with ", keys, " keys")}, {"restart of the other host"}, {"`kill -9` of the primary"}, {"a new host"}}
	for _, kind := range slices.Concat(sites[:1], sites[len(sites)-1:]) {
		t.Run(kind.name, func(t *testing.T) {
			s := kind.start(t)
			fillSite(s, keys)
			s.replica.Stop()
			restarted := measureStart(s, s.replica, s.launch)
			s.primary.Kill()
			killed := measureStart(s, s.primary, s.launch)
			host, launch := s.grow()
			for i, cell := range []string{kind.name, restarted, killed, measureStart(s, host, launch)} {
				rows[i] = append(rows[i], cell)
			}
		})
	}
	fmt.Print("\n", harness.Table(rows))
}

// fillSite writes keys with 100-byte values and a TTL, and waits until the replica has them.
func fillSite(s *site, keys int) {
	const batch = 1000
	const script = "for i = ARGV[1], ARGV[1] + ARGV[2] - 1 do redis.call('set', 'key:' .. i, string.rep('v', 100), 'ex', 86400) end return 1"
	conn, err := s.dial(s.T.Context(), s.primary)
	if err != nil {
		s.T.Fatal(err)
	}
	client := respconn.New(s.T, conn)
	defer client.Close()
	for first := 0; first < keys; first += batch {
		client.SetDeadline(time.Now().Add(lab.MaxWait))
		client.Expect("#1", "EVAL", script, "0", fmt.Sprint(first), fmt.Sprint(batch))
	}
	client.SetDeadline(time.Now().Add(loadTimeout))
	client.Expect("#1", "WAIT", "1", "0")
}

// measureStart launches a server and returns a table cell with two times: until its application is
// served, and until the server has all the data.
func measureStart(s *site, h *process.Host, launch func(*process.Host)) string {
	app := &application{site: s, host: h}
	began := time.Now()
	launch(h)
	for app.try("EXISTS key:0") != "#1" || app.try("SET started 1") != "OK" {
		if time.Since(began) > loadTimeout {
			s.T.Fatalf("the application on %s is not served", h.Name)
		}
		time.Sleep(10 * time.Millisecond)
	}
	took := time.Since(began)
	lab.Eventually(s.T, loadTimeout, func() error { return s.hasCopy(h) })
	s.settle()
	cell := fmt.Sprintf("%.1f, copy after %.0f", took.Seconds(), time.Since(began).Seconds())
	s.T.Logf("%s: %s", h.Name, cell)
	return cell
}
