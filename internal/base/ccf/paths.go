// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"path/filepath"
	"regexp"
	"strings"
)

var windowsPath = regexp.MustCompile(`^([A-Za-z]:|\\)`)

// path returns the value of a key that names a file or directory. A relative
// path starts at the directory of the ccf.
func (r *reader) path(b *block, s scope, name string) string {
	text := b.text(s, name)
	if text == "" || filepath.IsAbs(text) {
		return text
	}
	e := entry{key: b.prefix + "." + name, pos: b.set[must(s, name)].pos}
	path := filepath.Join(filepath.Dir(e.pos.File), text)
	abs, err := filepath.Abs(path)
	if err != nil {
		abs = path
	}
	b.adjust(s, name, abs)
	switch why := "it is read as " + quote(abs); {
	case windowsPath.MatchString(text):
		r.report(Warning, e, "a Windows path", why, "write a path of this system")
	case strings.HasPrefix(text, "~"):
		r.report(Warning, e, "~ is not expanded", why, "write ${user.home} or an absolute path")
	case strings.ContainsAny(text[:1], "$%@"):
		r.report(Warning, e, "the variable is not expanded", why, "write an absolute path, or ${name} with -D name=value")
	}
	return path
}
