// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"io"

	"lateral/internal/app/console"
	"lateral/internal/db/tierimport"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/rdb"
)

// stoppedService holds the flags with which lateral backup reads the files of a service that refuses to
// start, because the disk tiers of its databases do not fit into memory.
type stoppedService struct {
	From     string         `placeholder:"DIR" help:"Read the data directory of a stopped service whose databases had a disk tier in an earlier release."`
	DiskPath []string       `placeholder:"DIR" sep:"none" help:"With --from: the DiskPath of that tier. May be repeated."`
	DB       map[int]string `name:"db" placeholder:"N=REGION" mapsep:"none" help:"With --from: write a region as database N. May be repeated."`
}

// backUpStopped writes the keys of a stopped service to c.File.
func (c *backupCmd) backUpStopped(ctx context.Context, s *console.Streams) error {
	if c.From == "" || len(c.DiskPath) == 0 {
		return &console.Problem{Saw: "the files of a stopped service are in two directories", Do: "give both --from and --disk-path"}
	}
	if c.File == "" || c.File == "-" || c.DropFieldLifetimes || c.PrefixDB != 0 || c.JSON {
		return &console.Problem{Saw: "--from needs a file, and does not work with --drop-field-lifetimes, --prefix-db or --json", Do: "give the command that lateral config check prints"}
	}
	x := tierimport.Export{FS: vfs.OS{}, DataDir: c.From, DiskPaths: c.DiskPath, Numbers: map[string]int{}, Version: cmp.Or(backupVersions[c.For], rdb.Redis74)}
	for number, region := range c.DB {
		if number < 0 {
			return &console.Problem{Saw: "--db has a negative number", Do: "give the command that lateral config check prints"}
		}
		x.Numbers[region] = number
	}
	var counts backupCounts
	err := outputFile{path: c.File, overwrite: c.Overwrite, confirmation: c.confirmation}.write(ctx, s, func(to io.Writer) (_ backupCounts, err error) {
		counts.keys, err = x.Write(to)
		return counts, err
	})
	if err == nil {
		s.Out.Printf("wrote %s to %s; it loads in %s\n", counts, c.File, x.Version.Servers())
	}
	return err
}
