// SPDX-License-Identifier: Apache-2.0

package metrics

import "lateral/internal/base/cache"

type persistence = cache.PersistenceStatus

var persistenceFamilies = []family[persistence]{
	gauge("persist_bytes", "Size of the snapshot and the log of the regions with Persist.", sum,
		func(p *persistence) float64 { return float64(p.Bytes) }),
	gauge("persist_behind_seconds", "Age of the oldest change that is not on the disk yet.", most,
		func(p *persistence) float64 { return p.Behind.Seconds() }),
	count("persist_snapshots_total", "Snapshots that have replaced the log.", func(p *persistence) uint64 { return p.Snapshots }),
	boolGauge("persist_problem", "1 while the disk of the state directory is full, failing or too slow.",
		func(p *persistence) bool { return len(p.Problems) > 0 }),
	gauge("persist_missing_nodes", "Nodes that have not restarted since all nodes stopped, and whose files have not been merged.", sum,
		func(p *persistence) float64 { return float64(len(p.Missing)) }),
	gauge("persist_warnings", "Warnings about missing nodes, files that were moved to a backup directory, and a state directory in memory; lateral stats lists them.", sum,
		func(p *persistence) float64 { return float64(len(p.Warnings)) }),
}
