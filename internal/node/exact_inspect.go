// SPDX-License-Identifier: Apache-2.0

package node

import "lateral/cache"

// What operators see of an exact region comes from this member's copy.

func (x *exactEngine) Peek(_ int64, key string) (cache.Element, bool) {
	return x.state.Local().Get(key)
}
