// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/testutil/memnet"
)

// Heartbeats are sent together with other frames if there are any, and otherwise alone, once
// per interval.
func TestHeartbeatsPiggyback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a := newStation(t, n, 1, 1, func(c *Config) { c.LinkTimeout = time.Hour })
		a.run()
		c, in := greet(t, n, 3, a)
		type arrival struct {
			at   time.Duration
			beat bool
		}
		arrivals, began := make(chan arrival, 1000), time.Now()
		go func() {
			defer close(arrivals)
			for {
				switch ft, _, err := readFrame(in, nil); {
				case err != nil:
					return
				case ft == frameBeat, ft == frameChanges:
					arrivals <- arrival{time.Since(began), ft == frameBeat}
				}
			}
		}()
		time.Sleep(5500 * time.Millisecond)
		const pause, puts = 300 * time.Millisecond, 20
		writing := time.Since(began)
		for i := range puts {
			a.put(a.state, fmt.Sprint("k", i), "v")
			time.Sleep(pause)
		}
		c.Close()
		a.close()
		alone, changes, rode := 0, map[time.Duration]bool{}, 0
		var beats []arrival
		for x := range arrivals {
			if x.beat {
				beats = append(beats, x)
			} else {
				changes[x.at] = true
			}
		}
		for _, x := range beats {
			switch {
			case x.at < writing:
				alone++
			case x.at >= writing+puts*pause: // ignore heartbeats sent during shutdown
			case !changes[x.at]:
				t.Errorf("a heartbeat went alone after %v, while something was sent every %v", x.at, pause)
			default:
				rode++
			}
		}
		if alone != 5 || rode < puts*300/1000 || rode > puts/2+1 {
			t.Errorf("%d heartbeats in 5.5 s, then %d with %d changes; want 5, then 6 to 11", alone, rode, puts)
		}
	})
}
