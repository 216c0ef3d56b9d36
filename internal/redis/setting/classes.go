// SPDX-License-Identifier: Apache-2.0

package setting

import (
	"errors"
	"strings"
)

// Classes of notifications (Redis: notify-keyspace-events). Those of unsupported types are
// accepted, as there are no such events. Misses (m) are not reported, so they are refused.
const (
	knownClasses = "KE" + classesOfA + "n"
	classesOfA   = "g$lshzxetd"
)

//lint:file-ignore ST1005 Clients get the texts of Redis.

var (
	errClass  = errors.New("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
	errMisses = errors.New("lateral tells of no misses (m). Use 'Ag$lshzxeKEtdn'.")
)

// Classes reads a value of Notify, and returns each of its classes once, with A spelled out.
func Classes(s string) (string, error) {
	if strings.Trim(s, knownClasses+"Am") != "" {
		return "", errClass
	}
	if strings.Contains(s, "m") {
		return "", errMisses
	}
	s = strings.ReplaceAll(s, "A", classesOfA)
	return onlyClasses(knownClasses, s), nil
}

// onlyClasses returns those of some classes that are chosen.
func onlyClasses(classes, chosen string) string {
	return strings.Map(func(class rune) rune {
		if strings.ContainsRune(chosen, class) {
			return class
		}
		return -1
	}, classes)
}

// formatClasses writes classes as Redis does.
func formatClasses(classes string) string {
	types := onlyClasses(classesOfA, classes)
	if types == classesOfA {
		types = "A"
	}
	return types + onlyClasses("KEn", classes)
}
