// SPDX-License-Identifier: Apache-2.0

package handover

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

// version1 is a sample of the client state that a restarting process passes to its successor. This format must stay
// readable, or an upgrade would close all connections.
const version1 = "lateral clients 1\n" +
	`{"LastID":9,"Scripts":[{"Change":"load","Source":"cmV0dXJuIDE="}],"Clients":[{"ID":7,"Listener":"l","Age":3,"Authenticated":true,"User":"/w==",` +
	`"Password":"AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=","Database":2,"RESP3":true,"Replies":"skip","Monitors":true,"Name":"bg==","LibName":"bA==",` +
	`"LibVersion":"dg==","Subscriptions":[["Yw=="],["Kg=="],null],"Tracking":{"Broadcast":true,"NoLoop":true,"OptIn":false,"OptOut":false,"Excepted":false,` +
	`"Redirect":8,"Prefixes":["cA=="]},"Transaction":{"Failed":true,"Queued":[["UElORw=="]]},"Watches":true,"WatchedKey":"aw==","Input":"KjE=","Output":"K09L",` +
	`"Blocked":true,"Deadline":5}],"Node":18446744073709551615,"Peers":[4],"Recorded":true}` + "\n"

func encode(t *testing.T, s *State) string {
	var b bytes.Buffer
	if err := Write(&b, s); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestVersion1(t *testing.T) {
	s, err := Read(strings.NewReader(version1))
	if err != nil {
		t.Fatal(err)
	}
	if got := encode(t, s); got != version1 {
		t.Errorf("version 1 changed in a round trip:\n%s", got)
	}
}

func TestRefused(t *testing.T) {
	for _, edit := range [][2]string{
		{"clients 1", "clients 2"}, {version1, ""}, {`"Recorded":true}`, ""}, {`"ID":7`, `"ID":0`}, {`"ID":7`, `"ID":10`},
		{`"Password":"AAAA`, `"Password":"`}, {`"skip"`, `"later"`},
		{`"Clients":[`, `"Clients":[{"ID":7,"Password":"AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="},`},
	} {
		text := strings.Replace(version1, edit[0], edit[1], 1)
		_, err := Read(strings.NewReader(text))
		if err == nil || errors.Is(err, ErrVersion) == strings.HasPrefix(text, firstLine) {
			t.Errorf("Read with %.40q in place of %.40q = %v, want an error (ErrVersion only for a bad first line)", edit[1], edit[0], err)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add(version1)
	f.Fuzz(func(t *testing.T, text string) {
		s, err := Read(strings.NewReader(text))
		if err != nil {
			return
		}
		again, err := Read(strings.NewReader(encode(t, s)))
		if err != nil || encode(t, again) != encode(t, s) {
			t.Errorf("a round trip changed %+v to %+v, %v", s, again, err)
		}
	})
}
