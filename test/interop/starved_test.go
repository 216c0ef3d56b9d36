// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package interop

import (
	"fmt"
	"os/exec"
	"runtime"
	"strconv"
	"syscall"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

// TestStarved measures how many of a Java node's puts reach a Lateral node that is starved of CPU, either by busy
// loops or by a 1.5 s pause. JCS 3.2.1 permanently drops a connection if a write takes over a second, and loses the
// unsent messages. The test runs only with -rounds, because it loads the whole machine.
func TestStarved(t *testing.T) {
	if *rounds == 0 {
		t.Skip("a measurement, run with -rounds: it takes the machine for itself")
	}
	needJava(t)
	for i := range *rounds {
		t.Run(fmt.Sprint("stopped ", i), func(t *testing.T) {
			starved(t, nil, func(p *program) func() {
				timer := time.AfterFunc(time.Second, func() {
					p.cmd.Process.Signal(syscall.SIGSTOP)
					time.AfterFunc(1500*time.Millisecond, func() { p.cmd.Process.Signal(syscall.SIGCONT) })
				})
				return func() { timer.Stop() }
			})
		})
		t.Run(fmt.Sprint("crowded out ", i), func(t *testing.T) {
			starved(t, []string{"nice", "-n", "19", "env", "GOMAXPROCS=1"}, func(*program) func() { return busy(t, 2*runtime.NumCPU()) })
		})
	}
}

func starved(t *testing.T, wrap []string, starve func(p *program) (end func())) {
	g, n := generations[2], 100_000
	a, b := lab.Port(t), lab.Port(t)
	p := runProgram(t, node{g: g, port: a, peers: []int{b}}, wrap...)
	j := start(t, node{g: g, port: b, peers: []int{a}, more: []string{".SocketTimeOut=1000"}})
	p.linked(g)
	reaches(t, "Java to Lateral", 1, javaPuts(j), func(k string) bool { return p.redis("GET", k) == "v" })
	before := p.size()
	end := starve(p)
	began := time.Now()
	j.ask("fill alpha in %d %d", n, padding)
	filled := time.Since(began)
	last, arrived := 0, time.Now()
	for time.Since(arrived) < 15*time.Second && last < n {
		if now := p.size() - before; now != last {
			last, arrived = now, time.Now()
		}
		time.Sleep(50 * time.Millisecond)
	}
	end()
	t.Logf("of %d puts %d arrived, %d were lost; put in %v, the last arrived after %v", n, last, n-last, filled.Round(time.Millisecond), arrived.Sub(began).Round(time.Millisecond))
}

// size returns the number of keys in database 0.
func (p *program) size() int {
	p.t.Helper()
	n, err := strconv.Atoi(p.redis("DBSIZE"))
	if err != nil {
		p.t.Fatal(err)
	}
	return n
}

// busy runs n busy loops until free is called.
func busy(t *testing.T, n int) (free func()) {
	var loops []*exec.Cmd
	for range n {
		c := exec.Command("sh", "-c", "while :; do :; done")
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		loops = append(loops, c)
	}
	free = func() {
		for _, c := range loops {
			c.Process.Kill()
			c.Wait()
		}
		loops = nil
	}
	t.Cleanup(func() { free() })
	return free
}
