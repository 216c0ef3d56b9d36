// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"os"
	"os/user"
	"regexp"
	"slices"
	"strings"
)

var variable = regexp.MustCompile(`\$\{([^${}\n]*)\}`)

// systemProperty returns the equivalent of a property that every JVM defines.
func systemProperty(name string) (value string, ok bool) {
	switch name {
	case "user.dir":
		// If this fails, the variable is reported as undefined.
		value, _ = os.Getwd()
	case "user.home":
		value, _ = os.UserHomeDir()
		if value == "" {
			value = currentUser().HomeDir
		}
	case "user.name":
		value = currentUser().Username
	case "java.io.tmpdir":
		value = os.TempDir()
	case "file.separator":
		value = string(os.PathSeparator)
	case "path.separator":
		value = string(os.PathListSeparator)
	}
	return value, value != ""
}

func currentUser() user.User {
	if u, err := user.Current(); err == nil {
		return *u
	}
	return user.User{}
}

// expand replaces ${} in all values. Variables are looked up in the unexpanded entries, so nothing
// is expanded twice, whatever the order of the lines.
func (s *mergedFiles) expand(o Options) {
	raw := slices.Clone(s.entries)
	for i, e := range raw {
		value, err := substitute(e.value, func(name string) string { return s.lookUp(o, raw, e, name) })
		if name, ok := s.undefined[e.key]; ok {
			s.reportUndefined(e, name, value)
		}
		switch err {
		case errUnclosed:
			s.incomplete[e.key] = true
			s.fs.explain(e.pos, s.fs.add(Warning, e.pos, e.key, err.Error(), "the value is used as written, as in JCS", "add the }"))
		case errTooLong:
			s.fs.add(Error, e.pos, e.key, err.Error(), "no setting is that long, so the value is treated as empty", "write the value itself")
		}
		s.entries[i].value = value
	}
}

// lookUp returns the value of the variable name, which line e uses. It tries the overrides, the
// JVM's system properties, the files and then the environment. The environment comes last so that
// it cannot change a file that defines the name.
func (s *mergedFiles) lookUp(o Options, raw []entry, e entry, name string) string {
	s.usedVariables[name] = true
	if value, ok := o.Overrides[name]; ok {
		return value
	}
	if value, ok := systemProperty(name); ok {
		return value
	}
	if i, ok := s.index[name]; ok && name != e.key {
		s.checkNested(e, raw[i])
		return s.withoutBlanks(e, raw[i])
	}
	value, ok := os.LookupEnv(name)
	if ok && javaTrim(value) == "" && guardOf(e.key) != nil {
		ok = false // an empty secret would turn authentication off
	}
	if !ok {
		if _, more := s.undefined[e.key]; !more {
			s.undefined[e.key] = printable(name)
		}
		return ""
	}
	// Record the environment variable, so that Effective can show where the value came from.
	if from := s.origins[e.pos]; e.pos.Line > 0 && !slices.Contains(from.environment, name) {
		from.environment = append(from.environment, name)
		s.origins[e.pos] = from
	}
	return value
}

// checkNested reports a variable whose definition contains another ${}. As in JCS, the inner
// variable is not expanded.
func (s *mergedFiles) checkNested(e, definition entry) {
	if !variable.MatchString(definition.value) {
		return
	}
	severity := Warning
	if guardOf(e.key) != nil {
		severity = Error
	}
	s.fs.explain(e.pos, s.fs.add(severity, e.pos, e.key, "${"+printable(definition.key)+"} has a ${} of its own, at "+definition.pos.String(),
		"nested variables are not expanded, as in JCS", "write it in this line"))
}

// withoutBlanks returns the value of a variable for use in line e. Trailing blanks in the
// definition are invisible, and would end up inside a path or name. They are dropped in files with
// short keys, which only Lateral reads. In other files they are kept as in JCS, with a warning.
func (s *mergedFiles) withoutBlanks(e, definition entry) string {
	trimmed := strings.TrimRight(definition.value, " \t\f")
	if trimmed == definition.value || s.shortKeys {
		return trimmed
	}
	if !strings.HasSuffix(javaTrim(e.value), "${"+definition.key+"}") {
		s.fs.warnOnce("blanks of "+definition.key, definition, "blanks at the end of the value",
			"they are part of every value that uses the variable, as in JCS", "remove the blanks")
	}
	return definition.value
}

func (s *mergedFiles) reportUndefined(e entry, name, value string) {
	why := "it is treated as empty"
	if strings.HasSuffix(strings.ToLower(e.key), ".diskpath") {
		why += ", so the regions run without a disk"
		if value != "" {
			why = "it is treated as empty, so the files go to " + quote(value)
		}
	}
	saw := "${" + name + "} is not defined"
	if guardOf(e.key) != nil {
		saw, why = saw+", or is empty", "the node would run without it"
	}
	s.incomplete[e.key] = true
	do := "set the environment variable, add a line " + name + "=…, or pass -D " + name + "=…"
	s.fs.explain(e.pos, s.fs.warnOnce(name+why, e, saw, why, do))
}
