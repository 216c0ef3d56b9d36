// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/memfs"
)

// reformsWithin is how long a cluster may take to form again without multicast.
const reformsWithin = 15 * time.Second

// machines runs one service on each host. Each host has a disk with a state directory, unless its entry in
// disks is nil.
type machines struct {
	*services
	disks map[int]*memfs.Disk
}

// onMachines runs a test with a complete cluster of hosts 1 to n.
func onMachines(t *testing.T, n int, test func(c *machines), more ...string) {
	t.Helper()
	inBubble(t, func(s *services) {
		c := &machines{s, map[int]*memfs.Disk{}}
		for _, host := range cluster.UpTo(n) {
			c.boot(host, more...)
		}
		c.within(time.Second, n)
		time.Sleep(2 * time.Second)
		test(c)
	})
}

func (c *machines) boot(host int, more ...string) { c.bootAs(fmt.Sprint("h", host), host, more...) }

func (c *machines) bootAs(name string, host int, more ...string) {
	c.T.Helper()
	c.bootAt(hostAddr(host), name, host, more...)
}

func (c *machines) bootAt(addr netip.Addr, name string, host int, more ...string) {
	c.T.Helper()
	if _, known := c.disks[host]; !known {
		c.disks[host] = memfs.New()
	}
	config := lateral.Config{Service: "s", Host: name, CCF: c.configuration(more...)}
	if c.disks[host] != nil {
		config.StateDir = "/state"
	}
	c.open(fmt.Sprint(host), cluster.Machine{Addr: addr, Disk: c.disks[host]}, config)
}

// dropMulticast makes the network lose all datagrams between different hosts.
func (c *machines) dropMulticast(loss float64) {
	for _, from := range cluster.UpTo(5) {
		for _, to := range cluster.UpTo(5) {
			if from != to {
				c.Net.SetLoss(hostAddr(from), hostAddr(to), loss)
			}
		}
	}
}

// problems returns what a node's own status makes lateral status fail for.
func (c *machines) problems(name string) []health.Problem {
	st := c.nodes[name].Status()
	return health.Evaluate(&st, health.ReportOf(&st, health.Reasons(&st))).Problems
}

func (c *machines) expectProblems(name string, want ...string) {
	c.T.Helper()
	var codes []string
	for _, p := range c.problems(name) {
		codes = append(codes, p.Code)
	}
	if !slices.Equal(codes, want) {
		c.T.Errorf("problems of node %s = %+v, want the codes %v", name, c.problems(name), want)
	}
}

func (c *machines) expectAlone(name string) {
	c.T.Helper()
	if st := c.nodes[name].Status().Endpoints[0]; len(st.Links) > 0 || len(st.Members) > 1 || len(st.Security.Strangers) > 0 {
		c.T.Errorf("node %s has the links %v, the members %v and the strangers %v, want none", name, st.Links, st.Members, st.Security.Strangers)
	}
	c.expectProblems(name)
}

// dials counts the connections that arrive at a host's port during a period, and closes them.
func (c *machines) dials(host int, period time.Duration, reply string) (n int) {
	c.T.Helper()
	ln, err := c.Net.Host(hostAddr(host)).Listen(57462)
	if err != nil {
		c.T.Fatal(err)
	}
	time.AfterFunc(period, func() { ln.Close() })
	for ; ; n++ {
		conn, err := ln.Accept()
		if err != nil {
			return n
		}
		conn.SetDeadline(time.Now().Add(time.Second))
		io.WriteString(conn, reply)
		conn.Read(make([]byte, 4096))
		conn.Close()
	}
}

const aSecret, anotherSecret = "ClusterSecret=6f1c0e9a4b7d2385c1e0f4a7b9d36c52e8017fa4d9b3c6e25a08f17d4c9b3e60", "ClusterSecret=a3d95b17e0c4682f7b1d9e35c80a46f2d71b5e93c0f8a2647e1d3b95c6f0a824"

