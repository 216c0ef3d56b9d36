// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"bytes"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"

	"lateral/benchmarks/internal/harness"
)

//go:embed wordpress.php
var wordpressRouter []byte

// A wordpress is a site with the plugin Redis Object Cache. One PHP process serves it, and each request names its
// cache, so that all setups share the compiled code and the database. The database is on another host.
type wordpress struct {
	dir, plugin, mariadb string

	url   string
	about string // versions, and what a page asks for; "" until it is measured
}

func (w *wordpress) flags(flags *flag.FlagSet) {
	flags.StringVar(&w.dir, "wordpress", defaultWordPress, "the directory of WordPress, with the theme "+wordpressTheme)
	flags.StringVar(&w.plugin, "plugin", "", "the directory of Redis Object Cache (default: that of .ci/run checkouts)")
	flags.StringVar(&w.mariadb, "mariadb", defaultMariaDB, "the database server")
}

// These are the paths and the theme of Debian 12.
const (
	defaultWordPress = "/usr/share/wordpress"
	defaultMariaDB   = "/usr/sbin/mariadbd"
	wordpressTheme   = "twentytwentythree"
)

func (w *wordpress) theme() string {
	return filepath.Join(w.dir, "wp-content", "themes", wordpressTheme)
}
func (w *wordpress) dropIn() string { return filepath.Join(w.plugin, "includes", "object-cache.php") }

// find returns an error that says what is missing, and how to get it.
func (w *wordpress) find(tools string) (err error) {
	const install = "apt-get install wordpress wordpress-theme-" + wordpressTheme + " php-cli php-redis mariadb-server-core"
	if w.plugin == "" {
		w.plugin = filepath.Join(tools, "checkouts", "redis-cache")
	}
	for _, path := range []*string{&w.dir, &w.plugin} { // links and PHP resolve them in other directories
		*path, err = filepath.Abs(*path)
		if err != nil {
			return err
		}
	}
	for _, path := range []string{w.theme(), w.mariadb} {
		if _, err := os.Stat(path); err != nil {
			return fmt.Errorf("%w; %s", err, install)
		}
	}
	for _, extension := range []string{"redis", "mysqli", "Zend OPcache"} {
		if err := exec.Command("php", "--ri", extension).Run(); err != nil {
			return fmt.Errorf("php with the extension %s: %w; %s", extension, err, install)
		}
	}
	if _, err := os.Stat(w.dropIn()); err != nil {
		return fmt.Errorf("%w; .ci/run checkouts fetches the plugin, or name it with -plugin", err)
	}
	return nil
}

func (j *pagesJob) measureWordPress(s *testbed) error {
	w := &j.wordpress
	s.network.setDelay(0) // the installation makes hundreds of queries
	processes, err := w.start(j.run, s.network)
	defer processes.Kill()
	if err != nil {
		return processes.Explain(err)
	}
	onEach := func(addrs ...string) (visitors []func() error) {
		for _, addr := range addrs {
			visitors = append(visitors, w.visitor(addr, ""))
		}
		return visitors
	}
	name, primary, replica := s.server.name, s.server.hosts[0], s.server.hosts[1]
	setups := []setup{
		{"Lateral, two hosts", twoHostsColor, onEach(s.two.entries()...)},
		{name + " on another host", remoteColor, onEach(primary.remote)},
		{"a replica on each host", replicaColor, []func() error{w.visitor(primary.remote, replica.addr)}},
		{name + " on the same host", localColor, onEach(primary.addr)},
		{"no object cache", uncachedColor, onEach("")},
	}
	for _, u := range setups { // fills the caches
		if _, err := u.measure(2); err != nil {
			return processes.Explain(err)
		}
	}
	if err := w.describe(primary); err != nil {
		return processes.Explain(err)
	}
	if err := s.compare(j.frontPage, setups, 1); err != nil {
		return processes.Explain(err)
	}
	return nil
}

