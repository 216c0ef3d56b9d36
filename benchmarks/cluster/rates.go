// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lateral/benchmarks/internal/meter"
)

// A series is the clients of one host or server, and their figures by round.
type series struct {
	system     *system
	clients    []*client
	rates, cpu []float64 // operations per second; µs per operation
}

func byRate(a, b *series) int { return cmp.Compare(meter.Median(a.rates), meter.Median(b.rates)) }
func byCPU(a, b *series) int  { return cmp.Compare(meter.Median(a.cpu), meter.Median(b.cpu)) }

func (b *bench) compareRates(w workload) error {
	var all []*series
	for _, p := range append([]product{b.lateral}, b.servers...) {
		s, err := b.start(p, w.hosts, w.roundTrip)
		if err != nil {
			return err
		}
		defer s.stop()
		for _, addr := range s.entries() {
			clients := dialMany(addr, w.clients)
			defer closeAll(clients)
			for _, c := range clients {
				c.waits = w.waits && p.server
				if w.prepare != nil {
					w.prepare(c)
				}
			}
			all = append(all, &series{system: s, clients: clients})
		}
	}
	if w.roundTrip == 0 { // the clients' idle threads would spin on the servers' cores; relays need theirs
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(max(1, runtime.NumCPU()/2)))
	}
	for round := range 1 + *rounds {
		for _, s := range all {
			rate, cpu, err := s.measure(w, *duration)
			if err != nil {
				return s.system.explain(err)
			}
			if round > 0 {
				s.rates, s.cpu = append(s.rates, rate), append(s.cpu, cpu)
			}
		}
	}
	b.report(compareSeries(w, all[:w.hosts], all[w.hosts:]))
	if *profiles != "" {
		return all[1].profile(w)
	}
	return nil
}

// compareSeries sets the worst host against the best server, for the rate and for the CPU time.
func compareSeries(w workload, hosts, servers []*series) result {
	slowest, fastest := slices.MinFunc(hosts, byRate), slices.MaxFunc(servers, byRate)
	dearest, cheapest := slices.MaxFunc(hosts, byCPU), slices.MinFunc(servers, byCPU)
	return result{title: w.title, unit: perSecond, goal: w.goal, rival: fastest.system.name,
		ours: meter.Median(slowest.rates), theirs: meter.Median(fastest.rates),
		ratio: meter.Ratio(slowest.rates, fastest.rates), onPrimary: meter.Ratio(hosts[0].rates, fastest.rates),
		cpu: meter.Median(dearest.cpu), cpuRatio: meter.Ratio(dearest.cpu, cheapest.cpu)}
}

func (s *series) measure(w workload, length time.Duration) (rate, cpu float64, err error) {
	var done atomic.Int64
	before, began := s.system.cpu(), time.Now()
	err = together(s.clients, func(c *client) {
		n := w.step(c)
		for c.err == nil && time.Since(began) < length {
			n += w.step(c)
		}
		done.Add(int64(n))
	})
	if err != nil {
		return 0, 0, err
	}
	n := float64(done.Load())
	rate = n / time.Since(began).Seconds()
	err = s.system.settle()
	return rate, micros(s.system.cpu()-before) / n, err
}

func micros(d time.Duration) float64 { return d.Seconds() * 1e6 }

const profileSeconds = 5

func (s *series) profile(w workload) error {
	var group errgroup.Group
	for _, h := range s.system.hosts {
		group.Go(func() error { return h.profile(filepath.Join(*profiles, w.name+"-"+h.name+".pprof")) })
	}
	_, _, err := s.measure(w, profileSeconds*time.Second)
	return errors.Join(err, group.Wait())
}

func (h *host) profile(path string) error {
	dial := func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", filepath.Join(h.runDir(), "lateral.sock"))
	}
	admin := http.Client{Transport: &http.Transport{DialContext: dial}, Timeout: patience}
	kind := "profile"
	if *contention {
		kind = "block"
	}
	response, err := admin.Get(fmt.Sprint("http://localhost/debug/pprof/", kind, "?seconds=", profileSeconds))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the profile of %s: %s", h.name, response.Status)
	}
	data, err := io.ReadAll(response.Body)
	return errors.Join(err, os.WriteFile(path, data, 0o600))
}
