// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

// A nodeState is a node's Status together with the values derived from it.
type nodeState struct {
	cache.Status
	mesh    cache.MeshStatus
	reasons []cache.Reason // why the node is not ready
	healthy bool
}

var nodeInfos = []info[nodeState]{
	{name: "build_info", help: "Build information, as labels; always 1.", labels: []string{"version"}, of: func(v *nodeState) []string { return []string{v.Version} }},
	{name: "node_info", help: "The service and the id of its current process, as labels; always 1.", labels: []string{"host", "service", "node"},
		of: func(v *nodeState) []string { return []string{v.Host, v.Service, v.Node} }},
}

var nodeFamilies = []family[nodeState]{
	gauge("start_time_seconds", "When the node started, in seconds since 1970.", most, func(v *nodeState) float64 { return unix(v.Started) }),
	gauge("config_warnings", "Findings in the ccf files (lateral config check).", sum, func(v *nodeState) float64 { return float64(len(v.Warnings)) }),
	boolGauge("healthy", "1 if no host of the cluster has a problem: lateral status exits with 0.", func(v *nodeState) bool { return v.healthy }),
	boolGauge("ready", "1 if the node is ready for traffic (GET /readyz).", func(v *nodeState) bool { return len(v.reasons) == 0 }),
	boolGauge("serving", "1 if the node answers its clients, from its own memory or through the primary (GET /readyz?serving).", func(v *nodeState) bool { return health.Serves(&v.Status, v.reasons) }),
	boolGauge("mesh_complete", "1 if all links between known members are up at both ends, no setting that affects replies differs, every region accepts writes, and the regions with Persist can write to disk.", func(v *nodeState) bool { return v.mesh.Complete }),
	gauge("mesh_settings_differing", "Settings that differ at a linked peer and affect replies; lateral mesh shows their lines.", sum, differingSettings),
	gauge("mesh_links_expected", "Links that should exist between all members of the same groups.", sum, func(v *nodeState) float64 { return float64(v.mesh.Expected) }),
	gauge("mesh_links_present", "Links of mesh_links_expected that are up at both ends.", sum, func(v *nodeState) float64 { return float64(v.mesh.Present) }),
	gauge("mesh_nodes", "Known processes, including this one; 0 if there is no endpoint.", sum, func(v *nodeState) float64 { return float64(v.mesh.Nodes) }),
}

func differingSettings(v *nodeState) float64 {
	return countOf(v.mesh.Faults, func(f cache.Fault) bool { return f.Kind == cache.FaultSettings })
}

// A reasonCount counts the reasons of one kind (cache.Reason.Name) why the node is not ready.
type reasonCount struct {
	name string
	n    float64
}

var reasonFamilies = []family[reasonCount]{
	gauge("unready_reasons", "Number of reasons why the node is not ready, by kind (region, mesh, stopping).", sum,
		func(w *reasonCount) float64 { return w.n }),
}

// countReasons counts the reasons by name. Names that do not occur get a count of zero.
func countReasons(reasons []cache.Reason) (out []reasonCount) {
	for _, name := range cache.ReasonNames {
		out = append(out, reasonCount{name, countOf(reasons, func(r cache.Reason) bool { return r.Name == name })})
	}
	return out
}

func unix(t time.Time) float64 { return float64(t.UnixMilli()) / 1000 }
func ms(n int64) float64       { return float64(n) / 1000 }
