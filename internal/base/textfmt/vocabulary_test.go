// SPDX-License-Identifier: Apache-2.0

package textfmt

import "testing"

func TestRedisVocabulary(t *testing.T) {
	for text, want := range map[string]string{
		"web1/lateral LTCP – a.b.org/lateral.LTCP: x":       "web1 – a.b.org: x",
		"(web1/lateral.LTCP@10.0.0.1:7462), web1/shop.LTCP": "(web1@10.0.0.1:7462), web1/shop",
		"region RespDB0 of node/lateral has 2 elements.":    "database 0 of node has 2 keys.",
		"most is in RespDB12; lateral verify RespDB12":      "most is in database 12; lateral verify 12",
		"\x1b[31mordered regions\x1b[0m":                    "\x1b[31mdatabases\x1b[0m",
		"RespDB3":                                           "3",
	} {
		if got := Redis.Text(text); got != want || JCS.Text(text) != text {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
	for _, text := range []string{`key "a node" or 'a region'`, "/var/lib/lateral ~/lateral ./lateral a/lateral.data /srv/node", "--nodes node-1 node:1",
		"jcs.region.RespDB0.cacheattributes.Mode=ordered", "52/lateral", ""} {
		if got := Redis.Text(text); got != text {
			t.Errorf("%q becomes %q", text, got)
		}
	}
}
