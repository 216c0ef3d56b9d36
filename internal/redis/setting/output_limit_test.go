// SPDX-License-Identifier: Apache-2.0

package setting

import "testing"

func FuzzOutputLimits(f *testing.F) {
	for text, valid := range map[string]bool{"pubsub 1GB 2k 3 normal 0 0 0": true, "pubsub 1 2": false, "master 1 2 3": false, "normal -1 0 0": false, "normal 9999999999gb 0 0": false} {
		f.Add(text)
		if _, err := new(ClassOutputLimits).With(text); (err == nil) != valid {
			f.Errorf("With(%q) = %v, want valid = %v", text, err, valid)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		c, err := new(ClassOutputLimits).With(text)
		if err != nil {
			return
		}
		if again, err := new(ClassOutputLimits).With(c.String()); err != nil || *again != *c {
			t.Errorf("a round trip changed %v to %v, %v", c, again, err)
		}
	})
}
