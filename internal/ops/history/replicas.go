// SPDX-License-Identifier: Apache-2.0

package history

import (
	"context"
	"fmt"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

const compareEvery = 5 * time.Second

// A replicaComparison maps each replicated region to the result of comparing its checksum across
// members.
type replicaComparison map[string]regionComparison

type regionComparison struct {
	sums     string // the checksums of all members, concatenated
	verdict  cache.Sameness
	verified time.Time
	// checked is set if verdict comes from a key-by-key verification, and the checksums have not
	// changed since.
	checked bool
	keys    int // the number of keys that differ
}

func (m *Monitor) checksums() map[string]string {
	sums := map[string]string{}
	for _, r := range m.source.Regions() {
		if sum := r.Checksum(); sum != "" {
			sums[r.Name()] = sum
		}
	}
	return sums
}

// verifyEvery limits how often a region is verified, which may read all of its keys.
const verifyEvery = time.Minute

// compareReplicas compares the checksums of replicated regions across members, but only if Health
// or Status was called recently.
//
// Unequal checksums prove nothing, because changes may be in flight and members purge tombstones at
// different times. So a region whose checksums stay unequal and unchanged is verified key by key,
// at most one region per round. Once a difference is proven, further writes do not clear it; only
// equal checksums or another verification do.
func (m *Monitor) compareReplicas(ctx context.Context) {
	m.mu.Lock()
	before, watched := m.replicas, time.Since(m.lastHealthCall) < 2*compareEvery || time.Since(m.lastStatusCall) < monitorPeriod
	m.mu.Unlock()
	result := replicaComparison{}
	if watched {
		answers, budget := askAll(ctx, m.peers(), request{Checksums: true}), 1
		for region, own := range m.checksums() {
			was := before[region]
			c := regionComparison{sums: own, verdict: cache.Equal, verified: was.verified}
			for _, a := range answers {
				if sum, ok := a.Checksums[region]; ok {
					if c.sums += sum[:min(len(sum), len(own))]; sum != own {
						c.verdict = cache.Unknown
					}
				}
			}
			// Unequal checksums keep the previous verdict if they are unchanged since the last
			// round, or if a difference has already been proven. In both cases, verify the region
			// key by key, unless that was already done for these checksums.
			unequal, unchanged := c.verdict == cache.Unknown, c.sums == was.sums
			if unequal && (unchanged || was.verdict == cache.Different) {
				c.verdict, c.keys, c.checked = was.verdict, was.keys, was.checked && unchanged
				if !c.checked && budget > 0 && time.Since(c.verified) >= verifyEvery {
					budget--
					m.verify(ctx, region, &c)
				}
			}
			// Keep the result only if some other member has the region, and so has appended its
			// checksum.
			if c.sums != own {
				result[region] = c
			}
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.replicas = result
}

func (m *Monitor) verify(ctx context.Context, region string, c *regionComparison) {
	ctx, cancel := context.WithTimeout(ctx, 2*compareEvery)
	defer cancel()
	c.verified = time.Now()
	v, err := m.source.Verify(ctx, region, false)
	if err != nil || v.Verdict == cache.Unknown {
		return // the verdict stays as it is
	}
	c.verdict, c.keys, c.checked = v.Verdict, 0, true
	for _, r := range v.Regions {
		c.keys += r.Total
	}
}

func (c replicaComparison) findings() (out []Finding) {
	for region, r := range c {
		if r.verdict == cache.Different {
			out = append(out, sampledFinding(health.Differ, region, textfmt.Count(r.keys, "key"), ""))
		}
	}
	return out
}

// summary returns text about the identical regions, to append to the detail of the agreement tile.
func (c replicaComparison) summary(nouns textfmt.Nouns) string {
	equal := 0
	for _, r := range c {
		if r.verdict == cache.Equal {
			equal++
		}
	}
	switch {
	case len(c) == 0:
		return ""
	case equal == len(c):
		return "; " + textfmt.Count(equal, nouns.Region()) + " identical"
	}
	return fmt.Sprintf("; %s identical, %d changing", textfmt.Count(equal, nouns.Region()), len(c)-equal)
}