func TestClusterFormsAgainWithoutMulticast(t *testing.T) {
	ends := map[string]func(c *machines, host int){
		"shutdown": func(c *machines, host int) { c.stop(fmt.Sprint(host)) },
		"crash":    func(c *machines, host int) { c.kill(fmt.Sprint(host)) },
		"power failure": func(c *machines, host int) {
			c.kill(fmt.Sprint(host))
			c.disks[host].PowerFail(rand.New(rand.NewPCG(1, 2)))
		},
	}
	for _, hosts := range []int{2, 4} {
		for how, end := range ends {
			for _, settings := range [][]string{nil, {aSecret}} {
				t.Run(fmt.Sprint(hosts, " hosts, ", how, ", secrets: ", len(settings)), func(t *testing.T) {
					onMachines(t, hosts, func(c *machines) {
						c.dropMulticast(1)
						all := cluster.UpTo(hosts)
						for i, restarted := range [][]int{{2}, all[hosts/2:], all, {1}} {
							for _, host := range restarted {
								end(c, host)
							}
							time.Sleep(time.Duration(i) * 2 * time.Minute) // shorter and longer than MemberTimeout
							for _, host := range restarted {
								c.boot(host, settings...)
							}
							c.within(reformsWithin, hosts)
							time.Sleep(10 * time.Second)
							for name := range c.nodes {
								if missing := c.nodes[name].Status().Endpoints[0].MissingPeers; len(missing) > 0 {
									t.Errorf("after a restart of %v, node %s misses %v", restarted, name, missing)
								}
							}
						}
					}, settings...)
				})
			}
		}
	}
}

// A restarted node waits for its remembered peers, so that it is not ready without their data.
func TestRestartedNodeLoadsFromRememberedPeer(t *testing.T) {
	onMachines(t, 2, func(c *machines) {
		c.put("1", "Rep", "k", "v")
		c.dropMulticast(1)
		c.Net.SetDelay(hostAddr(1), hostAddr(2), 200*time.Millisecond)
		c.stop("2")
		c.boot(2)
		c.ready()
		c.expect("2", "Rep", "k", "v")
	})
}

// A node without a usable state directory is found again by its peer, and remembers that peer in memory.
func TestPeersAreRememberedInMemory(t *testing.T) {
	full := memfs.New()
	full.SetFailure(syscall.ENOSPC)
	for _, disk := range []*memfs.Disk{nil, full} {
		inBubble(t, func(s *services) {
			c := &machines{s, map[int]*memfs.Disk{1: disk, 2: nil}}
			c.boot(1)
			c.boot(2)
			c.within(time.Second, 2)
			c.dropMulticast(1)
			c.stop("2")
			time.Sleep(time.Hour)
			c.boot(2)
			c.within(reformsWithin, 2)
			if warnings := strings.Count(c.procs["1"].Log(), "cannot store the remembered peers"); disk != nil && warnings != 1 {
				t.Errorf("%d warnings about the state directory, want 1", warnings)
			}
		})
	}
}

// A host whose file no longer puts it into the cluster is not pulled back, by itself or by its former peer.
func TestChangedFileKeepsClustersApart(t *testing.T) {
	for _, change := range []string{"UdpDiscoveryPort=6781", "UdpDiscoveryAddr=224.0.0.2", "ClusterName=staging", "UdpDiscoveryEnabled=false", "Interface=eth1", aSecret} {
		t.Run(change, func(t *testing.T) {
			onMachines(t, 2, func(c *machines) {
				c.dropMulticast(1)
				c.stop("2")
				c.boot(2, change)
				time.Sleep(10 * time.Minute)
				for _, name := range []string{"1", "2"} {
					if st := c.nodes[name].Status().Endpoints[0]; len(st.Links) > 0 {
						t.Errorf("node %s has the links %v, want none", name, st.Links)
					}
					c.expectProblems(name)
				}
			})
		})
	}
}

func TestCopiedStateDirectoryJoinsNothing(t *testing.T) {
	for _, name := range []string{"h3", "h2"} {
		onMachines(t, 2, func(c *machines) {
			c.dropMulticast(1)
			c.disks[3] = c.disks[2].Clone()
			if name == "h3" {
				c.stop("2")
			}
			c.bootAs(name, 3)
			time.Sleep(time.Minute)
			c.expectAlone("3")
		})
	}
}

