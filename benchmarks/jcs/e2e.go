// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"strings"
	"syscall"
	"time"

	"lateral"
	"lateral/benchmarks/internal/harness"
	"lateral/internal/app/cli/bench"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/secret"
)

// An e2eJob measures replication end to end. The writer is a node of this process, and its peers are drivers that it
// finds by multicast on loopback. It fails if a peer ends up with other elements than the writer.
type e2eJob struct {
	parts                           []string
	puts, keys, size, rate, samples int
	profiles                        string

	run   *harness.Run
	setup setup
}

func (j *e2eJob) Flags(flags *flag.FlagSet) {
	harness.Choice(flags, &j.parts, "parts", []string{"throughput", "latency", "fanout", "restart", "stopped", "secret"}, "what is measured")
	harness.Count(flags, &j.puts, "puts", 3_000_000, "puts of the throughput run")
	harness.Count(flags, &j.keys, "keys", 100_000, "different keys of the throughput run")
	harness.Count(flags, &j.size, "size", 100, "bytes of a value")
	harness.Count(flags, &j.rate, "rate", 500, "puts per second of the latency run")
	harness.Count(flags, &j.samples, "samples", 5000, "puts of the latency run")
	flags.StringVar(&j.profiles, "profile", "", "a directory for CPU profiles of writer and peer in the throughput run")
}

