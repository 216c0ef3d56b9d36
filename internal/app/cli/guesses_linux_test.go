// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"lateral/internal/redis/setting"
	"lateral/internal/testutil/lab"
)

// A guess is what a Redis user types without having read the manual.
type guess struct {
	start string // an optional shell command that keeps running
	ask   string // a shell command that is repeated until its output matches want
	want  string
}

const (
	ping       = "redis-cli PING"
	ccfOfPeers = "printf 'jcs.default.cacheattributes.Mode=ordered\\nTcpServers=${PEERS}\\n' > cache.ccf; "
)

// firstLine returns a shell script that runs command until it prints word, and then kills it.
func firstLine(command, word string) string {
	return fmt.Sprintf(": >out; %s >out 2>&1 & while kill -0 $! && ! grep %s out; do sleep 0.1; done; kill $!; wait", command, word)
}

var guesses = []guess{
	{"", "lateral", `\A.*Redis`},
	{"", "lateral --help", `(?s)\A[^\n]*Redis.*invite.*status.*lateral help --all`},
	{"", "lateral -v", `^lateral \d`},
	{"lateral run", ping, "PONG"},
	{"lateral run --resp :6379", ping + "; ss -ltnH", `PONG\n.* 127.0.0.1:6379 .*\n\z`},
	{"lateral run --resp :6379 --requirepass x", "redis-cli -h 10.77.0.1 -a x PING", "PONG"},
	{"lateral init; lateral run --service web", ping + "; lateral loglevel", "PONG\nweb"},
	{"lateral init; lateral run --config cache.ccf", ping, "PONG"},
	{"lateral init; mv cache.ccf my.ccf; lateral run my.ccf", ping + "; lateral stats --json", `(?s)PONG.*my\.ccf`},
	{"lateral run --port 6380 --maxmemory 256mb --requirepass x", "redis-cli -p 6380 -a x CONFIG GET maxmemory", "268435456"},
	{"lateral run --bind '*' -::1 --requirepass x", "ss -ltnH4; ss -ltnH6", `\A.* 0.0.0.0:6379 .*\n.* \[::1\]:6379 .*\n\z`},
	{"", "lateral run --join 10.77.0.2", "lateral invite"},
	{"printf 'port 6380\\nrequirepass x\\n' > redis.conf; lateral run --config redis.conf", "redis-cli -p 6380 PING", "NOAUTH"},
	{"", "printf 'hz 5\\n' > redis.conf; lateral config check redis.conf", "these have no effect in Lateral: hz"},
	{fmt.Sprintf("lateral init; mv cache.ccf my.ccf; %s=web %s=my.ccf %s=6380 lateral run", setting.Variable("service"), setting.Variable("config"), setting.Variable("resp")),
		"redis-cli -p 6380 PING; lateral stats --service web --json", `(?s)PONG.*my\.ccf`},
	{"", ccfOfPeers + "PEERS=10.77.0.2:7462 lateral config show cache.ccf", `TcpServers.*10\.77\.0\.2:7462`},
	{"lateral run --resp 6380", "redis-cli -p 6380 PING", "PONG"},
	{"lateral run --resp redis://127.0.0.1:6379", ping, "PONG"},
	{"redis-server --save ''", ping + " && lateral run --resp 127.0.0.1:6379", `(?s)held by pid \d+ \(redis-server\).*--port`},
	{`sh -c "$(lateral init 2>&1 | grep -o 'lateral run[^;,#]*' | head -1 | sed 's/   .*//')"`, ping + "; grep -c Redis cache.ccf; grep -c exact cache.ccf", `PONG\n[1-9]\d*\n[1-9]`},
	{"lateral demo", ping, "PONG"},
	{"lateral run", "lateral stop && " + ping, `(?s)stopped lateral.*refused`},
	{"lateral run", firstLine("lateral dashboard", "http"), `http://127\.0\.0\.1:\d+`},
	{"lateral run", firstLine("lateral ui", "http"), `http://127\.0\.0\.1:\d+`},
	{"lateral run", "redis-cli CONFIG SET maxmemory 256mb; redis-cli SAVE; timeout 1 redis-cli MONITOR", `\AOK\nOK\nOK\n`},
	{"lateral run", "redis-cli SHUTDOWN", "lateral stop"},
	{"lateral run", "redis-cli -n 2 SET lock mine NX PX 100", "^OK"},
	{"lateral run -D jcs.region.RespDB2.cacheattributes.Mode=exact", "redis-cli -n 2 SET lock mine NX", "OK"},
	{"echo jcs.region.RespDB2.cacheattributes.Mode=exact > cache.ccf; lateral run", "redis-cli -n 2 SET lock mine NX", "set Founders"},
}

// TestGuesses checks that commands a Redis user would guess either work or give useful advice. Each runs in its own
// network namespace, where port 6379 is free.
func TestGuesses(t *testing.T) {
	lab.Long(t)
	for _, tool := range []string{"redis-cli", "redis-server", "ss"} {
		if _, err := exec.LookPath(tool); err != nil {
			lab.Missing(t, "needs "+tool)
		}
	}
	for i, g := range guesses {
		t.Run(fmt.Sprint(i), g.try)
	}
}

func (g guess) try(t *testing.T) {
	h := lab.New(t, lab.Options{Hosts: 1, Route: netip.MustParsePrefix("224.0.0.0/4")}).Hosts[0]
	env := append(os.Environ(), "HOME="+h.Dir, "TMPDIR="+h.Dir, "XDG_CONFIG_HOME=", "XDG_STATE_HOME=",
		"LATERAL_RUNTIME_DIR="+filepath.Join(h.Dir, "run"))
	if g.start != "" {
		// Run the last command with exec, so that the test's cleanup kills the server and not just the shell.
		last := strings.LastIndex(g.start, "; ") + 1
		cmd := exec.Command("sh", "-c", g.start[:last]+" exec env "+g.start[last:])
		cmd.Dir, cmd.Env = h.Dir, env
		if _, err := h.StartCmd(cmd); err != nil {
			t.Fatal(err)
		}
	}
	want := regexp.MustCompile("(?m)" + g.want)
	lab.Eventually(t, lab.MaxWait, func() error {
		cmd := h.Command("timeout", "20", "sh", "-c", g.ask)
		cmd.Env = env
		out, _ := cmd.CombinedOutput()
		if !want.Match(out) {
			return fmt.Errorf("after %q, %q printed:\n%s", g.start, g.ask, out)
		}
		return nil
	})
}
