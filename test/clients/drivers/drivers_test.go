// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package drivers

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
)

var languages = []struct {
	name     string
	prepare  func(t *testing.T) (argv []string)
	mostUsed []string
}{
	{"python", preparePython, []string{"django", "django-redis", "flask-limiter", "redis-py-lock"}},
	{"node", prepareNode, []string{"keyv", "rate-limit-redis", "rate-limiter-flexible", "socket.io"}},
	{"php", preparePHP, []string{"laravel-cache", "symfony-redis-tags"}},
	{"ruby", prepareRuby, nil},
	{"java", prepareJava, nil},
	{"go", prepareGo, nil},
}

// raceRounds is how often the two hosts race for each lock and rate limit. Replicate mode cannot guarantee a single
// winner, so it runs no races.
const raceRounds = 20

var raceLine = regexp.MustCompile(`(?m)^.*in a race: .*\n`)

func TestDrivers(t *testing.T) {
	lab.Long(t)
	binary := filepath.Join(t.TempDir(), "lateral")
	run(t, "go", "build", "-ldflags=-s -w", "-o", binary, "lateral/cmd/lateral")
	for _, l := range languages {
		names := l.mostUsed
		if lab.Exhaustive() {
			names = nil
		}
		t.Run(l.name, func(t *testing.T) {
			if l.mostUsed == nil {
				lab.OnlyExhaustive(t, "has none of the most used drivers")
			}
			t.Parallel()
			reference := strconv.Itoa(redistest.Start(t).Port)
			argv := l.prepare(t)
			observe := func(rounds int, ports ...string) map[string]string {
				return observations(run(t, slices.Concat([]string{"env", fmt.Sprint("RACE_ROUNDS=", rounds)}, argv, ports, names)...))
			}
			want := observe(raceRounds, reference, reference)
			got := map[string]map[string]string{
				"replicate": observe(0, startServices(t, binary, "replicate")...),
				"exact":     observe(raceRounds, startServices(t, binary, "exact")...),
				"ordered":   observe(raceRounds, startServices(t, binary, "ordered")...),
			}
			if len(want) < max(1, len(names)) {
				t.Fatalf("only %d drivers ran", len(want))
			}
			for _, name := range slices.Sorted(maps.Keys(want)) {
				t.Run(name, func(t *testing.T) {
					reason, skipped := strings.CutPrefix(want[name], "SKIP ")
					if strings.HasPrefix(reason, "needs a checkout") {
						t.Skip(reason) // no package registry has it
					}
					if skipped {
						lab.Missing(t, reason)
					}
					for mode, seen := range got {
						expected := want[name]
						if mode == "replicate" {
							expected = raceLine.ReplaceAllString(expected, "")
						}
						if seen[name] != expected || !strings.HasSuffix(seen[name], "\nok\n") {
							t.Errorf("redis-server:\n%s\nLateral with Mode=%s:\n%s", expected, mode, seen[name])
						}
					}
				})
			}
		})
	}
}

// observations groups a program's output by driver.
func observations(output string) map[string]string {
	byDriver := map[string]string{}
	for line := range strings.Lines(output) {
		if name, text, ok := strings.Cut(line, "\t"); ok {
			byDriver[name] += text
		}
	}
	return byDriver
}

// databases configures the two databases that docs/guide/frameworks.md uses. Its format argument is their Mode.
const databases = `jcs.region.Sessions.cacheattributes.Mode=%[1]s
jcs.region.Sessions.cacheattributes.MaxObjects=1000000
jcs.region.Sessions.cacheattributes.RespMap=0
jcs.region.Cache.cacheattributes.Mode=%[1]s
jcs.region.Cache.cacheattributes.MaxObjects=1000000
jcs.region.Cache.cacheattributes.RespMap=1
`

// acks lets a scenario read a replicated region on one node right after writing on the other.
const acks = `jcs.region.Cache.cacheattributes.Acks=linked
jcs.region.Sessions.cacheattributes.Acks=linked
`

// loopback holds the ccf lines that link two services on 127.0.0.1. The timeouts allow for a busy machine.
const loopback = `jcs.region.Cache.cacheattributes.AckTimeout=20s
jcs.region.Sessions.cacheattributes.AckTimeout=20s
jcs.auxiliary.LTCP.attributes.LinkTimeout=1m
jcs.auxiliary.LTCP.attributes.UdpDiscoveryEnabled=false
jcs.auxiliary.LTCP.attributes.TcpListenerHost=127.0.0.1
jcs.auxiliary.LTCP.attributes.TcpListenerPort=%d
jcs.auxiliary.LTCP.attributes.TcpServers=127.0.0.1:%d
`

// startServices starts two linked services with the given region mode, and returns their Redis ports.
func startServices(t *testing.T, binary, mode string) (ports []string) {
	block := fmt.Sprintf(databases, mode)
	if mode == "replicate" {
		block += acks
	}
	dir, mesh := t.TempDir(), []int{lab.Port(t), lab.Port(t)}
	sockets := filepath.Join(dir, "run")
	for i, name := range []string{"a", "b"} {
		file, port := filepath.Join(dir, name+".ccf"), strconv.Itoa(lab.Port(t))
		write(t, file, block+fmt.Sprintf(loopback, mesh[i], mesh[1-i]))
		cmd, log := command(t.Context(), binary, "run", "--service", name, "--host", name, "--config", file, "--runtime-dir", sockets, "--dir", dir, "--resp", "127.0.0.1:"+port)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if cmd.Wait(); t.Failed() {
				t.Logf("service %s:\n%s", name, log)
			}
		})
		ports = append(ports, port)
	}
	run(t, binary, "mesh", "--wait", "60s", "--nodes", "2", "--runtime-dir", sockets)
	return ports
}

func command(ctx context.Context, argv ...string) (cmd *exec.Cmd, stderr *strings.Builder) {
	cmd, stderr = exec.CommandContext(ctx, argv[0], argv[1:]...), &strings.Builder{}
	cmd.Stderr, cmd.SysProcAttr = stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd, stderr
}

// run returns the standard output of a command, which must succeed.
func run(t *testing.T, argv ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	cmd, stderr := command(ctx, argv...)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, stderr)
	}
	return string(out)
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}