// peersOfRelease is host 2's file as 5c49f551 wrote it.
const peersOfRelease = `{"cluster": "default", "group": "224.0.0.1:6780", "host": "h2", "ips": ["10.0.0.2"], "peers": [
	{"name": "h1/s.LTCP", "id": "3aecd3ef91dad6d3", "addrs": ["10.0.0.1:57462"], "state": "linked", "since": "2000-01-01T00:00:00Z", "heard": true}]}`

// A host that is moved or cloned into another network joins the cluster there, and does not connect it with its
// former cluster. Back in its own network, it finds its former peers again.
func TestMovedHostJoinsNoTwoClusters(t *testing.T) {
	staging := []netip.Addr{netip.MustParseAddr("10.0.1.2"), netip.MustParseAddr("10.0.1.3")}
	for _, ofRelease := range []bool{false, true} {
		onMachines(t, 2, func(c *machines) {
			for _, addr := range staging {
				c.Net.SetLoss(addr, hostAddr(1), 1)
				c.Net.SetLoss(hostAddr(1), addr, 1)
			}
			c.stop("2")
			if ofRelease {
				if err := vfs.ReplaceFile(c.disks[2].Mount(), "/state/s.LTCP.peers", []byte(peersOfRelease)); err != nil {
					t.Fatal(err)
				}
			}
			c.bootAt(staging[1], "h3", 3)
			c.bootAt(staging[0], "h2", 2)
			time.Sleep(time.Minute)
			c.expectAlone("1")
			if st := c.nodes["2"].Mesh(); st.Nodes != 2 {
				t.Errorf("the moved host counts %d nodes, want 2", st.Nodes)
			}
			c.expectProblems("2")
			c.stop("2")
			c.stop("1")
			delete(c.disks, 1) // only host 2 can bring the two together now
			c.dropMulticast(1)
			c.Net.SetLoss(hostAddr(2), staging[1], 1)
			c.Net.SetLoss(staging[1], hostAddr(2), 1)
			c.boot(1)
			c.boot(2)
			time.Sleep(time.Minute)
			c.expectAlone("3")
			c.stop("3")
			c.within(time.Second, 2)
		})
	}
}

// Two clusters that only a line of TcpServers has connected are apart again once the line is gone.
func TestListedPeerIsNotRecalled(t *testing.T) {
	onMachines(t, 1, func(c *machines) {
		c.dropMulticast(1)
		c.boot(2, "TcpServers=10.0.0.1:57462")
		c.within(5*time.Second, 2)
		time.Sleep(time.Second)
		c.stop("2")
		c.boot(2)
		time.Sleep(time.Minute)
		c.expectAlone("1")
		c.expectAlone("2")
	})
}

// A host that returns from a crash replaces its predecessor, whatever its name and address are.
func TestReturningHostReplacesItsPredecessor(t *testing.T) {
	for _, next := range []struct {
		name     string
		host     int
		settings []string
	}{{"h2", 3, nil}, {"renamed", 2, nil}, {"renamed", 3, nil}, {"renamed", 3, []string{"UdpDiscoveryEnabled=false", "TcpServers=10.0.0.1:57462"}}} {
		t.Run(fmt.Sprint(next), func(t *testing.T) {
			onMachines(t, 2, func(c *machines) {
				c.Net.Partition(hostAddr(1), hostAddr(2))
				c.kill("2")
				time.Sleep(20 * time.Second)
				if next.host == 2 {
					c.Net.HealAll()
				}
				c.disks[next.host] = c.disks[2]
				c.bootAs(next.name, next.host, next.settings...)
				time.Sleep(15 * time.Second)
				if silent := c.nodes["1"].Silent(); len(silent) > 0 {
					t.Errorf("unreachable peers = %v, want none", silent)
				}
				time.Sleep(4 * time.Minute)
				c.expectNoExpiry("1")
				c.expectProblems("1")
			}, next.settings...)
		})
	}
}

// A clone has the original's state directory, but does not replace an original that outlives the clone's start.
func TestCloneReplacesNoRunningHost(t *testing.T) {
	onMachines(t, 2, func(c *machines) {
		c.disks[3] = c.disks[2].Clone()
		c.boot(3)
		time.Sleep(time.Minute)
		c.Net.Partition(hostAddr(1), hostAddr(2))
		c.Net.Partition(hostAddr(3), hostAddr(2))
		time.Sleep(4 * time.Minute)
		c.expectAdviceToForget("1", "h2/s")
	})
}

