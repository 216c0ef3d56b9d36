// SPDX-License-Identifier: Apache-2.0

package textfmt

import "testing"

func TestRegionNames(t *testing.T) {
	for name, want := range map[string][3]string{
		"RespDB3":  {"database 3", "database 3", "3"},
		"RespDB15": {"database 15", "database 15", "15"},
		"Users":    {"region Users", "Users", "Users"},
		"RespDB":   {"region RespDB", "RespDB", "RespDB"},
		"RespDB3x": {"region RespDB3x", "RespDB3x", "RespDB3x"},
		"7":        {"region 7", "7", "7"},
	} {
		if got := [3]string{Region(name), Database(name), DatabaseNumber(name)}; got != want {
			t.Errorf("names of region %s: %q, want %q", name, got, want)
		}
	}
}

func TestMemberNames(t *testing.T) {
	for member, want := range map[string][2]string{
		"web1/lateral":                    {"web1", "web1"},
		"web1/lateral.LTCP":               {"web1", "web1"},
		"web1.example.org/lateral LTCP":   {"web1.example.org", "web1.example.org"},
		"web1/lateral.LTCP@10.0.0.1:7462": {"web1@10.0.0.1:7462", "web1@10.0.0.1:7462"},
		"web1@10.0.0.1/lateral":           {"web1@10.0.0.1", "web1@10.0.0.1"},
		"web1/jobs.LTCP":                  {"web1/jobs.LTCP", "web1/jobs"},
		"web1/lateral.SessionLTCP":        {"web1/lateral.SessionLTCP", "web1/lateral.SessionLTCP"},
		"/lateral":                        {"/lateral", "/lateral"},
		"10.0.0.1:7462":                   {"10.0.0.1:7462", "10.0.0.1:7462"},
	} {
		if got := [2]string{Host(member), Redis.Name(member)}; got != want {
			t.Errorf("names of member %s: %q, want %q", member, got, want)
		}
		if got := JCS.Name(member); got != member {
			t.Errorf("JCS.Name(%s) = %s, want it unchanged", member, got)
		}
	}
}
