// SPDX-License-Identifier: Apache-2.0

package keyspace

// UnusedMemory returns the room that the node's data has left, or 0 without a limit. It takes no lock.
func (k *Keyspace) UnusedMemory() int64 {
	for _, r := range k.Regions() {
		if r.memory != nil {
			return r.memory.Table().Budget().Unused()
		}
	}
	return 0
}
