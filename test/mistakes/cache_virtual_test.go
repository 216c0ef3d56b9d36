// SPDX-License-Identifier: Apache-2.0

//go:build ci

package mistakes

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"

	"lateral"
	"lateral/ccf/stock"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/ops/health"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/memfs"
)

// TestFilesInVirtualTime checks the effect and the diagnosis of ccf mistakes on a simulated network.
func TestFilesInVirtualTime(t *testing.T) {
	for _, c := range fileCases(t) {
		t.Run(c.name, func(t *testing.T) {
			if c.needsRealHosts {
				t.Skip("it needs a real network; TestFiles runs it")
			}
			synctest.Test(t, func(t *testing.T) {
				s, second := &virtualSite{network: cluster.New(t, cluster.Options{})}, stockFiles()
				c.edit(second)
				s.start(1, stockFiles())
				s.start(2, second)
				checkOutcome(t, s, c.want)
			})
		})
	}
}

type virtualSite struct {
	cacheClients
	network *cluster.Cluster
	hosts   [2][]*cluster.Node
	refusal error
}

func (s *virtualSite) start(host int, f files) {
	for _, service := range stock.Services {
		n, err := s.open(host, service, f)
		if err != nil {
			s.refusal = err
			s.add(service, func(context.Context, cache.Command) (cache.Reply, error) { return cache.Reply{}, err })
			continue
		}
		s.hosts[host-1] = append(s.hosts[host-1], n)
		s.add(service, n.Do)
	}
}

func (s *virtualSite) open(host int, service string, f files) (*cluster.Node, error) {
	var sources []ccf.Source
	for _, source := range stock.Files(service) {
		if text, exists := f[source.Name]; exists {
			sources = append(sources, ccf.Source{Name: source.Name, Data: []byte(text)})
		}
	}
	config, err := ccf.Parse(sources...)
	if err != nil {
		return nil, err
	}
	return s.network.Open(cluster.Machine{Addr: cluster.Addr(host), Disk: memfs.New()},
		lateral.Config{Host: fmt.Sprint("oxgw0", host), Service: service, CCF: config, StateDir: "/state", Logger: slog.New(slog.DiscardHandler)})
}

func (s *virtualSite) status() (healthy bool, text string) {
	if s.refusal != nil {
		return false, s.refusal.Error()
	}
	healthy = true
	for _, nodes := range s.hosts {
		var report health.Report
		for _, p := range health.Of(nodes[0].Status(), nodes[1].Status()).Problems() {
			report.Add(p)
		}
		healthy = healthy && len(report.Problems) == 0
		text += describe(report.Problems) + describe(report.Warnings)
	}
	return healthy, text
}

// describe formats problems without their remedies, which mention unrelated settings and would cause false matches.
func describe(problems []health.Problem) (text string) {
	for _, p := range problems {
		text += fmt.Sprintln(p.Code, p.Text, p.Details)
	}
	return text
}

func (*virtualSite) doctor() string { return "" }

func (s *virtualSite) stopFirstHost() {
	for _, n := range s.hosts[0] {
		n.Kill()
	}
	s.leaveFirstHost()
}
