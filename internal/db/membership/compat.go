// SPDX-License-Identifier: Apache-2.0

package membership

// predatesViews reports whether the files were those of a member of the cluster under c582e3b.
func (m membership) predatesViews() bool { return m.Met && !m.Views }
