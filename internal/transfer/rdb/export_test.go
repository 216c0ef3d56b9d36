// SPDX-License-Identifier: Apache-2.0

package rdb

// Version returns that of the file, once Next has been called.
func (r *Reader) Version() Version { return r.in.version }
