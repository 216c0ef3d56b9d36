// SPDX-License-Identifier: Apache-2.0

package ccf

import "testing"

func TestNearest(t *testing.T) {
	among := []string{"FailoverServers", "PasswordFile", "KeyPrefix", "MaxObjects", "MaxBytes", "CAFile", "CertFile"}
	for word, want := range map[string]string{
		"MaxObject": "MaxObjects", "failoverservers": "FailoverServers", "Paswordfile": "PasswordFile",
		"Servers": "FailoverServers", "Password": "PasswordFile", "Prefix": "KeyPrefix", // part of the name is omitted
		"CAFlie": "CAFile", "MxaBytse": "MaxBytes", // a swap of two letters is one mistake
		"File": "", // ambiguous
		"Key":  "", "Maxi": "", "Objekte": "", "": "", "Nothing": "",
	} {
		if got := Nearest(word, among); got != want {
			t.Errorf("Nearest(%q) = %q, want %q", word, got, want)
		}
	}
}
