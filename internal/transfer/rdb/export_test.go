// SPDX-License-Identifier: Apache-2.0

package rdb

// Version returns the file's RDB version. It is valid after the first call to Next.
func (r *Reader) Version() Version { return r.in.version }
