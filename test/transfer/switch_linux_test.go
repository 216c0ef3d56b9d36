// SPDX-License-Identifier: Apache-2.0

//go:build ci

package transfer

import (
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
)

// A move is a site on its way from Redis to two hosts of Lateral.
type move struct {
	*site
	hosts     []*service
	endpoints []*endpoint // of the hosts
	command   []string
	importing *process
}

func (m *move) startImport() {
	m.importing = m.hosts[0].run(m.command...)
	m.importing.await(caughtUp, 1)
}

// moveApplications moves the applications one at a time, and calls fault after a random one of them.
func (m *move) moveApplications(fault func()) {
	faultAt := rand.N(len(m.applications))
	m.t.Logf("the fault follows application %d", faultAt)
	for i, a := range m.applications {
		a.endpoint.Store(m.endpoints[i*len(m.endpoints)/len(m.applications)])
		if i == faultAt {
			fault()
		}
		m.awaitProgress()
	}
}

// finish switches to Lateral, and checks that the applications do not need the old servers any more.
func (m *move) finish(crashed bool, old ...*redistest.Server) {
	m.importing.interrupt().expect(0, "serve their own keys")
	if text := m.importing.String(); strings.Contains(text, "The source still has") {
		m.t.Errorf("all applications have moved, but the import reports direct clients:\n%s", text)
	}
	for _, server := range old {
		server.Kill()
	}
	m.awaitProgress()
	m.verify(dial(m.t, m.hosts[1].ownSocket()), crashed)
}

func (m *move) killImport() {
	m.importing.cmd.Process.Signal(syscall.SIGTERM)
	<-m.importing.ended
}

// expectSourceInCharge checks that an import which has ended leaves the applications working, and resumes it.
func (m *move) expectSourceInCharge() {
	m.awaitProgress()
	m.hosts[1].run("status").expect(1, "passed through", "--cancel")
	m.hosts[1].run("import", "--once", "--merge", m.command[1]).expect(2, "not finished")
	m.hosts[1].run("backup", filepath.Join(m.t.TempDir(), "stale.rdb")).expect(2, "not finished")
	m.startImport()
}

// The applications are moved from Redis with Sentinel as in docs/reference/leaving-sentinel.md.
func TestApplicationsMoveOneAtATime(t *testing.T) {
	for name, fault := range map[string]func(*move){
		"no fault": nil,
		"the import is killed": func(m *move) {
			m.killImport()
			m.expectSourceInCharge()
		},
		"the importing host is killed": func(m *move) {
			m.hosts[0].crash()
			m.importing.expect(2, "stays in charge")
			m.expectSourceInCharge()
		},
		"the other host is killed": func(m *move) { m.hosts[1].crash() },
	} {
		t.Run(name, func(t *testing.T) {
			master, _, sentinels := redistest.Sentinel(t, 1, "", "")
			m := &move{hosts: startServices(t, 2, "", "--sentinel-port"), command: []string{"import", "redis://" + sentinels[0].Addr() + "/mymaster"}}
			m.endpoints = []*endpoint{{addr: m.hosts[0].sentinel, isSentinel: true}, {addr: m.hosts[1].sentinel, isSentinel: true}}
			m.site = startSite(t, &endpoint{addr: sentinels[0].Addr(), isSentinel: true})
			m.startImport()
			m.moveApplications(func() {
				if fault != nil {
					fault(m)
				}
			})
			m.finish(strings.Contains(name, "host"), sentinels[0], master)
		})
	}
}

// Whether or not the killed import has completed the switch, the applications lose nothing.
func TestImportIsKilledDuringTheSwitch(t *testing.T) {
	source := redis7.startSource(t)
	m := &move{hosts: startServices(t, 2, ""), command: []string{"import", source.Addr()}}
	m.endpoints = []*endpoint{{addr: m.hosts[0].addr}, {addr: m.hosts[1].addr}}
	m.site = startSite(t, &endpoint{addr: source.Addr()})
	m.startImport()
	m.moveApplications(func() {})
	m.importing.interrupt().awaitOutput("switching all hosts")
	m.killImport()
	m.awaitProgress()
	status := m.hosts[0].run("status")
	<-status.ended
	if !strings.Contains(status.String(), "passed through") {
		t.Log("the switch was complete")
		m.verify(dial(t, m.hosts[1].ownSocket()), false)
		return
	}
	m.startImport()
	m.finish(false, source)
}

