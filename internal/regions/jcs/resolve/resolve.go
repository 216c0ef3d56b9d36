// SPDX-License-Identifier: Apache-2.0

// Package resolve maps the text that an operator types as a key to actual cache keys, in regions
// whose keys may be Java objects.
//
// The text always stands for the String key with that text. It also stands for any keys that
// listings show under that name and, in an Open-Xchange region, for the key objects with that
// context and ID. JCS does not reply to a removal. So in case of doubt all candidates are removed,
// and this package itself detects a removal that cannot match anything.
package resolve

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"lateral/internal/base/cache"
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

// A Region holds what this node knows about the keys of one region.
type Region struct {
	Name        string
	OpenXchange bool // this node is configured from Open-Xchange's files
	// the region is a database, which is searched for key names only if Java nodes share it
	Database bool
	Java     []Java
	Samples  func() []link.Sample // samples from all endpoints, since all regions share one key class
	Do       cache.Do
	Holds    func(key string) bool // checks memory and disk, without counting as an access
}

// Resolve returns the keys that c should be applied to, given that c.Key was typed by an operator.
// It also counts the Java nodes that would receive the change. For the removal of a region, group
// or tag it only counts the nodes.
func (r *Region) Resolve(ctx context.Context, c cache.Command) (res cache.Resolution, err error) {
	// A prefix is checked like a key, to learn whether it can match in Java, but it means only itself.
	if c.Op == cache.RemovePrefix {
		c.Op = cache.Remove
		res, err = r.Resolve(ctx, c)
		res.Keys, res.Groups = []string{c.Key}, nil
		return res, err
	}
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
	// The text itself is the key to use if this is an update, or if this node holds that key. Other
	// candidates then matter only if Java nodes must be told to remove them.
	stores, holdsText := c.Op == cache.Update, r.Holds(c.Key)
	invalidatesJava := hasJava && (stores || c.Op == cache.Remove)
	if (stores || holdsText) && !invalidatesJava {
		return res, nil
	}
	// Look for other keys that the text may mean: first the name of a Java object, then a Redis
	// name or group member, and finally an Open-Xchange key.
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
	// Order the candidates. An update keeps the text first. Otherwise keys that this node holds
	// come first.
	switch {
	case stores || holdsText:
		res.Keys = append(res.Keys, objects...)
	// With Java nodes, try the object keys first. A get with a token is excluded, because it would
	// wait in vain for a key that was not written.
	case hasJava && c.Token.IsZero():
		res.Keys = r.heldFirst(append(objects, c.Key))
	default:
		res.Keys = r.heldFirst(append(res.Keys, objects...))
	}
	if c.Op != cache.Remove && c.Op != cache.Update {
		return res, nil
	}
	// Java nodes may hold keys that this node has never seen, so build those for the invalidation.
	switch {
	case isName && len(objects) == 0 && hasJava && !holdsText:
		res.Unmatched = "this node knows no key of that name, and cannot build a Java object from a name"
	case !isName && hasJava:
		r.addJavaCandidates(ctx, c.Key, &res)
	}
	res.Keys = distinct(res.Keys)
	return res, nil
}

func (r *Region) receivers() (connected, down int) {
	for _, j := range r.Java {
		c, d := j.Receivers(r.Name)
		connected, down = connected+c, down+d
	}
	return connected, down
}

// recent returns the keys that Java nodes have recently removed or listed.
func (r *Region) recent() (keys []string) {
	for _, j := range r.Java {
		keys = append(keys, j.Recent(r.Name)...)
	}
	return keys
}

var boxedName = regexp.MustCompile(` \((Byte|Character|Double|Float|Integer|Long|Short|Boolean)\)$`)

// likelyName matches features that the name of a Java object key has and an ordinary text key
// rarely has: a package, a built-in type, or fields.
var likelyName = regexp.MustCompile(`java:([^:{[]+\.[^:{[]+[{[]|(String|Object|Class|byte|char|double|float|int|long|short|boolean)[{[]|[^:{[]+[{[].*[=(#])`)

// listedAs returns the keys that a listing would show as the given text. If the text is the name
// under which Redis clients see a different key, it returns that key. Otherwise it reads the text
// as GROUP/KEY, and returns the matching group members that this node holds or has recently seen.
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
	recent := r.recent()
	return slices.DeleteFunc(keys, func(key string) bool { return !r.Holds(key) && !slices.Contains(recent, key) })
}

// objectKeysNamed returns the Java object keys whose display name is the given text, such as "42
// (Integer)". isName reports whether the text looks like such a name, even if no key was found.
func (r *Region) objectKeysNamed(ctx context.Context, text string, hasJava bool) (keys []string, isName bool, err error) {
	// The name of a boxed primitive, such as "42 (Integer)", can be parsed directly. Limit the
	// length, because KeysOfText copies the text once per slash.
	short := len(text) <= javakey.MaxName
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
	// An object cannot be rebuilt from its name, so the region has to be searched. Without Java
	// nodes, avoid that cost for databases and for unlikely names.
	if !hasJava && (r.Database || !likelyName.MatchString(text)) {
		return nil, false, nil
	}
	held, err := r.Do(ctx, cache.Command{Op: cache.Keys, Origin: cache.LocalOnly, Region: r.Name, Pattern: regexp.QuoteMeta(text)})
	if errors.Is(err, cache.ErrLight) { // a light host cannot list its keys, but can still look up the text
		return nil, false, nil
	}
	keys = append(held.Keys, r.recent()...)
	return slices.DeleteFunc(distinct(keys), func(key string) bool { return cache.KeyText(key) != text }), true, err
}

// heldFirst moves the keys that this node holds to the front, so that a read finds them before it
// asks peers for other candidates.
func (r *Region) heldFirst(keys []string) []string {
	if len(keys) == 1 {
		return keys
	}
	return distinct(append(r.held(keys), keys...))
}

func (r *Region) held(keys []string) []string {
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !r.Holds(key) })
}

// distinct removes duplicates from keys, keeping the first occurrence of each.
func distinct(keys []string) (out []string) {
	seen := map[string]bool{}
	for _, key := range keys {
		if !seen[key] {
			seen[key], out = true, append(out, key)
		}
	}
	return out
}
