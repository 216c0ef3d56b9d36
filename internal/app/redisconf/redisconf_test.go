// SPDX-License-Identifier: Apache-2.0

package redisconf

import (
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"unicode/utf16"

	"lateral/internal/base/ccf"
	"lateral/internal/redis/setting"
)

// load parses text as redis.conf in an in-memory file system. others holds additional files, as pairs of path and
// content.
func load(text string, others ...string) (*Settings, error) {
	files := fstest.MapFS{"redis.conf": {Data: []byte(text)}}
	for pair := range slices.Chunk(others, 2) {
		files[pair[0]] = &fstest.MapFile{Data: []byte(pair[1])}
	}
	r := &reader{read: files.ReadFile, glob: files.Glob}
	return r.load([]string{"redis.conf"}, nil)
}

func mustLoad(t *testing.T, text string, others ...string) *Settings {
	t.Helper()
	s, err := load(text, others...)
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return s
}

func sum(word string) *Password {
	s := sha256.Sum256([]byte(word))
	return &s
}

func TestValues(t *testing.T) {
	password := func(s *Settings) any { return s.Password }
	number := func(row *setting.Setting) func(*Settings) any {
		return func(s *Settings) any { return s.Get(row).Number }
	}
	directives := func(s *Settings) any {
		values := map[string]string{}
		for name, d := range s.Directives() {
			values[name] = d.Value
		}
		return values
	}
	memory := func(s *Settings) any { return s.MaxMemory }
	disk := func(s *Settings) any { return [2]bool{s.Persist, s.Volatile} }
	for _, c := range []struct {
		text string
		get  func(*Settings) any
		want any
	}{
		{"port 1\nPORT\t'2'", number(setting.Port), int64(2)},
		{"bind 127.0.0.1 -::1", func(s *Settings) any { return s.Bind }, []Address{{"127.0.0.1", false}, {"::1", true}}},
		{`bind "* -::*"`, func(s *Settings) any { return s.Bind }, []Address{{"0.0.0.0", false}, {"::", true}}},
		{"unixsocketperm 770", number(setting.SocketMode), int64(0o770)},
		{"unixsocket s\ndir a\ndir b", func(s *Settings) any { return s.UnixSocket }, filepath.Join("a", "b", "s")},
		{"timeout 30", number(setting.Timeout), int64(30)},
		{"lua-time-limit 200", directives, map[string]string{"busy-reply-threshold": "200"}},
		{"loglevel WARNING", directives, map[string]string{"loglevel": "warning"}},
		{"appendonly no\nappendfsync everysec", directives, map[string]string{"appendonly": "no"}},
		{"appendfsync no\nappendonly no", directives, map[string]string{"appendonly": "no"}},
		{"appendonly yes\nappendfsync everysec", directives, map[string]string{"appendonly": "yes", "appendfsync": "everysec"}},
		{"appendfsync everysec", directives, map[string]string{"appendfsync": "everysec"}},
		{"appendfsync ALWAYS", directives, map[string]string{"appendfsync": "always"}},
		{"min-slaves-to-write 1", directives, map[string]string{"min-replicas-to-write": "1"}},
		{"client-output-buffer-limit normal 1 0 0\nclient-output-buffer-limit pubsub 1gb 0 0", directives,
			map[string]string{"client-output-buffer-limit": "normal 1 0 0 slave 268435456 67108864 60 pubsub 1073741824 0 0"}},
		{"slowlog-max-len 7", directives, map[string]string{"slowlog-max-len": "7"}},
		{"requirepass hunter2\ntracking-table-max-keys 0", directives, map[string]string{"requirepass": Redacted}},
		{"maxmemory 1g", memory, int64(1e9)},
		{"maxmemory 1GB", memory, int64(1 << 30)},
		{"maxmemory 1g", directives, map[string]string{"maxmemory": "1000000000"}},
		{"maxmemory 1mb", memory, int64(ccf.MinMemory)},
		{"appendonly no", disk, [2]bool{false, false}},
		{"save 60 1\nsave ''", disk, [2]bool{false, true}},
		{"save ''\nappendonly yes", disk, [2]bool{true, false}},
		{"save 900 1 300 10", disk, [2]bool{true, false}},
		{"requirepass a#b", password, sum("a#b")},
		{`requirepass "a \"b\"\x21\n"`, password, sum("a \"b\"!\n")},
		{`requirepass 'a\'\n'`, password, sum(`a'\n`)},
		{"requirepass a\nrequirepass \"\"", password, (*Password)(nil)},
		{"user default on >a ~* &* +@all", password, sum("a")},
		{fmt.Sprintf("requirepass a\nuser default on sanitize-payload #%x ~* &* +@all", *sum("a")), password, sum("a")},
		{"requirepass a\nuser default on nopass ~* &* +@all\nuser old off", password, sum("a")},
		{"tls-port 1\ntls-ca-cert-file ca\ntls-protocols TLSv1.3", func(s *Settings) any { return s.TLS },
			TLS{Port: 1, CAFile: "ca", ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS13}},
		{"user app on -@all +get ~a:*\nacl-pubsub-default allchannels", func(s *Settings) any { return s.Users["app"].String() },
			"user app on sanitize-payload ~a:* &* -@all +get"},
		{"rename-command KEYS \"\"\nrename-command CONFIG Mine", func(s *Settings) any { return fmt.Sprint(s.Renames) }, "map[config: keys: mine:config]"},
		{`rename-command DEBUG ""`, func(s *Settings) any { return len(s.Findings) }, 0},
	} {
		if got := c.get(mustLoad(t, c.text)); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%q: got %v, want %v", c.text, got, c.want)
		}
	}
}

