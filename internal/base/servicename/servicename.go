// SPDX-License-Identifier: Apache-2.0

// Package servicename validates the name of a service, which is also the name of its socket files.
package servicename

import (
	"fmt"
	"regexp"
)

var valid = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

// Check returns an error unless a service may have the given name.
func Check(name string) error {
	if valid.MatchString(name) {
		return nil
	}
	return fmt.Errorf("service name %.80q: it names a socket, so it has 1 to 64 letters, digits, dots, dashes and underscores, and starts with a letter or digit", name)
}
