// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package secret

import "io/fs"

// Me is the user of this process.
func Me() User { return Owner }

// UserOf is not supported here.
func UserOf(string) User { return Owner }

// checkPrivate relies on the system's access lists, which the mode does not show.
func (User) checkPrivate(string, fs.FileInfo) error { return nil }

func keepOwner(string, fs.FileInfo) {}

func (User) checkWriteProtected(string, fs.FileInfo) error { return nil }

func (User) explainOpenError(_ string, err error) error { return err }
