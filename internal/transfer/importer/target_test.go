// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"encoding/json"
	"fmt"
	"net"
	"strconv"
	"testing"

	"lateral/internal/transfer/backup"
	"lateral/internal/transfer/respclient"
)

// serveLayouts imitates a service that opens a database for a transaction or a write, but not for
// SELECT. The request "WRITTEN n" stands for a write that adds a key to database n.
func serveLayouts(conn net.Conn) {
	keys, selected := map[int]int{0: 0}, 0 // the number of keys in each open database
	requests := respclient.NewReader(conn)
	for request, err := requests.Reply(); err == nil; request, err = requests.Reply() {
		words := request.Texts()
		number, _ := strconv.Atoi(words[len(words)-1])
		switch words[0] {
		case "SELECT":
			selected = number
		case "MULTI":
			if _, open := keys[selected]; !open {
				keys[selected] = 0
			}
		case "WRITTEN":
			keys[number]++
		}
		layout := backup.Layout{Databases: map[int]string{}, Regions: map[string]backup.Region{}}
		for database, n := range keys {
			name := fmt.Sprint("RespDB", database)
			layout.Databases[database], layout.Regions[name] = name, backup.Region{Keys: n}
		}
		text, _ := json.Marshal(layout)
		fmt.Fprintf(conn, "$%d\r\n%s\r\n", len(text), text)
	}
}

// An import must recognize its own keys in a database that did not exist before the import wrote it.
func TestWritesToNewDatabases(t *testing.T) {
	for _, lines := range []string{
		"MOVE a 4; COPY b c DB 4",
		"COPY b c DB 4; SELECT 4; SET d 1",
		"SELECT 4; SET a 1; SET b 1; SELECT 5; SET a 1; MOVE a 6; SELECT 6; DEL a",
	} {
		near, far := net.Pipe()
		go serveLayouts(far)
		f := &streamApplier{importJob: &importJob{target: newTarget(near), origins: partOrigins{}}}
		f.target.written = map[string]bool{}
		units, _ := parse(encode("SELECT 0;" + lines))
		for _, u := range units {
			for i := range u.writes {
				sent, err := f.prepare(t.Context(), &u.writes[i])
				if err != nil {
					t.Errorf("%s: %v", lines, err)
				}
				for _, p := range sent.keys {
					if _, err := f.target.do("WRITTEN", strconv.Itoa(p.database)); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
		near.Close()
	}
}
