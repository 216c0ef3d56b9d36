// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"os"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
)

// Every visible command must have a golden file in testdata/help.txtar, so that changes to its help show up in
// review.
func TestEveryCommandHasGoldenHelp(t *testing.T) {
	script, err := os.ReadFile("testdata/help.txtar")
	if err != nil {
		t.Fatal(err)
	}
	var check func(name string, parent *kong.Node)
	check = func(name string, parent *kong.Node) {
		for _, command := range parent.Children {
			golden := name + "-" + command.Name
			if !command.Hidden && !strings.Contains(string(script), "\ncmp stdout "+golden+"\n") {
				t.Errorf("testdata/help.txtar does not compare %s", golden)
			}
			check(golden, command)
		}
	}
	check("help", newParser(new(commands)).Model.Node)
}