func TestMissingPeerIsForgottenAfterATime(t *testing.T) {
	onMachines(t, 3, func(c *machines) {
		c.kill("3")
		time.Sleep(9 * time.Minute)
		c.expectProblems("1", "peer-missing")
		time.Sleep(2 * time.Minute)
		for _, name := range []string{"1", "2"} {
			c.expectNoExpiry(name)
			c.expectProblems(name)
		}
	}, "ForgetAfter=10m")
}

// A renamed host, or one with a new address, still finds its peers.
func TestHostChangesItsNameOrAddress(t *testing.T) {
	onMachines(t, 2, func(c *machines) {
		c.dropMulticast(1)
		c.stop("2")
		c.bootAs("renamed", 2)
		c.within(reformsWithin, 2)
		c.stop("2")
		c.disks[3] = c.disks[2]
		c.bootAs("renamed", 3)
		c.within(reformsWithin, 2)
	})
}

// Hosts that all get new names, or each other's addresses, still find each other. So does a host whose file
// now names the interface that it has always used.
func TestHostsChangeTogether(t *testing.T) {
	for name, boot := range map[string]func(c *machines){
		"names": func(c *machines) { c.bootAs("a", 1); c.bootAs("b", 2) },
		"addresses": func(c *machines) {
			c.disks[1], c.disks[2] = c.disks[2], c.disks[1]
			c.bootAs("h2", 1)
			c.bootAs("h1", 2)
		},
		"Interface": func(c *machines) { c.boot(1, "Interface=eth0"); c.boot(2) },
	} {
		t.Run(name, func(t *testing.T) {
			onMachines(t, 2, func(c *machines) {
				c.dropMulticast(1)
				c.stop("1")
				c.stop("2")
				boot(c)
				c.within(reformsWithin, 2)
			})
		})
	}
}

// Hosts that stop at the same moment report a partition that is there when they start.
func TestPartitionAfterStoppingTogether(t *testing.T) {
	onMachines(t, 2, func(c *machines) {
		c.Net.SetDelay(hostAddr(1), hostAddr(2), time.Millisecond)
		c.Net.SetDelay(hostAddr(2), hostAddr(1), time.Millisecond)
		var stopping sync.WaitGroup
		for _, n := range c.nodes {
			stopping.Go(func() { n.Close() })
		}
		stopping.Wait()
		c.Net.Partition(hostAddr(1), hostAddr(2))
		c.boot(1)
		c.boot(2)
		time.Sleep(5 * time.Second)
		c.expectProblems("1", "peer-missing")
		c.expectProblems("2", "peer-missing")
	})
}

// A damaged file is reported for as long as the node finds no other host.
func TestDamagedFileOfPeers(t *testing.T) {
	onMachines(t, 2, func(c *machines) {
		c.stop("2")
		c.stop("1")
		c.disks[1].Corrupt("/state/s.LTCP.peers", 0)
		c.boot(1)
		c.ready()
		c.expectProblems("1", "peers-unreadable")
		c.boot(2)
		c.within(time.Second, 2)
		c.expectProblems("1")
	})
}

// An unrelated node at a former peer's address notices nothing, even if it has the same files.
func TestUnrelatedNodeAtOldAddress(t *testing.T) {
	for name, settings := range map[string][2][]string{"same files": {}, "another cluster": {nil, {"ClusterName=other"}},
		"another secret": {{aSecret}, {anotherSecret}}, "a secret": {nil, {aSecret}}} {
		t.Run(name, func(t *testing.T) {
			onMachines(t, 2, func(c *machines) {
				c.dropMulticast(1)
				c.stop("1") // so it does not learn that host 2 leaves
				c.stop("2")
				delete(c.disks, 2)
				c.bootAs("stranger", 2, settings[1]...)
				c.boot(1, settings[0]...)
				time.Sleep(3 * time.Second)
				logs := c.procs["1"].Log() + c.procs["2"].Log()
				for range 20 {
					c.expectAlone("1")
					c.expectAlone("2")
					time.Sleep(10 * time.Second)
				}
				if now := c.procs["1"].Log() + c.procs["2"].Log(); now != logs || strings.Contains(now, "refused") {
					t.Errorf("the nodes have logged something about each other:\n%s", now)
				}
			}, settings[0]...)
		})
	}
}

