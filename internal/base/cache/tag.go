// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// Limits of tags. They are small because every version of an element carries its tags, in messages
// and in memory, and each tag is looked up when the element arrives.
//
// Tags do not count towards MaxBytes, because they are part of the attributes, which elements
// share.
const (
	MaxTags      = 16                     // tags per element
	MaxTag       = 255                    // bytes per tag
	MaxTagsBytes = MaxTags*(MaxTag+1) - 1 // bytes of all tags of an element, joined
	tagSeparator = "\x00"                 // between tags; no tag may contain it
)

// ErrTag is wrapped by every error about tags.
var ErrTag = errors.New("bad tag")

// CheckTag returns an error if a tag is empty, longer than MaxTag, or not UTF-8 without NUL.
func CheckTag(tag string) error {
	switch {
	case tag == "":
		return fmt.Errorf("%w: it is empty", ErrTag)
	case len(tag) > MaxTag:
		return fmt.Errorf("%w %.40q: it has %d bytes, at most %d are allowed", ErrTag, tag, len(tag), MaxTag)
	case strings.Contains(tag, tagSeparator) || !utf8.ValidString(tag):
		return fmt.Errorf("%w %.40q: it must be UTF-8 text without NUL", ErrTag, tag)
	}
	return nil
}

// JoinTags returns tags in the form of Attributes.Tags: sorted, without duplicates, joined by
// NUL; so equal sets are equal strings. Errors wrap ErrTag.
func JoinTags(tags ...string) (string, error) {
	if len(tags) == 0 {
		return "", nil
	}
	for _, t := range tags {
		if err := CheckTag(t); err != nil {
			return "", err
		}
	}
	tags = slices.Clone(tags)
	slices.Sort(tags)
	tags = slices.Compact(tags)
	if len(tags) > MaxTags {
		return "", fmt.Errorf("%w: %d tags, but a key can have at most %d", ErrTag, len(tags), MaxTags)
	}
	return strings.Join(tags, tagSeparator), nil
}

// SplitTags is the inverse of JoinTags; nil for none.
func SplitTags(joined string) []string {
	if joined == "" {
		return nil
	}
	return strings.Split(joined, tagSeparator)
}

// CheckTags validates joined tags received from another program. They must be in the form that
// JoinTags returns.
func CheckTags(joined string) error {
	if joined == "" {
		return nil
	}
	if len(joined) > MaxTagsBytes {
		return fmt.Errorf("%w: %d bytes of tags, but at most %d are allowed", ErrTag, len(joined), MaxTagsBytes)
	}
	again, err := JoinTags(SplitTags(joined)...)
	if err == nil && again != joined {
		err = fmt.Errorf("%w: %.80q is not sorted, or has duplicates", ErrTag, joined)
	}
	return err
}

// Tagged reports whether an element has a tag.
func (a *Attributes) Tagged(tag string) bool {
	for rest := a.Tags; rest != ""; {
		var t string
		if t, rest, _ = strings.Cut(rest, tagSeparator); t == tag {
			return true
		}
	}
	return false
}
