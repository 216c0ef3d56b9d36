// SPDX-License-Identifier: Apache-2.0

//go:build mutants

package mutant

import (
	_ "embed"
	"os"
	"strconv"
	"strings"
)

// declarations is the source of the constants, which spares a second list of their names.
//
//go:embed rules.go
var declarations string

var off = selected()

// selected returns the rule that the environment names, if any. It stops the program at an
// unknown name, which would otherwise look like a mutant that no test catches.
func selected() Rule {
	name := os.Getenv(Env)
	if name != "" && !strings.Contains(declarations, " Rule = "+strconv.Quote(name)) {
		panic(Env + "=" + name + " names no rule; see internal/mutant/rules.go")
	}
	return Rule(name)
}

// Off reports whether a rule is switched off.
func Off(r Rule) bool { return r == off }
