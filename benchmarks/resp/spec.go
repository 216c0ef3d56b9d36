// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"log"
	"os/exec"
	"slices"

	"lateral/benchmarks/internal/meter"
)

// A role is a server's part in the comparison.
type role int

const (
	rival    role = iota // Redis or Valkey
	subject              // the build of Lateral that is measured
	previous             // the build given by -baseline
)

const (
	local = "local"
	alone = "alone"
	pair  = "pair"
)

// A spec describes a server to start.
type spec struct {
	product, binary string
	role            role
	setup           string
	procs           int // GOMAXPROCS; 0 is the default
}

func (s spec) String() string {
	name := s.product
	switch {
	case s.role != rival && s.setup != local && *ordered:
		name += ", ordered, " + map[string]string{alone: "alone", pair: "two nodes"}[s.setup]
	case s.role != rival:
		name += ", " + map[string]string{local: "local", alone: "replicated, alone", pair: "two nodes"}[s.setup]
	case s.setup == pair:
		name += " with a replica"
	}
	if s.procs > 0 {
		name += fmt.Sprintf(", GOMAXPROCS=%d", s.procs)
	}
	return name
}

// hasGroups reports whether the server has consumer groups, which a replicated region refuses.
func (s spec) hasGroups() bool {
	return s.role == rival || (s.role == subject && (s.setup == local || *ordered))
}

// nodes is the number of processes, each of which holds all data.
func (s spec) nodes() int {
	if s.setup == pair {
		return 2
	}
	return 1
}

// chooseServers lists what the flags select, rivals first.
func chooseServers() ([]spec, error) {
	names, err := subset("servers", cmp.Or(*products, "redis,valkey,lateral"), "redis", "valkey", "lateral")
	if err != nil {
		return nil, err
	}
	kinds, err := subset("setups", *setups, local, alone, pair)
	if err != nil {
		return nil, err
	}
	all, err := rivals(names, kinds)
	if err != nil || !slices.Contains(names, "lateral") {
		return all, err
	}
	limits := []int{0}
	if *procs != "" {
		if limits, err = numbers("procs", *procs); err != nil {
			return nil, err
		}
	}
	for _, setup := range kinds {
		for _, n := range limits {
			all = append(all, spec{"Lateral", *lateral, subject, setup, n})
			if *baseline != "" {
				all = append(all, spec{"Baseline", *baseline, previous, setup, n})
			}
		}
	}
	return all, nil
}

func rivals(names, kinds []string) ([]spec, error) {
	var all []spec
	for _, r := range []struct{ flag, product, binary string }{{"redis", "Redis", *redisBin}, {"valkey", "Valkey", *valkey}} {
		if !slices.Contains(names, r.flag) {
			continue
		}
		if _, err := exec.LookPath(r.binary); err != nil {
			if *products != "" || r.binary != r.flag+"-server" {
				return nil, fmt.Errorf("-%s: %w", r.flag, err)
			}
			log.Printf("%s is left out: it is not in PATH; give its path with -%s", r.binary, r.flag)
			continue
		}
		product := r.product + " " + meter.Version(r.binary, "--version")
		if slices.Contains(kinds, local) || slices.Contains(kinds, alone) {
			all = append(all, spec{product, r.binary, rival, alone, 0})
		}
		if slices.Contains(kinds, pair) {
			all = append(all, spec{product, r.binary, rival, pair, 0})
		}
	}
	return all, nil
}
