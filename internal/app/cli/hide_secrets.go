// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"unsafe"
)

// hideSecrets overwrites the passwords and invitations in the command line that ps shows to all users.
// os.Args keeps their values.
func hideSecrets() {
	// The strings of os.Args refer to the memory from which the kernel reads the command line.
	shown := slices.Clone(os.Args)
	for i, masked := range maskSecrets(shown) {
		if masked != shown[i] {
			os.Args[i] = strings.Clone(shown[i])
			copy(unsafe.Slice(unsafe.StringData(shown[i]), len(shown[i])), masked)
		}
	}
}

// secretName matches the flags, directives and ccf keys whose value is a secret.
const secretName = `(?:pass|password|masterauth|primaryauth|secret)`

var (
	endsWithSecretName = regexp.MustCompile(`(?i)^[\w.-]*` + secretName + `$`)
	// The first group of each pattern is a secret within one argument.
	secretPatterns = []*regexp.Regexp{
		regexp.MustCompile(`(?is)` + secretName + `[=\s](.+)`), // --requirepass=X, or a line of a redis.conf
		regexp.MustCompile(`(?s)://[^:/@]*:(.+)@`),             // a URL with a password, or an invitation
		regexp.MustCompile(`(?s)lateral://(.+)`),               // an invitation without a name or addresses
		regexp.MustCompile(`(?s)(?:^|[\s"'])[<>](.+)`),         // an ACL rule with a password
	}
)

// maskSecrets returns the arguments with each byte of a secret replaced by an asterisk.
func maskSecrets(args []string) (masked []string) {
	for i, arg := range args {
		text := []byte(arg)
		mask := func(from, to int) { copy(text[from:to], strings.Repeat("*", to-from)) }
		for _, pattern := range secretPatterns {
			if at := pattern.FindStringSubmatchIndex(arg); at != nil {
				mask(at[2], at[3])
			}
		}
		if i > 1 && endsWithSecretName.MatchString(args[i-1]) && !strings.HasPrefix(arg, "--") {
			mask(0, len(arg))
		}
		masked = append(masked, string(text))
	}
	return masked
}
