// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"google.golang.org/protobuf/encoding/protowire"

	"lateral/benchmarks/internal/meter"
	"lateral/benchmarks/internal/peer"
)

const members = 3

var value = strings.Repeat("v", 100)

// A cluster is the processes of one system. The first ports are for clients, the others for peers.
type cluster struct {
	program   string
	args      string // more of them, for lateral run
	size      int    // members of Lateral
	persists  bool
	dir       string
	ports     []int
	processes []*peer.Process
	err       error
}

func newCluster(program string) (c *cluster, err error) {
	c = &cluster{program: program, size: members}
	if c.ports, err = peer.FreePorts(2 * members); err == nil {
		c.dir, err = os.MkdirTemp(*parent, "exact")
	}
	return c, err
}

func (c *cluster) addr(i int) string { return fmt.Sprint("127.0.0.1:", c.ports[i]) }

func (c *cluster) tail() string { return peer.Tail(filepath.Join(c.dir, "log")) }

func (c *cluster) write(name, text string) {
	c.err = errors.Join(c.err, os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600))
}

func (c *cluster) launch(program, format string, args ...any) *peer.Process {
	p, err := peer.Launch(program, exec.Command(program, strings.Fields(fmt.Sprintf(format, args...))...), filepath.Join(c.dir, "log"))
	if c.err = errors.Join(c.err, err); err == nil {
		c.processes = append(c.processes, p)
	}
	return p
}

func (c *cluster) stop() {
	for _, p := range c.processes {
		p.End()
	}
}

// settling waits after each measurement, for up to three seconds, until the processes use little
// CPU time. A JVM that still compiles or collects would slow down the next system.
func (c *cluster) settling(m measure) measure {
	cpu := func() (used time.Duration) {
		for _, p := range c.processes {
			used += meter.CPU(p.Cmd.Process.Pid)
		}
		return used
	}
	return func(workload string, clients int) (result, error) {
		before := cpu()
		r, err := m(workload, clients)
		if err != nil {
			return nil, err
		}
		r = append(r, int64(float64((cpu()-before).Microseconds())/(float64(r[0])*duration.Seconds())))
		for range 60 {
			before = cpu()
			if time.Sleep(50 * time.Millisecond); cpu()-before < 10*time.Millisecond {
				break
			}
		}
		return r, nil
	}
}

func startLateral(c *cluster) {
	more := ""
	if c.persists {
		more = "jcs.region.X.cacheattributes.Persist=true"
		c.args += " --state-dir " + filepath.Join(c.dir, "state")
	}
	for i := range c.size {
		c.write(fmt.Sprint(i, ".ccf"), fmt.Sprintf(`jcs.region.X.cacheattributes.Mode=exact
jcs.region.X.cacheattributes.Founders=%d
jcs.auxiliary.LTCP.attributes.UdpDiscoveryEnabled=false
jcs.auxiliary.LTCP.attributes.TcpListenerHost=127.0.0.1
jcs.auxiliary.LTCP.attributes.TcpListenerPort=%d
jcs.auxiliary.LTCP.attributes.TcpServers=%s
%s
`, c.size, c.ports[members+i], c.addr(members+(i+1)%c.size), more))
		c.launch(c.program, "run --service n%[1]d --config %[2]s/%[1]d.ccf --runtime-dir %[2]s/run --resp %[3]s --resp-map 0=X %[4]s",
			i, c.dir, c.addr(i), c.args)
	}
}

func withArgs(args string, start func(*cluster) measure) func(*cluster) measure {
	return func(c *cluster) measure {
		c.args = args
		return start(c)
	}
}

func persisting(size int, start func(*cluster) measure) func(*cluster) measure {
	return func(c *cluster) measure {
		c.size, c.persists = size, true
		return start(c)
	}
}

func startSpread(c *cluster) measure {
	startLateral(c)
	return drive(func(id int) client { return respClient(c.addr(id%c.size), false) })
}

