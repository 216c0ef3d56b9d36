// SPDX-License-Identifier: Apache-2.0

//go:build ci

package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"lateral/internal/app/service"
	"lateral/internal/redis/setting"
)

// environment converts flag assignments such as port=1 to the corresponding environment variables.
func environment(words string) map[string]string {
	values := map[string]string{}
	for _, word := range split(words) {
		flag, value, _ := strings.Cut(word, "=")
		values[setting.Variable(flag)] = value
	}
	return values
}

func TestRunOptions(t *testing.T) {
	t.Parallel()
	lines := func(o *service.Options) any { return []any{o.RedisLine, o.File} }
	listeners := func(o *service.Options) any { return []any{o.Resp, o.SettingFlags["port"]} }
	password := func(o *service.Options) any {
		return []any{o.SettingFlags["requirepass"], o.Origins["requirepass"] == "--requirepass"}
	}
	for _, c := range []struct {
		args, env string
		get       func(*service.Options) any
		want      string
	}{
		{"--bind 127.0.0.1 -::1 r.conf", "", func(o *service.Options) any { return []any{o.SettingFlags["bind"], o.File} }, "[127.0.0.1 -::1 r.conf]"},
		{"--bind a,b --bind c --port 1 --port 2 --dir= --save 1 1", "dir=d unixsocket=s", func(o *service.Options) any { return o.SettingFlags }, "map[bind:a b c port:2 unixsocket:s]"},
		{`--save "" --APPENDONLY yes mine`, "", lines, `[[save "" appendonly "yes"] mine]`},
		{"--save 60 1 -D a=b --loglevel=warning", "", lines, `[[save "60" "1" loglevel "warning"] ]`},
		{"--save 1 1", "appendonly=yes save=2 user=me", lines, `[[appendonly "yes" save "1" "1"] ]`},
		{`--save ""`, "'redis-line=requirepass x'", lines, `[[requirepass x save ""] ]`},
		{"'--save 60 1'", "'redis-line=requirepass x'", lines, `[[requirepass x save 60 1] ]`},
		{"'--redis-line=hz 5'", "'redis-line=hz 20'", lines, `[[hz 5] ]`},
		{"--requirepass -x", "requirepass=y", password, "[-x true]"},
		{"", "'requirepass= a,b '", password, "[ a,b  false]"},
		{"--resp-password-file f", "requirepass=y", password, "[ false]"},
		{"", "'resp=1, 2' port=3", listeners, "[[1 2] 3]"},
		{"--resp 4", "resp=1,2 port=3", listeners, "[[4] ]"},
		{"", "port=tcp://10.0.0.1:6379", listeners, "[[] ]"},
		{"", "tls-port=tcp://10.0.0.1:6379", lines, "[[] ]"},
		{"mine", "config=other", func(o *service.Options) any { return o.Config }, "[]"},
		{"", "service=web config=a,b light=yes 'define=a=1,2 b=3' busy-poll=1s log=",
			func(o *service.Options) any {
				return []any{o.Service, o.Config, o.Light, o.Define, o.BusyPoll, o.Log}
			},
			"[web [a b] true map[a:1,2 b:3] 1s text]"},
	} {
		o, err := RunOptions(split(c.args), environment(c.env))
		if err != nil {
			t.Errorf("%s with %s: %v", c.args, c.env, err)
		} else if got := fmt.Sprint(c.get(o)); got != c.want {
			t.Errorf("%s with %s: %s, want %s", c.args, c.env, got, c.want)
		}
	}
	for env, want := range map[string]string{"log=xml": "must be one of", "busy-poll=soon": setting.Variable("busy-poll")} {
		if _, err := RunOptions(nil, environment(env)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error = %v, want %q", env, err, want)
		}
	}
}

