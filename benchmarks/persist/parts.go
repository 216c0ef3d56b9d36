// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/benchmarks/internal/meter"
)

func measureWrites(ctx context.Context, dir string) ([][]string, error) {
	rows := [][]string{{"nodes", "pipeline", "SET/s with Persist", "without", "redis-server, everysec",
		"to without (target 0.8)", "to redis-server (target 1.0)", "runs with a disk problem"}}
	for _, nodes := range []int{1, 2} {
		more, err := compareWrites(ctx, dir, nodes)
		if err != nil {
			return nil, err
		}
		rows = append(rows, more...)
	}
	return rows, nil
}

func compareWrites(ctx context.Context, dir string, nodes int) (rows [][]string, err error) {
	var servers []*server
	for _, k := range []kind{persistent, volatile, redisAOF} {
		s, err := newServer(ctx, dir, k, nodes)
		defer s.end()
		if err == nil {
			err = s.fill(ctx, *keys)
		}
		if err != nil {
			return nil, err
		}
		servers = append(servers, s)
	}
	for _, run := range []struct{ depth, count int }{{1, *requests / 8}, {16, *requests}} {
		rates, problems := map[kind][]float64{}, 0
		for turn := range *rounds * len(servers) {
			s := servers[(turn+turn/len(servers))%len(servers)] // each round begins with another
			rate, err := s.set(ctx, run.depth, run.count)
			if err != nil {
				return nil, err
			}
			rates[s.kind] = append(rates[s.kind], rate)
			// A rate does not count if the files have fallen behind.
			if s.kind == persistent && !strings.Contains(s.conns[0].Info(ctx, "persistence").Val(), "aof_last_write_status:ok") {
				problems++
			}
			if err := s.settle(ctx); err != nil {
				return nil, err
			}
		}
		median := func(k kind) string { return meter.Fixed(meter.Median(rates[k]), 0) }
		ratio := func(k kind) string { return meter.Fixed(meter.Ratio(rates[persistent], rates[k]), 2) }
		rows = append(rows, []string{strconv.Itoa(nodes), strconv.Itoa(run.depth), median(persistent), median(volatile), median(redisAOF),
			ratio(volatile), ratio(redisAOF), strconv.Itoa(problems)})
	}
	return rows, nil
}

func measureLoad(ctx context.Context, dir string) ([][]string, error) {
	var servers []*server
	for _, k := range []kind{persistent, redisRDB} {
		s, err := newServer(ctx, dir, k, 1)
		defer s.end()
		if err == nil {
			err = s.fill(ctx, *loadKeys)
		}
		if err == nil {
			err = s.stop(ctx)
		}
		if err != nil {
			return nil, err
		}
		servers = append(servers, s)
	}
	opened, answered := map[kind][]float64{}, map[kind][]float64{}
	for _, s := range slices.Repeat(servers, *rounds) {
		began := time.Now()
		if err := s.start(ctx); err != nil {
			return nil, err
		}
		opened[s.kind] = append(opened[s.kind], time.Since(began).Seconds())
		withMarker := int64(*loadKeys + 1)
		if err := s.await(ctx, "all keys", func() bool { return s.conns[0].DBSize(ctx).Val() == withMarker }); err != nil {
			return nil, err
		}
		answered[s.kind] = append(answered[s.kind], time.Since(began).Seconds())
		if err := s.stop(ctx); err != nil {
			return nil, err
		}
	}
	opened[redisRDB] = answered[redisRDB] // it opens its socket first, and Lateral after it has read its files
	rows := [][]string{{fmt.Sprintf("start with %d keys", *loadKeys), "files, MiB", "read, s", "answers, s", "to redis-server (target 2.0 at most)"}}
	for _, s := range servers {
		rows = append(rows, []string{string(s.kind), mebibytes(float64(s.fileBytes())), meter.Fixed(meter.Median(opened[s.kind]), 2),
			meter.Fixed(meter.Median(answered[s.kind]), 2), meter.Fixed(meter.Ratio(answered[s.kind], answered[redisRDB]), 2)})
	}
	return rows, nil
}

func measureChurn(ctx context.Context, dir string) ([][]string, error) {
	data := float64(*keys * (len(fmt.Sprintf(keyFormat, 0)) + *size))
	rows := [][]string{{fmt.Sprintf("files for %s MiB of keys and values", mebibytes(data)), "written, MiB", "median, MiB", "peak, MiB",
		"median to data", "peak to data", "at rest to data (target 3.0 at most)"}}
	for _, k := range []kind{persistent, redisAOF} {
		s, err := newServer(ctx, dir, k, 1)
		defer s.end()
		if err == nil {
			err = s.fill(ctx, *keys)
		}
		if err != nil {
			return nil, err
		}
		sizes, writes, err := s.overwrite(ctx)
		if err != nil {
			return nil, err
		}
		time.Sleep(restTime)
		median, peak := meter.Median(sizes), slices.Max(sizes)
		rows = append(rows, []string{string(k), mebibytes(data * float64(writes) / float64(*keys)), mebibytes(median), mebibytes(peak),
			meter.Fixed(median/data, 1), meter.Fixed(peak/data, 1), meter.Fixed(float64(s.fileBytes())/data, 1)})
	}
	return rows, nil
}

// restTime is longer than Lateral's pause between two snapshots of small data.
const restTime = 12 * time.Second

// overwrite writes for the time of -churn, and samples the size of the files meanwhile.
func (s *server) overwrite(ctx context.Context) (sizes []float64, writes int, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		for end := time.Now().Add(*churn); err == nil && time.Now().Before(end); writes += *requests {
			_, err = s.set(ctx, 16, *requests)
		}
	}()
	for {
		sizes = append(sizes, float64(s.fileBytes()))
		select {
		case <-done:
			return sizes, writes, err
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func mebibytes(bytes float64) string { return meter.Fixed(bytes/(1<<20), 1) }
