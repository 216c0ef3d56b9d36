// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"lateral/benchmarks/internal/harness"
)

var hundredBytes = strings.Repeat("v", 100)

func (c *contender) clientAddr(member int) string { return loopback(c.ports[member%c.members]) }
func (c *contender) peerAddr(member int) string   { return loopback(c.ports[c.members+member%c.members]) }

func (c *contender) path(name string, member int) string {
	return filepath.Join(c.dir, fmt.Sprint(name, member))
}

func (c *contender) launch(member int, program string, args ...string) error {
	p, err := c.run.Launch(fmt.Sprint("member ", member), c.path("log", member), exec.Command(program, args...))
	if err == nil {
		c.processes = append(c.processes, p)
	}
	return err
}

var leaderPattern = regexp.MustCompile(`leader \S+/n(\d)`)

func (j *exactJob) startLateral(c *contender) error {
	program, runDir := j.lateral, filepath.Join(c.dir, "run")
	more := []string{"--runtime-dir", runDir, "--resp-map", "0=X"}
	if c.system == "baseline" {
		program, more = cmp.Or(j.baseline, program), append(more, strings.Fields(j.baselineArgs)...)
	}
	if j.persist {
		more = append(more, "--dir", c.dir)
	} else {
		more = append(more, "--save", "")
	}
	for i := range c.members {
		config := fmt.Sprintf(`jcs.region.X.cacheattributes.Mode=exact
jcs.region.X.cacheattributes.Founders=%d
jcs.auxiliary.LTCP.attributes.UdpDiscoveryEnabled=false
jcs.auxiliary.LTCP.attributes.TcpListenerHost=127.0.0.1
jcs.auxiliary.LTCP.attributes.TcpListenerPort=%d
jcs.auxiliary.LTCP.attributes.TcpServers=%s
`, c.members, c.ports[c.members+i], c.peerAddr(i+1))
		if j.persist {
			config += "jcs.region.X.cacheattributes.Persist=true\n"
		}
		file := c.path("", i) + ".ccf"
		if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
			return err
		}
		if err := c.launch(i, program, append([]string{"run", "--service", fmt.Sprint("n", i), "--config", file, "--resp", c.clientAddr(i)}, more...)...); err != nil {
			return err
		}
	}
	if !c.atLeader {
		j.drive(c, func(id int) operation { return respClient(c.clientAddr(id), false) })
		return nil
	}
	var leader [][]byte
	j.drive(c, func(int) operation { return respClient(c.clientAddr(int(leader[1][0]-'0')), false) })
	return c.processes.Await("the election", ordinary, func() bool {
		time.Sleep(time.Second) // each question starts a program
		out, _ := exec.Command(program, "mesh", "--runtime-dir", runDir).Output()
		leader = leaderPattern.FindSubmatch(out)
		return leader != nil
	})
}

// startRedis starts a primary, and a replica if there are two members.
func (j *exactJob) startRedis(c *contender) error {
	args := []string{"--bind", "127.0.0.1", "--repl-diskless-sync-delay", "0"}
	if j.persist {
		args = append(args, "--appendonly", "yes", "--appendfsync", "always")
	}
	for i := range c.members {
		server, err := startRedis(c.run, j.redis, c.path("data", i), c.ports[i], args...)
		if err != nil {
			return err
		}
		c.processes = append(c.processes, server)
		args = append(args, "--replicaof", "127.0.0.1", strconv.Itoa(c.ports[0]))
	}
	j.drive(c, func(int) operation { return respClient(c.clientAddr(0), c.members > 1) })
	return nil
}

func (j *exactJob) startEtcd(c *contender) error {
	var founders []string
	for i := range c.members {
		founders = append(founders, fmt.Sprint("n", i, "=http://", c.peerAddr(i)))
	}
	for i := range c.members {
		clients, peers := "http://"+c.clientAddr(i), "http://"+c.peerAddr(i)
		err := c.launch(i, j.etcd, "--name", fmt.Sprint("n", i), "--data-dir", c.path("data", i), "--listen-client-urls", clients, "--advertise-client-urls", clients,
			"--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers, "--initial-cluster", strings.Join(founders, ","))
		if err != nil {
			return err
		}
	}
	j.drive(c, func(id int) operation { return etcdClient(c.clientAddr(id)) })
	return nil
}

// etcdClient speaks gRPC without etcd's client module. Its lock is a put and a delete, which is
// less work than etcd's own lock.
func etcdClient(addr string) operation {
	var h2c http.Protocols
	h2c.SetUnencryptedHTTP2(true)
	conn := http.Client{Transport: &http.Transport{Protocols: &h2c}, Timeout: 10 * time.Second}
	call := func(method string, fields ...string) error {
		var message []byte
		for i, f := range fields {
			message = protowire.AppendString(protowire.AppendTag(message, protowire.Number(i+1), protowire.BytesType), f)
		}
		framed := slices.Concat(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message)
		r, err := conn.Post("http://"+addr+"/etcdserverpb.KV/"+method, "application/grpc", bytes.NewReader(framed))
		if err != nil {
			return err
		}
		defer r.Body.Close()
		if _, err := io.Copy(io.Discard, r.Body); err != nil {
			return err
		}
		if r.Trailer.Get("Grpc-Status") != "0" {
			return fmt.Errorf("%s: %v %v", method, r.Header, r.Trailer)
		}
		return nil
	}
	return func(workload, key string) error {
		if err := call("Put", key, hundredBytes); err != nil || workload == "set" {
			return err
		}
		return call("DeleteRange", key)
	}
}

// startHazelcast runs java/CP.java for each member, and once more, without a port, for the clients.
func (j *exactJob) startHazelcast(c *contender) error {
	sources, err := javaSources()
	if err != nil {
		return err
	}
	var driver *harness.Driver
	members := strings.Join([]string{c.clientAddr(0), c.clientAddr(1), c.clientAddr(2)}, ",")
	for i, port := range append(c.ports[:c.members:c.members], 0) {
		cmd := exec.Command("java", "-cp", j.hazelcast, filepath.Join(sources, "CP.java"), strconv.Itoa(port), members)
		driver, err = c.run.Drive(fmt.Sprint("JVM ", i), c.path("log", i), cmd)
		if err != nil {
			return err
		}
		c.processes = append(c.processes, driver.Process)
	}
	c.load = func(workload string, clients int) (harness.Figures, error) {
		n, err := driver.Ask(j.duration+2*time.Minute, "%s %d %d", workload, clients, j.duration.Nanoseconds())
		if err != nil {
			return nil, err
		}
		return harness.Figures{"rate": float64(n[0]), "p50": float64(n[1]), "p99": float64(n[2])}, nil
	}
	return nil
}
