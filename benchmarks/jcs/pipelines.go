// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"lateral/benchmarks/internal/harness"
	"lateral/ccf/stock"
	"lateral/internal/transfer/respclient"
)

// A pipelinesJob measures pipelines of SET into SessionCache of the stock files, on two nodes. It compares them with a
// server that has one replica, and gets one WAIT for each pipeline.
type pipelinesJob struct {
	lateral, redis string
	rounds         int
	duration       time.Duration
}

func (j *pipelinesJob) Flags(flags *flag.FlagSet) {
	flags.StringVar(&j.lateral, "lateral", "", "the program (default: built from this tree)")
	flags.StringVar(&j.redis, "redis", "valkey-server", "the program")
	harness.Count(flags, &j.rounds, "rounds", 5, "interleaved rounds, whose medians are reported; one more warms up")
	flags.DurationVar(&j.duration, "time", time.Second, "length of each measurement")
}

func (j *pipelinesJob) Measure(r *harness.Run) (err error) {
	if j.lateral, err = r.Lateral(j.lateral); err != nil {
		return err
	}
	harness.PrintMachine()
	all := []*contender{{system: "redis", name: "one WAIT for each pipeline"}, {system: "lateral", name: "Lateral, stock files"}}
	for _, c := range all {
		if err := j.start(r, c); err != nil {
			return fmt.Errorf("%s: %w", c.name, c.processes.Explain(err))
		}
	}
	fmt.Println("writes per second, ratio to the first column by round")
	harness.PrintHead("clients", "pipeline", all[0].name, all[1].name)
	for _, shape := range [][2]int{{1, 100}, {50, 16}} {
		samples, err := harness.Interleave(all, 1, j.rounds, func(c *contender) (harness.Figures, error) { return j.load(c, shape[0], shape[1]) })
		if err != nil {
			return err
		}
		harness.PrintRow(strconv.Itoa(shape[0]), strconv.Itoa(shape[1]), fmt.Sprintf("%.0f", samples[0].Median("rate")),
			fmt.Sprintf("%.0f, %.2f ×", samples[1].Median("rate"), harness.Ratio(samples[1]["rate"], samples[0]["rate"])))
	}
	return nil
}

// start returns when the second member of a contender acknowledges the writes of the first.
func (j *pipelinesJob) start(r *harness.Run, c *contender) (err error) {
	c.run, c.members = r, 2
	if c.dir, err = os.MkdirTemp(r.Dir, ""); err != nil {
		return err
	}
	if c.ports, err = harness.FreePorts(2 * c.members); err != nil {
		return err
	}
	if c.system == "redis" {
		err = (&exactJob{redis: j.redis}).startRedis(c)
	} else {
		err = errors.Join(j.startNode(c, 0), j.startNode(c, 1))
	}
	if err != nil {
		return err
	}
	return c.processes.Await("the link", ordinary, func() bool {
		conn, err := net.Dial("tcp", c.clientAddr(0))
		if err != nil {
			return false
		}
		defer conn.Close()
		replies, err := respclient.New(conn, ordinary).Pipeline([]string{"SET", "ready", "1"}, []string{"WAIT", "1", "100"})
		return err == nil && replies[1].Text == "1"
	})
}

// startNode runs the stock sessioncache.ccf, with a static peer on loopback instead of multicast.
func (j *pipelinesJob) startNode(c *contender, member int) error {
	file := c.path("", member) + ".ccf"
	for _, f := range stock.Files("groupware") {
		if filepath.Base(f.Name) != "sessioncache.ccf" {
			continue
		}
		if err := os.WriteFile(file, f.Data, 0o600); err != nil {
			return err
		}
	}
	args := []string{"run", "--service", fmt.Sprint("n", member), "--config", file, "--runtime-dir", filepath.Join(c.dir, "run"),
		"--dir", c.dir, "--resp", c.clientAddr(member), "--resp-map", "0=SessionCache"}
	for _, key := range []string{"UdpDiscoveryEnabled=false", "TcpListenerHost=127.0.0.1", fmt.Sprint("TcpListenerPort=", c.ports[c.members+member]), "TcpServers=" + c.peerAddr(member+1)} {
		args = append(args, "-D", "jcs.auxiliary.SessionLTCP.attributes."+key)
	}
	return c.launch(member, j.lateral, args...)
}

// load has each client repeat a pipeline of SETs for the length of one measurement.
func (j *pipelinesJob) load(c *contender, clients, depth int) (harness.Figures, error) {
	counts, began := make([]int, clients), time.Now()
	err := threads(clients, func(i int) error {
		conn, err := net.Dial("tcp", c.clientAddr(0))
		if err != nil {
			return err
		}
		defer conn.Close()
		var pipeline [][]string
		for n := range depth {
			pipeline = append(pipeline, []string{"SET", fmt.Sprint("session", i, "/", n), hundredBytes})
		}
		if c.system == "redis" {
			pipeline = append(pipeline, []string{"WAIT", "1", "0"})
		}
		for client := respclient.New(conn, ordinary); time.Since(began) < j.duration; counts[i] += depth {
			replies, err := client.Pipeline(pipeline...)
			if err != nil {
				return err
			}
			if last := replies[depth-1]; last.Text != "OK" {
				return fmt.Errorf("%s: SET has returned %q", c.name, last.Text)
			}
		}
		return nil
	})
	total := 0
	for _, n := range counts {
		total += n
	}
	return harness.Figures{"rate": float64(total) / time.Since(began).Seconds()}, err
}
