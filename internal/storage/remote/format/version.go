// SPDX-License-Identifier: Apache-2.0

// Package format encodes versions and range tombstones as fields of hashes on a Valkey server. The remote tier of cache
// regions and the backing tier of databases share it. The comment of package remote describes the keys.
package format

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
)

// maxField limits the length of a field name. It allows for a stamp and attributes, with every byte
// of the tags escaped.
const maxField = 256 + 3*cache.MaxTagsBytes

const removedWord = "removed"

// Field returns the name of the field for a version of an element.
func Field(e *cache.Element) string {
	const usualField = 128
	b := appendStamp(make([]byte, 0, usualField), e.Stamp)
	if e.State == cache.Tombstone {
		return string(append(b, " "+removedWord...))
	}
	a := cache.DefaultAttributes
	if e.Attr != nil {
		a = *e.Attr
	}
	if !a.Eternal || !a.Spool || !a.Lateral || !a.Remote {
		b = append(b, ' ')
		n := len(b)
		for i, has := range [...]bool{a.Eternal, a.Spool, a.Lateral, a.Remote} {
			if has {
				b = append(b, "ESLR"[i])
			}
		}
		if len(b) == n {
			b = append(b, '-')
		}
	}
	for _, d := range [...]struct {
		name string
		d    time.Duration
	}{{" life=", a.MaxLife}, {" idle=", a.MaxIdle}} {
		if d.d != -1 {
			b = append(append(b, d.name...), d.d.String()...)
		}
	}
	for _, n := range [...]struct {
		name string
		n    int64
	}{{" size=", int64(a.Size)}, {" form=", int64(e.Value.Form)}} {
		if n.n != 0 {
			b = strconv.AppendInt(append(b, n.name...), n.n, 10)
		}
	}
	if a.Tags != "" {
		b = append(append(b, " tags="...), url.QueryEscape(a.Tags)...)
	}
	if e.Accessed > e.Stamp.UnixMilli() {
		b = strconv.AppendInt(append(b, " used="...), e.Accessed, 10)
	}
	return string(b)
}

// timeLength is the length of the timestamp at the start of a field name. These timestamps sort
// correctly as strings.
const timeLength = len("2026-11-28T23:15:04.123Z")

// appendStamp appends the same text as Stamp.String, but faster. Stamp.String would take a tenth of
// the primary's time per write.
func appendStamp(b []byte, s cache.Stamp) []byte {
	if s.IsZero() {
		return append(b, s.String()...)
	}
	ms := s.UnixMilli()
	b = time.UnixMilli(ms).UTC().AppendFormat(b, time.RFC3339)
	b = append(b[:len(b)-1], '.', byte('0'+ms/100%10), byte('0'+ms/10%10), byte('0'+ms%10), 'Z', '+')
	b = strconv.AppendUint(b, s.Time-cache.StampAt(ms, 0).Time, 10)
	var node [8]byte
	binary.BigEndian.PutUint64(node[:], uint64(s.Node))
	return hex.AppendEncode(append(b, '@'), node[:])
}

// IsEarlier reports whether the first field's stamp is from an earlier millisecond than the
// second's, without decoding them.
func IsEarlier(field, than string) bool {
	hasTime := func(f string) bool { return len(f) > timeLength && f[timeLength-1:timeLength+1] == "Z+" }
	return hasTime(field) && hasTime(than) && field[:timeLength] < than[:timeLength]
}

// ParseField decodes a field name made by Field. The returned element has no key and no value.
func ParseField(field string) (e cache.Element, err error) {
	if len(field) > maxField {
		return e, fmt.Errorf("the name of a field has %d bytes, at most %d are allowed", len(field), maxField)
	}
	words := strings.Split(field, " ")
	if e.Stamp, err = cache.ParseStamp(words[0]); err != nil || e.Stamp.IsZero() {
		return e, fmt.Errorf("field %.80q does not begin with a stamp", field)
	}
	if len(words) == 2 && words[1] == removedWord {
		e.State = cache.Tombstone
		return e, nil
	}
	a := cache.DefaultAttributes
	e.Accessed = e.Stamp.UnixMilli()
	for _, w := range words[1:] {
		if err := readWord(w, &a, &e); err != nil {
			return e, fmt.Errorf("field %.80q: %.40q: %w", field, w, err)
		}
	}
	e.Attr = &a
	return e, cache.CheckTags(a.Tags)
}

func readWord(word string, a *cache.Attributes, e *cache.Element) (err error) {
	name, value, ok := strings.Cut(word, "=")
	if !ok {
		a.Eternal, a.Spool, a.Lateral, a.Remote = strings.Contains(word, "E"), strings.Contains(word, "S"), strings.Contains(word, "L"), strings.Contains(word, "R")
		if strings.Trim(word, "ESLR") != "" && word != "-" {
			return fmt.Errorf("letters of ESLR are expected")
		}
		return nil
	}
	switch name {
	case "life":
		a.MaxLife, err = time.ParseDuration(value)
	case "idle":
		a.MaxIdle, err = time.ParseDuration(value)
	case "size":
		a.Size, err = strconv.Atoi(value)
	case "tags":
		a.Tags, err = url.QueryUnescape(value)
	case "used":
		e.Accessed, err = strconv.ParseInt(value, 10, 64)
	case "form":
		var n uint64
		n, err = strconv.ParseUint(value, 10, 8)
		e.Value.Form = cache.Form(n)
	default:
		err = fmt.Errorf("no attribute has that name")
	}
	return err
}

// Newest returns the version with the largest stamp among the fields of a hash, and the names
// of all other versions.
func Newest(fields []string) (field string, e cache.Element, older []string) {
	for _, f := range fields {
		v, err := ParseField(f)
		switch {
		case err != nil: // Leave this field alone, since it belongs to another program.
		case v.Stamp.Compare(e.Stamp) > 0 || v.Stamp == e.Stamp && v.Accessed > e.Accessed:
			if field != "" {
				older = append(older, field)
			}
			field, e = f, v
		default:
			older = append(older, f)
		}
	}
	return field, e, older
}

// RegionName escapes a region's name for use in keys. The result contains no ':'.
func RegionName(region string) string {
	var b strings.Builder
	for i := range len(region) {
		if c := region[i]; c == '%' || c == ':' || c <= ' ' || c > '~' {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// Value returns the bytes that are stored in the hash field of a version.
func Value(e *cache.Element) string {
	if c, ok := e.Value.Held.(*collection.Collection); ok {
		return c.Shared(e.Stamp).Encode()
	}
	return e.Value.Encoded().Bytes
}

// Glob returns a pattern that matches only a given text.
func Glob(text string) string {
	return strings.NewReplacer("*", `\*`, "?", `\?`, "[", `\[`, `\`, `\\`).Replace(text)
}
