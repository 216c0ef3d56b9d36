// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package applications

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/sqltest"
)

// WordPress with the plugin Redis Object Cache survives the loss of any machine. The plugin waits
// 1 second for a reply, and then shows an error page.
func TestWordPress(t *testing.T) {
	lab.Long(t)
	w := copyWordPress(t)
	s := newSite(t)
	s.pace = 300 * time.Millisecond // a page takes much more CPU time than in the other applications
	w.install(s)
	s.serve(w)
	s.survivePowerFailures()
	s.expectKeys("1", "wp:users:*")
}

// A wordpress is a WordPress site whose files are shared by both hosts. A user's note is the display
// name, which WordPress keeps in the object cache, and shows in the toolbar of every page.
type wordpress struct{ dir string }

// copyWordPress combines Debian's WordPress, the plugin, and the files in the directory wordpress.
func copyWordPress(t *testing.T) wordpress {
	const installed = "/usr/share/wordpress"
	need(t, "php")
	if _, err := os.Stat(installed + "/wp-content/themes/twentytwentythree"); err != nil {
		lab.Missing(t, "needs the packages wordpress and wordpress-theme-twentytwentythree")
	}
	plugin := filepath.Join(lab.Checkouts(t), "redis-cache")
	if _, err := os.Stat(plugin); err != nil {
		t.Skip("needs a checkout of redis-cache: run .ci/run checkouts")
	}

	dir := filepath.Join(t.TempDir(), "wordpress")
	run(t, "cp", "-RL", installed, dir)
	run(t, "cp", "-RL", plugin, dir+"/wp-content/plugins/redis-cache")
	run(t, "cp", plugin+"/includes/object-cache.php", dir+"/wp-content")
	run(t, "cp", source(t, "wordpress/wp-config.php"), source(t, "wordpress/health.php"), source(t, "wordpress/create-site.php"), dir)
	return wordpress{dir}
}

// install starts MariaDB on the front machine, and creates the tables and the visitors' accounts.
func (w wordpress) install(s *site) {
	database := sqltest.Start(s.t, sqltest.MariaDB, s.front)
	settings, err := json.Marshal(map[string]string{
		"WP_HOME":     siteURL,
		"WP_SITEURL":  siteURL,
		"DB_HOST":     fmt.Sprintf("%s:%d", s.front.Addr, database.Port),
		"DB_NAME":     sqltest.Database,
		"DB_USER":     sqltest.User,
		"DB_PASSWORD": sqltest.Password,

		"WP_REDIS_PASSWORD": redisPassword,
	})
	if err != nil {
		s.t.Fatal(err)
	}
	writeFile(s.t, w.dir+"/settings.json", string(settings))

	args := []string{w.dir + "/create-site.php", visitorPassword}
	for i := range visitorCount() {
		args = append(args, visitorName(i+1))
	}
	s.cluster.Hosts[0].Run("php", args...)
}

func (wordpress) healthPath() string { return "/health.php" }

func (w wordpress) start(m *machine) {
	m.launch([]string{"PHP_CLI_SERVER_WORKERS=4"}, "php", "-q", "-d", "opcache.enable_cli=1", "-d", "error_log=/dev/stderr", "-S", "0.0.0.0:"+webPort, "-t", w.dir)
}

func (wordpress) logIn(v *visitor) (err error) {
	if _, err := v.post("/wp-login.php", url.Values{"log": {v.name}, "pwd": {visitorPassword}}, http.StatusFound); err != nil {
		return err
	}
	v.token, err = v.get("/wp-admin/admin-ajax.php?action=rest-nonce")
	return err
}

var toolbarName = regexp.MustCompile(`<span class="display-name">([^<]*)</span>`)

// readNote loads the front page. Only a user who is logged in sees the toolbar there.
func (wordpress) readNote(v *visitor) (string, error) {
	page, err := v.get("/")
	if err != nil {
		return "", err
	}
	// PHP sends the status with the first part of a page, so a later error only cuts the page short.
	if !strings.HasSuffix(strings.TrimSpace(page), "</html>") || strings.Contains(page, "wp-die-message") {
		return "", fmt.Errorf("the front page is incomplete: …%s", tail(page))
	}
	match := toolbarName.FindStringSubmatch(page)
	if match == nil {
		return "", errLoggedOut
	}
	return match[1], nil
}

func (wordpress) writeNote(v *visitor, note string) error {
	reply, err := v.post("/?rest_route=/wp/v2/users/me", url.Values{"_wpnonce": {v.token}, "name": {note}}, http.StatusOK)
	if err != nil {
		return err
	}
	var user struct{ Name string }
	if err := json.Unmarshal([]byte(reply), &user); err != nil || user.Name != note {
		return fmt.Errorf("reply = …%s, want a user with the name %s", tail(reply), note)
	}
	return nil
}
