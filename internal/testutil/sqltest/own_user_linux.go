// SPDX-License-Identifier: Apache-2.0

package sqltest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"lateral/internal/testutil/lab"
)

// OwnUser is the name of the user and the database that the manual recommends for the witness.
const OwnUser = "lateral_witness"

// CreateOwnUser runs the manual's statements for this kind of server, with Password.
func (s *Server) CreateOwnUser() {
	s.t.Helper()
	page, err := os.ReadFile(filepath.Join(lab.Root(s.t), "docs/reference/sql-witness.md"))
	s.check(err)
	blocks := regexp.MustCompile("(?s)```sql\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(blocks) != 2 {
		s.t.Fatalf("the manual has %d blocks of SQL, want one for MySQL and one for PostgreSQL", len(blocks))
	}
	statements := blocks[0][1]
	if s.Kind == PostgreSQL {
		statements = blocks[1][1]
	}
	s.SQL(strings.ReplaceAll(statements, "'PASSWORD'", "'"+Password+"'"))
}

// AsOwnUser changes the user and the database in the URL of a Server or a Pooler to OwnUser.
func AsOwnUser(url string) string {
	return strings.TrimSuffix(strings.Replace(url, "//"+User+":", "//"+OwnUser+":", 1), Database) + OwnUser
}
