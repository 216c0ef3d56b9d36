// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"lateral/internal/base/ccf"
	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/secret"
	"lateral/internal/ops/health"
	"lateral/internal/testutil/memfs"
)

// onPublicNetwork runs a test whose hosts count as separate machines, and have neither a secret nor a variable.
func onPublicNetwork(t *testing.T, test func(c *machines)) {
	t.Setenv("CONFIGURATION_DIRECTORY", t.TempDir())
	t.Setenv(ccf.SecretFileVariable, "")
	t.Setenv(ccf.AllowVariable, "")
	inBubble(t, func(s *services) {
		s.Net.Public = true
		test(&machines{s, map[int]*memfs.Disk{}})
	})
}

func (c *machines) needsSecret(name string) bool {
	return slices.ContainsFunc(c.problems(name), func(p health.Problem) bool { return p.Code == "secret-needed" })
}

// A node without a secret links with the nodes of its own machine only, whoever dials, and says what it lacks.
func TestNoLinkToAnotherMachineWithoutSecret(t *testing.T) {
	const open, silent = "AllowUnauthenticatedPeers=true", "UdpDiscoveryEnabled=false"
	for name, settings := range map[string][2][]string{
		"multicast":         {},
		"the other is open": {nil, {open}},
		"it dials":          {{silent, "TcpServers=10.0.0.2:57462"}, {silent, open}},
		"it is dialled":     {{silent}, {silent, open, "TcpServers=10.0.0.1:57462"}},
	} {
		t.Run(name, func(t *testing.T) {
			onPublicNetwork(t, func(c *machines) {
				c.boot(1, settings[0]...)
				c.ownAt(3, hostAddr(1), "TcpListenerPort=57461", silent, "TcpServers=127.0.0.1:57462")
				c.boot(2, settings[1]...)
				time.Sleep(time.Minute)
				if links := c.nodes["1"].Status().Endpoints[0].Links; len(links) != 1 || links[0].To.Host != "h3" {
					t.Errorf("links = %+v, want only the link with the node of the same machine", links)
				}
				if !c.needsSecret("1") {
					t.Errorf("problems = %+v, want secret-needed", c.problems("1"))
				}
				c.stop("2")
				time.Sleep(2 * time.Minute)
				if c.needsSecret("1") {
					t.Error("secret-needed is still reported after the other machine has left")
				}
			})
		})
	}
}

// A cluster without a secret gets one in two rounds of restarts, and stays linked after each restart.
func TestVariablesAddASecret(t *testing.T) {
	path := secretFile(t, secret.New())
	onPublicNetwork(t, func(c *machines) {
		c.T.Setenv(ccf.AllowVariable, "true")
		c.boot(1)
		c.boot(2)
		c.ready()
		c.put("1", "Rep", "k", "v")
		c.T.Setenv(ccf.SecretFileVariable, path)
		for _, allow := range []string{"true", "false"} {
			c.T.Setenv(ccf.AllowVariable, allow)
			for host := 1; host <= 2; host++ {
				c.stop(fmt.Sprint(host))
				c.boot(host)
				c.within(5*time.Second, 2)
				c.ready()
			}
		}
		c.expect("2", "Rep", "k", "v")
		if st := c.nodes["2"].Status().Endpoints[0].Security; len(st.Secrets) != 1 || st.Open != "" || st.Java != "" {
			t.Errorf("security = %+v, want one secret and no exception", st)
		}
	})
}

// A Java node on another machine is neither dialled nor served, unless the operator has chosen that.
func TestJavaOnAnotherMachineNeedsAChoice(t *testing.T) {
	for _, allowed := range []bool{false, true} {
		onPublicNetwork(t, func(c *machines) {
			c.T.Setenv(ccf.AllowVariable, fmt.Sprint(allowed))
			c.boot(1)
			java := c.Net.Host(hostAddr(2))
			group, err := java.Multicast(netip.MustParseAddrPort("224.0.0.1:6780"))
			if err != nil {
				t.Fatal(err)
			}
			defer group.Close()
			announcement, err := (&jcs.Packet{Gen: jcs.JCS133, Kind: jcs.Passive, Host: "10.0.0.2", Port: 57462, Requester: 7, Regions: []string{"Rep"}}).Encode(&jcs.Serializer{})
			if err != nil {
				t.Fatal(err)
			}
			time.AfterFunc(time.Second, func() { group.Send(announcement) })
			if dials := c.dials(2, 10*time.Second, ""); dials > 0 != allowed || c.needsSecret("1") == allowed {
				t.Errorf("allowed %v: %d dials of the Java node, and the problems %+v", allowed, dials, c.problems("1"))
			}
			conn, err := java.Dial(c.T.Context(), "10.0.0.1:57462")
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			conn.Write([]byte{0xac, 0xed, 0, 5}) // a Java object stream
			began := time.Now()
			conn.SetReadDeadline(began.Add(time.Minute))
			conn.Read(make([]byte, 1))
			if served := time.Since(began) > 2*time.Second; served != allowed {
				t.Errorf("the Java node is served: %v, want %v", served, allowed)
			}
		})
	}
}
