// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"strings"
	"testing"
)

func FuzzBound(f *testing.F) {
	f.Add(string((&boundResult{writes: "w", reply: "*2\r\n:1\r\n:2\r\n", parts: []resultPart{{4, nil}, {8, []byte("r")}}}).encode()))
	f.Add(string((&annex{reportsVersions, "\x02", "watched", "export"}).append(nil)))
	f.Fuzz(func(t *testing.T, encoded string) {
		if a, err := decodeAnnex(encoded); err == nil {
			if again, _ := decodeAnnex(string(a.append(nil))); again != a {
				t.Errorf("a round trip changed %+v to %+v", a, again)
			}
		}
		r, err := decodeResult(encoded, 2)
		if err == nil && len(r.parts) > 0 && !strings.HasSuffix(r.reply, r.replyOf(0)+r.replyOf(1)) {
			t.Errorf("the parts of %+v do not add up to the end of its reply", r)
		}
	})
}
