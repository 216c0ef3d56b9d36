// SPDX-License-Identifier: Apache-2.0

package formats

import (
	"strings"
	"testing"
	"time"
)

// rollBack does to the files of stopped hosts what a start of 5c49f551 does: it takes the region out of the data
// files, and deletes the import's progress. Each host runs alone.
func (s *scenario) rollBack(hosts ...int) {
	file := s.File
	defer func() { s.File = file }()
	s.File = func(host int) string { return strings.ReplaceAll(file(host), "Exact", "Other") }
	for _, host := range hosts {
		s.Start(host)
		time.Sleep(5 * time.Second)
		s.Stop(host)
		s.check(s.Disks[host].Mount().Remove(raftDir + "/0.log~"))
	}
}

// upgradeAndWrite imports the region, writes the key "later", and cuts the power of all hosts.
func (s *scenario) upgradeAndWrite() {
	s.start(s.hosts...)
	s.expectRegion(s.hosts)
	s.Client(1).Expect("OK", "SET", "later", "v")
	time.Sleep(5 * time.Second) // until the files of all hosts have the same log position
	s.PowerFail(s.hosts...)
}

// The files of a cluster that has gone back to 5c49f551 on all hosts are imported again.
func TestUpgradeAfterRollback(t *testing.T) {
	onGroup(t, "lagging", func(s *scenario) {
		s.upgradeAndWrite()
		s.rollBack(s.hosts...)
		s.start(s.hosts...)
		s.expectRegion(s.hosts)
	})
}
