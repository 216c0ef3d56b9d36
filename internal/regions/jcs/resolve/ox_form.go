// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"encoding/binary"
	"errors"
	"slices"
	"strconv"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
	"lateral/internal/cluster/jcs"
)

// The code in the files ox_*.go builds the cache keys of Open-Xchange from a context number and IDs.
//
// Most Open-Xchange keys are objects of one key class, which holds a context number, a list of
// IDs and a hash. The hash is a serialized field, so a key matches only if the sender computes the
// hash correctly. Across versions the class has kept its serialVersionUID, but its package, the
// type of its IDs and its hash function have changed.

// A OXForm is one version of Open-Xchange's Java class for cache keys.
type OXForm struct {
	class string
	ids   string // JVM signature of the field that holds the IDs
}

const (
	serialVersionUID = -3144968305668671430
	usualClass       = "com.openexchange.caching.internal.CacheKeyImpl"

	oneObject   = "Ljava/io/Serializable;"  // a numeric ID is an Integer
	objectArray = "[Ljava/io/Serializable;" // a numeric ID is an Integer or a String, depending on the region
	stringArray = "[Ljava/lang/String;"
)

var arrayClasses = map[string]*javaser.Class{
	objectArray: {Name: "[Ljava.io.Serializable;", UID: -5850165280208589495, Flags: javaser.Serializable},
	stringArray: {Name: "[Ljava.lang.String;", UID: -5921575005990323385, Flags: javaser.Serializable},
}

// OXFamilies lists the known versions of the key class. Each inner list holds versions that a test
// request cannot tell apart, because Java skips serialized fields that its class does not have. A
// node that can read the first version of a list may use any version of that list.
//
// The lists are in the order in which to test them. The first two can be told apart because Java
// cannot store a Serializable[] in a String[] field.
//
// The two versions in the first list are inferred from a copy of the class and from its callers.
// The others are in Open-Xchange's source code: from 2014 on, of 2012, and of early version 6.
var OXFamilies = [][]OXForm{
	{{usualClass, objectArray}, {usualClass, oneObject}},
	{{usualClass, stringArray}},
	{{"com.openexchange.caching.CacheKeyImpl", objectArray}},
	{{"com.openexchange.cache.CacheKey", oneObject}},
}

// ErrUnknownForm is returned for a key of Open-Xchange's key class whose fields or hash match no
// known version.
var ErrUnknownForm = errors.New("this version of Open-Xchange's key class is unknown")

// OXFormOf returns the form of a key that a Java node has sent; ok is false for a key of an unrelated class.
func OXFormOf(key string) (f OXForm, ok bool, err error) {
	v, _ := jcs.ObjectOf(key)
	o, isObject := v.(*javaser.Object)
	if !isObject || o.Class.UID != serialVersionUID {
		return f, false, nil
	}
	fields := o.Class.Fields
	if len(fields) != 3 || fields[2].Sig == nil {
		return f, false, ErrUnknownForm
	}
	f = OXForm{o.Class.Name, fields[2].Sig.S}
	field, known := o.Field(f.field())
	ids := []javaser.Value{field}
	if a, isArray := field.(*javaser.Array); isArray {
		ids = a.Refs
	}
	// Check that this package computes the same hash. Otherwise the keys that it builds would not
	// match.
	context, _ := o.Field("contextId")
	number, _ := context.(int32)
	stored, _ := o.Field("hash")
	hash, computable := f.hash(number, ids)
	known = known && (f.ids == oneObject || arrayClasses[f.ids] != nil)
	if !known || (computable && stored != hash) {
		return f, false, ErrUnknownForm
	}
	return f, true, nil
}

// idCount returns the number of IDs in a key that a Java node has sent. ok is false if the key is not
// of a known form.
func idCount(key string) (n int, ok bool) {
	f, ok, _ := OXFormOf(key)
	if !ok {
		return 0, false
	}
	v, _ := jcs.ObjectOf(key)
	field, _ := v.(*javaser.Object).Field(f.field())
	if a, isArray := field.(*javaser.Array); isArray {
		return len(a.Refs), true
	}
	return 1, true
}

