// SPDX-License-Identifier: Apache-2.0

package remembered

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

// firstFormat is a file as the first release with remembered peers writes it.
const firstFormat = `{
	"cluster": "default", "group": "224.0.0.1:6780", "host": "h1", "ips": ["10.0.0.1"],
	"peers": [
		{"name": "h2/groupware.LTCP", "id": "00000000000000ff", "addrs": ["10.0.0.2:57462"], "state": "lost", "since": "2027-01-04T19:02:12Z", "heard": true},
		{"name": "10.0.0.3:57462", "addrs": ["10.0.0.3:57462"], "java": "1.3", "regions": ["User"], "state": "left", "since": "2027-01-04T19:02:12Z"}
	]
}
`

func TestFileIsReadAsEditorsSaveIt(t *testing.T) {
	want, err := decodeFile([]byte(firstFormat))
	if err != nil || len(want.Peers) != 2 || want.Peers[0].ID != 0xff || want.Peers[0].State != lost || want.Peers[1].Java != "1.3" || want.Group != "224.0.0.1:6780" {
		t.Fatalf("decodeFile = %+v, %v, want the two peers", want, err)
	}
	for _, text := range []string{"\xef\xbb\xbf" + firstFormat, strings.ReplaceAll(firstFormat, "\n", "\r\n"), strings.Replace(firstFormat, "{", `{"later": 1,`, 1)} {
		if got, err := decodeFile([]byte(text)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("decodeFile(%.20q...) = %+v, %v, want %+v", text, got, err, want)
		}
	}
}

func TestDamagedFileIsRejected(t *testing.T) {
	for _, text := range []string{"", firstFormat[:200], strings.Replace(firstFormat, "lost", "gone", 1), strings.Replace(firstFormat, "2:57462", "2", 1),
		strings.Replace(firstFormat, "h2/", `\u001b`, 1)} {
		if f, err := decodeFile([]byte(text)); err == nil {
			t.Errorf("decodeFile(%q) = %+v, want an error", text, f)
		}
	}
}

func FuzzFile(f *testing.F) {
	f.Add([]byte(firstFormat))
	f.Fuzz(func(t *testing.T, text []byte) {
		decoded, err := decodeFile(text)
		if err != nil {
			return
		}
		written, err := json.Marshal(decoded)
		if err != nil {
			return // a time zone that can be read, but not written
		}
		if again, err := decodeFile(written); err != nil || len(again.Peers) != len(decoded.Peers) {
			t.Errorf("the rewritten file has %d peers and the error %v, want %d peers", len(again.Peers), err, len(decoded.Peers))
		}
	})
}
