// SPDX-License-Identifier: Apache-2.0

package web

import (
	"fmt"
	"regexp"
)

var validServiceName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

// CheckServiceName returns an error unless a service may have the given name.
func CheckServiceName(name string) error {
	if validServiceName.MatchString(name) {
		return nil
	}
	return fmt.Errorf("service name %.80q: it names a socket, so it has 1 to 64 letters, digits, dots, dashes and underscores, and starts with a letter or digit", name)
}