func startAtLeader(c *cluster) measure {
	startLateral(c)
	var leader [][]byte
	for try := 0; leader == nil; try++ {
		if time.Sleep(time.Second); try == 30 {
			c.err = errors.Join(c.err, errors.New("no leader was elected"))
			return nil
		}
		out, _ := exec.Command(c.program, "mesh", "--runtime-dir", filepath.Join(c.dir, "run")).Output()
		leader = regexp.MustCompile(`leader \S+/n(\d)`).FindSubmatch(out)
	}
	return drive(func(id int) client { return respClient(c.addr(int(leader[1][0]-'0')), false) })
}

func startRedis(c *cluster) measure { return startRedisServers(c, 2) }

func startSyncingRedis(servers int) func(*cluster) measure {
	return func(c *cluster) measure {
		c.persists = true
		return startRedisServers(c, servers)
	}
}

// startRedisServers starts a primary, and a replica if there are to be two.
func startRedisServers(c *cluster, servers int) measure {
	for i, role := range []string{"", fmt.Sprint("replicaof 127.0.0.1 ", c.ports[0])}[:servers] {
		if c.persists {
			role += fmt.Sprintf("\nappendonly yes\nappendfsync always\nappendfilename %d.aof", i)
		}
		c.write(fmt.Sprint(i, ".conf"), fmt.Sprintf("bind 127.0.0.1\nport %d\ndir %s\nlogfile log\nsave \"\"\nrepl-diskless-sync-delay 0\n%s\n", c.ports[i], c.dir, role))
		c.launch(c.program, "%s/%d.conf", c.dir, i)
	}
	return drive(func(id int) client { return respClient(c.addr(0), servers > 1) })
}

func respClient(addr string, wait bool) client {
	ctx, conn := context.Background(), redis.NewClient(&redis.Options{Addr: addr, Protocol: 2, MaxRetries: -1})
	do := func(args ...any) error {
		p := conn.Pipeline()
		if p.Do(ctx, args...); wait {
			p.Do(ctx, "WAIT", 1, 0)
		}
		_, err := p.Exec(ctx)
		return err
	}
	return func(workload, key string) error {
		if workload == "set" {
			return do("SET", key, value)
		}
		return errors.Join(do("SET", key, value, "NX", "EX", 60), do("DEL", key))
	}
}

func startEtcd(c *cluster) measure {
	for i := range members {
		c.launch(c.program, "--name n%[1]d --data-dir %[2]s/%[1]d --listen-client-urls http://%[3]s --advertise-client-urls http://%[3]s --listen-peer-urls http://%[4]s "+
			"--initial-advertise-peer-urls http://%[4]s --initial-cluster n0=http://%[5]s,n1=http://%[6]s,n2=http://%[7]s", i, c.dir, c.addr(i), c.addr(members+i), c.addr(3), c.addr(4), c.addr(5))
	}
	return drive(func(id int) client { return etcdClient(c.addr(id % members)) })
}

// etcdClient speaks gRPC without etcd's client module. Its lock is a put and a delete, which is
// less work than etcd's own lock.
func etcdClient(addr string) client {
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
		if _, err = io.Copy(io.Discard, r.Body); err == nil && r.Trailer.Get("Grpc-Status") != "0" {
			err = fmt.Errorf("%s: %v %v", method, r.Header, r.Trailer)
		}
		return err
	}
	return func(workload, key string) error {
		if err := call("Put", key, value); err != nil || workload == "set" {
			return err
		}
		return call("DeleteRange", key)
	}
}

//go:embed CP.java
var javaSource string

func startHazelcast(c *cluster) measure {
	c.write("CP.java", javaSource)
	var driver *peer.Process
	for _, port := range append(c.ports[:members:members], 0) {
		driver = c.launch("java", "-cp %s %s/CP.java %d %s,%s,%s", *hazelcast, c.dir, port, c.addr(0), c.addr(1), c.addr(2))
	}
	return func(workload string, clients int) (result, error) {
		return driver.Ask(*duration+2*time.Minute, "%s %d %d", workload, clients, duration.Nanoseconds())
	}
}
