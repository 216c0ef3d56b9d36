// SPDX-License-Identifier: Apache-2.0

// Package imports tests imports of files and restores on a whole cluster, also while hosts fail. The hosts run in
// virtual time. Package transfer tests moves from real servers.
package imports
