// SPDX-License-Identifier: Apache-2.0

//go:build !(linux && (amd64 || arm64))

package preflight

// Do calls f with the permissions of this process: there is no package for this platform.
func (*Account) Do(f func()) error {
	f()
	return nil
}

func access(string, uint32) error { return nil }
