// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/packagetest"
)

// machines boots hosts on which the package is not installed yet, and returns them with the package.
func machines(t *testing.T, hosts int) (list []*process.Machine, deb string) {
	t.Helper()
	packagetest.NeedSystemd(t, "/lib/systemd/system/redis-server.service")
	dist, _ := versions(t)
	deb = filepath.Join(dist, "lateral_1.0.0_amd64.deb")
	for _, h := range process.New(t, process.Options{Program: "lateral", Hosts: hosts, NoMulticast: true}).Hosts {
		list = append(list, process.NewMachine(h))
	}
	return list, deb
}

func expectOutput(m *process.Machine, line, want string) {
	m.T.Helper()
	if got := m.Type(line); !strings.Contains(got, want) {
		m.T.Fatalf("%s: %s prints %q, want %q", m.Name, line, got, want)
	}
}

// TestWayBackToRedis migrates from Redis to Lateral, changes keys, ACL users and the password, and migrates
// back with the manual's commands. Redis must keep the changes after a restart, with AOF still enabled.
func TestWayBackToRedis(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../docs/reference/moving-back.md")
	if err != nil {
		t.Fatal(err)
	}
	recipe := regexp.MustCompile("(?s)" + t.Name() + ".*?```sh(.*?)```").FindSubmatch(page)
	if recipe == nil {
		t.Fatal("the manual has no block for this test")
	}
	hosts, deb := machines(t, 1)
	m := hosts[0]
	m.Type(`printf '%s\n' 'appendonly yes' 'requirepass old' 'user shop on >cart ~shop:* +@all' 'maxmemory 100mb' 'maxmemory-policy allkeys-lru' 'slowlog-max-len 7' >> /etc/redis/redis.conf &&
		systemctl start redis-server && redis-cli -e -a old mset shop:1 before gone before`)
	m.Install(deb)
	m.Type("echo LATERAL_PORT=6380 >> /etc/lateral/flags && lateral start")
	expectOutput(m, "REDISCLI_AUTH=old lateral import redis://127.0.0.1 --settings --once --yes", `slowlog-max-len is "7" in the source`)
	expectOutput(m, "lateral config show", "maxmemory-db0=104857600")
	m.Type(`printf '%s\n' 'set shop:1 after' 'del gone' 'acl setuser audit on >eyes ~* +@read' 'config set requirepass PASSWORD' | redis-cli -e -p 6380 -a old`)

	// A user that Redis cannot load must stop the script while Lateral still runs.
	const lateral = "redis-cli -e -p 6380 --no-auth-warning -a PASSWORD "
	m.Type(lateral + "acl setuser cache on '>page' '~*' +@all db=1")
	expectOutput(m, "cd /root; cat > back.sh <<'END'"+string(recipe[1])+"END\n! sh back.sh 2>&1", "Lateral still runs")
	expectOutput(m, lateral+"get shop:1", "after")
	m.Type(lateral + "acl setuser cache alldbs")

	expectOutput(m, "cd /root; sh back.sh", "db0:keys=1,") // the trial loads the new backup, and not the old two keys
	m.Type("systemctl restart redis-server")
	for command, want := range map[string]string{
		"get shop:1":                          "NOAUTH",
		"-a old get shop:1":                   "WRONGPASS",
		"-a PASSWORD dbsize":                  "(integer) 1",
		"-a PASSWORD info persistence":        "aof_enabled:1",
		"--user shop --pass cart get shop:1":  "after",
		"--user shop --pass cart get other":   "NOPERM",
		"--user audit --pass eyes get shop:1": "after",
	} {
		expectOutput(m, "redis-cli --no-raw "+command, want)
	}
}
