// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Each mutant takes one rule away.
var mutants = []struct{ rule, file, old, new string }{
	{"a batch is executed on the whole log", "requests.go", "last != m.applied {", "last > m.applied+1 {"},
	{"a request is bound to its term", "requests.go", "return q.term != m.term", "return false"},
	{"each attempt has its own number", "requests.go", "c.attempt = r.attempts", "c.attempt = cmp.Or(c.attempt, r.attempts)"},
	{"reads wait for the commit", "requests.go", "	entry := binary", "	m.reply(reads)\n	entry := binary"},
	{"replies of writes are in the log", "requests.go", "logged = append(logged, q)", "reads = append(reads, q)"},
	{"requests are sent in an applied term", "requests.go", " && m.appliedTerm == m.term", ""},
	{"a sent request is never refused", "requests.go", "cache.ErrInDoubt, why", "cache.ErrNoMajority, why"},
	{"only the first leader reads a wall clock", "requests.go", "if m.clock == 0 {", "if true {"},
	{"two groups stop", "requests.go", " && m.rival() == nil", ""},
	{"requests are repeated after a failover", "log.go", "m.repeatSent()", ""},
	{"a snapshot leaves requests in doubt", "log.go", `m.failSent("this member fell behind and was sent a snapshot")`, "m.repeatSent()"},
	{"an append announces its commit among three voters only", "traffic.go", "len(voters) <= 3", "len(voters) <= 5"},
	{"an append announces its commit to voters only", "traffic.go", "slices.Contains(own.deciding, to)", "own.deciding != nil"},
	{"appends are joined within a term", "traffic.go", " || a.GetTerm() != b.GetTerm()", ""},
	{"appends are joined without a gap", "traffic.go", "uint64(len(a.Entries)) != b.GetIndex()", "uint64(len(a.Entries)) > b.GetIndex()"},
	{"joining leaves the log alone", "traffic.go", "slices.Clip(a.Entries)", "a.Entries"},
	{"a lost snapshot is sent again", "member.go", "m.retrySnapshots()", ""},
	{"commits spread without a leader", "member.go", "m.learnCommits()", ""},
	{"data is never abandoned", "member.go", "case !m.hasData && ", "case "},
	{"an empty group is abandoned", "member.go", "case !m.hasData && ", "case false && "},
	{"founding needs all founders", "founding.go", "len(all) < need:", "len(all) <= need/2:"},
	{"no founding beside a member", "founding.go", "len(all) <= len(m.linked) || ", ""},
	{"no founding beside an unlinked process", "founding.go", `case m.unlinked != "":`, "case false:"},
	{"founding waits for former members", "founding.go", "len(absent) > 0", "len(absent) > 99"},
	{"one host founds no pair", "founding.go", "!twoHosts:", "!twoHosts && false:"},
	{"a pair needs a record", "founding.go", "&& m.Remember == nil", "&& false"},
	{"only a working group forgets members", "founding.go", "complete := m.serves()", "complete := true"},
	{"a member that is not known is not forgotten", "founding.go", "complete = false", ""},
	{"members that have left are forgotten", "founding.go", "if !complete {", "if !complete || true {"},
	{"founders agree on their set", "founding.go", "m.peer(id).View != view", "false"},
	{"a member without its state is a new one", "recovery.go", "uint16(m.id+1)", "uint16(m.id)"},
	{"recovery keeps the end of the log", "recovery.go", "if isBatch(e) {", "if false {"},
	{"newcomers learn before they vote", "voters.go", " && lags[p.id] < min(maxLag, m.applied)", " && len(lags) >= 0"},
	{"a witness keeps entries for a voter that lags", "log.go", " || m.keepsFor(s.mark)", ""},
	{"a witness is not sent the state", "traffic.go", "; m.isWitness(to)", "; false"},
	{"a witness outlives no group", "member.go", ", m.outlived()", ""},
	{"a witness waits for copies that are cut off", "witness.go", " || !m.restarted(p)", ""},
	{"a witness that cannot commit hands over", "member.go", "m.handOver()", ""},
	{"one witness votes", "voters.go", "fit = lastAndOnlyWitness(fit)", ""},
	{"voters are spread over hosts", "voters.go", "return o.Host == p.Host })", "return false })"},
}

// TestMutants checks that every mutant applies, and with LATERAL_MUTANTS=all, or some words of a
// rule, that the other tests fail with it.
func TestMutants(t *testing.T) {
	which := os.Getenv("LATERAL_MUTANTS")
	for _, m := range mutants {
		t.Run(m.rule, func(t *testing.T) {
			source, err := os.ReadFile(m.file)
			if n := strings.Count(string(source), m.old); n != 1 {
				t.Fatalf("%s has %q %d times: %v", m.file, m.old, n, err)
			}
			if which == "" || which != "all" && !strings.Contains(m.rule, which) {
				return
			}
			changed := filepath.Join(t.TempDir(), m.file)
			overlay, _ := json.Marshal(map[string]any{"Replace": map[string]string{m.file: changed}})
			must(os.WriteFile(changed, []byte(strings.Replace(string(source), m.old, m.new, 1)), 0o600))
			must(os.WriteFile(changed+".json", overlay, 0o600))
			out, _ := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-failfast", "-overlay", changed+".json", "-skip", "Mutants", ".", "-schedules", "2000").CombinedOutput()
			_, failure, caught := strings.Cut(string(out), "--- FAIL: ")
			if !caught {
				t.Fatalf("no test noticed:\n%s", out)
			}
			t.Logf("%.160s", failure)
		})
	}
}
