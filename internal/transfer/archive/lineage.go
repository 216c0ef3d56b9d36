// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"slices"
	"time"
)

// A Lineage says which cluster a host's present data belongs to. Backups outlive the data: they stay
// on disk when the host leaves its cluster or joins another. A Lineage tells the backups of the
// present data from those of an earlier cluster.
type Lineage struct {
	Cluster string // the cluster's name; "" for a standalone host
	// FormerNames lists the names that the cluster had earlier, with the same data.
	FormerNames []string
	// Since is when the host last discarded its data in order to change clusters. It is zero if the
	// host has never done so.
	Since time.Time
}

// includes reports whether a backup that was made at the given time, in the named cluster, holds the
// data of this lineage. The name is "" for a backup of a standalone host, for the file of SAVE, and
// for a backup of a release up to 86bf055d. Only the time can decide in these cases.
func (l *Lineage) includes(cluster string, made time.Time) bool {
	switch {
	case cluster == "":
		return !made.Before(l.Since)
	case cluster == l.Cluster:
		return true
	}
	return slices.Contains(l.FormerNames, cluster)
}

// markForeign sets Summary.Foreign in the points that hold the data of another cluster.
func (l *Lineage) markForeign(points []Point) []Point {
	for i := range points {
		p := &points[i]
		p.Foreign = !l.includes(p.Cluster, p.Time)
	}
	return points
}
