// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"log"
	"math"
	"os/exec"
	"slices"
	"strings"
	"time"

	"lateral/benchmarks/internal/meter"
)

// collect runs the workloads. A server that fails one is left out of that one only.
func (r *results) collect(ctx context.Context, dir string, todo []workload) error {
	var servers []*server
	for _, sp := range r.specs {
		s, err := start(ctx, dir, sp)
		if err != nil {
			return err
		}
		defer s.stop()
		servers = append(servers, s)
	}
	var errs []error
	for _, w := range todo {
		began := time.Now()
		err := r.interleave(ctx, servers, w)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		errs, r.tests = append(errs, err), append(r.tests, w.name)
		log.Printf("%s: %.1f s, load %s", w.name, time.Since(began).Seconds(), meter.Load())
	}
	return errors.Join(errs...)
}

func (r *results) interleave(ctx context.Context, servers []*server, w workload) error {
	if w.needsGroups() {
		servers = slices.DeleteFunc(slices.Clone(servers), func(s *server) bool { return !s.hasGroups() })
	}
	errs := make([]error, len(servers))
	each := func(step func(*server) error) {
		for i, s := range servers {
			if errs[i] != nil {
				continue
			}
			if err := step(s); err != nil {
				errs[i] = fmt.Errorf("%s of %s: %w", w.name, s, err)
			}
		}
	}
	if w.effect == steady {
		each(func(s *server) error { return s.reset(ctx, w.data, max(*keys, 600)) }) // LRANGE reads up to 600
	}
	for range *rounds {
		for _, depth := range r.depths {
			each(func(s *server) error {
				m, err := s.run(ctx, w, depth)
				if err == nil {
					r.add(trial{s.spec, w.name, depth}, m)
				}
				return err
			})
		}
	}
	for i, s := range servers {
		if s.lacksCommand(errs[i]) {
			log.Printf("%s: %s lacks the command, and is left out", w.name, s)
			errs[i] = nil
		}
	}
	return errors.Join(errs...)
}

// lacksCommand reports whether an error says that a rival is older than a command or an option.
func (s *server) lacksCommand(err error) bool {
	if err == nil || s.role != rival {
		return false
	}
	return strings.Contains(err.Error(), "ERR unknown command") || strings.Contains(err.Error(), "ERR syntax error")
}

// run runs redis-benchmark once. That program exits with an error at the first error reply.
func (s *server) run(ctx context.Context, w workload, depth int) (sample, error) {
	ctx, cancel := context.WithTimeout(ctx, *timeout)
	defer cancel()
	n := w.requests(depth)
	items := n + *clients*depth + 1
	if w.effect == refilled {
		items = *keys
	}
	if w.effect != steady {
		if err := s.reset(ctx, w.data, items); err != nil {
			return sample{}, err
		}
	}
	args := strings.Fields(fmt.Sprintf("--csv -c %d -d %d -r %d -n %d -P %d -s", *clients, *size, *keys, n, depth))
	cmd := exec.CommandContext(ctx, *client, append(append(args, s.socket(0)), w.args()...)...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	before, began := s.cpu(), time.Now()
	out, err := cmd.Output()
	took := time.Since(began)
	if err != nil {
		return sample{}, fmt.Errorf("%s: %w: %s", *client, cmp.Or(ctx.Err(), err), strings.TrimSpace(stderr.String()))
	}
	if err := s.settle(ctx); err != nil {
		return sample{}, err
	}
	m, err := parseSample(string(out))
	m.busy = 100 * (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds() / took.Seconds()
	m.cpu = (s.cpu() - before).Seconds() * 1e6 / float64(n)
	if w.effect == drains && s.conns[0].Do(ctx, "EXISTS", w.data.command[1]).Val() != int64(1) {
		return sample{}, errors.New("the key ran empty during the run")
	}
	return m, err
}

// parseSample reads redis-benchmark's last line: test, rps, avg, min, p50, p95, p99, max.
func parseSample(out string) (m sample, err error) {
	out = strings.TrimSpace(out)
	row, err := csv.NewReader(strings.NewReader(out[strings.LastIndexByte(out, '\n')+1:])).Read()
	if err != nil || len(row) != 8 {
		return m, fmt.Errorf("unexpected output of redis-benchmark: %q", out)
	}
	if _, err := fmt.Sscan(row[1]+" "+row[6], &m.rate, &m.p99); err != nil {
		return m, fmt.Errorf("unexpected output of redis-benchmark: %q: %w", out, err)
	}
	return m, nil
}

// printMemory measures each server in fresh processes: one that has run before
// reuses memory that it has freed, and appears to need less.
func printMemory(ctx context.Context, dir string, specs []spec) error {
	rows := [][]string{{fmt.Sprintf("%d keys of 16 + %d bytes", *memory, *size), "Resident bytes per key, first process", "× the smaller server"}}
	least := map[int]float64{1: math.NaN(), 2: math.NaN()}
	for _, sp := range specs {
		bytes, err := bytesPerKey(ctx, dir, sp)
		if err != nil {
			return fmt.Errorf("memory of %s: %w", sp, err)
		}
		ratio := ""
		if best := least[sp.nodes()]; sp.role != rival {
			ratio = meter.Fixed(bytes/best, 2)
		} else if math.IsNaN(best) || bytes < best {
			least[sp.nodes()] = bytes
		}
		rows = append(rows, []string{sp.String(), meter.Fixed(bytes, 0), ratio})
	}
	fmt.Print(meter.Table(rows))
	return nil
}

func bytesPerKey(ctx context.Context, dir string, sp spec) (float64, error) {
	s, err := start(ctx, dir, sp)
	if err != nil {
		return 0, err
	}
	defer s.stop()
	pid := s.processes[0].Cmd.Process.Pid
	before := meter.Resident(pid)
	if err := s.reset(ctx, values, *memory); err != nil {
		return 0, err
	}
	grown := meter.Resident(pid) - before
	n, err := s.conns[0].DBSize(ctx).Result()
	if err == nil && n < int64(*memory) {
		err = fmt.Errorf("only %d of %d keys were kept", n, *memory)
	}
	return float64(grown) / float64(*memory), err
}
