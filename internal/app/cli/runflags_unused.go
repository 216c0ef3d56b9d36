// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"lateral/internal/app/redisconf"
	"lateral/internal/base/ccf"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/redis/setting"
)

// flagForVariable returns the flag name for a LATERAL_* variable. It reports false for other
// variables.
func flagForVariable(variable string) (flag string, ok bool) {
	return strings.CutPrefix(strings.ToLower(strings.ReplaceAll(variable, "_", "-")), "lateral-")
}

// databaseDirectives returns the per-database settings, such as maxmemory-db1, that env has a
// variable for.
func databaseDirectives(env map[string]string) (names []string) {
	for _, variable := range slices.Sorted(maps.Keys(env)) {
		name, ok := flagForVariable(variable)
		if row := setting.Lookup(name); ok && row != nil && row.PerDatabase() {
			names = append(names, name)
		}
	}
	return names
}

// serviceLink matches the variables that Kubernetes injects for a Service, and Docker for a link.
// They look like Lateral's variables if the name of the Service or link begins with lateral.
var serviceLink = regexp.MustCompile(`_SERVICE_(HOST|PORT(_\w+)?)$|_PORT_\d+_(TCP|UDP|SCTP)(_(ADDR|PORT|PROTO))?$|_ENV_`)

// readElsewhere lists, by flag name, the variables that the systemd units, other commands and package ccf read.
// They are not reported as unused.
var readElsewhere = []string{"flags", "runtime-dir", "secret-file", "allow-unauthenticated"}

// unusedVariables returns a finding for each LATERAL_* variable that has no effect. The findings
// are not errors, because the variable may belong to the application or to another release. They
// never show the value, which may be a password.
func unusedVariables(run *kong.Node, origins, env map[string]string) (list []ccf.Finding) {
	used := slices.Collect(maps.Values(origins))
	for _, name := range slices.Sorted(maps.Keys(env)) {
		flag, ours := flagForVariable(name)
		injected := serviceLink.MatchString(name) || (strings.HasSuffix(name, "_PORT") && linkAddress.MatchString(env[name]))
		if ours && env[name] != "" && !injected && !slices.Contains(used, name) && !slices.Contains(readElsewhere, flag) {
			list = append(list, unusedVariableFinding(run, name, flag))
		}
	}
	return list
}

// unusedVariableFinding explains why a variable has no effect, and suggests the variable that was
// probably meant.
func unusedVariableFinding(run *kong.Node, name, flag string) ccf.Finding {
	f := ccf.Finding{File: name, Code: ccf.CodeUnknownVariable, Severity: ccf.Warning, Saw: "Lateral has no such variable", Why: "it has no effect",
		Do: "correct or remove it; lateral run --help lists the variables"}
	number := flag[len(strings.TrimRight(flag, "0123456789")):]
	known := []string{"--secret-file", "--allow-unauthenticated"}
	for _, name := range redisconf.Names() {
		known = append(known, "--"+name)
	}
	for _, f := range run.Flags {
		known = append(known, "--"+strings.Replace(f.Name, "-dbN", "-db"+cmp.Or(number, "0"), 1))
	}
	switch near := suggest("--"+flag, known); {
	case flag == witnessadmin.Name:
		f.Do = "remove it, and run lateral config set sql-witness - once both hosts are running"
	case !hasVariable(flag):
		f.Do = "use the flag --" + flag + ", or a line in LATERAL_REDIS_LINE"
	case slices.Contains(known, "--"+flag) && name == setting.Variable(flag):
		f.Code, f.Severity, f.Saw, f.Do = "", ccf.Note, "a flag overrides this variable", "remove the flag or the variable"
	case slices.Contains(known, "--"+flag):
		f.Saw += "; did you mean " + setting.Variable(flag) + "?"
	case near != "" && hasVariable(near[2:]):
		f.Saw += "; did you mean " + setting.Variable(near[2:]) + "?"
	}
	return f
}
