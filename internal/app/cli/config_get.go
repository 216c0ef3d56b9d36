// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"

	"lateral/internal/app/console"
	"lateral/internal/base/ccf"
	"lateral/internal/redis/setting"
)

type configGetCmd struct {
	Name string `arg:"" help:"A name that lateral config show prints, or a pattern with * or ?."`
	settingsSource
	JSON bool `name:"json" help:"Print JSON, which includes the source of each value."`
}

func (*configGetCmd) Help() string {
	return `Prints only the value, for use in scripts. For a pattern, it prints each matching
setting as lateral config show does. Secrets are not shown. If the service is not
running, the value is that of its next start. Exit status 1 if no setting matches.

Examples:

  lateral config get maxmemory
  lateral config get down-after --json
  lateral config get 'maxmemory*'`
}

func (c *configGetCmd) Run(ctx context.Context, s *console.Streams) error {
	effective, err := c.load(ctx, s, nil)
	if err != nil {
		return err // a script must not get a value that may be wrong
	}
	name := setting.CurrentName(strings.ToLower(c.Name))
	all := effective.list()
	found := matchSettings(all, name)
	if len(found) == 0 {
		found = databaseDefault(all, name)
	}
	if len(found) == 0 {
		s.Err.Problem(unknownSetting(all, name))
		return console.No
	}
	return s.Out.Result(c.JSON, found, func() {
		if strings.ContainsAny(name, "*?[") {
			printSettings(s.Out, found)
		} else {
			s.Out.Printf("%s\n", console.Escape(found[0].Value))
		}
	})
}

// matchSettings returns the settings whose names match a lower-case name or pattern.
func matchSettings(all []ccf.Setting, pattern string) []ccf.Setting {
	return slices.DeleteFunc(slices.Clone(all), func(e ccf.Setting) bool {
		matches, _ := path.Match(pattern, strings.ToLower(e.Key)) // a malformed pattern matches nothing
		return !matches
	})
}

// databaseDefault returns the value of a per-database setting, such as maxmemory-db3, that has not
// been set. It returns nothing for any other name.
func databaseDefault(all []ccf.Setting, name string) []ccf.Setting {
	row := setting.Lookup(name)
	if row == nil || !row.PerDatabase() {
		return nil
	}
	// A database without a value of its own follows the general setting, unless its row has a default.
	generalName, _, _ := strings.Cut(name, "-db")
	if general := matchSettings(all, generalName); row.Default == "" && len(general) > 0 {
		return []ccf.Setting{{Key: name, Value: general[0].Value, Source: generalName}}
	}
	return []ccf.Setting{{Key: name, Value: row.Default, Source: defaultSource}}
}

// unknownSetting explains why no setting has the given name, and suggests the name that was
// probably meant.
func unknownSetting(all []ccf.Setting, name string) *console.Problem {
	p := &console.Problem{Saw: "there is no setting " + console.Escape(name), Do: "lateral config show lists the settings"}
	var names []string
	for _, e := range all {
		names = append(names, e.Key)
	}
	flag, _ := flagForVariable(name)
	usual, near := usualSpelling(name), cmp.Or(ccf.Nearest(name, names), ccf.Nearest(flag, names))
	switch {
	case usual != "":
		p.Saw = name + " is not set; it is another spelling of " + usual
	case slices.Contains(names, flag):
		p.Saw += "; did you mean " + flag + "?"
	case near != "":
		p.Saw += "; did you mean " + near + "?"
	}
	return p
}
