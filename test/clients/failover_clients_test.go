// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
)

const (
	viaSentinel = "26379"
	viaCluster  = "7379"
	viaHAProxy  = "6380"
)

// A failoverClient is a client library in one mode, with no options but those that the guide names.
//
// Its program takes the arguments MODE KEY PASSWORD ADDRESS.... A few times a second, it adds the next
// number N to the set KEY and prints "acked N". It then checks with SISMEMBER, and prints "read N" or
// "lost N". It also subscribes to the channel KEY, and prints "message TEXT" for each message.
type failoverClient struct {
	name    string
	port    string
	program func(t *testing.T) *exec.Cmd
	mode    string
	traits  trait
}

type trait uint

const (
	// returns means that a running client's commands move back to its own host.
	returns trait = 1 << iota
	// noSubscriber means that the program does not print messages.
	noSubscriber
	// waitsForTCP means that a client whose master's machine has died reconnects only when TCP gives up.
	waitsForTCP
)

var failoverClients = []failoverClient{
	{"redis-py", viaSentinel, redisPyProgram, "sentinel", 0},
	{"Celery", viaSentinel, redisPyProgram, "celery", noSubscriber},
	{"go-redis", viaSentinel, goProgram, "go-redis-sentinel", returns},
	{"valkey-go", viaSentinel, goProgram, "valkey-go-sentinel", returns},
	{"ioredis", viaSentinel, nodeProgram, "ioredis-sentinel", returns},
	{"node-redis", viaSentinel, nodeProgram, "node-redis-sentinel", returns},
	{"Jedis", viaSentinel, javaProgram, "jedis-sentinel", returns},
	{"Lettuce", viaSentinel, javaProgram, "lettuce-sentinel", waitsForTCP},
	{"Lettuce-MasterReplica", viaSentinel, javaProgram, "lettuce-masterreplica", returns},
	{"Redisson", viaSentinel, javaProgram, "redisson-sentinel", returns},
	{"Predis", viaSentinel, phpProgram, "predis-sentinel", returns | noSubscriber},
	{"Redis.pm", viaSentinel, perlProgram, "sentinel", returns | noSubscriber},
	{"Sidekiq", viaSentinel, sidekiqProgram, "sentinel", 0},

	{"phpredis-Cluster", viaCluster, phpProgram, "phpredis-cluster", returns | noSubscriber},
	{"ioredis-Cluster", viaCluster, nodeProgram, "ioredis-cluster", returns},
	{"Socket.IO-Cluster", viaCluster, nodeProgram, "socket.io-cluster", returns},
	{"Lettuce-Cluster", viaCluster, javaProgram, "lettuce-cluster", returns},
	{"go-redis-Cluster", viaCluster, goProgram, "go-redis-cluster", returns},
	{"valkey-go-Cluster", viaCluster, goProgram, "valkey-go-cluster", 0},
	{"redis-py-Cluster", viaCluster, redisPyProgram, "cluster", 0},

	{"redis-py-HAProxy", viaHAProxy, redisPyProgram, "plain", returns},
	{"valkey-go-HAProxy", viaHAProxy, goProgram, "valkey-go-plain", returns},
}

var (
	failoverJars = profile{name: "failover"}
	redisPy      once
)

func redisPyProgram(t *testing.T) *exec.Cmd {
	python, requirements := tool(t, "python3", "apt-get install python3-pip"), manifest(t, "python/requirements.txt")
	dir := filepath.Join(filepath.Dir(binary), "python")
	redisPy.do(t, func() error {
		if out, err := exec.Command(python, "-m", "pip", "install", "--quiet", "--no-compile", "--target", dir, "-r", requirements).CombinedOutput(); err != nil {
			return fmt.Errorf("pip install: %w\n%s", err, out)
		}
		return nil
	})
	return exec.Command("env", "PYTHONPATH="+dir, python, source(t, "python/failover.py"))
}

func goProgram(t *testing.T) *exec.Cmd {
	return exec.Command(filepath.Join(needGo(t), "failover"))
}

func nodeProgram(t *testing.T) *exec.Cmd {
	return exec.Command("node", filepath.Join(needNode(t), "failover.js"))
}

func javaProgram(t *testing.T) *exec.Cmd {
	failoverJars.need(t)
	return failoverJars.command("Failover")
}

func phpProgram(t *testing.T) *exec.Cmd {
	needPHP(t)
	return exec.Command("php", source(t, "php/failover.php"))
}

func perlProgram(t *testing.T) *exec.Cmd {
	// Only Debian's interpreter finds Debian's libraries.
	return exec.Command(tool(t, "/usr/bin/perl", "apt-get install libredis-perl"), source(t, "perl/failover.pl"))
}

func sidekiqProgram(t *testing.T) *exec.Cmd {
	// Only Debian's interpreter finds Debian's libraries.
	return exec.Command(tool(t, "/usr/bin/ruby", "apt-get install ruby-sidekiq"), source(t, "ruby/failover.rb"))
}
