// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

// withWitness runs a test on the typical cluster: the primary 1, the replica 2 and the witness 3.
func withWitness(t *testing.T, test func(c *cluster.Cluster)) {
	cluster.Run(t, clustertest.WithSettings(3, map[int]string{3: "Witness=true"}), func(c *cluster.Cluster) {
		clustertest.ExpectPrimary(c, 1)
		test(c)
	})
}

func loadVersion(version int) []string {
	return []string{"FUNCTION", "LOAD", "REPLACE", versionedLibrary(version)}
}

// A change whose client has given up must not replace a newer change when a partition heals. The
// partition begins before the request, and after each hop of the change.
func TestAbandonedChangeNeverReplacesANewerOne(t *testing.T) {
	words := strings.Fields
	callVersion := words("FCALL_RO version 0")
	for name, change := range map[string]struct {
		abandoned   [][]string
		newer, read []string
		want        string
	}{
		"load":                  {[][]string{loadVersion(1)}, loadVersion(2), callVersion, "#2"},
		"load, then unchanged":  {[][]string{loadVersion(1)}, loadVersion(0), callVersion, "#0"},
		"flush":                 {[][]string{words("FUNCTION FLUSH")}, loadVersion(2), callVersion, "#2"},
		"flush, then unchanged": {[][]string{words("FUNCTION FLUSH")}, loadVersion(0), callVersion, "#0"},
		"new library, then flush": {[][]string{{"FUNCTION", "LOAD", "#!lua name=other\nredis.register_function('f', function() end)"}},
			words("FUNCTION FLUSH"), words("FUNCTION LIST"), "[]"},
		"load in a transaction": {[][]string{{"MULTI"}, loadVersion(1), {"EXEC"}}, loadVersion(0), callVersion, "#0"},
		"setting":               {[][]string{words("CONFIG SET timeout 1001")}, words("CONFIG SET timeout 1002"), words("CONFIG GET timeout"), "[timeout 1002]"},
		"setting in a transaction": {[][]string{{"MULTI"}, words("CONFIG SET timeout 1001"), {"EXEC"}},
			words("CONFIG SET timeout 1002"), words("CONFIG GET timeout"), "[timeout 1002]"},
		"user": {[][]string{words("ACL SETUSER shop on")}, words("ACL DELUSER shop"), words("ACL USERS"), "[default]"},
	} {
		for isolated := 1; isolated <= 2; isolated++ {
			for hops := -1; hops <= lab.Count(9, 16); hops++ {
				t.Run(fmt.Sprintf("%s/h%d/%d", name, isolated, hops), func(t *testing.T) {
					t.Parallel()
					withWitness(t, func(c *cluster.Cluster) {
						impatient, other := c.Client(isolated), c.Client(3-isolated)
						impatient.Expect("app", loadVersion(0)...)
						if hops < 0 {
							c.Isolate(isolated)
						}
						for _, request := range change.abandoned {
							impatient.Send(request...)
						}
						time.Sleep(time.Duration(hops)*cluster.Hop + cluster.Hop/2)
						c.Isolate(isolated)
						time.Sleep(time.Second)
						impatient.Close()
						if reply := other.Do(change.newer...); strings.HasPrefix(reply, "-") {
							t.Fatalf("%.40q = %s, want success", change.newer, reply)
						}
						c.Heal()
						c.AwaitReady(isolated)
						time.Sleep(10 * time.Second)
						c.Client(1).Expect(change.want, change.read...)
						c.Client(2).Expect(change.want, change.read...)
					})
				})
			}
		}
	}
}

// A client may close its connection without waiting for the reply, as nc does.
func TestChangeOfAClientThatDoesNotWaitTakesEffect(t *testing.T) {
	withWitness(t, func(c *cluster.Cluster) {
		for _, request := range [][]string{loadVersion(1), {"CONFIG", "SET", "timeout", "1001"}} {
			conn := c.Client(2)
			conn.Send(request...)
			conn.Close()
		}
		c.Client(1).Until("#1", "FCALL_RO", "version", "0")
		c.Client(1).Until("[timeout 1001]", "CONFIG", "GET", "timeout")
	})
}

