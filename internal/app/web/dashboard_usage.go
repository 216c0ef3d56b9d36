// SPDX-License-Identifier: Apache-2.0

package web

import (
	"net/http"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/history"
)

// A rankedKey is a key in a list of the largest or busiest keys. If the key was truncated, it has
// no ID.
type rankedKey struct {
	Listed
	Region string `json:"region"`
}

func rankedKeyOf(k history.Key) rankedKey {
	key := string(k.Bytes)
	ranked := rankedKey{Listed{Name: nameOf(key, maxName)}, k.Region}
	if !k.Cut {
		ranked.ID = idOf(key)
	}
	return ranked
}

// regionOf returns the optional query parameter that limits a request to one region. The region
// must exist unless it is a Redis database, which a light host may not have opened yet.
func (b *dashboardHandler) regionOf(r *http.Request) (string, error) {
	region := r.URL.Query().Get("region")
	if region == "" || textfmt.IsDatabase(region) {
		return region, nil
	}
	return region, b.front.checkRegionExists(region)
}

// A usage is a history.Usage with keys in readable form.
type usage struct {
	*history.Usage
	Host     string       `json:"host"`
	Notes    []string     `json:"notes"`
	Prefixes []prefixLine `json:"prefixes"`
	Largest  []largeKey   `json:"largest"`
}

type prefixLine struct {
	history.Amount
	Region string `json:"region"`
	Name   Name   `json:"name"`
	Start  string `json:"start"` // the literal text that all its keys begin with
	Depth  int    `json:"depth"`
}

type largeKey struct {
	rankedKey
	Type  string `json:"type"`
	Bytes int64  `json:"bytes"`
}

func (b *dashboardHandler) usage(r *http.Request) (any, error) {
	region, err := b.regionOf(r)
	if err != nil {
		return nil, err
	}
	u, err := b.History.Usage(r.Context(), region)
	if err != nil {
		return nil, err
	}
	out := usage{Usage: u, Host: u.Host, Notes: u.Notes}
	for _, p := range u.Prefixes {
		exact := min(max(p.Exact, 0), len(p.Text))
		out.Prefixes = append(out.Prefixes, prefixLine{p.Amount, p.Region, nameOf(cache.PlainKey(string(p.Text)), maxName), string(p.Text[:exact]), p.Depth})
	}
	for _, k := range u.Largest {
		out.Largest = append(out.Largest, largeKey{rankedKeyOf(k.Key), k.Type, k.Size})
	}
	return out, nil
}

// An activity is a history.Activity with keys in readable form.
type activity struct {
	Reads  traffic  `json:"reads"`
	Writes traffic  `json:"writes"`
	Hosts  int      `json:"hosts"`
	Notes  []string `json:"notes"`
}

type traffic struct {
	Rate float64   `json:"rate"`
	Keys []busyKey `json:"keys"`
}

type busyKey struct {
	rankedKey
	Rate  float64            `json:"rate"`
	Hosts []history.HostRate `json:"hosts"`
}

func trafficOf(t history.Traffic) traffic {
	out := traffic{Rate: t.Rate, Keys: []busyKey{}}
	for _, k := range t.Keys {
		out.Keys = append(out.Keys, busyKey{rankedKeyOf(k.Key), k.Rate, k.Hosts})
	}
	return out
}

func (b *dashboardHandler) activity(r *http.Request) (any, error) {
	region, err := b.regionOf(r)
	if err != nil {
		return nil, err
	}
	a, err := b.History.Activity(r.Context(), region)
	return activity{trafficOf(a.Reads), trafficOf(a.Writes), a.Hosts, a.Notes}, err
}