func TestApplicationsMoveWithPasswordsAndTLS(t *testing.T) {
	ca, cert, key, pool := redistest.Certificate(t)
	secured := &tls.Config{RootCAs: pool, ServerName: "127.0.0.1"}
	sourcePort, hostPort := strconv.Itoa(lab.Port(t)), strconv.Itoa(lab.Port(t))
	source := redis7.startSource(t, "--requirepass", "old", "--tls-port", sourcePort, "--tls-cert-file", cert, "--tls-key-file", key, "--tls-auth-clients", "no")
	m := &move{hosts: startServices(t, 2, "")}
	m.hosts[0].args = append(m.hosts[0].args, "--bind", "127.0.0.1", "--tls-port", hostPort, "--tls-cert-file", cert, "--tls-key-file", key, "--tls-auth-clients", "no")
	m.hosts[0].crash()
	dial(t, m.hosts[0].ownSocket()).script("CONFIG SET requirepass new")
	m.command = []string{"import", "rediss://127.0.0.1:" + sourcePort, "--ca", ca, "--password-file", writeFile(t, filepath.Join(t.TempDir(), "password"), "old\n")}
	m.endpoints = []*endpoint{{addr: "127.0.0.1:" + hostPort, password: "new", tls: secured}, {addr: m.hosts[1].addr, password: "new"}}
	m.site = startSite(t, &endpoint{addr: "127.0.0.1:" + sourcePort, password: "old", tls: secured})
	m.startImport()
	m.moveApplications(func() {})
	if _, err := dial(t, m.hosts[1].addr).Do("GET", "counter"); err == nil {
		t.Error("GET without a password has succeeded during the import")
	}
	m.finish(false, source)
}

func TestImportFollowsASentinelsFailover(t *testing.T) {
	master, replica, sentinels := redistest.Sentinel(t, 1, "old", "")
	node := startService(t, "")
	node.run("import", "redis://"+sentinels[0].Addr()+"/other").expect(2, "mymaster")
	importing := node.run("import", "redis://:old@"+sentinels[0].Addr())
	importing.await(caughtUp, 1)
	master.Pipe("SET before 1", "WAIT 1 0")
	master.Kill()
	importing.await("failed over to "+replica.Addr(), 1)
	importing.await(caughtUp, 2)
	dial(t, node.addr).script("AUTH old; SET after 1")
	if got := replica.CLI("GET", "after"); got != "1" {
		t.Errorf("GET after on the new master = %q, want 1", got)
	}
	importing.interrupt().expect(0)
	dial(t, node.ownSocket()).until("EXISTS before after", "2")
}

func TestImportWithoutSentinelReportsAFailover(t *testing.T) {
	f, next := follow(t, redis7, ""), redis7.startSource(t)
	host, port, _ := net.SplitHostPort(next.Addr())
	f.source.do("REPLICAOF", host, port)
	f.expect(2, next.Addr(), "stays in charge")
	lab.Eventually(t, maxWait, func() error {
		ready := f.node.run("ready", "--serving")
		if <-ready.ended; ready.cmd.ProcessState.Success() || !strings.Contains(ready.String(), "has become a replica") {
			return fmt.Errorf("ready --serving prints %q, want a failure that reports the replica", ready)
		}
		return nil
	})
}

func TestDirectClientsAreListedBeforeTheSwitch(t *testing.T) {
	f := follow(t, redis7, "")
	f.source.script("CLIENT SETNAME forgotten")
	dial(t, f.node.addr).script("PING")
	f.interrupt().expect(0, "1 direct connection from 127.0.0.1, name forgotten")
}

func TestCancelEndsAnImport(t *testing.T) {
	f := follow(t, redis7, "")
	f.node.run("import", "--cancel").expect(1, "--yes")
	f.node.run("import", "--cancel", "--yes").expect(0)
	f.source.script("SET first 2")
	f.expect(2)
	if got := dial(t, f.node.addr).do("GET", "first").Text; got != "1" {
		t.Errorf("GET first after --cancel = %q, want Lateral's own value 1", got)
	}
}

func TestRefusedImportPassesNoClientThrough(t *testing.T) {
	f := prepareImport(t, redis7.startSource(t), "jcs.region.Small=\njcs.region.Small.cacheattributes.MaxObjects=3\njcs.region.Small.cacheattributes.RespMap=0\n")
	f.source.script("MSET a 1 b 2 c 3 d 4")
	f.start().expect(2, "MaxObjects")
	dial(t, f.node.addr).until("DBSIZE", "0")
}
