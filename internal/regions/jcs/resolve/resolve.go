// SPDX-License-Identifier: Apache-2.0

// Package resolve finds the keys that an operator means by a text, in a region where keys may be Java objects.
//
// A text always stands for itself. It also stands for the keys that are listed under that name, and in the regions of
// Open-Xchange for the key with that context and ID. JCS does not answer a removal, so where there is a doubt all
// candidates are removed, and a removal that cannot match is recognized here.
package resolve

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"lateral/cache"
	"lateral/internal/base/javakey"
	"lateral/internal/cluster/jcs"
	"lateral/internal/regions/jcs/link"
)

// Java is an endpoint's connections with Java nodes; see link.Links.
type Java interface {
	Receivers(region string) (connected, down int)
	Recent(region string) []string
	Reads(ctx context.Context, region, key string) (bool, error)
}

// A Region is what a node knows about the keys of one region.
type Region struct {
	Name        string
	OpenXchange bool // the node runs with Open-Xchange's files
	Database    bool // it is never searched for a name, unless Java nodes share it
	Java        []Java
	Samples     func() []link.Sample // of all endpoints, since one key class serves all regions
	Do          cache.Do
	Holds       func(key string) bool // in memory or on disk; it does not count as an access
}

// Resolve returns the keys for a command with a typed key. For a range removal it only counts the Java nodes.
func (r *Region) Resolve(ctx context.Context, c cache.Command) (res cache.Resolution, err error) {
	res.Keys = []string{c.Key}
	if c.Origin != cache.LocalOnly && c.Op != cache.RemoveTag { // JCS has no tags
		res.Java, res.JavaDown = r.receivers()
	}
	if c.Op == cache.RemoveAll || c.Op == cache.RemoveGroup || c.Op == cache.RemoveTag || jcs.IsTyped(c.Key) {
		return res, nil
	}
	hasJava := res.Java+res.JavaDown > 0
	if c.Op == cache.Put || c.Op == cache.PutIfAbsent {
		return res, nil
	}
	stores, holdsText := c.Op == cache.Update, r.Holds(c.Key)
	invalidatesJava := hasJava && (stores || c.Op == cache.Remove)
	if (stores || holdsText) && !invalidatesJava {
		return res, nil
	}
	objects, isName, err := r.objectKeysNamed(ctx, cache.KeyText(c.Key), hasJava)
	if err != nil {
		return res, err
	}
	if !isName && !stores && !holdsText {
		objects = r.listedAs(c.Key)
		isName = len(objects) > 0
	}
	if !isName && !stores && len(r.Java) > 0 {
		objects = r.localCandidates(c.Key)
	}
	switch {
	case stores || holdsText:
		res.Keys = append(res.Keys, objects...)
	case hasJava && c.Token.IsZero(): // a get with a token would wait in vain for a key that was not written
		res.Keys = r.heldFirst(append(objects, c.Key))
	default:
		res.Keys = r.heldFirst(append(res.Keys, objects...))
	}
	if c.Op != cache.Remove && c.Op != cache.Update {
		return res, nil
	}
	var built []string
	switch {
	case isName && len(objects) == 0 && hasJava && !holdsText:
		res.Unmatched = "this node knows no key of that name, and cannot build a Java object from a name"
	case !isName && hasJava:
		built, res.Unmatched = r.javaCandidates(ctx, c.Key)
	}
	res.Keys = distinct(append(res.Keys, built...))
	return res, nil
}

func (r *Region) receivers() (connected, down int) {
	for _, j := range r.Java {
		c, d := j.Receivers(r.Name)
		connected, down = connected+c, down+d
	}
	return connected, down
}

var boxedName = regexp.MustCompile(` \((Byte|Character|Double|Float|Integer|Long|Short|Boolean)\)$`)

// likelyName matches what a name has and an application's text key hardly has: a package, a built-in type, or fields.
var likelyName = regexp.MustCompile(`java:([^:{[]+\.[^:{[]+[{[]|(String|Object|Class|byte|char|double|float|int|long|short|boolean)[{[]|[^:{[]+[{[].*[=(#])`)

// listedAs returns the key that has a text as its Redis name, or else the known Strings in groups that are listed as the text.
func (r *Region) listedAs(text string) (keys []string) {
	if key := jcs.NamedKey(text); key != text {
		return []string{key}
	}
	if cache.IsPrefix(text) || len(text) > javakey.MaxName || !strings.Contains(text, "/") {
		return nil
	}
	for i := range text {
		if text[i] == '/' {
			keys = append(keys, cache.GroupKey(text[:i], text[i+1:]))
		}
	}
	var recent []string
	for _, j := range r.Java {
		recent = append(recent, j.Recent(r.Name)...)
	}
	return slices.DeleteFunc(keys, func(key string) bool { return !r.Holds(key) && !slices.Contains(recent, key) })
}

// objectKeysNamed returns the keys other than Strings that are listed as text, and whether text looks like the name of one.
func (r *Region) objectKeysNamed(ctx context.Context, text string, hasJava bool) (keys []string, isName bool, err error) {
	short := len(text) <= javakey.MaxName // KeysOfText copies the text for each of its slashes
	if short && strings.HasSuffix(text, ")") && boxedName.MatchString(text) {
		keys = slices.DeleteFunc(cache.KeysOfText(text), func(key string) bool {
			_, invalid := jcs.ObjectOf(key)
			return invalid != nil || !jcs.IsTyped(key)
		})
		return keys, len(keys) > 0, nil
	}
	_, member, grouped := strings.Cut(text, "/"+javakey.Prefix)
	isName = javakey.IsName(text) || (grouped && javakey.IsName(javakey.Prefix+member))
	if !isName || !utf8.ValidString(text) {
		return nil, false, nil
	}
	if !hasJava && (r.Database || !likelyName.MatchString(text)) {
		return nil, false, nil
	}
	held, err := r.Do(ctx, cache.Command{Op: cache.Keys, Origin: cache.LocalOnly, Region: r.Name, Pattern: regexp.QuoteMeta(text)})
	if errors.Is(err, cache.ErrLight) { // it cannot list its keys, but can look up the text
		return nil, false, nil
	}
	keys = held.Keys
	for _, j := range r.Java {
		keys = append(keys, j.Recent(r.Name)...)
	}
	return slices.DeleteFunc(distinct(keys), func(key string) bool { return cache.KeyText(key) != text }), true, err
}

// heldFirst moves the keys that this node holds to the front, so that a read asks no peer for another candidate.
func (r *Region) heldFirst(keys []string) []string {
	if len(keys) == 1 {
		return keys
	}
	return distinct(append(r.held(keys), keys...))
}

func (r *Region) held(keys []string) []string {
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !r.Holds(key) })
}

// distinct keeps the first of equal keys.
func distinct(keys []string) (out []string) {
	seen := map[string]bool{}
	for _, key := range keys {
		if !seen[key] {
			seen[key], out = true, append(out, key)
		}
	}
	return out
}
