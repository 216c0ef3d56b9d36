// SPDX-License-Identifier: Apache-2.0

// Package cache has the errors and types that appear in the API of a Lateral node. Most programs
// need it only to test for errors, such as [ErrLoading], and to read a node's [Status].
//
// A region is a named cache. It holds elements: an [Element] is a key with its [Value], its
// [Attributes] (such as the TTL) and its [Stamp] (its version). A [Command] reads or changes a
// region without a codec, and produces a [Reply].
//
// The types are aliases. To see the fields of one, run go doc on its target:
//
//	go doc lateral/internal/base/cache.Status
package cache

import "lateral/internal/base/cache"

// Limits on keys, values and tags.
const (
	MaxKey   = cache.MaxKey   // bytes of a key
	MaxValue = cache.MaxValue // bytes of a value
	MaxTags  = cache.MaxTags  // tags per element
	MaxTag   = cache.MaxTag   // bytes per tag
)

type (
	// An Element is one key of a region with its value.
	Element = cache.Element
	// A Value holds the Bytes of an element, and their Form.
	Value = cache.Value
	// A Form says how the bytes of a value are to be interpreted.
	Form = cache.Form
	// Attributes hold an element's TTL and tags, and say where the element may be sent. They must
	// not be modified once an element refers to them.
	Attributes = cache.Attributes
	// A Stamp is the version of a write.
	Stamp = cache.Stamp
	// A Token identifies a write that a read must see. Its method String returns the text that
	// lateral.WithToken accepts.
	Token = cache.Token
)

// The forms of a value.
const (
	FormBytes      = cache.FormBytes      // plain bytes; text is UTF-8
	FormByteArray  = cache.FormByteArray  // plain bytes that are a byte[] in Java instead of a String
	FormJava       = cache.FormJava       // a Java object stream
	FormHash       = cache.FormHash       // a hash that a Redis client or package httpsession wrote
	FormCollection = cache.FormCollection // any other collection that a Redis client wrote
)

// ParseToken parses the text of a token. Its errors wrap [ErrToken].
func ParseToken(text string) (Token, error) { return cache.ParseToken(text) }

// PlainKey returns the stored key for a text key. It is the text itself, unless that begins with
// NUL and must be escaped.
func PlainKey(text string) string { return cache.PlainKey(text) }

// GroupKey returns the stored key for a name in a JCS group.
func GroupKey(group, name string) string { return cache.GroupKey(group, name) }

// KeyText returns a stored key in readable form. It shows a key in a group as "group/name", and a
// Java object by its class and fields.
func KeyText(key string) string { return cache.KeyText(key) }

// JoinTags returns tags in the form of Attributes.Tags. Its errors wrap [ErrTag].
func JoinTags(tags ...string) (string, error) { return cache.JoinTags(tags...) }

// SplitTags returns the tags in Attributes.Tags.
func SplitTags(joined string) []string { return cache.SplitTags(joined) }
