// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"path/filepath"
	"strings"
	"testing"
)

func FuzzAppendOnly(f *testing.F) {
	f.Add("#TS:1\r\n*1\r\n$5\r\nmulti\r\n*5\r\n$3\r\nSET\r\n$1\r\nk\r\n$2\r\nEX\r\n$2\r\nPX\r\n$1\r\n1\r\n*1\r\n$4\r\nEXEC\r\n")
	f.Add("file \"a b.rdb\" seq 1 type b\nfile ../x seq 1 type i\n")
	f.Fuzz(func(t *testing.T, text string) {
		readCommands(strings.NewReader(text), func(words []string) error {
			if i, unit := timeArgument(words); i >= len(words) || (i > 0) != (unit > 0) || words[0] == "MULTI" {
				t.Errorf("%q: argument %d in units of %d", words, i, unit)
			}
			return nil
		})
		names, _ := manifestFiles(text)
		for _, name := range names {
			if filepath.Dir(filepath.Join("dir", name)) != "dir" && name != "." {
				t.Errorf("%q is in another directory", name)
			}
		}
	})
}
