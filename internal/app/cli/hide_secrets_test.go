// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"strings"
	"testing"
)

func TestSecretsAreMaskedInEveryFormOfArgument(t *testing.T) {
	for args, want := range map[string]string{
		"run|--requirepass|word|--port|1":           "run|--requirepass|****|--port|1",
		"run|--requirepass=word|--masterauth|word":  "run|--requirepass=****|--masterauth|****",
		"run|--redis-line|requirepass word":         "run|--redis-line|requirepass ****",
		"run|--user|shop|on|>word|~*":               "run|--user|shop|on|>****|~*",
		"run|--user|shop on >word":                  "run|--user|shop on >****",
		"run|--resp|redis://:w@rd@host:1":           "run|--resp|redis://:****@host:1",
		"run|--join|lateral://shop:word@host":       "run|--join|lateral://**************",
		"import|rediss://anna:word@host":            "import|rediss://anna:****@host",
		"config|set|requirepass|word":               "config|set|requirepass|****",
		"run|-D|jcs.auxiliary.V.Password=word":      "run|-D|jcs.auxiliary.V.Password=****",
		"run|--resp-password-file|pw|--join|@a.txt": "run|--resp-password-file|pw|--join|@a.txt",
		"run|--config|secret|--resp|redis://host:1": "run|--config|secret|--resp|redis://host:1",
	} {
		if got := strings.Join(maskSecrets(strings.Split("lateral|"+args, "|"))[1:], "|"); got != want {
			t.Errorf("%s is shown as %s, want %s", args, got, want)
		}
	}
}
