// SPDX-License-Identifier: Apache-2.0

//go:build ci

package backing_test

import (
	"encoding/json"
	"testing"

	"lateral/internal/db/backing"
)

func FuzzSetting(f *testing.F) {
	f.Add(backing.Setting{Stage: backing.Off}.Text())
	f.Add(backing.Setting{Stage: backing.On, Server: onRequest("h:1").Server, Regions: map[string]bool{"": true, "A": false}}.Text())
	f.Add(`{"stage":"on"}`)
	f.Fuzz(func(t *testing.T, text string) {
		s, err := backing.ParseSetting(text)
		if err != nil {
			return
		}
		again, err := backing.ParseSetting(s.Text())
		if err != nil || again.Text() != s.Text() || (s.Stage != backing.Off && len(s.Server.Servers) == 0) {
			t.Errorf("%s has become %s: %v", s.Text(), again.Text(), err)
		}
	})
}

func FuzzRequest(f *testing.F) {
	for _, r := range []backing.Request{onRequest("h:1"), onRequest("h"), offRequest, {Action: backing.Sync, Region: "A"}} {
		text, _ := json.Marshal(r)
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		r, err := backing.ParseRequest(text)
		if err != nil || r.Action != backing.TurnOn {
			return
		}
		_, err = backing.ParseSetting(backing.Setting{Stage: backing.Copying, Server: r.Server}.Text())
		if err != nil {
			t.Errorf("no host could apply %s: %v", text, err)
		}
	})
}
