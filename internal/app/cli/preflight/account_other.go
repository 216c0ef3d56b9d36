// SPDX-License-Identifier: Apache-2.0

//go:build !(linux && (amd64 || arm64))

package preflight

// Do calls f with the permissions of this process. There is no packaged service on this platform,
// and so no account to switch to.
func (*Account) Do(f func()) error {
	f()
	return nil
}

func access(string, uint32) error { return nil }
