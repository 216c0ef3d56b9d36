// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/cluster/secret"
)

// endpointLines converts space-separated "Key=value" pairs to ccf lines for the auxiliary LTCP.
func endpointLines(words string) (text string) {
	for word := range strings.FieldsSeq(words) {
		text += "jcs.auxiliary.LTCP.attributes." + word + "\n"
	}
	return text
}

// discoveries holds the ccf lines with which three hosts find each other, by multicast or from a static list.
var discoveries = map[string]string{
	"multicast": "",
	"listed":    endpointLines("UdpDiscoveryEnabled=false TcpServers=10.0.0.1:7462,10.0.0.2:7462,10.0.0.3:7462"),
}

func (c *services) secretLine() string {
	return endpointLines("ClusterSecretFile=" + secretFile(c.T, secret.New()))
}

func TestStartWithRejectedMembers(t *testing.T) {
	for way, discovery := range discoveries {
		for _, secrets := range []string{"one,another", "one,none", "none,one"} {
			t.Run(way+"/"+secrets, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newServices(t)
					c.Net.Host(hostAddr(3))
					lines := map[string]string{"one": c.secretLine(), "another": c.secretLine()}
					running, starting, _ := strings.Cut(secrets, ",")
					file := regionLines("Mode=replicate") + discovery
					c.run("1/web", file+lines[running])
					c.run("2/web", file+lines[running])
					time.Sleep(time.Minute + 3*time.Second) // announcements are rare by now
					n := c.run("3/web", file+lines[starting])
					for _, wait := range []time.Duration{1100 * time.Millisecond, 25 * time.Second} {
						time.Sleep(wait)
						if err := n.Ready(); err == nil || !strings.Contains(err.Error(), "isolated from hosts") || !strings.Contains(err.Error(), "neighbour 10.0.0.1") {
							t.Errorf("ready: %v, want an error about isolation from 10.0.0.1", err)
						}
						if one, two := c.nodes["1/web"].Ready(), c.nodes["2/web"].Ready(); one != nil || two != nil {
							t.Errorf("the running members: %v, %v", one, two)
						}
					}
					for _, wait := range []time.Duration{5 * time.Second, time.Minute} {
						time.Sleep(wait)
						if st := n.Mesh(); n.Ready() != nil || st.Complete || !strings.Contains(fmt.Sprint(st.Missing), "isolated from hosts") {
							t.Errorf("later: ready %v, missing %v", n.Ready(), st.Missing)
						}
					}
				})
			})
		}
	}
}

func TestStrangerLeavesRunningNodeReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServices(t)
		file := regionLines("Mode=replicate")
		n := c.run("1/web", file+c.secretLine())
		if err := n.WaitReady(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.run("2/web", file)
		for range 400 {
			time.Sleep(100 * time.Millisecond)
			if err := n.Ready(); err != nil {
				t.Fatal(err)
			}
		}
		sent := n.Status().Endpoints[0].Counters["packets_sent"]
		if n.Mesh().Complete || sent > 60 {
			t.Errorf("with a rejected neighbour: complete %v, %d packets sent, want false and at most 60", n.Mesh().Complete, sent)
		}
		c.nodes["2/web"].Close()
		time.Sleep(time.Second)
		if st := n.Mesh(); !st.Complete {
			t.Errorf("missing links after the neighbour stopped = %v, want none", st.Missing)
		}
	})
}

func TestStrangerIsForgottenOnceItLinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServices(t)
		file := regionLines("Mode=replicate")
		ours := file + c.secretLine()
		n := c.run("1/web", ours)
		c.run("2/web", file+c.secretLine())
		c.run("3/web", file+c.secretLine())
		time.Sleep(5 * time.Second)
		c.nodes["2/web"].Close()
		c.run("2/web", ours)
		time.Sleep(2 * time.Second)
		if got := strangers(n); strings.Contains(got, "10.0.0.2") || !strings.Contains(got, "10.0.0.3") {
			t.Errorf("refused: %q", got)
		}
	})
}

func TestOtherClusterHoldsNoNodeBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServices(t)
		for i, lines := range []string{c.secretLine(), "", c.secretLine()} {
			c.run(fmt.Sprint(i+1, "/web"), regionLines("Mode=replicate")+endpointLines(fmt.Sprint("ClusterName=c", i))+lines)
		}
		unnamed := c.run("4/web", regionLines("Mode=replicate"))
		time.Sleep(1500 * time.Millisecond)
		for name, n := range c.nodes {
			if n.Ready() != nil || !n.Mesh().Complete || (strangers(n) != "") != (n == unnamed) {
				t.Errorf("%s: ready %v, missing %v, refused %q", name, n.Ready(), n.Mesh().Missing, strangers(n))
			}
		}
	})
}

// Adding a cluster secret host by host, as docs/jcs/security.md describes, loses no data and locks out
// nodes without the secret.
func TestSecretIsAddedHostByHost(t *testing.T) {
	for way, discovery := range discoveries {
		t.Run(way, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newServices(t)
				hosts := []string{"1/web", "2/web", "3/web"}
				plain := regionLines("Mode=replicate Acks=linked") + discovery
				secured := plain + c.secretLine()
				for _, name := range hosts {
					c.run(name, plain)
				}
				c.wait(3)
				written := 0
				round := func(file string, open ...string) {
					for i, name := range hosts {
						n := c.run(name, file)
						c.wait(3)
						if err := n.WaitReady(t.Context()); err != nil {
							t.Fatal(err)
						}
						for key := range written {
							if got := c.get(name, "R", fmt.Sprint(key)); got != "v" {
								t.Fatalf("%s lacks key %d", name, key)
							}
						}
						c.put(name, "R", fmt.Sprint(written), "v")
						written++
						got := n.Status().Endpoints[0].Security.Open
						if !strings.HasSuffix(got, open[i]) || (got == "") != (open[i] == "") || strangers(n) != "" {
							t.Errorf("%s: %q, want %q; refused %q", name, got, open[i], strangers(n))
						}
					}
				}
				round(secured+endpointLines("AllowUnauthenticatedPeers=true"), "yet: h2/web, h3/web", "yet: h3/web", "host by host")
				round(secured, "", "", "")

				n := c.run("3/web", plain)
				time.Sleep(time.Minute)
				if st := n.Mesh(); st.Present != 0 || c.get("3/web", "R", "0") != "" {
					t.Errorf("a node without the secret has %d links", st.Present)
				}
			})
		})
	}
}

func TestOptionalSecretRejectsAnotherSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServices(t)
		file := regionLines("Mode=replicate") + discoveries["listed"] + endpointLines("AllowUnauthenticatedPeers=true")
		n := c.run("1/web", file+c.secretLine())
		c.run("2/web", file+c.secretLine())
		time.Sleep(10 * time.Second)
		if st := n.Mesh(); st.Present != 0 || !strings.Contains(strangers(n), "another secret") {
			t.Errorf("%d links; refused %q", st.Present, strangers(n))
		}
	})
}