func TestOneFaultyDiskDoesNotStopLibraries(t *testing.T) {
	for faulty := 1; faulty <= 3; faulty++ {
		for _, fault := range []string{"full", "hung"} {
			t.Run(fmt.Sprint("h", faulty, "/", fault), func(t *testing.T) {
				withWitness(t, func(c *cluster.Cluster) {
					isReported := func(want bool) func() error {
						return func() error {
							if why := c.Nodes[faulty].Status().Order.UnsavedSettings; (why != "") != want {
								return fmt.Errorf("unsaved settings = %q, want a reason: %t", why, want)
							}
							return nil
						}
					}
					disk := c.Disks[faulty]
					if fault == "full" {
						disk.SetFailure(syscall.ENOSPC)
					} else {
						disk.Hang()
					}
					for host := 1; host <= 2; host++ {
						c.Client(host).Expect("app", loadVersion(host)...)
						c.Client(3-host).Expect("app", loadVersion(host)...)
						c.Client(3-host).Expect(fmt.Sprint("#", host), "FCALL_RO", "version", "0")
					}
					lab.Eventually(t, time.Minute, isReported(true))
					disk.Repair()
					lab.Eventually(t, time.Minute, isReported(false))
				})
			})
		}
	}
}

// New code that no host with keys can store is refused, because a restart would lose it. An
// application with unchanged code still starts.
func TestLibraryNeedsOneDisk(t *testing.T) {
	for _, o := range []cluster.Options{{Hosts: 1}, clustertest.WithSettings(3, map[int]string{3: "Witness=true"})} {
		cluster.Run(t, o, func(c *cluster.Cluster) {
			hosts := cluster.UpTo(min(o.Hosts, 2))
			c.Client(1).Expect("app", loadVersion(1)...)
			for _, host := range hosts {
				c.Disks[host].SetFailure(syscall.ENOSPC)
			}
			for _, host := range hosts {
				expectReplyStart(c.Client(host), "-MISCONF nothing was changed", loadVersion(2)...)
				c.Client(host).Expect("app", loadVersion(1)...)
				c.Client(host).Expect("#1", "FCALL_RO", "version", "0")
			}
		})
	}
}

func TestUnchangedLibraryIsNotStoredAgain(t *testing.T) {
	withWitness(t, func(c *cluster.Cluster) {
		c.Client(1).Expect("app", loadVersion(1)...)
		stored := sharedStoreOf(c, 1).Entries()
		for host := 1; host <= 2; host++ {
			conn := c.Client(host)
			conn.Expect("app", loadVersion(1)...)
			conn.Expect("app", loadVersion(1)...)
			conn.Expect("-ERR Library 'app' already exists", "FUNCTION", "LOAD", versionedLibrary(1))
		}
		if got := sharedStoreOf(c, 1).Entries(); !slices.Equal(got, stored) {
			t.Errorf("entries after loading unchanged code = %v, want %v", got, stored)
		}
	})
}

func TestFullCacheAcceptsALibraryOnEveryHost(t *testing.T) {
	inFullCluster(t, false, func(c *cluster.Cluster) {
		isRefused := func(conn *respconn.Conn, i int) bool {
			return strings.HasPrefix(conn.Do("SET", fmt.Sprint("small", i), strings.Repeat("v", 1000)), "-OOM")
		}
		for conn, i := c.Client(1), 0; !isRefused(conn, i); i++ {
			if i == 10_000 {
				t.Fatal("the cache does not fill up")
			}
		}
		for host := 1; host <= 2; host++ {
			c.Client(host).Expect("app", loadVersion(host)...)
		}
	})
}
