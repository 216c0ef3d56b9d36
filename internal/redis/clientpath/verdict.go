// SPDX-License-Identifier: Apache-2.0

package clientpath

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"lateral/internal/db/replication/view"
)

// verdicts says for each host that has been tried whether its data ports work.
type verdicts map[view.HostID]bool

// reportVersion begins each report, so that a report without verdicts is not empty.
const reportVersion = "1"

// String encodes the verdicts for a heartbeat. "1 +2a -ff" passes host 0x2a, and fails host 0xff.
func (v verdicts) String() string {
	words := []string{reportVersion}
	for _, host := range slices.Sorted(maps.Keys(v)) {
		sign := "-"
		if v[host] {
			sign = "+"
		}
		words = append(words, sign+strconv.FormatUint(uint64(host), 16))
	}
	return strings.Join(words, " ")
}

// merge adds another host's report, and skips words that it does not know. A host passes if any other
// host can use it, because a failure may be the fault of the host that has tried.
func (v verdicts) merge(report string) {
	for word := range strings.FieldsSeq(report) {
		id, err := strconv.ParseUint(word[1:], 16, 64)
		if err == nil && (word[0] == '+' || word[0] == '-') {
			v[view.HostID(id)] = v[view.HostID(id)] || word[0] == '+'
		}
	}
}

func (v verdicts) anyPasses() bool { return slices.Contains(slices.Collect(maps.Values(v)), true) }

func (v verdicts) avoids(host view.HostID) bool {
	passes, tried := v[host]
	return tried && !passes && v.anyPasses()
}
