// SPDX-License-Identifier: Apache-2.0

package formats

import (
	"context"
	"encoding/hex"
	"io"
	"math"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/cluster"
	"lateral/internal/transfer/archive/archiveclient"
	"lateral/internal/transfer/respclient"
)

// A node without peers loads its disk tiers and its persistent regions.
func TestSingleNode(t *testing.T) {
	eachRelease(t, "282077b", "single", func(s *scenario) {
		regions := []string{"Swapped", "Spilled", "Logged"}
		if s.since("c582e3b") {
			regions = append(regions, "Local", "Replicated")
		}
		s.openTwice(func() {
			for db, region := range regions {
				object := canonicalObject
				if region == "Local" { // a database, which uses every key unchanged
					object = objectAsWritten
				}
				s.expectKeys(1, db, object, text("tagged", "v"))
				reply, err := s.Nodes[1].Do(context.Background(), cache.Command{Op: cache.Get, Region: region, Key: "tagged"})
				s.check(err)
				if !reply.Found {
					continue // expectKeys has reported it
				}
				if tags := cache.SplitTags(reply.Element.Attr.Tags); len(tags) != 1 || tags[0] != "t" {
					s.T.Errorf("the tags in %s = %q, want t", region, tags)
				}
			}
		})
	})
}

// An exact and a replicated region load their files after both hosts have crashed.
func TestCrashedRegions(t *testing.T) {
	eachRelease(t, "c582e3b", "mesh", func(s *scenario) {
		s.openTwice(func() {
			for _, host := range s.hosts {
				s.expectKeys(host, 0, groupKeys...)
				s.expectKeys(host, 1)
			}
		})
	})
}

// A member of an exact region waits for the other members that its files list.
func TestMembersOfExactRegion(t *testing.T) {
	eachRelease(t, "513e499", "mesh", func(s *scenario) {
		s.Start(1)
		time.Sleep(time.Minute)
		want := "h2/lateral"
		if s.since("e2c1e59c") { // the region is a database, whose members are hosts
			want = "waiting for h2"
		}
		if reply := s.Client(1).Do("SET", "k", "v"); !strings.Contains(reply, want) {
			s.T.Errorf("SET on h1 alone = %s, want an error with %q", reply, want)
		}
		s.Boot(2)
		s.Client(1).Until("OK", "SET", "k", "v")
	})
}

// The default cluster keeps its keys, hosts, secret, settings, users, libraries and restore points.
func TestDefaultCluster(t *testing.T) {
	for _, name := range []string{"stopped", "crashed"} {
		t.Run(name, func(t *testing.T) {
			eachRelease(t, "c582e3b", name, func(s *scenario) {
				s.openTwice(func() {
					s.AwaitPrimary() // needs the rotated secret, which only h2 has in its configuration
					for _, host := range []int{1, 2} {
						s.expectKeys(host, 0, groupKeys...)
						s.expectKeys(host, 1, groupKeys...)
						s.expectSharedState(host)
					}
				})
			})
		})
	}
}

// A host that starts alone knows the other hosts from its view, and does not serve without them.
func TestView(t *testing.T) {
	eachRelease(t, "7ef80dee", "stopped", func(s *scenario) {
		s.Start(2)
		time.Sleep(10 * time.Second)
		if order := s.Nodes[2].Status().Order; len(order.Hosts) != 3 || s.Nodes[2].Ready() == nil {
			s.T.Errorf("h2 alone has the status %+v and the readiness %v, want it to list three hosts and wait", order, s.Nodes[2].Ready())
		}
	})
}

// Hosts find each other through their peer files when multicast does not work.
func TestPeerFiles(t *testing.T) {
	eachRelease(t, "5c49f551", "mesh", func(s *scenario) {
		s.Named = 1 // turns multicast off, and adds no address because the hosts are uninvited
		s.Boot(s.hosts...)
		s.expectKeys(2, 0, groupKeys...)
	})
}

func (s *scenario) expectSharedState(host int) {
	s.T.Helper()
	if !s.since("7ef80dee") {
		return
	}
	conn := s.Client(host)
	conn.Expect("[maxmemory-policy volatile-ttl]", "CONFIG", "GET", "maxmemory-policy")
	if s.since("a7161a0a") {
		conn.Expect("#42", "FCALL", "answer", "0")
	}
	conn.Expect("OK", "AUTH", "shop", "shop-password")
	conn.Expect("older", "GET", "string")
	if reply := conn.Do("GET", "counter"); !strings.HasPrefix(reply, "-NOPERM") {
		s.T.Errorf("GET of another key as the user shop = %s, want NOPERM", reply)
	}
	s.expectRestorePoint(host, "flush", "\x07flushed\x01v")
	s.expectRestorePoint(host, "manual", "\x06string\x03old")
}

// expectRestorePoint checks that one restore point's name begins with prefix, and that the RDB file
// which "lateral restore" makes of it contains an encoded key and value.
func (s *scenario) expectRestorePoint(host int, prefix, encoded string) {
	s.T.Helper()
	conn, err := s.Dial(context.Background(), host, cluster.TrustedPort)
	s.check(err)
	defer conn.Close()
	client := &archiveclient.Client{Conn: respclient.New(conn, 0), PassBytes: 1 << 20, Progress: func(string) {}, Note: func(string) {}}
	all, _, err := client.List()
	s.check(err)
	matches, _ := archiveclient.Match(all, prefix)
	if len(matches) != 1 {
		s.T.Fatalf("h%d lists the restore points %+v, want one %s", host, all, prefix)
	}
	file, err := client.Open(context.Background(), &matches[0])
	s.check(err)
	defer file.Close()
	content, err := io.ReadAll(io.NewSectionReader(file, 0, math.MaxInt64))
	s.check(err)
	if !strings.Contains(string(content), encoded) {
		s.T.Errorf("the restore point %s lacks %q", matches[0].Name, encoded)
	}
}

// The keys in a backing tier stay readable, and writes that had not reached the tier are recovered from
// either host's files.
func TestBackingTier(t *testing.T) {
	const valkeyHost = 9
	for name, host := range map[string]int{"primary": 1, "replica": 2} {
		t.Run(name, func(t *testing.T) {
			eachRelease(t, "7ef80dee", "tier", func(s *scenario) {
				valkey, _ := s.StartTier(valkeyHost, 1)
				conn := s.Client(valkeyHost)
				for line := range strings.Lines(s.read(valkeyHost, "hashes")) {
					request := []string{"HSET"}
					for word := range strings.SplitSeq(strings.TrimSuffix(line, "\n"), " ") {
						decoded, err := hex.DecodeString(word)
						s.check(err)
						request = append(request, string(decoded))
					}
					conn.Expect("#1", request...)
				}

				// The unsent writes have to survive a restart while Valkey is still down.
				valkey.SetDown(0, true)
				s.Start(host)
				time.Sleep(5 * time.Second)
				s.Stop(host)
				valkey.SetDown(0, false)

				// The other host is lost, so that this host's files are the only source.
				s.Start(host)
				time.Sleep(5 * time.Second)
				_, err := s.Nodes[host].Takeover(context.Background(), true)
				s.check(err)
				s.AwaitReady(host)
				s.expectKeys(host, 0, tierKeys()...)
				time.Sleep(10 * time.Second)
				s.expectKeys(host, 0, tierKeys()...)
				if got := valkey.Values("lateral:RespDB0:unsent"); len(got) != 1 || got[0] != "v" {
					s.T.Errorf("Valkey has the values %q of the key unsent, want v", got)
				}
				s.expectNothingRejected(host)
			})
		})
	}
}
