// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"testing"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/pipelines"
)

// Random pipelines get the same replies with a failover as without one. In the seeded build, which also checks
// invariants, a failure repeats with its seed.
func TestPipelines(t *testing.T) {
	if !seeded {
		child := exec.Command(build(t), "-test.run", "^TestPipelines$")
		child.Env = append(os.Environ(), childEnv+"=1", "GOMAXPROCS=1", "GOGC=off", "GOMEMLIMIT=off", "GODEBUG=tlsmlkem=0")
		if out, err := child.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	const first = 1000 // The package's own test has the seeds from 0 on.
	for i := range pipelines.Combinations * lab.Count[uint64](2, 40) {
		runtime.GC()
		awaitIdle()
		t.Run(fmt.Sprint("seed ", first+i), func(t *testing.T) { pipelines.Check(t, first+i) })
	}
}
