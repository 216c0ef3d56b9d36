// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"fmt"
	"net"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

// startHAProxy runs the shipped configuration, with the addresses of the cluster.
func startHAProxy(c *process.Cluster, local *process.Host) *lab.Proc {
	t := c.T.(*testing.T)
	shipped, err := os.ReadFile("../../contrib/haproxy/haproxy.cfg")
	if err != nil {
		t.Fatal(err)
	}
	config := regexp.MustCompile(`(?m)^ +server web\d .*\n`).ReplaceAllString(string(shipped), "")
	for _, h := range c.Copies() {
		config += fmt.Sprintf("    server %s %s:6379\n", h.Name, h.Addr)
	}
	local.Write("haproxy.cfg", config)
	// -dW makes warnings fatal, and -db keeps HAProxy in the foreground.
	return local.Start(tool(t, "haproxy", "apt-get install haproxy"), "-dW", "-db", "-n", "100", "-f", local.Path("haproxy.cfg"))
}

// dialFrom connects from a host's machine, as soon as the port is open.
func dialFrom(t *testing.T, from *process.Host, addr string) *respconn.Conn {
	var conn net.Conn
	eventually(t, func() (err error) {
		from.Do(func() { conn, err = net.DialTimeout("tcp", addr, 10*time.Second) })
		return err
	})
	conn.SetDeadline(time.Now().Add(10 * time.Minute))
	return respconn.New(t, conn)
}

// A connection through HAProxy survives a password change, CLIENT PAUSE, a long script, the loss of the
// other host, and a brief freeze of the local primary.
func TestHAProxyKeepsConnections(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	c := startFailoverCluster(t, false)
	other := c.AwaitPrimary()
	own := c.After(other)
	haproxy := startHAProxy(c, own)
	conn := dialFrom(t, own, "127.0.0.1:"+viaHAProxy)
	expectServed := func(event string) {
		if got := conn.Try("SET k v"); got != "OK" {
			t.Fatalf("SET after %s = %q, want OK", event, got)
		}
	}
	conn.Run("AUTH "+failoverPassword, "ACL SETUSER default >battery-staple <"+failoverPassword, "CLIENT PAUSE 12000")
	expectServed("a password change and a pause")

	conn.Expect("#1", "EVAL", `redis.call('SET', 'k', 'v')
		local stop = redis.call('TIME')[1] + 12
		for i = 1, 1e8 do if redis.call('TIME')[1] + 0 >= stop then return 1 end end`, "0")
	expectServed("a long script")

	other.PowerOff()
	// A check that waited for its timeout would miss the takeover, and HAProxy would close the connection.
	haproxy.WaitLine("Server local/local is DOWN, reason: Layer7 invalid response", time.Minute)
	own.Lateral("takeover", "--yes")
	expectServed("a takeover")

	// If the other host served before HAProxy has noticed that the local host is back, the connection would move there.
	haproxy.WaitLine("Server local/local is UP", time.Minute)
	c.Lab.Heal()
	other.Boot()
	c.AwaitPrimary()
	own.Pause()
	awaitCheck(t, other, "UNAVAILABLE")
	own.Resume()
	expectServed("a freeze of the local primary")
}

func TestHAProxyLeavesAHostWithoutPrimaryAndReturns(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	c := startFailoverCluster(t, false)
	other := c.AwaitPrimary()
	own := c.After(other)
	startHAProxy(c, own)
	conn := dialFrom(t, own, "127.0.0.1:"+viaHAProxy)
	// Like an application, keep the connection until HAProxy closes it.
	awaitHost := func(ip string) {
		eventually(t, func() error {
			info := conn.Try("AUTH "+failoverPassword, "CLIENT INFO")
			if info == "" {
				conn = dialFrom(t, own, "127.0.0.1:"+viaHAProxy)
			}
			if !strings.Contains(info, "laddr="+ip+":") {
				return fmt.Errorf("CLIENT INFO = %q, want a connection to %s", info, ip)
			}
			return nil
		})
		conn.Run("SET k v")
	}
	awaitHost("127.0.0.1")
	linkRule := func(action string) {
		for _, end := range []string{"--sport", "--dport"} {
			for _, chain := range []string{"INPUT", "OUTPUT"} {
				own.Run("iptables", action, chain, "-p", "tcp", end, "7462", "-j", "DROP")
			}
		}
	}
	linkRule("-I")
	awaitHost(other.Addr.String())
	linkRule("-D")
	awaitHost("127.0.0.1")
}
