// SPDX-License-Identifier: Apache-2.0

//go:build unix && !linux

package secret

func (u User) checkACL(string) (named, ok bool) { return false, false }

func hasACL(string) bool { return false }
