// SPDX-License-Identifier: Apache-2.0

package service

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"lateral/internal/app/service/databases"
	"lateral/internal/base/ccf"
	"lateral/internal/redis/keyspace"
)

func TestPlanDatabases(t *testing.T) {
	c, err := ccf.Parse(ccf.Source{Name: "test.ccf", Data: []byte(`jcs.default.cacheattributes.Mode=invalidate
jcs.default.cacheattributes.MaxObjects=100
jcs.default.elementattributes.MaxLifeSeconds=5
jcs.region.Users.cacheattributes.Mode=invalidate
jcs.region.Users.cacheattributes.RespMap=1,user:*
jcs.region.RespDB2.cacheattributes.Mode=local
`)})
	if err != nil {
		t.Fatal(err)
	}
	d, err := databases.NewPlan(c, "")
	want := keyspace.Map{{Database: 1, Region: "Users"}, {Prefix: "user:", Region: "Users"}, {Region: "RespDB0"}, {Database: 2, Region: "RespDB2"}}
	if err != nil || !slices.Equal(d.Mapped, want) || len(d.OnDemand) != 13 || d.OnDemand[15] != "RespDB15" {
		t.Fatalf("NewPlan = %+v, %v; want %v and 13 on-demand databases", d, err, want)
	}
	for _, name := range []string{"RespDB0", "RespDB15"} {
		if r, _ := c.Region(name); r.Mode != ccf.ModeOrdered || len(r.Auxiliaries) != 1 || r.MaxObjects != -1 || !r.Attr.Eternal {
			t.Errorf("%s does not suit a cache: %+v", name, r)
		}
	}
	if r, _ := c.Region("RespDB2"); r.Mode != ccf.ModeLocal {
		t.Errorf("the declaration of RespDB2 is ignored: %+v", r)
	}
}

// NewPlan adds its findings about databases to Config.Findings, which is the list that the node logs.
func TestDatabaseFindingsAreLogged(t *testing.T) {
	c, err := ccf.Parse(ccf.Source{Name: "test.ccf", Data: []byte(`jcs.default.cacheattributes.Mode=replicate
jcs.default.cacheattributes.MaxBytes=1M
jcs.region.Users.cacheattributes.Mode=invalidate
`)})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := databases.NewPlan(c, "1=Users"); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"database 1 is region Users, which is invalidated", "do not inherit Mode=replicate, MaxBytes=1M"} {
		if said := fmt.Sprint(c.Findings); !strings.Contains(said, want) {
			t.Errorf("%q is not in %s", want, said)
		}
	}
	if checked := ccf.CheckHost(ccf.Service{Name: "s", Config: c}); !slices.Equal(slices.SortedFunc(slices.Values(c.Findings), byLine), checked) {
		t.Errorf("the check says %v, and the log %v", checked, c.Findings)
	}
}

func byLine(a, b ccf.Finding) int { return a.Line - b.Line }
