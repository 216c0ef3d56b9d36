// SPDX-License-Identifier: Apache-2.0

package web

import (
	"encoding/base64"
	"errors"
	"math"
	"time"
	"unicode/utf8"

	"lateral/internal/base/cache"
)

// Element is the JSON form of a cache element. A key or value that is not UTF-8 is encoded in
// base64, as KeyEncoding or ValueEncoding indicates.
type Element struct {
	Key           string    `json:"key,omitempty"`
	KeyEncoding   string    `json:"key_encoding,omitempty"` // "base64" if Key and Group are encoded
	Group         string    `json:"group,omitempty"`
	Value         *string   `json:"value,omitempty"`
	ValueEncoding string    `json:"value_encoding,omitempty"` // "base64" if Value is encoded
	Type          string    `json:"type,omitempty"`           // the type of a Java value; see Reading
	Text          string    `json:"text,omitempty"`           // the Java value as text
	Form          string    `json:"form"`                     // bytes, java, hash, collection or byte-array
	Bytes         int       `json:"bytes"`                    // the size of the value
	Stamp         string    `json:"stamp"`
	Written       time.Time `json:"written"`
	Accessed      time.Time `json:"accessed"`
	Eternal       bool      `json:"eternal"`
	MaxLife       float64   `json:"max_life_s"` // seconds; -1 is unlimited
	MaxIdle       float64   `json:"max_idle_s"`
	Lateral       bool      `json:"lateral"` // may be sent to peers
	Tags          []string  `json:"tags,omitempty"`
}

// Key is a key as JSON.
type Key struct {
	Key         string `json:"key"`
	KeyEncoding string `json:"key_encoding,omitempty"`
	Group       string `json:"group,omitempty"`
}

// Keys lists the keys of a region that have not expired.
type Keys struct {
	Region string `json:"region"`
	Keys   []Key  `json:"keys"`
}

// JavaHeld is the JSON form of one Java node's report of what it holds.
type JavaHeld struct {
	Addr       string    `json:"addr"`
	Generation string    `json:"generation"`
	ID         string    `json:"id,omitempty"`       // the node's JCS requesterId
	Keys       []Key     `json:"keys"`               // includes the keys of Elements
	Elements   []Element `json:"elements,omitempty"` // only if values were requested
	Error      string    `json:"error,omitempty"`    // why the node could not be queried
}

// JavaHeldOf converts the report of a Java node.
func JavaHeldOf(h *cache.JavaHeld) JavaHeld {
	s := JavaHeld{Addr: h.Addr, Generation: h.Generation, ID: h.ID, Keys: []Key{}, Error: h.Err}
	for _, k := range h.Keys {
		s.Keys = append(s.Keys, KeyOf(k))
	}
	for _, e := range h.Elements {
		s.Keys, s.Elements = append(s.Keys, KeyOf(e.Key)), append(s.Elements, ElementOf(e))
	}
	return s
}

// Done is the response to a put, a removal or a touch.
type Done struct {
	Found bool `json:"found"` // put if-absent: there was an element already; delete: something was removed; touch: the element exists
	// Count is the number of elements removed by prefix, group or tag, or by clearing the region.
	Count int    `json:"count"`
	Stamp string `json:"stamp"` // the version of the change; "-" if there is none
	// Token can be sent in the X-Mesh-Stamp header of a get on another node, which then waits for
	// this change.
	Token string `json:"token,omitempty"`

	// The following fields are set for a removal or an update. Java and JavaDown count the
	// connected and unconnected Java nodes that share the region. Unmatched explains why the
	// removal may not have the intended effect. See cache.Resolution.
	Java      int    `json:"java_nodes,omitempty"`
	JavaDown  int    `json:"java_down,omitempty"`
	Unmatched string `json:"unmatched,omitempty"`
	Uncertain bool   `json:"uncertain,omitempty"`
}

// DoneOf converts the reply to the operation op into a Done.
func DoneOf(op cache.Op, rep *cache.Reply) Done {
	t := cache.Token{Stamp: rep.Stamp}
	switch op {
	case cache.Remove, cache.RemovePrefix, cache.RemoveAll, cache.RemoveGroup, cache.RemoveTag:
		t.Removed = true
	}
	return Done{Found: rep.Found, Count: rep.Count, Stamp: rep.Stamp.String(), Token: t.String()}
}