func TestUnrelatedProgramIsDialledOnlyOnce(t *testing.T) {
	onMachines(t, 2, func(c *machines) {
		c.stop("2")
		if n := c.dials(2, time.Hour, "SSH-2.0-server\r\n"); n == 0 || n > 2 {
			t.Errorf("%d connections to another program, want 1 or 2", n)
		}
		c.expectAlone("1")
	})
}

// A peer that has left is no failure. It is dialled at a low rate, until it is forgotten on any node, or for a week.
func TestDepartedPeerIsForgotten(t *testing.T) {
	ways := map[string]func(c *machines){
		"by an operator": func(c *machines) {
			if gone, err := c.nodes["1"].Forget("h3"); err != nil || len(gone) != 1 {
				c.T.Errorf("Forget = %v, %v, want one peer", gone, err)
			}
			time.Sleep(time.Second)
		},
		"after a week": func(c *machines) {
			c.stop("1")
			c.stop("2")
			time.Sleep(7 * 24 * time.Hour)
			c.boot(1)
			c.boot(2)
		},
	}
	for name, forget := range ways {
		t.Run(name, func(t *testing.T) {
			onMachines(t, 3, func(c *machines) {
				c.stop("3")
				time.Sleep(11 * time.Minute)
				c.expectProblems("1")
				if silent := c.nodes["1"].Silent(); len(silent) > 0 {
					t.Errorf("unreachable peers = %v, want none", silent)
				}
				if n := c.dials(3, time.Minute, ""); n < 2*4 || n > 2*7 {
					t.Errorf("%d dials by two nodes in a minute, want one every 10 s or so from each", n)
				}
				forget(c)
				if n := c.dials(3, time.Minute, ""); n > 0 {
					t.Errorf("%d dials of a forgotten peer, want none", n)
				}
				if _, err := c.nodes["2"].Forget("h3"); !errors.Is(err, cache.ErrNoMember) {
					t.Errorf("Forget on the other node = %v, want ErrNoMember", err)
				}
			})
		})
	}
}

// A node learns from a peer that another peer has left while the node was down.
func TestPeerLeavesWhileNodeIsDown(t *testing.T) {
	onMachines(t, 3, func(c *machines) {
		c.stop("1")
		c.stop("3")
		c.Net.Partition(hostAddr(1), hostAddr(3)) // the machine is switched off
		time.Sleep(time.Minute)
		c.boot(1)
		c.ready()
		for range 30 {
			time.Sleep(time.Second)
			c.expectProblems("1")
		}
	})
}

func TestLostMulticastIsReported(t *testing.T) {
	onMachines(t, 2, func(c *machines) {
		c.dropMulticast(1)
		time.Sleep(40 * time.Second)
		c.expectProblems("1", "multicast-lost")
		c.stop("2")
		c.boot(2)
		c.ready()
		c.expectProblems("1", "multicast-lost")
		c.expectProblems("2", "multicast-lost")
		c.dropMulticast(0)
		time.Sleep(10 * time.Second)
		c.expectProblems("1")
		c.expectProblems("2")
	})
}

// A peer that announces itself rarely, or that was never found by multicast, causes no report.
func TestQuietPeerIsNotReported(t *testing.T) {
	onMachines(t, 1, func(c *machines) {
		c.boot(2, "AnnounceInterval=100s")
		c.Net.SetLoss(hostAddr(3), hostAddr(1), 1)
		c.boot(3, "TcpServers=10.0.0.1:57462")
		c.within(5*time.Second, 3)
		for range 100 {
			time.Sleep(3 * time.Second)
			c.expectProblems("1")
		}
	})
}

