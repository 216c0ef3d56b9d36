// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// A Setting is one key with its effective value.
type Setting struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Source string `json:"source"` // file:line, with the environment variables that the line uses, or "default"
	Doc    string `json:"doc"`
	// Hosts says how the values on different hosts must relate: agree, differ, meet or harmless. It
	// is "" if they are not compared.
	Hosts string `json:"hosts,omitempty"`
}

// notShown is displayed in place of a secret.
const notShown = "(not shown)"

// Effective returns every setting of the Config, including defaults, in this order: jcs.default,
// regions, auxiliaries, and the rest. Keys that Lateral does not need are included only if they are
// written. Secrets are masked.
func (c *Config) Effective() []Setting {
	var list []Setting
	for _, b := range c.blocks {
		if b.head != "" {
			list = append(list, Setting{Key: b.head, Value: b.value, Source: b.source(b.pos), Doc: b.doc})
		}
		for _, s := range b.scopes {
			list = append(list, b.effective(s)...)
		}
	}
	return list
}

// source returns the position of a line, followed by the environment variables that the line uses.
func (b *block) source(p Pos) string {
	names := b.origins[p].environment
	if len(names) == 0 {
		return p.String()
	}
	return p.String() + ", environment " + printable(strings.Join(names, ", "))
}

func (b *block) effective(s scope) []Setting {
	var list []Setting
	for _, k := range byScope[s] {
		st, written := b.get(k)
		sp := k.spelled(b.gen)
		// The block's JCS generation may not know a key that it inherited from a jcs.default
		// written for another generation. Show such a key under its first spelling.
		if sp == nil && written {
			sp = &k.spell[0]
		}
		if sp == nil || k.unneededReason != "" && !written {
			continue
		}
		e := Setting{Key: sp.name, Value: sp.def, Source: b.source(st.pos), Doc: k.doc, Hosts: string(k.hosts)}
		if b.prefix != "" {
			e.Key = b.prefix + "." + sp.name
		}
		if written {
			e.Value = formatValue(sp.typ, st.v)
		}
		if k.secret && e.Value != "" {
			e.Value = notShown
		}
		if k.unneededReason != "" {
			e.Doc += " Accepted, not needed: " + k.unneededReason + "."
		}
		list = append(list, e)
	}
	return list
}

// formatValue returns a value in the canonical form of its type, which the defaults in the key
// table use too.
func formatValue(t valueType, v any) string {
	switch v := v.(type) {
	case []string:
		return strings.Join(v, ",")
	case time.Duration:
		return formatDuration(t, v)
	case int64:
		if t == tSize {
			return formatSize(v)
		}
		for word, n := range ackWords {
			if t == tAcks && n == v {
				return word
			}
		}
	}
	return fmt.Sprint(v)
}

func formatDuration(t valueType, d time.Duration) string {
	seconds := strconv.FormatFloat(d.Seconds(), 'f', -1, 64)
	switch {
	case d < 0:
		return "-1"
	case t == tSeconds:
		return seconds
	case t == tMillis:
		return fmt.Sprint(d.Milliseconds())
	case t == tISO && d > 0 && d%time.Hour == 0:
		return fmt.Sprintf("PT%dH", d/time.Hour)
	case t == tISO && d > 0 && d%time.Minute == 0:
		return fmt.Sprintf("PT%dM", d/time.Minute)
	case t == tISO:
		return "PT" + seconds + "S"
	case d < time.Second:
		return d.String()
	}
	return seconds + "s"
}

func formatSize(n int64) string {
	unit := ""
	for _, u := range "KMGT" {
		if n == 0 || n%1024 != 0 {
			break
		}
		n, unit = n/1024, string(u)
	}
	return fmt.Sprint(n, unit)
}
