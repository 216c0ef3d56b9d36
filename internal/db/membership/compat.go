// SPDX-License-Identifier: Apache-2.0

package membership

// predatesViews reports whether the data directory belonged to a cluster member running release
// c582e3b, which had no views.
func (m membership) predatesViews() bool { return m.Met && !m.Views }