// expectLifetime checks that a node caches a value, but for no longer than lifetime.
func (c *machines) expectLifetime(name string, lifetime time.Duration) {
	c.T.Helper()
	for range 3 {
		time.Sleep(1300 * time.Millisecond)
		c.local(name, "Inv", "k", "v")
		time.Sleep(time.Second / 10)
		c.expect(name, "Inv", "k", "v")
		time.Sleep(lifetime - time.Second/10)
		c.expect(name, "Inv", "k", "")
	}
}

func (c *machines) expectAdviceToForget(name, peer string) {
	c.T.Helper()
	if !slices.ContainsFunc(c.problems(name), func(p health.Problem) bool { return strings.Contains(p.Remedy, "lateral forget "+peer) }) {
		c.T.Errorf("problems of node %s = %+v, want the command that forgets %s", name, c.problems(name), peer)
	}
}

func (c *machines) expectNoExpiry(name string) {
	c.T.Helper()
	c.local(name, "Inv", "k", "v")
	time.Sleep(time.Minute)
	c.expect(name, "Inv", "k", "v")
}

// The bound on stale values holds for as long as a partition lasts, even across a restart.
func TestLongPartitionBoundsStaleValues(t *testing.T) {
	for policy, lifetime := range map[string]time.Duration{"serve": 10 * time.Second, "drop": 10 * time.Second, "bypass": 5 * time.Second} {
		setting := attribute("Inv", "WhenLinkDown="+policy)
		onMachines(t, 2, func(c *machines) {
			c.Net.Partition(hostAddr(1), hostAddr(2))
			time.Sleep(time.Minute)
			c.expectAdviceToForget("1", "h2/s")
			time.Sleep(10 * time.Minute)
			for restarted := range 2 {
				for _, name := range []string{"1", "2"} {
					c.expectLifetime(name, lifetime)
					c.expectProblems(name, "peer-missing")
				}
				if restarted == 0 {
					c.stop("1")
					c.boot(1, setting)
					time.Sleep(5 * time.Second)
				}
			}
			c.expectAdviceToForget("1", "h2/s")
			c.heal()
			time.Sleep(settle)
			for _, name := range []string{"1", "2"} {
				c.expectNoExpiry(name)
				c.expectProblems(name)
			}
		}, setting)
	}
}

// Nodes on one side of a partition do not keep a stale value alive by fetching it from each other.
func TestPartitionedPeersDoNotRenewValues(t *testing.T) {
	onMachines(t, 3, func(c *machines) {
		c.Net.Partition(hostAddr(1), hostAddr(3))
		c.Net.Partition(hostAddr(2), hostAddr(3))
		time.Sleep(4 * time.Minute)
		c.local("1", "Inv", "k", "old")
		c.expect("2", "Inv", "k", "")
	}, "AllowGet=true", "PutOnlyMode=false")
}

// Forgetting a dead peer on one node restores normal caching on all nodes, also after they restart.
func TestForgetEndsTheExpiry(t *testing.T) {
	for _, restartsFirst := range []bool{false, true} {
		onMachines(t, 3, func(c *machines) {
			restartAll := func() {
				c.stop("1")
				c.stop("2")
				c.boot(1)
				c.boot(2)
				time.Sleep(5 * time.Second)
			}
			c.kill("3")
			time.Sleep(4 * time.Minute)
			if restartsFirst {
				restartAll()
			}
			c.expectLifetime("2", 10*time.Second)
			if silent := c.nodes["1"].Silent(); len(silent) != 1 {
				t.Errorf("unreachable peers = %v, want one", silent)
			}
			c.local("2", "Inv", "old", "v")
			if _, err := c.nodes["1"].Forget("h3/s"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(3 * time.Second)
			c.expect("2", "Inv", "old", "")
			for range 2 {
				for _, name := range []string{"1", "2"} {
					c.expectNoExpiry(name)
					c.expectProblems(name)
				}
				restartAll()
			}
		})
	}
}

func TestUndefinedAuxiliaryFailsStatus(t *testing.T) {
	for _, line := range []string{"jcs.region.Inv=LTPC", "jcs.region.Inv=LTCP # a comment", "jcs.region.Inv=LTCP,DC"} {
		onMachines(t, 1, func(c *machines) { c.expectProblems("1", "undefined-auxiliary") }, line)
	}
}
