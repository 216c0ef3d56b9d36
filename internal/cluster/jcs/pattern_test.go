// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/dlclark/regexp2/v2"
)

// Patterns match as String.matches does in OpenJDK 17. The tests in test/interop run the same cases
// on a real JVM.
func TestPattern(t *testing.T) {
	defer regexp2.StopTimeoutClock()
	texts := []string{"foo1", "bar1", "bar12", "a+b", "x\ny", "äöü", "[x]"}
	for pattern, want := range map[string]string{
		`(?!foo).*`: "bar1 bar12 a+b x\ny äöü [x]", `bar\d++`: "bar1 bar12", `bar\d++2`: "", `(?:ba(r))*+1`: "bar1", `\Qa+b\E`: "a+b", `.*(?<=r)1\d?`: "bar1 bar12",
		`[^\]a]++`: "foo1 x\ny äöü", `ä.{2}+`: "äöü", `[fb].{2,3}+`: "foo1 bar1", `(\w)o\1?+.*`: "foo1", `\[x]`: "[x]", `x\sy(?=$)`: "x\ny",
	} {
		p, err := NewPattern(pattern)
		if err != nil {
			t.Errorf("%s: %v", pattern, err)
			continue
		}
		var got []string
		for _, s := range texts {
			is, err := p.Match(s, time.Minute)
			if err != nil {
				t.Errorf("%s of %q: %v", pattern, s, err)
			}
			if is {
				got = append(got, s)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s matches %q, want %q", pattern, got, want)
		}
	}
	for _, pattern := range []string{`[a-z&&[^f]]+`, `[a`, `a{2`, `a)|(b`, `(`, strings.Repeat("a", maxPattern+1)} {
		if _, err := NewPattern(pattern); !errors.Is(err, ErrPattern) {
			t.Errorf("NewPattern(%.20s) = %v, want ErrPattern", pattern, err)
		}
	}
	slow, err := NewPattern(`(?=(a+)+$)(a|aa)+b`)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := slow.Match(strings.Repeat("a", 5000), time.Millisecond); err == nil {
		t.Error("a match with catastrophic backtracking did not time out")
	}
}
