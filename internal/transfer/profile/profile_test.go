// SPDX-License-Identifier: Apache-2.0

package profile

import (
	"bytes"
	"maps"
	"reflect"
	"strings"
	"testing"

	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/respclient"
)

func fileOf(p Profile) []byte {
	var file bytes.Buffer
	w := rdb.NewWriter(&file, rdb.Redis6, 0)
	for name, value := range p.Fields() {
		w.Aux(name, value)
	}
	w.Close()
	return file.Bytes()
}

var example = Profile{
	Settings: map[string]string{"timeout": "30", notifications: ""},
	Users:    map[string][]string{"\xffshop": {"on", "~\xfe*", "(~a +get)"}},
}

func TestFileKeepsAnyBytes(t *testing.T) {
	got, err := ReadFile(bytes.NewReader(fileOf(example)))
	if err != nil || !reflect.DeepEqual(got, example) {
		t.Errorf("ReadFile = %+v, %v; want %+v", got, err, example)
	}
}

func TestRetiredSettingIsDroppedFromABackup(t *testing.T) {
	got, err := ReadFile(bytes.NewReader(fileOf(Profile{Settings: map[string]string{"takeover-after": "30s", "timeout": "30"}})))
	if want := map[string]string{"timeout": "30"}; err != nil || !reflect.DeepEqual(got.Settings, want) {
		t.Errorf("settings = %v, %v; want %v", got.Settings, err, want)
	}
}

// A backup of an earlier release must not bring back that release's defaults, which can lose writes.
// Any other value was chosen by the operator, and is restored.
func TestFormerDefaultsOfABackupAreOnlyReported(t *testing.T) {
	type settings = map[string]string
	for _, c := range []struct{ stored, copied, reported settings }{
		{settings{"takeover-after": "30s", "appendfsync": "everysec", "maxmemory-policy": "volatile-lru", "timeout": "30"},
			settings{"timeout": "30"}, settings{"appendfsync": "everysec", "maxmemory-policy": "volatile-lru"}},
		{settings{"takeover-after": "30s", "appendfsync": "always", "maxmemory-policy": "allkeys-lru"},
			settings{"appendfsync": "always", "maxmemory-policy": "allkeys-lru"}, nil},
		{settings{"appendfsync": "everysec", "maxmemory-policy": "volatile-lru"},
			settings{"appendfsync": "everysec", "maxmemory-policy": "volatile-lru"}, nil},
	} {
		got, err := ReadFile(bytes.NewReader(fileOf(Profile{Settings: c.stored})))
		if err != nil || !maps.Equal(got.Settings, c.copied) || !maps.Equal(got.Others, c.reported) {
			t.Errorf("of %v, %v is copied and %v is reported (error %v); want %v and %v", c.stored, got.Settings, got.Others, err, c.copied, c.reported)
		}
	}
}

func TestBadFilesAreRefused(t *testing.T) {
	large := Profile{Settings: map[string]string{"timeout": strings.Repeat("1", maxFileBytes)}}
	for cause, file := range map[string][]byte{"is truncated": fileOf(example)[:40], "more than 16 MiB": fileOf(large)} {
		if _, err := ReadFile(bytes.NewReader(file)); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("ReadFile = %v, want an error with %q", err, cause)
		}
	}
}

// serverWith answers INFO and ACL LIST, and refuses CONFIG.
func serverWith(version, line string) Pipeline {
	return func(requests ...[]string) (replies []respclient.Reply, _ error) {
		answers := map[string]respclient.Reply{
			"INFO":   {Type: '$', Text: "redis_version:" + version + "\r\n"},
			"ACL":    {Type: '*', Items: []respclient.Reply{{Type: '$', Text: line}}},
			"CONFIG": {Type: '-', Text: "ERR unknown command"},
		}
		for _, words := range requests {
			replies = append(replies, answers[words[0]])
		}
		return replies, nil
	}
}

func TestUsersOfRedis60HaveAllChannels(t *testing.T) {
	for version, want := range map[string]string{"6.0.16": "on ~* allchannels", "6.2.0": "on ~*"} {
		p, err := ReadServer(serverWith(version, "user shop on ~*"))
		if got := strings.Join(p.Users["shop"], " "); err != nil || got != want {
			t.Errorf("Redis %s: rules = %q, %v; want %q", version, got, err, want)
		}
	}
}

func FuzzFile(f *testing.F) {
	f.Add(fileOf(example))
	f.Fuzz(func(t *testing.T, file []byte) {
		p, err := ReadFile(bytes.NewReader(file))
		if err != nil {
			return
		}
		again, err := ReadFile(bytes.NewReader(fileOf(p)))
		if err != nil || !reflect.DeepEqual(again, p) {
			t.Errorf("%+v becomes %+v, %v", p, again, err)
		}
	})
}

func FuzzUsers(f *testing.F) {
	f.Add("user shop on #00 ~* (+get ~a)")
	f.Add("user")
	f.Fuzz(func(t *testing.T, line string) {
		p, err := ReadServer(serverWith("7.4.0", line))
		if err != nil || len(p.Users)+len(p.Unread) != 2 { // one entry is for CONFIG, which the fake server refuses
			t.Errorf("the line is neither read nor reported: %+v, %v", p, err)
		}
	})
}