// start returns when the site is installed. The processes are returned after an error too.
func (w *wordpress) start(r *harness.Run, n *network) (started harness.Group, err error) {
	dir, err := os.MkdirTemp(r.Dir, "wordpress")
	if err != nil {
		return nil, err
	}
	if err := w.writeFiles(dir); err != nil {
		return nil, err
	}
	ports, err := harness.FreePorts(2)
	if err != nil {
		return nil, err
	}
	databasePort, webAddr := ports[0], address(near, ports[1])
	ip, err := n.reach(databasePort)
	if err != nil {
		return nil, err
	}
	self, err := user.Current()
	if err != nil {
		return nil, err
	}
	data := filepath.Join(dir, "database")
	database := exec.Command(w.mariadb, "--no-defaults", "--user="+self.Username, "--datadir="+data, "--secure-file-priv="+data, "--socket="+filepath.Join(dir, "socket"),
		"--bind-address="+near, "--port="+strconv.Itoa(databasePort), "--skip-grant-tables", "--skip-name-resolve", "--innodb-flush-log-at-trx-commit=0", "--innodb-log-file-size=8M")
	php := exec.Command("php", "-q", "-d", "opcache.enable_cli=1", "-d", "opcache.validate_timestamps=0", "-S", webAddr, "-t", dir, filepath.Join(dir, "index.php"))
	php.Env = append(os.Environ(), "WORDPRESS="+w.dir, "THEME="+wordpressTheme, "DATABASE="+address(ip, databasePort))
	for name, cmd := range map[string]*exec.Cmd{"mariadb": database, "php": php} {
		p, err := r.Launch(name, filepath.Join(dir, name+".log"), cmd)
		if err != nil {
			return started, err
		}
		started = append(started, p)
	}
	err = started.Await("the start of WordPress", maxWait, func() bool { return listens(address(near, databasePort)) && listens(webAddr) })
	if err != nil {
		return started, err
	}
	w.url = "http://" + webAddr
	_, err = w.get("/install", "", "")
	return started, err
}

func listens(addr string) bool {
	conn, err := net.Dial("tcp", addr)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

// writeFiles gives the site a wp-content of its own, so that the installed WordPress is only read.
func (w *wordpress) writeFiles(dir string) (err error) {
	for _, name := range []string{"content/themes", "content/plugins", "database/wordpress"} {
		err = errors.Join(err, os.MkdirAll(filepath.Join(dir, name), 0o700))
	}
	links := map[string]string{"themes/" + wordpressTheme: w.theme(), "plugins/redis-cache": w.plugin, "object-cache.php": w.dropIn()}
	for name, target := range links {
		err = errors.Join(err, os.Symlink(target, filepath.Join(dir, "content", name)))
	}
	return errors.Join(err, os.WriteFile(filepath.Join(dir, "index.php"), wordpressRouter, 0o600))
}

// get returns a page. Without the address of a cache the plugin is off.
func (w *wordpress) get(path, cache, replica string) ([]byte, error) {
	request, err := http.NewRequest(http.MethodGet, w.url+path, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Cache-Address", cache)
	request.Header.Set("Replica-Address", replica)
	response, err := (&http.Client{Timeout: maxWait}).Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("WordPress answers %s: …%s", response.Status, tail(body))
	}
	return body, err
}

func tail(page []byte) []byte { return page[max(len(page)-500, 0):] }

// A trailer is what wordpress.php appends to a page.
type trailer struct {
	version string
	cached  bool
	queries int
}

// front loads the front page, and checks that it is whole and has used the cache.
func (w *wordpress) front(cache, replica string) (p trailer, err error) {
	body, err := w.get("/", cache, replica)
	if err != nil {
		return p, err
	}
	page, rest, _ := bytes.Cut(body, []byte("</html>"))
	_, err = fmt.Sscan(string(rest), &p.version, &p.cached, &p.queries)
	if err != nil || !bytes.Contains(page, []byte("Article 20")) || p.cached != (cache != "") {
		return p, fmt.Errorf("the page lacks its articles or its cache: …%s", tail(body))
	}
	return p, nil
}

func (w *wordpress) visitor(cache, replica string) func() error {
	return func() error {
		_, err := w.front(cache, replica)
		return err
	}
}

// describe counts what one page asks of a server that has the site's keys.
func (w *wordpress) describe(server *host) error {
	uncached, err := w.front("", "")
	if err != nil {
		return err
	}
	before := server.info("stats", "total_commands_processed")
	cached, err := w.front(server.addr, "")
	commands := server.info("stats", "total_commands_processed") - before - 1 // the first INFO is counted too
	w.about = fmt.Sprintf("WordPress %s runs on PHP %s. Its page sends %d commands to the cache and %d queries to MariaDB, or %d queries without the cache.",
		cached.version, harness.Version("php", "--version"), commands, cached.queries, uncached.queries)
	return err
}
