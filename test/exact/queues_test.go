// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package exact

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

// TestQueues runs a producer and a worker of each job library on every host. Each job must run exactly once.
func TestQueues(t *testing.T) {
	lab.SkipUnderRace(t)
	lab.Long(t)
	packages := lab.Tool(t, "queues")
	if _, err := os.Stat(packages); err != nil {
		lab.Missing(t, "needs Celery, RQ, Sidekiq and BullMQ, as .ci/run install provides them")
	}
	const jobs = 30
	source, _ := filepath.Abs("testdata/jobs")
	for _, hosts := range []int{2, 3} {
		t.Run(fmt.Sprint(hosts, " hosts"), func(t *testing.T) {
			c := newCluster(t, hosts)
			conn := connect(c, 0)
			defer conn.Close()
			for name, command := range map[string][]string{
				"celery":  {"PYTHONPATH=" + packages + "/py", "python3", "-B", source + ".py", "celery"},
				"rq":      {"PYTHONPATH=" + packages + "/py", "python3", "-B", source + ".py", "rq"},
				"sidekiq": {"/usr/bin/ruby", source + ".rb"},
				"bullmq":  {"NODE_PATH=" + packages + "/node/node_modules", "node", source + ".js"},
			} {
				t.Run(name, func(t *testing.T) {
					for _, h := range c.Hosts {
						defer h.Start("env", append(command, fmt.Sprint(jobs))...).Kill()
					}
					lab.Eventually(t, 45*time.Second, func() error {
						done := map[string]int{}
						for _, n := range conn.LRange(t.Context(), "done:"+name, 0, -1).Val() {
							done[n]++
						}
						for n := range jobs {
							if done[fmt.Sprint(n)] != hosts {
								return fmt.Errorf("want each number %d times: %v", hosts, done)
							}
						}
						return nil
					})
				})
			}
		})
	}
}
