// SPDX-License-Identifier: Apache-2.0

package keyspace_test

import (
	"slices"
	"strings"
	"testing"

	"lateral/internal/redis/keyspace"
)

func TestMapSyntax(t *testing.T) {
	want := keyspace.Map{{Region: "A"}, {Database: 1, Region: "My Users"}, {Prefix: "s:", Region: "A"}}
	for _, text := range []string{"0=A;1=My Users;s:*=A;", "0=A 1=My Users\ts:*=A", " 0 = A , 1 = My Users ; s:* = A,", "0=A\r\n1=My Users\u00a0s:*=A\r\n"} {
		if got, err := keyspace.ParseMap(text); err != nil || !slices.Equal(got, want) {
			t.Errorf("ParseMap(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
	for text, cause := range map[string]string{`0="A"`: "quotes", "0=A|1=B": "not one region", "0=A;B": "not one region", "0=A\u200b": "invisible", "0=A s=B": "ends in *", "0= 1=B": "NUMBER=REGION"} {
		if _, err := keyspace.ParseMap(text); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("ParseMap(%q) error = %v, want %s", text, err, cause)
		}
	}
}