// The error for a removed flag suggests its replacement.
func TestRemovedFlagsPreventTheStart(t *testing.T) {
	t.Parallel()
	for name, replacement := range map[string]string{
		"state-dir": "dir", "persist": "appendonly", "resp-cert": "tls-cert-file", "resp-key": "tls-key-file",
		"resp-max-clients": "maxclients", "resp-idle": "timeout", "resp-notify": "notify-keyspace-events",
	} {
		want := fmt.Sprintf("unknown flag --%s, did you mean --%s?", name, replacement)
		if _, err := RunOptions([]string{"--" + name + "=1"}, nil); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("--%s: error = %v, want %q", name, err, want)
		}
	}
}

func TestHelpNamesTheVariableOfEachFlag(t *testing.T) {
	t.Parallel()
	for _, f := range commandNamed(newParser(&commands{}), "run").Flags {
		name := strings.Replace(f.Name, "-dbN", "-db1", 1)
		o, err := RunOptions(nil, environment(name+"=1"))
		isRead := err != nil || o.Origins[name] != ""
		if strings.Contains(f.Help, "$"+setting.Variable(f.Name)) != isRead {
			t.Errorf("--%s: help = %s, want its variable mentioned = %v", f.Name, f.Help, isRead)
		}
	}
}

func TestSystemctlStop(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ group, environment, want string }{
		{"0::/system.slice/lateral.service\n", "", "sudo systemctl stop lateral.service"},
		{"2:cpu:/\n1:name=systemd:/system.slice/system-lateral.slice/lateral@web.service\n", "", "sudo systemctl stop lateral@web.service"},
		{"0::/user.slice/user@1000.service/app.slice/cache.service\n", "A=1\x00SYSTEMD_EXEC_PID=7\x00", "systemctl --user stop cache.service"},
		{"0::/system.slice/cron.service\n", "SYSTEMD_EXEC_PID=77\x00", ""},
		{"0::/\n", "", ""},
	} {
		proc := fstest.MapFS{"7/cgroup": {Data: []byte(c.group)}, "7/environ": {Data: []byte(c.environment)}}
		if got := systemctlStop(proc, 7); got != c.want {
			t.Errorf("%q: %q, want %q", c.group, got, c.want)
		}
	}
}

func TestUnusedVariablesAreNamed(t *testing.T) {
	t.Parallel()
	for env, want := range map[string]string{
		"max-memory=1G":       "LATERAL_MAXMEMORY?",
		"require-pass=sesame": "LATERAL_REQUIREPASS?",
		"password=sesame":     "LATERAL_REQUIREPASS?",
		"max-memory-db3=1G":   setting.Variable("maxmemory-db3") + "?",
		"timeout=300":         "--timeout",
		"colour=red":          "no such variable",
		"dir=/srv":            "a flag overrides this variable",
		"maxmemory-db1=1G flags=-x runtime-dir=/run bind=* misspelt=":                                                          "",
		"service-host=10.0.0.1 service-port=6379 service-port-redis=6379 port=tcp://10.0.0.1:6379 port-6379-tcp-addr=10.0.0.1": "",
		"peers-service-host=10.0.0.1 peers-port=tcp://10.0.0.1:7462 peers-port-7462-tcp-proto=tcp":                             "",
	} {
		o, err := RunOptions([]string{"--dir", "/data"}, environment(env))
		if err != nil {
			t.Fatalf("%s: %v", env, err)
		}
		got := ""
		for _, f := range o.UnusedVariables {
			got += f.Saw + "; " + f.Do
		}
		if !strings.Contains(got, want) || (got == "") != (want == "") || strings.Contains(got, "sesame") {
			t.Errorf("%s: %q, want %q", env, got, want)
		}
	}
}

func TestProgramInheritsNoSwitchOfTheTests(t *testing.T) {
	for _, name := range []string{"LATERAL_FULL", "LATERAL_EXHAUSTIVE", "LATERAL_REQUIRE", "LATERAL_CHECKOUTS", "LATERAL_MUTANT"} {
		if os.Getenv(name) != "" {
			t.Errorf("the program would warn of %s", name)
		}
	}
}
