// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// A process that resumes after SIGSTOP must not give a waiting client a stale value. It must catch up
// first, or reply LOADING.
func TestStoppedHostAnswersNothingOld(t *testing.T) {
	units := startUnits(t, 3)
	healthy, sick := units[0].connect(), units[2]
	defer healthy.close()
	conn, err := net.Dial("unix", sick.Path("resp"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	answers := bufio.NewReader(conn)
	for round := range 3 {
		sick.Proc.Stop()
		for range 20 { // the first one waits for AckTimeout
			if err := healthy[ackedDB].Incr(t.Context(), "n").Err(); err != nil {
				t.Fatal(err)
			}
		}
		io.WriteString(conn, "INCRBY n 0\r\n")
		sick.Proc.Cont()
		answer, err := answers.ReadString('\n')
		if want := fmt.Sprintf(":%d\r\n", 20*(round+1)); answer != want && !strings.HasPrefix(answer, "-LOADING") {
			t.Fatalf("round %d: %q, %v, want %q", round, answer, err, want)
		}
		units[0].Lateral("mesh", "--wait", "1m", "--nodes", "3")
	}
}

// A host that loses large packets becomes unready. Its links keep breaking, so the first small packets
// on each link must tell it that it is out of sync.
func TestHostBehindBlackHoleTurnsUnready(t *testing.T) {
	units := startUnits(t, 3)
	healthy, sick := units[0].connect(), units[2]
	defer healthy.close()
	sick.Run("nft", "add table inet hole; add chain inet hole in { type filter hook input priority 0; }; add rule inet hole in meta length > 1200 drop")
	if err := healthy[ackedDB].Set(t.Context(), "s", strings.Repeat("v", 3000), 0).Err(); err != nil {
		t.Fatal(err)
	}
	lab.Eventually(t, lab.MaxWait, func() error {
		out, err := sick.Command(binary, "ready", "--runtime-dir", sick.Path("run")).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "is too slow") {
			return errors.New(string(out))
		}
		return nil
	})
	units[0].AwaitProblem(sick.Host)
	sick.Run("nft", "delete table inet hole")
	sick.Lateral("ready", "--wait", "1m")
	units[0].AwaitHealthy()
	healed := sick.connect()
	defer healed.close()
	if n, err := healed[ackedDB].StrLen(t.Context(), "s").Result(); n != 3000 {
		t.Errorf("the session has %d bytes, %v", n, err)
	}
}
