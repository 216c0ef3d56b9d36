// SPDX-License-Identifier: Apache-2.0

package survey

import "strings"

// lacksHistory recognises the answer of 282077b to a request for its history. That release looks up the
// region of a request before its kind, and refuses the empty name.
func lacksHistory(err error) bool { return strings.HasPrefix(err.Error(), "it has no region") }
