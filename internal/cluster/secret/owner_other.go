// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package secret

import "io/fs"

// Me is the user of this process.
func Me() User { return Owner }

// UserOf returns Owner, because file owners are not available on this platform.
func UserOf(string) User { return Owner }

// CheckPrivate accepts every file. This platform relies on access control lists, which the file
// mode does not show.
func (User) CheckPrivate(string, fs.FileInfo) error { return nil }

func keepOwner(string, fs.FileInfo) {}

func (User) checkWriteProtected(string, fs.FileInfo) error { return nil }

func (User) explainOpenError(_ string, err error) error { return err }
