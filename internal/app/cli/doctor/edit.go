// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"bufio"
	"fmt"
	"os"
	"strings"

	"lateral/ccf"
	"lateral/internal/base/textfmt"
)

// Remedies in ccf files are commands, too. There is none for a line that continues
// in the next one or that has changed: users have to edit it.

// lineAt returns a line of a file, counted from 1. It is not ok if the line
// continues in the next or does not exist.
func lineAt(p ccf.Pos) (string, bool) {
	f, err := os.Open(p.File)
	if err != nil || p.Line < 1 {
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

// keyAt returns the key that a line sets, as it is written there, or "" if no
// command should change the line.
func keyAt(p ccf.Pos, attribute string) string {
	line, ok := lineAt(p)
	key, _, eq := strings.Cut(strings.TrimSpace(line), "=")
	if key = strings.TrimSpace(key); !ok || !eq || !strings.HasSuffix(key, "."+attribute) || !isShellSafe(key) {
		return ""
	}
	return key
}

// keyPattern finds a line by its key. Its number may have changed by a previous
// command.
func keyPattern(key string) string { return `^ *` + strings.ReplaceAll(key, ".", `\.`) + ` *=` }

// commentOut is the command that comments an attribute out.
func commentOut(a ccf.Auxiliary, attribute string) string {
	p, ok := a.Lateral.Where[attribute]
	if !ok {
		return ""
	}
	key := keyAt(p, attribute)
	if key == "" {
		return ""
	}
	return fmt.Sprintf("sed -i 's/%s/#&/' %s", keyPattern(key), textfmt.Quoted(p.File))
}

// setValue is the command that sets an attribute, in its line or in a new one
// behind another attribute of the auxiliary. It is "" if value or file are not
// safe in a command.
func setValue(a ccf.Auxiliary, attribute, value string) string {
	if !isShellSafe(value) {
		return ""
	}
	if p, ok := a.Lateral.Where[attribute]; ok {
		key := keyAt(p, attribute)
		if key == "" {
			return ""
		}
		return fmt.Sprintf("sed -i 's/%s.*/%s=%s/' %s", keyPattern(key), key, value, textfmt.Quoted(p.File))
	}
	for _, beside := range []string{"TcpListenerPort", "UdpDiscoveryPort", "UdpDiscoveryAddr"} {
		p, ok := a.Lateral.Where[beside]
		if !ok {
			continue
		}
		if key := keyAt(p, beside); key != "" {
			return fmt.Sprintf("sed -i '/%s/a %s%s=%s' %s", keyPattern(key), strings.TrimSuffix(key, beside), attribute, value, textfmt.Quoted(p.File))
		}
	}
	return ""
}

// isShellSafe reports whether a text has no special meaning for a shell and for
// sed.
func isShellSafe(text string) bool {
	return text != "" && !strings.ContainsFunc(text, func(r rune) bool { return !strings.ContainsRune(textfmt.PlainRunes, r) })
}

// joinClusterCommand is the command that moves the endpoints of a group to another
// cluster.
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

// setBelow is the command that sets a key below a declared one
// (elementattributes.IsLateral below jcs.region.User), in the file with the
// declaration. It is "" if value or file are not safe in a command.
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
			return fmt.Sprintf("sed -i 's/%s.*/%s=%s/' %s", keyPattern(key), key, value, textfmt.Quoted(where.File))
		}
	}
	return fmt.Sprintf("sed -i '/%s/a %s=%s' %s", keyPattern(declared), key, value, textfmt.Quoted(where.File))
}
