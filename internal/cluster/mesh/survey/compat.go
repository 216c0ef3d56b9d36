// SPDX-License-Identifier: Apache-2.0

package survey

import "strings"

// lacksHistory reports whether err is the response of release 282077b to a history request. That
// release looks up a request's region before its kind, and rejects the empty region name.
func lacksHistory(err error) bool { return strings.HasPrefix(err.Error(), "it has no region") }
