// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestRedaction(t *testing.T) {
	for _, c := range []struct{ key, prefix, shown string }{
		{"bull:mail:id", "bull:", "bull:mail:id"},
		{"laravel_database_queues:default", "laravel_database_queues:", "laravel_database_queues:default"},
		{":1:rate:10.0.0.1", ":1:rate:", ":1:rate:10.0.0.1"},
		{"huey.redis.main", "huey.", "huey.redis.main"},
		{"celery", "cele", "celery"},
		{"PHPREDIS_SESSION:k3j5h2l0a9s8d7f6_LOCK", "PHPREDIS_SESSION:", "PHPREDIS_SESSION:k3j5…"},
		{"k3j5h2l0a9s8d7f6:lock", "", "k3j5…"},
		{"sess_qWeRtZuIoP:lock", "sess_", "sess_qWeR…"},
		{"s:550e8400-e29b-41d4-a716-446655440000", "s:", "s:550e…"},
		{"zähler:größe", "zähler:", "zähler:größe"},
	} {
		if prefix, shown := prefixOf(c.key), Redacted(c.key); prefix != c.prefix || shown != c.shown {
			t.Errorf("%s: prefix %q, redacted %q; want %q, %q", c.key, prefix, shown, c.prefix, c.shown)
		}
	}
}

func FuzzRedaction(f *testing.F) {
	f.Add("lock:\xff\x00", "")
	f.Add(strings.Repeat("ä.", 100), ":a")
	f.Fuzz(func(t *testing.T, before, after string) {
		const id = "k3j5h2l0a9s8d7f6"
		if strings.Contains(before+after, id[:shownIDChars+1]) {
			t.Skip()
		}
		key := before + id + after
		for _, text := range []string{prefixOf(key), Redacted(key)} {
			if strings.Contains(text, id[:shownIDChars+1]) || !utf8.ValidString(text) || len(text) > maxShownKey+len("…") {
				t.Errorf("%q gives %q, want short, valid UTF-8 that hides the id", key, text)
			}
		}
	})
}