func (f OXForm) field() string {
	if f.ids == oneObject {
		return "keyObj"
	}
	return "keyObjs"
}

// hash computes the hash field of a key. ok is false if an ID has a class whose hashCode cannot be
// computed outside Java.
func (f OXForm) hash(context int32, ids []javaser.Value) (hash int32, ok bool) {
	hash = 31 + context
	for _, id := range ids {
		h, ok := javaser.Hash(id, cache.MaxKey)
		if !ok || f.ids == oneObject {
			return h ^ context, ok
		}
		hash = 31*hash + h
	}
	return hash, true
}

// Probe returns a key of this form that no cache holds, for testing whether a node can deserialize
// the form.
func (f OXForm) Probe() string { return f.keys(-1, []string{"lateral"})[0] }

// maxMixedIDs bounds the IDs of a key for which every combination of Java types is tried. An ID
// such as "3" may be an Integer or a String, so each ID can double the number of keys.
const maxMixedIDs = 4

// combinations returns the lists of Java values that the IDs may stand for, since an ID such as "3"
// may be an Integer or a String. Above maxMixedIDs it returns just two lists: one that uses Integer
// or Boolean wherever possible, and one of Strings.
func (f OXForm) combinations(ids []string) [][]javaser.Value {
	if len(ids) > maxMixedIDs {
		var boxed, texts []javaser.Value
		for _, id := range ids {
			values := f.values(id)
			boxed, texts = append(boxed, values[0]), append(texts, values[len(values)-1])
		}
		return [][]javaser.Value{boxed, texts}
	}
	combinations := [][]javaser.Value{nil}
	for _, id := range ids {
		var longer [][]javaser.Value
		for _, head := range combinations {
			for _, v := range f.values(id) {
				longer = append(longer, append(slices.Clip(head), v))
			}
		}
		combinations = longer
	}
	return combinations
}

// keys returns a key for each combination of the types that the IDs may have, Integers first.
func (f OXForm) keys(context int32, ids []string) (keys []string) {
	if f.ids == oneObject && len(ids) != 1 {
		return nil
	}
	for _, values := range f.combinations(ids) {
		key, _, err := jcs.KeyOf(f.object(context, values))
		if err == nil { // otherwise an ID is not a valid String, and Java has no such key
			keys = append(keys, key)
		}
	}
	return keys
}

// values returns the Java values that an ID may stand for: an Integer or a Boolean if the ID reads
// as one and the form allows it, and a String.
func (f OXForm) values(id string) []javaser.Value {
	text := &javaser.String{S: id}
	var primitive any
	if n, isNumber := parseInt(id); isNumber {
		primitive = n
	} else if id == "true" || id == "false" {
		primitive = id == "true"
	}
	if primitive == nil || f.ids == stringArray {
		return []javaser.Value{text}
	}
	boxed, _ := javaser.Of(primitive) // every int32 and bool has a Java value
	return []javaser.Value{boxed, text}
}

// parseInt accepts only what Java prints for an int, so that a login such as 007 stays text.
func parseInt(text string) (int32, bool) {
	n, err := strconv.ParseInt(text, 10, 32)
	return int32(n), err == nil && strconv.FormatInt(n, 10) == text
}

func (f OXForm) object(context int32, ids []javaser.Value) *javaser.Object {
	class := &javaser.Class{Name: f.class, UID: serialVersionUID, Flags: javaser.Serializable, Fields: []javaser.Field{
		{Type: 'I', Name: "contextId"}, {Type: 'I', Name: "hash"}, {Type: f.ids[0], Name: f.field(), Sig: &javaser.String{S: f.ids}}}}
	hash, _ := f.hash(context, ids)
	numbers := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, uint32(context)), uint32(hash))
	if f.ids != oneObject {
		ids = []javaser.Value{&javaser.Array{Class: arrayClasses[f.ids], Refs: ids}}
	}
	return &javaser.Object{Class: class, Parts: []javaser.Part{{Class: class, Prim: numbers, Refs: ids}}}
}