const base64Encoding = "base64"

// encode returns s unchanged if it is valid UTF-8, which JSON requires, and otherwise in base64.
func encode(s string) (text, encoding string) {
	if utf8.ValidString(s) {
		return s, ""
	}
	return base64.StdEncoding.EncodeToString([]byte(s)), base64Encoding
}

func decode(text, encoding string) (string, error) {
	if encoding != base64Encoding {
		return text, nil
	}
	b, err := base64.StdEncoding.DecodeString(text)
	return string(b), err
}

// KeyOf converts an internal key to its JSON form.
func KeyOf(key string) Key {
	g, name, ok := cache.SplitGroup(key)
	if !ok {
		name = cache.KeyText(key)
	} else if _, _, typed := cache.SplitJavaKey(name); typed {
		name = cache.KeyText(name)
	}
	k := Key{Key: name, Group: g}
	if !utf8.ValidString(g) || !utf8.ValidString(name) {
		k = Key{Key: base64.StdEncoding.EncodeToString([]byte(name)), KeyEncoding: base64Encoding, Group: base64.StdEncoding.EncodeToString([]byte(g))}
	}
	return k
}

func (k Key) key() (string, error) {
	text, err := decode(k.Key, k.KeyEncoding)
	group, err2 := decode(k.Group, k.KeyEncoding)
	return cache.KeyInGroup(text, group), errors.Join(err, err2)
}

var formNames = map[cache.Form]string{cache.FormBytes: "bytes", cache.FormJava: "java", cache.FormHash: "hash", cache.FormCollection: "collection", cache.FormByteArray: "byte-array"}

func formOf(name string) cache.Form {
	for f, n := range formNames {
		if n == name {
			return f
		}
	}
	return cache.FormBytes
}

// ElementOf converts an element, including its value, to its JSON form.
func ElementOf(e cache.Element) Element {
	s := metaOf(e)
	v, enc := encode(e.Value.Bytes)
	s.Value, s.ValueEncoding = &v, enc
	return s
}

// Content decodes the value of an Element that ElementOf has produced.
func (s *Element) Content() (cache.Value, error) {
	if s.Value == nil {
		return cache.Value{}, nil
	}
	b, err := decode(*s.Value, s.ValueEncoding)
	return cache.Value{Bytes: b, Form: formOf(s.Form)}, err
}

// metaOf converts an element's key and metadata to JSON form, without the value.
func metaOf(e cache.Element) Element {
	k := KeyOf(e.Key)
	s := Element{Key: k.Key, KeyEncoding: k.KeyEncoding, Group: k.Group, Form: formNames[e.Value.Form],
		Bytes: len(e.Value.Bytes), Stamp: e.Stamp.String(), Written: time.UnixMilli(e.Stamp.UnixMilli()).UTC(),
		Accessed: time.UnixMilli(e.Accessed).UTC()}
	if a := e.Attr; a != nil {
		s.Eternal, s.MaxLife, s.MaxIdle, s.Lateral = a.Eternal, seconds(a.MaxLife), seconds(a.MaxIdle), a.Lateral
		s.Tags = cache.SplitTags(a.Tags)
	}
	return s
}

// seconds converts a TTL to seconds, or to -1 if it is unlimited.
func seconds(d time.Duration) float64 {
	if d <= 0 {
		return -1
	}
	return d.Seconds()
}

func duration(s float64) time.Duration {
	if s <= 0 || s > math.MaxInt64/float64(time.Second) {
		return -1
	}
	return time.Duration(s * float64(time.Second))
}

// element rebuilds a cache.Element from the metadata in s and the given key and value.
func (s *Element) element(key, value string) (cache.Element, error) {
	e := cache.Element{Key: key, Value: cache.Value{Bytes: value}, Accessed: s.Accessed.UnixMilli()}
	e.Value.Form = formOf(s.Form)
	e.Attr = &cache.Attributes{Eternal: s.Eternal, MaxLife: duration(s.MaxLife), MaxIdle: duration(s.MaxIdle), Lateral: s.Lateral}
	var err, err2 error
	e.Stamp, err = cache.ParseStamp(s.Stamp)
	e.Attr.Tags, err2 = cache.JoinTags(s.Tags...)
	return e, errors.Join(err, err2)
}