func TestRefusals(t *testing.T) {
	const secure = "tls-port 1\ntls-auth-clients no\n"
	for text, want := range map[string]string{
		"requirepas hunter2":                                  "did you mean requirepass",
		"requirepass=hunter2":                                 "without = or :",
		"requirepass hunter2 # ours":                          "more than one value",
		`requirepass "hunter2`:                                "unbalanced",
		"requirepass “hunter2”":                               "typographic",
		"requirepass\u00a0hunter2":                            "invisible",
		"requirepass hunter2\u200b":                           "invisible",
		"requirepass":                                         "missing",
		"user app on hunter2":                                 "rule 2: Syntax error",
		"user app >hunter2 +@all -flushal":                    "rule 3: Unknown command",
		"user app\nuser app >hunter2":                         "Duplicate user",
		"user default on >a ~* &* +@all\nrequirepass hunter2": "a different password",
		"aclfile none":                                        "none",
		"rename-command FLUSHAL hunter2":                      "no such command",
		"rename-command CONFIG get":                           "already has the new name",
		"tls-port 1":                                          "no CA",
		secure + "tls-ciphers HIGH":                           "ciphers",
		secure + "tls-key-file-pass hunter2":                  "encrypted keys",
		secure + "tls-auth-clients-user CN":                   "cannot be applied",
		"tls-future yes":                                      "unknown directive",
		"enable-future no":                                    "unknown directive",
		"protected-mode on":                                   "one of yes, no",
		"unixsocketperm 1770":                                 "octal",
		"bind 127.0.0.1 # only here":                          "not an address",
		"bind 127.0.0.1:6379":                                 "not an address",
		"port 06379":                                          "not a number",
		"maxmemory 1.5gb":                                     "not a size",
		"maxmemory 99999999999gb":                             "not a size",
		"save 60":                                             "pairs",
		"slaveof 10.0.0.1 6379":                               "lateral invite",
		"announce-ip 10.0.0.1:6379":                           "without a port",
		"announce-ip 0.0.0.0":                                 "of one host",
		`sentinel-master-name ""`:                             "1 to 16 names",
		"loadmodule /x.so":                                    "modules",
		"include redis.conf":                                  "includes itself",
		"include none.conf":                                   "none.conf",
	} {
		_, err := load(text)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v; want %q, and no password", text, err, want)
		}
	}
}

func TestOtherFiles(t *testing.T) {
	s := mustLoad(t, "port 1\ntimeout 1\ndir etc\ninclude conf.d/*.conf\ninclude none/*\ntimeout 4\naclfile users",
		"etc/conf.d/a.conf", "port 2\ntimeout 2", "etc/conf.d/b.conf", "port 3", "etc/conf.d/.#b.conf", "nonsense",
		"etc/users", "user default on >a ~* &* +@all\n")
	if s.Get(setting.Port).Number != 3 || s.Get(setting.Timeout).Number != 4 || !reflect.DeepEqual(s.Password, sum("a")) {
		t.Errorf("settings = %+v, want port 3, timeout 4 and password a", s)
	}
	if s := mustLoad(t, "aclfile users", "users", "user app on nopass"); s.Users["app"] == nil {
		t.Error("a user of an aclfile is skipped")
	}
}

