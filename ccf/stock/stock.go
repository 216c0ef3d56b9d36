// SPDX-License-Identifier: Apache-2.0

// Package stock provides cache.ccf files for the demo and for tests. They are written for this
// project, but modelled on the files that Open-Xchange 6 ships, so that what works with them also
// works with a stock installation.
//
// As on the nodes of a cluster, TcpServers is commented out and the UDP settings are active. The
// typo MailAccountr in the admindaemon's file is deliberate: the original was shipped with it.
package stock

import (
	"embed"
	"fmt"
	"io/fs"

	"lateral/internal/base/ccf"
)

//go:embed groupware admindaemon
var tree embed.FS

// FS holds the files in the layout of a configuration directory: groupware/cache.ccf,
// groupware/sessioncache.ccf, groupware/mailcache.ccf and admindaemon/cache.ccf.
var FS fs.FS = tree

// Services lists the services for which FS has files.
var Services = []string{"groupware", "admindaemon"}

// order lists each service's files in the order in which it reads them. Only the first file may set
// jcs.default.
var order = map[string][]string{
	"groupware":   {"cache.ccf", "sessioncache.ccf", "mailcache.ccf"},
	"admindaemon": {"cache.ccf"},
}

// Files returns the files of a service in the order in which it reads them,
// named as in FS. An unknown service has none.
func Files(service string) []ccf.Source {
	var files []ccf.Source
	for _, name := range order[service] {
		path := service + "/" + name
		data, err := tree.ReadFile(path)
		if err != nil {
			panic(fmt.Sprintf("stock: %v", err)) // embedded: cannot happen
		}
		files = append(files, ccf.Source{Name: path, Data: data})
	}
	return files
}
