// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"slices"
	"strconv"
	"strings"

	"lateral/internal/base/cache"
)

// maxText limits the length of a key that an operator types, in bytes.
const maxText = 1 << 10

// A OXKey is an Open-Xchange key, independent of the version of the key class.
type OXKey struct {
	context int32
	ids     []string
	// the key is just the context number as a java.lang.Integer, and not an object of the key class
	integer bool
	exact   bool // the key was typed in brackets, so no variants of it are tried
	grouped bool
	group   string
}

// parseKey reads text typed by an operator, which may be a member of a group. There are two
// notations: "1:3:false", and "[1,3,false]", which is how Open-Xchange prints a key. Brackets mean
// exactly this object of the key class, whatever the keys of the region usually look like.
func parseKey(typed string) (k OXKey, ok bool) {
	text := typed
	if group, member, grouped := cache.SplitGroup(typed); grouped {
		k, text = k.inGroup(group), member
	}
	if len(text) > maxText {
		return k, false
	}
	separator := ":"
	if strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]") {
		k.exact, separator, text = true, ",", text[1:len(text)-1]
	}
	parts := strings.Split(text, separator)
	k.ids = parts[1:]
	k.context, ok = parseInt(parts[0])
	if !k.exact && slices.Contains(k.ids, "") { // such as the prefix "1:"
		return k, false
	}
	return k, ok
}

// MayBeKey reports whether text typed by an operator could be an Open-Xchange key in some region.
func MayBeKey(typed string) bool {
	_, ok := parseKey(typed)
	return ok
}

// IsExact reports whether text typed by an operator spells out a key in brackets.
func IsExact(typed string) bool {
	k, ok := parseKey(typed)
	return ok && k.exact
}

func (k OXKey) withIDs(ids ...string) OXKey {
	k.ids = ids
	return k
}

func (k OXKey) inGroup(group string) OXKey {
	k.grouped, k.group = true, group
	return k
}

// contextGroup returns the name of the group in which Open-Xchange keeps the entries of k's context.
func (k OXKey) contextGroup() string { return strconv.Itoa(int(k.context)) }

// parse reads text typed by an operator as a key of the region. ok is true if the text is in
// brackets, or has the form in r.Usage, possibly with further IDs.
func (r OXRegion) parse(typed string) (k OXKey, ok bool) {
	k, ok = parseKey(typed)
	switch {
	case !ok || k.exact:
		return k, ok
	case r.needsGroup && !k.grouped:
		return k, false
	case r.integers:
		k.integer = true
		return k, len(k.ids) == 0
	}
	return k, len(k.ids) >= r.minIDs
}

// withVariants returns all keys under which the entry of k may be stored.
func (r OXRegion) withVariants(k OXKey) OXKeys {
	if r.variants == nil || k.exact {
		return OXKeys{k}
	}
	return append(OXKeys{k}, r.variants(k)...)
}

// Entry returns the keys under which the entry that an operator means may be stored. It returns
// none if the text is not a key of the region.
func (r OXRegion) Entry(typed string) OXKeys {
	k, ok := r.parse(typed)
	if !ok {
		return nil
	}
	return r.withVariants(k)
}

// Invalidation returns the keys and whole groups that Open-Xchange removes from the region when the
// entry that an operator means has changed.
func (r OXRegion) Invalidation(typed string) (keys OXKeys, groups []string) {
	k, ok := r.parse(typed)
	if !ok {
		return nil, nil
	}
	keys = r.withVariants(k)
	if k.exact {
		return keys, nil
	}
	if r.dependents != nil {
		for _, dependent := range r.dependents(k) {
			keys = append(keys, r.withVariants(dependent)...)
		}
	}
	if r.clearsGroup && !k.grouped {
		groups = []string{k.contextGroup()}
	}
	return keys, groups
}

// OXKeys is a list of keys.
type OXKeys []OXKey

// UseKeyClass reports whether any of the keys is an object of Open-Xchange's key class, as opposed
// to an Integer.
func (keys OXKeys) UseKeyClass() bool {
	return slices.ContainsFunc(keys, func(k OXKey) bool { return !k.integer })
}

// Resemble reports whether a key that a Java node has sent has as many IDs as one of the keys.
func (keys OXKeys) Resemble(sent string) bool {
	n, ok := idCount(sent)
	return ok && slices.ContainsFunc(keys, func(k OXKey) bool { return len(k.ids) == n })
}

// Encode returns the cache keys for each of the given forms.
func (keys OXKeys) Encode(forms []OXForm) (encoded []string) {
	for _, k := range keys {
		var names []string
		if k.integer {
			names = []string{cache.JavaKey('I', strconv.Itoa(int(k.context)))}
		} else {
			for _, f := range forms {
				names = append(names, f.keys(k.context, k.ids)...)
			}
		}
		for _, name := range names {
			if k.grouped {
				name = cache.GroupKey(k.group, name)
			}
			encoded = append(encoded, name)
		}
	}
	return encoded
}
