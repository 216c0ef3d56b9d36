// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"bufio"
	"fmt"
	"os"
	"strings"

	"lateral/internal/base/ccf"
	"lateral/internal/base/textfmt"
)

// This file builds the sed commands that findings offer as fixes for ccf files. No command is
// offered for a line that has a continuation, or that has changed since it was parsed. The user has
// to edit such a line by hand.

// lineAt returns the line at a file position. It reports false if the line does not exist or
// continues on the next line.
func lineAt(p ccf.Pos) (string, bool) {
	if p.Line < 1 {
		return "", false
	}
	f, err := os.Open(p.File)
	if err != nil {
		return "", false
	}
	defer f.Close()
	sc := bufio.NewScanner(f)
	for n := 1; sc.Scan(); n++ {
		if n == p.Line {
			return sc.Text(), !strings.HasSuffix(sc.Text(), "\\")
		}
	}
	return "", false
}

// keyAt returns the full key that the line at p sets, spelled as in the file. It returns "" if the
// line does not set the given attribute, or cannot be edited safely.
func keyAt(p ccf.Pos, attribute string) string {
	line, ok := lineAt(p)
	key, _, eq := strings.Cut(strings.TrimSpace(line), "=")
	if key = strings.TrimSpace(key); !ok || !eq || !strings.HasSuffix(key, "."+attribute) || !isShellSafe(key) {
		return ""
	}
	return key
}

// keyPattern returns a sed pattern that matches the line which sets key. Line numbers are not used,
// because an earlier command may have shifted them.
func keyPattern(key string) string { return `^ *` + strings.ReplaceAll(key, ".", `\.`) + ` *=` }

// commentOut returns a command that comments out an attribute, or "" if that is not possible.
func commentOut(a ccf.Auxiliary, attribute string) string {
	p, ok := a.Lateral.Where[attribute]
	if !ok {
		return ""
	}
	key := keyAt(p, attribute)
	if key == "" {
		return ""
	}
	return fmt.Sprintf("sed -i 's/%s/#&/' %s", keyPattern(key), textfmt.ShellQuote(p.File))
}

// setValue returns a command that sets an attribute of an endpoint. The command changes the
// existing line, or adds a line after another attribute of the endpoint. The result is "" if the
// value or the line cannot be handled safely.
func setValue(a ccf.Auxiliary, attribute, value string) string {
	if !isShellSafe(value) {
		return ""
	}
	if p, ok := a.Lateral.Where[attribute]; ok {
		key := keyAt(p, attribute)
		if key == "" {
			return ""
		}
		return fmt.Sprintf("sed -i 's/%s.*/%s=%s/' %s", keyPattern(key), key, value, textfmt.ShellQuote(p.File))
	}
	for _, beside := range []string{"TcpListenerPort", "UdpDiscoveryPort", "UdpDiscoveryAddr"} {
		p, ok := a.Lateral.Where[beside]
		if !ok {
			continue
		}
		if key := keyAt(p, beside); key != "" {
			return fmt.Sprintf("sed -i '/%s/a %s%s=%s' %s", keyPattern(key), strings.TrimSuffix(key, beside), attribute, value, textfmt.ShellQuote(p.File))
		}
	}
	return ""
}

// isShellSafe reports whether text is non-empty and can be put into a sed command without quoting.
func isShellSafe(text string) bool {
	return text != "" && !strings.ContainsFunc(text, func(r rune) bool { return !strings.ContainsRune(textfmt.PlainRunes+",", r) })
}

// joinClusterCommand returns a command that sets ClusterName on all endpoints in a multicast group,
// or "" if any of them cannot be edited.
func joinClusterCommand(services []ccf.Service, group, cluster string) string {
	var all []string
	for _, a := range endpoints(services) {
		if a.Lateral.Group() != group {
			continue
		}
		c := setValue(a, "ClusterName", cluster)
		if c == "" {
			return ""
		}
		all = append(all, c)
	}
	return strings.Join(all, " && ")
}

// setBelow returns a command that sets a subkey of a declared key, such as
// elementattributes.IsLateral for jcs.region.User. The command edits the file at the given
// position, which holds the declaration. The result is "" if the value or the line cannot be
// handled safely.
func setBelow(declared string, where ccf.Pos, setting, value string) string {
	line, ok := lineAt(where)
	before, _, eq := strings.Cut(line, "=")
	if !ok || !eq || strings.TrimSpace(before) != declared || !isShellSafe(declared) || !isShellSafe(value) {
		return ""
	}
	b, err := os.ReadFile(where.File)
	if err != nil {
		return ""
	}
	key := declared + "." + setting
	for line := range strings.Lines(string(b)) {
		if k, _, eq := strings.Cut(line, "="); eq && strings.TrimSpace(k) == key {
			return fmt.Sprintf("sed -i 's/%s.*/%s=%s/' %s", keyPattern(key), key, value, textfmt.ShellQuote(where.File))
		}
	}
	return fmt.Sprintf("sed -i '/%s/a %s=%s' %s", keyPattern(declared), key, value, textfmt.ShellQuote(where.File))
}
