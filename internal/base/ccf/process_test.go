// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"strings"
	"testing"
)

func TestMaxMemory(t *testing.T) {
	for line, want := range map[string]string{
		"":                                         "unset []",
		"lateral.MaxMemory=512M":                   "536870912 []",
		"Lateral.maxmemory = \"1 GiB\" # of 4":     "1073741824 []",
		"lateral.MaxMemory=0":                      "0 []",
		"lateral.MaxMemory=512":                    "write at least 32M",
		"lateral.MaxMemory=1,024M":                 "is not a size",
		"maxmemory 512mb":                          maxMemoryHint,
		"lateral.MaxMemmory=512M":                  maxMemoryHint,
		"jcs.default.cacheattributes.MaxMemory=1G": maxMemoryHint,
	} {
		c, err := Parse(Source{Name: "cache.ccf", Data: []byte(line + "\njcs.default=\n")})
		got := fmt.Sprint(err)
		if err == nil && c.MaxMemory == nil {
			got = fmt.Sprint("unset ", c.Findings)
		} else if err == nil {
			got = fmt.Sprint(*c.MaxMemory, " ", c.Findings)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", line, got, want)
		}
	}
}