func TestSavedByEditors(t *testing.T) {
	const text = "# ours\n  requirepass a\nport 7\n"
	wide := []byte{0xff, 0xfe}
	for _, unit := range utf16.Encode([]rune(text)) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	for _, saved := range []string{"\ufeff" + text, string(wide), text + "\x1a", strings.TrimSpace(text),
		strings.ReplaceAll(text, "\n", "\r\n"), strings.ReplaceAll(text, "\n", "\r"), strings.ReplaceAll(text, "\n", "\u2028")} {
		known, _ := recognize("x", []byte(saved))
		if s := mustLoad(t, saved); !known || s.Get(setting.Port).Number != 7 || !reflect.DeepEqual(s.Password, sum("a")) {
			t.Errorf("%q: recognized %v, %+v; want true, port 7 and password a", saved, known, s)
		}
	}
}

func TestRecognize(t *testing.T) {
	for text, want := range map[string]bool{
		"bind ::1": true, "requirepas x\nPort 1": true, "requirepass a=b": true, "requirepass=a": true,
		"requirepass=a\njcs.auxiliary.R.attributes.Password=${requirepass}": false,

		"": false, "port=1": false, "port : 1": false, "port 1\njcs.default=": false, "TcpServers=a": false,
	} {
		if got, err := recognize("x.conf", []byte(text)); got != want || err != nil {
			t.Errorf("recognize(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
	for _, line := range []string{"requirepass a", "requirepass=a"} {
		if _, err := recognize("x", []byte("jcs.default=\n"+line)); err == nil {
			t.Errorf("%s in a ccf is skipped", line)
		}
	}
}

func TestUsualFileIsQuiet(t *testing.T) {
	s, err := Load([]string{"testdata/usual.conf"}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	const want = "these have no effect in Lateral: tcp-backlog, daemonize, logfile, repl-*, lazyfree-*, hz, appendfsync"
	if len(s.Findings) != 1 || s.Findings[0].Severity != ccf.Note || s.Findings[0].Saw != want {
		t.Errorf("findings = %v, want only the note %q", s.Findings, want)
	}
}

func TestDifferencesAreWarnings(t *testing.T) {
	for _, text := range []string{"databases 5000", "tls-cert-file c", "maxmemory 1mb"} {
		if found := mustLoad(t, text).Findings; len(found) != 1 || found[0].Severity != ccf.Warning {
			t.Errorf("%q: findings = %v, want one warning", text, found)
		}
	}
}

func TestDifferences(t *testing.T) {
	got := mustLoad(t, "port 1\n\nhz 5\nrequirepass a").Differences(mustLoad(t, "hz 5\nrequirepass b\ntimeout 1"))
	if !slices.Equal(got, []string{"port", "requirepass", "timeout"}) {
		t.Errorf("Differences = %q, want port, requirepass and timeout", got)
	}
}

// FuzzLoad checks that a requirepass line is never silently ignored, whatever precedes it, and that Quote round-trips
// any word.
func FuzzLoad(f *testing.F) {
	usual, err := os.ReadFile("testdata/usual.conf")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(string(usual), "a")
	f.Add("user default on nopass ~* &* +@all\ninclude *\n", "\"\\ \x00\xff")
	f.Add("tls-port 1\ntls-auth-clients no\naclfile other\nsave \"\"\nmaxmemory 1k\nbind * -::*", "#")
	f.Fuzz(func(t *testing.T, text, word string) {
		load(text)
		recognize("x", []byte(text))
		l, err := ParseLine(ccf.Pos{}, "requirepass "+Quote(word))
		if err == nil && !slices.Equal(l.Args, []string{word}) {
			t.Fatalf("%q came back as %q", word, l.Args)
		}
		s, err := load("include other\nrequirepass "+Quote(word), "other", text)
		if err == nil && word != "" && !reflect.DeepEqual(s.Password, sum(word)) {
			t.Fatalf("the password is not applied: %+v", s)
		}
	})
}
