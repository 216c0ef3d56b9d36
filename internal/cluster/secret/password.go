// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"fmt"
	"os"
)

// ReadPassword returns the first line of a file, which is a password or token for API clients. It
// rejects a file that other users can read or change. Errors never quote the contents.
func ReadPassword(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", Me().explainOpenError(path, err)
	}
	defer f.Close()
	text, err := Me().readPrivate(path, f, maxFile)
	if err != nil {
		return "", err
	}
	word, err := ParsePasswordText(text)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return word, nil
}