func (j *e2eJob) Measure(r *harness.Run) error {
	j.run, j.setup = r, multicast("LinkTimeout=30s")
	parts := map[string]func() error{"throughput": j.throughput, "latency": j.latency, "fanout": j.fanout,
		"restart": j.restart, "stopped": j.stopped, "secret": j.secret}
	harness.PrintMachine()
	harness.PrintHead("measure", "result")
	for _, name := range j.parts {
		if err := parts[name](); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func (j *e2eJob) value() string { return strings.Repeat("x", j.size) }

// A star is the writer and its peers.
type star struct {
	node
	peers  []*harness.Driver
	formed time.Duration // from the start of the processes until the mesh was complete
}

// withPeers runs a measurement on a new mesh.
func (j *e2eJob) withPeers(peers int, measure func(*star) error) (err error) {
	s, began := new(star), time.Now()
	defer func() {
		for _, p := range s.peers {
			p.Kill()
		}
	}()
	for i := range peers {
		p, err := startPeer(j.run, fmt.Sprint("reader", i), j.setup)
		if err != nil {
			return err
		}
		s.peers = append(s.peers, p)
	}
	s.node, err = openNode(lateral.Config{Service: "writer"}, j.setup.String())
	if err != nil {
		return err
	}
	defer s.Close()
	ctx, cancel := context.WithTimeout(background, ordinary)
	defer cancel()
	if err := s.WaitComplete(ctx, 1+peers); err != nil {
		return err
	}
	s.formed = time.Since(began)
	for _, p := range s.peers {
		err = errors.Join(err, p.Ready())
	}
	if err := errors.Join(err, s.WaitReady(ctx)); err != nil {
		return err
	}
	return measure(s)
}

// timePuts returns the time in which the writer puts keys in turn.
func (j *e2eJob) timePuts(n node, puts int, keys []string) (time.Duration, error) {
	value, began := j.value(), time.Now()
	err := n.putMany(puts, func(i int) string { return keys[i%len(keys)] }, value)
	return time.Since(began), err
}

func (j *e2eJob) throughput() error {
	f := harness.Figures{}
	if err := j.withPeers(1, func(s *star) error { return j.transfer(s, f) }); err != nil {
		return err
	}
	harness.PrintRow(fmt.Sprintf("%d puts of %d bytes over %d keys: written / applied at the peer, none lost", j.puts, j.size, j.keys),
		fmt.Sprintf("%s / %s a second", bench.PlotNumber(f["written"]), bench.PlotNumber(f["arrived"])))
	harness.PrintRow("fallen cursors / syncs meanwhile", fmt.Sprint(f["fallen"], " / ", f["syncs"]))
	return nil
}

// transfer measures the puts per second, and the µs of CPU that one takes in the writer and in the peer.
func (j *e2eJob) transfer(s *star, f harness.Figures) error {
	peer, keys := s.peers[0], keyNames(j.keys)
	if j.profiles != "" {
		_, err := peer.Ask(ordinary, "profile %s", filepath.Join(j.profiles, "peer.pprof"))
		if err := errors.Join(err, profileCPU(filepath.Join(j.profiles, "writer.pprof"))); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	own, theirs, began := harness.OwnCPU(), harness.CPU(peer.PID), time.Now()
	wrote, err := j.timePuts(s.node, j.puts, keys)
	if err := errors.Join(err, s.Barrier(background)); err != nil {
		return err
	}
	puts := float64(j.puts)
	f["written"], f["arrived"] = puts/wrote.Seconds(), puts/time.Since(began).Seconds()
	f["writer"], f["peer"] = harness.Micros(harness.OwnCPU()-own)/puts, harness.Micros(harness.CPU(peer.PID)-theirs)/puts
	counters := s.Status().Endpoints[0].Counters
	f["fallen"], f["syncs"] = float64(counters["fallen_cursors"]), float64(counters["syncs"])
	return s.checkEqual(peer)
}

func (j *e2eJob) latency() error {
	f := harness.Figures{}
	if err := j.withPeers(1, func(s *star) error { return j.respond(s, j.samples, f) }); err != nil {
		return err
	}
	harness.PrintRow(fmt.Sprintf("put until acknowledged by the peer, %d a second: p50 / p99 / longest", j.rate),
		fmt.Sprintf("%.0f / %.0f / %.0f µs", f["p50"], f["p99"], f["longest"]))
	return nil
}

// respond measures the µs from a put to the peer's acknowledgement that it was applied.
// A peer that spins to see the put sooner would take one of two cores.
func (j *e2eJob) respond(s *star, samples int, f harness.Figures) error {
	value, times, next := j.value(), make([]float64, samples), time.Now()
	for i := range times {
		next = next.Add(time.Second / time.Duration(j.rate))
		time.Sleep(time.Until(next))
		began := time.Now()
		if err := errors.Join(s.region.Put(background, keyAt(i), value), s.Barrier(background)); err != nil {
			return err
		}
		times[i] = harness.Micros(time.Since(began))
	}
	f["p50"], f["p99"], f["longest"] = harness.Percentile(times, 50), harness.Percentile(times, 99), slices.Max(times)
	return nil
}

// fanout is the writer's cost per put with more and more links.
func (j *e2eJob) fanout() error {
	for _, links := range []int{0, 1, 10, 50} {
		if err := j.putWithStalledLinks(links); err != nil {
			return err
		}
	}
	return nil
}

func (j *e2eJob) putWithStalledLinks(links int) error {
	n, err := openReady(j.setup)
	if err != nil {
		return err
	}
	defer n.Close()
	endpoint := func() cache.EndpointStatus { return n.Status().Endpoints[0] }
	for i := range links {
		conn, err := stalledLink(endpoint().Listen, i)
		if err != nil {
			return err
		}
		defer conn.Close()
	}
	if err := (harness.Group{}).Await("linking", ordinary, func() bool { return len(endpoint().Links) >= links }); err != nil {
		return err
	}
	puts, keys := min(j.puts, 500_000), keyNames(10_000)
	if _, err := j.timePuts(n, len(keys), keys); err != nil {
		return err
	}
	took, err := j.timePuts(n, puts, keys)
	harness.PrintRow(fmt.Sprintf("cost of a put with %d stalled links", links),
		fmt.Sprintf("%d ns; %d links up, %s", took.Nanoseconds()/int64(puts), len(endpoint().Links), logUse(n)))
	return err
}

func logUse(n node) string {
	use := n.Status().Endpoints[0].Log
	return fmt.Sprintf("log %d of %d MiB", use.Bytes>>20, use.Limit>>20)
}

// stalledLink opens a link to a node as a peer would, asks for its log, and then reads nothing.
// So the writer's cost is measured without the work of fifty readers on the same cores.
func stalledLink(addr string, n int) (net.Conn, error) {
	id := fmt.Sprintf("%016x", 0xf000+n)
	hello, err := json.Marshal(map[string]any{"version": mesh.Version, "cluster": clusterName(), "id": id, "node": id, "host": "bench",
		"service": fmt.Sprintf("reader%02d", n), "endpoint": "LTCP", "pid": 1, "receive": true, "dial": 1, "regions": []any{}})
	if err != nil {
		return nil, err
	}
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	frame := func(kind byte, payload []byte) []byte {
		return append(binary.BigEndian.AppendUint32([]byte{kind}, uint32(len(payload))), payload...)
	}
	resume := make([]byte, 9) // never met, nothing read
	_, err = conn.Write(slices.Concat([]byte(mesh.Magic), frame(1, hello), frame(2, resume)))
	if err == nil {
		_, err = io.ReadFull(conn, make([]byte, 5))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("no hello from the node: %w", err), conn.Close())
	}
	return conn, nil
}

// restart kills the peer, goes on writing, and starts it again.
func (j *e2eJob) restart() error {
	const puts = 10_000
	return j.withPeers(1, func(s *star) error {
		if err := s.putMany(puts, keyAt, "v"); err != nil {
			return err
		}
		s.peers[0].Kill()
		if err := s.putMany(puts, func(i int) string { return keyAt(puts + i) }, "v"); err != nil {
			return err
		}
		began := time.Now()
		peer, err := startPeer(j.run, s.peers[0].Name, j.setup)
		if err != nil {
			return err
		}
		defer peer.Kill()
		if err := peer.Ready(); err != nil {
			return err
		}
		if _, err := peer.Ask(ordinary, "await %s", keyAt(2*puts-1)); err != nil {
			return err
		}
		harness.PrintRow("restart of a killed peer until it has caught up", harness.Time(time.Since(began)))
		if _, err := peer.Ask(ordinary, "filled"); err != nil {
			return err
		}
		return s.checkEqual(peer)
	})
}

// stopped has one of two peers read nothing. The writer and the other peer must go on.
func (j *e2eJob) stopped() error {
	puts, keys := min(j.puts, 1_000_000), keyNames(j.keys)
	return j.withPeers(2, func(s *star) error {
		both, err := j.timePuts(s.node, puts, keys)
		if err := errors.Join(err, s.Barrier(background)); err != nil {
			return err
		}
		s.peers[0].Signal(syscall.SIGSTOP)
		defer s.peers[0].Signal(syscall.SIGCONT)
		one, err := j.timePuts(s.node, puts, keys)
		if err := errors.Join(err, s.region.Put(background, "after", "v")); err != nil {
			return err
		}
		harness.PrintRow("puts with two peers reading / one of them stopped", fmt.Sprintf("%s / %s a second; %s, live heap %d MiB",
			bench.PlotNumber(float64(puts)/both.Seconds()), bench.PlotNumber(float64(puts)/one.Seconds()), logUse(s.node), harness.LiveHeap()>>20))
		_, err = s.peers[1].Ask(ordinary, "await after")
		return err
	})
}

// secret measures all that a cluster secret may cost, without one and with one.
func (j *e2eJob) secret() error {
	const rounds = 5
	file := filepath.Join(j.run.Dir, "cluster.secret")
	if _, err := secret.Create(file, time.Now()); err != nil {
		return err
	}
	samples, err := harness.Interleave([]setup{j.setup, multicast("LinkTimeout=30s", "ClusterSecretFile="+file)}, 0, rounds, func(with setup) (harness.Figures, error) {
		variant, f := *j, harness.Figures{}
		variant.setup = with
		formed := func(s *star) error {
			f[fmt.Sprint("formed", 1+len(s.peers))] = s.formed.Seconds() * 1000
			return nil
		}
		return f, errors.Join(
			variant.withPeers(1, func(s *star) error { return errors.Join(formed(s), j.transfer(s, f)) }),
			variant.withPeers(1, func(s *star) error { return j.respond(s, max(j.samples/rounds, 1), f) }),
			variant.withPeers(4, formed))
	})
	if err != nil {
		return err
	}
	harness.PrintHead(fmt.Sprint("medians of ", rounds, " rounds"), "plain", "TLS 1.3", "ratio")
	for _, row := range [][2]string{
		{"arrived", "puts that arrive per second"},
		{"writer", "CPU of a put in the writer, µs"},
		{"peer", "CPU of a put in the peer, µs"},
		{"p50", "put until acknowledged, p50, µs"},
		{"p99", "put until acknowledged, p99, µs"},
		{"formed2", "start of 2 processes until the mesh is complete, ms"},
		{"formed5", "start of 5 processes until the mesh is complete, ms"},
	} {
		plain, encrypted := samples[0].Median(row[0]), samples[1].Median(row[0])
		harness.PrintRow(row[1], bench.PlotNumber(plain), bench.PlotNumber(encrypted), harness.Fixed(encrypted/plain, 2))
	}
	return nil
}
