// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"
)

// During an undetected partition, writes must fail with NOREPLICAS, and every acknowledged write must be on
// the other host. The refused writes are already queued, so they also arrive once the network recovers.
// Acks=linked would continue without the other host.
func TestAcknowledged(t *testing.T) {
	t.Parallel()
	bin := filepath.Join(needGo(t), "acks")
	s := newSite(t, region("One", 4, ".cacheattributes.Acks=1"), region("All", 5, ".cacheattributes.Acks=all"),
		"jcs.region.All.cacheattributes.AckTimeout=250ms", // a busy machine can exceed this, so writes that must succeed are retried
		"jcs.auxiliary.LTCP.attributes.LinkTimeout=5m")    // the partition stays undetected throughout the test
	began := time.Now()
	say := func(what string) { t.Logf("%5.1f s: %s", time.Since(began).Seconds(), what) }
	var ds []*driver
	var answers []chan string
	for _, db := range []string{"5", "4"} { // Acks=all, Acks=1
		d := s.drive(s.a, s.a.Command(bin, db, socket(s.b)))
		d.until("100 stored, 0 refused", "set before 100")
		d.want("0", "missing")
		answer := make(chan string, 1)
		go func() { answer <- d.ask("set during 40000") }()
		d.p.WaitLine("under way during", time.Minute)
		ds, answers = append(ds, d), append(answers, answer)
	}
	s.Partition(s.a, s.b)
	say("packets are dropped")
	for i, d := range ds {
		var stored, refused int
		if n, err := fmt.Sscanf(<-answers[i], "%d stored, %d refused", &stored, &refused); n != 2 || stored < enough || refused < enough {
			t.Fatalf("%d stored, %d refused: %v", stored, refused, err)
		}
		say(fmt.Sprintf("%d stored, %d refused", stored, refused))
		d.want("0 stored, 8 refused", "set cut 8")
		d.want("0", "missing")
	}
	s.lateral(s.a, "mesh", "--nodes", "2", "--wait", "1ms") // the host must not have detected the partition yet
	s.Heal()
	say("packets pass")
	for _, d := range ds {
		eventually(t, func() error {
			if n := d.ask("late"); n != "0" {
				return fmt.Errorf("%s refused writes are missing on the other host, want 0", n)
			}
			return nil
		})
		d.until("50 stored, 0 refused", "set after 50")
		d.want("0", "missing")
	}
	say("all of it is there")
}

// enough must match the constant of the same name in test/clients/go/acks.
const enough = 20
